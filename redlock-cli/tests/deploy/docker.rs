//! The images, containers, volumes and network of one test. No registry is needed.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::{env, fs, thread};

use tempfile::TempDir;

use crate::support::{
    Finished, REDLOCK, command, compile_service, deploy, eventually, finish, instructions, read, root,
};

/// Names an image that `.ci/image` has built from the whole Dockerfile.
const BUILT_IMAGE: &str = "REDLOCK_TEST_IMAGE";

pub(crate) fn docker(arguments: &[&str]) -> Finished {
    finish(command("docker").args(arguments))
}

/// Removes everything that has its name or label when it is dropped.
pub(crate) struct Sandbox {
    /// The name of the network and the images, and the label of containers and volumes.
    pub(crate) name: String,
    folder: TempDir,
    /// The address of the latest container.
    address: Cell<Option<Ipv4Addr>>,
}

impl Sandbox {
    pub(crate) fn new() -> Self {
        let folder = tempfile::Builder::new().prefix("redlock-deploy-").rand_bytes(10).tempdir().unwrap();
        let name = folder.path().file_name().unwrap().to_str().unwrap().to_lowercase();
        Self { name, folder, address: Cell::new(None) }
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    fn base_image(&self, kind: &str) -> String {
        let image = format!("{}:{kind}", self.name);
        finish(command(root().join(".ci/base-image")).args([kind, &image])).exits(0);
        image
    }

    pub(crate) fn redis_image(&self) -> String {
        self.base_image("redis")
    }

    /// The image of the Dockerfile. Unless `.ci/image` has built it, this is its last stage with
    /// the command of this build.
    pub(crate) fn redlock_image(&self) -> String {
        env::var(BUILT_IMAGE).unwrap_or_else(|_| {
            let dockerfile = read(deploy("Dockerfile"));
            let (_, stage) = dockerfile.split_once("FROM ${RUNTIME}\n").unwrap();
            let stage = stage.replace("--from=build /out/bin/redlock", "redlock");
            self.build("redlock", &format!("FROM {}\n{stage}", self.base_image("runtime")), |context| {
                fs::copy(REDLOCK, context.join("redlock")).unwrap();
            })
        })
    }

    /// The image of a service, as the Dockerfile's comment proposes it.
    pub(crate) fn service_image(&self, redlock_image: &str) -> String {
        let dockerfile = read(deploy("Dockerfile"));
        let lines = instructions(&dockerfile).join("\n");
        let (_, stage) = lines.split_once("FROM redlock\n").unwrap();
        self.build("reports", &format!("FROM {redlock_image}\n{stage}"), |context| {
            compile_service(context);
        })
    }

    fn build(&self, tag: &str, dockerfile: &str, fill: impl FnOnce(&Path)) -> String {
        let (image, context) = (format!("{}:{tag}", self.name), tempfile::tempdir().unwrap());
        fs::write(context.path().join("Dockerfile"), dockerfile).unwrap();
        fill(context.path());
        docker(&["build", "--quiet", "--force-rm", "--tag", &image, context.path().to_str().unwrap()])
            .exits(0);
        image
    }

    /// Creates a network without a way out. Docker accepts fixed addresses only in a stated subnet,
    /// so it chooses a free one first.
    fn create_network(&self) -> Ipv4Addr {
        let mut subnet = String::new();
        eventually("no other test takes the subnet first", || {
            docker(&["network", "create", "--internal", &self.name]).exits(0);
            let format = "{{(index .IPAM.Config 0).Subnet}}";
            subnet = docker(&["network", "inspect", "--format", format, &self.name]).exits(0).stdout;
            docker(&["network", "rm", &self.name]).exits(0);
            docker(&["network", "create", "--internal", "--subnet", subnet.trim(), &self.name]).code
                == Some(0)
        });
        subnet.split_once('/').unwrap().0.parse().unwrap()
    }

    /// `docker run` in the network, and the container's address. No address is used twice.
    pub(crate) fn run(&self) -> (Command, Ipv4Addr) {
        let next = |address: Ipv4Addr| Ipv4Addr::from_bits(address.to_bits() + 1);
        // The first address is the gateway's.
        let address = next(self.address.get().unwrap_or_else(|| next(self.create_network())));
        self.address.set(Some(address));
        let mut run = command("docker");
        run.args(["run", "--pull=never", "--label", &self.name, "--network", &self.name]);
        // The lookup of a container that is down stays in the container that asks.
        run.args(["--dns", "127.0.0.1", "--ip", &address.to_string()]);
        (run, address)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        let (label, reference) = (format!("label={}", self.name), format!("reference={}", self.name));
        let list = |kind: &str, filter: &str, format: &str| {
            let all = if kind == "container" { "--all" } else { "--quiet=false" };
            docker(&[kind, "ls", all, "--filter", filter, "--format", format]).stdout
        };
        let remove =
            |command: &[&str], names: &str| docker(&[command, &names.lines().collect::<Vec<_>>()].concat());
        let containers = list("container", &label, "{{.Names}}");
        for container in containers.lines().filter(|_| thread::panicking()) {
            eprintln!("{}", docker(&["logs", "--tail", "30", container]));
        }
        remove(&["rm", "--force", "--volumes"], &containers);
        remove(&["volume", "rm"], &list("volume", &label, "{{.Name}}"));
        remove(&["network", "rm"], &self.name);
        remove(&["image", "rm"], &list("image", &reference, "{{.Repository}}:{{.Tag}}"));
    }
}
