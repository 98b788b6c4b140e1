//! Creates, controls and removes one container.

use std::collections::HashMap;
use std::fmt;
use std::fs;
use std::process;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use testcontainers::bollard::Docker;
use testcontainers::bollard::errors::Error;
use testcontainers::bollard::models::HostConfig;
use testcontainers::bollard::query_parameters::{
    KillContainerOptionsBuilder, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder,
};
use testcontainers::core::IntoContainerPort as _;
use testcontainers::runners::AsyncRunner as _;
use testcontainers::{ContainerAsync, GenericImage, ImageExt as _};

use super::super::client::wait;
use super::call_engine;
use super::image::ImageName;

/// The label that says which fleet a container belongs to.
pub(super) const FLEET_LABEL: &str = "redlock.fleet";
/// The label with the process that started a container, as `HOST:PID`.
const OWNER_LABEL: &str = "redlock.owner";

const PORT: u16 = 6379;
const CONFIGURATION: &str = "/redlock.conf";

/// The settings that all containers of a fleet share.
pub(super) struct Plan {
    pub(super) image: ImageName,
    /// The value of the label [`FLEET_LABEL`].
    pub(super) fleet: String,
    /// The ACL rule of the user `locker`.
    pub(super) rights: String,
    /// Passwords of the users `default` and `locker`.
    pub(super) admin: String,
    pub(super) locker: String,
}

/// A container, which is removed when this is dropped.
pub(super) struct Container(Option<ContainerAsync<GenericImage>>);

/// A paused container also counts as running.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct State {
    pub(super) running: bool,
    pub(super) paused: bool,
}

impl Container {
    /// Creates and starts a container whose server listens on this port of 127.0.0.1.
    pub(super) fn create(plan: &Plan, port: u16) -> Result<Self, String> {
        let request = GenericImage::new(&plan.image.name, &plan.image.tag)
            .with_mapped_port(port, PORT.tcp())
            .with_host_config_modifier(bind_to_loopback)
            .with_copy_to(CONFIGURATION, plan.configuration().into_bytes())
            .with_label(FLEET_LABEL, &plan.fleet)
            .with_label(OWNER_LABEL, owner(process::id()))
            .with_cmd(["redis-server", CONFIGURATION]);

        let container =
            call_engine(async move { request.start().await.map_err(|error| error_chain(&error)) })?;
        Ok(Self(Some(container)))
    }

    pub(super) fn id(&self) -> String {
        self.0.as_ref().map(|container| container.id().to_owned()).unwrap_or_default()
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if let Some(container) = self.0.take() {
            // If the removal fails, a later fleet tries again.
            let _ = wait(async move { container.rm().await.map_err(drop) });
        }
    }
}

impl Plan {
    fn configuration(&self) -> String {
        let Self { rights, admin, locker, .. } = self;
        let rights: String = rights.split_ascii_whitespace().map(quoted_argument).collect();

        format!(
            "port {PORT}\ndir /data\nprotected-mode no\nsave \"\"\nappendonly yes\nappendfsync no\n\
             user default reset on >{admin} ~* &* +@all\nuser locker reset on >{locker}{rights}\n"
        )
    }
}

/// A further argument for a line of Redis' configuration, with the space before it.
fn quoted_argument(word: &str) -> String {
    format!(" \"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Keeps other machines from reaching the server.
fn bind_to_loopback(host: &mut HostConfig) {
    let Some(ports) = &mut host.port_bindings else { return };

    for bindings in ports.values_mut().flatten() {
        for binding in bindings {
            binding.host_ip = Some("127.0.0.1".to_owned());
        }
    }
}

pub(super) async fn state(docker: Docker, id: String) -> Result<State, String> {
    let found = docker.inspect_container(&id, None).await.map_err(|error| error_chain(&error))?;
    let state = found.state.unwrap_or_default();
    Ok(State { running: state.running.unwrap_or(false), paused: state.paused.unwrap_or(false) })
}

/// Sends SIGKILL, and waits until the container has stopped.
pub(super) async fn kill(docker: Docker, id: String) -> Result<(), String> {
    let options = KillContainerOptionsBuilder::default().signal("SIGKILL").build();
    docker.kill_container(&id, Some(options)).await.map_err(|error| error_chain(&error))?;

    while state(docker.clone(), id.clone()).await?.running {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

pub(super) async fn start(docker: Docker, id: String) -> Result<(), String> {
    docker.start_container(&id, None).await.map(drop).map_err(|error| error_chain(&error))
}

/// Pauses a container with the cgroup freezer.
pub(super) async fn pause(docker: Docker, id: String) -> Result<(), String> {
    docker.pause_container(&id).await.map_err(|error| error_chain(&error))
}

pub(super) async fn resume(docker: Docker, id: String) -> Result<(), String> {
    docker.unpause_container(&id).await.map_err(|error| error_chain(&error))
}

/// Removes containers of earlier fleets whose process on this machine is gone.
pub(super) async fn remove_abandoned(docker: Docker) -> Result<(), String> {
    remove(docker, OWNER_LABEL, &["created", "running", "paused", "exited", "dead"], is_abandoned).await
}

fn is_abandoned(labels: &HashMap<String, String>) -> bool {
    let Some(label) = labels.get(OWNER_LABEL) else { return false };
    let Some((_, pid)) = label.rsplit_once(':') else { return false };
    let Ok(pid) = pid.parse() else { return false };

    let is_from_this_host = *label == owner(pid);
    is_from_this_host && is_gone(pid)
}

/// Removes the containers that failed to start.
pub(super) async fn remove_unstarted(docker: Docker, fleet: String) -> Result<(), String> {
    remove(docker, &format!("{FLEET_LABEL}={fleet}"), &["created"], |_| true).await
}

async fn remove(
    docker: Docker,
    label: &str,
    states: &[&str],
    should_remove: impl Fn(&HashMap<String, String>) -> bool,
) -> Result<(), String> {
    let filters = HashMap::from([("label", vec![label]), ("status", states.to_vec())]);
    let options = ListContainersOptionsBuilder::default().all(true).filters(&filters).build();
    let found = docker.list_containers(Some(options)).await.map_err(|error| error_chain(&error))?;

    for container in found {
        let Some(id) = container.id else { continue };
        if !should_remove(&container.labels.unwrap_or_default()) {
            continue;
        }

        let options = RemoveContainerOptionsBuilder::default().force(true).v(true).build();
        match docker.remove_container(&id, Some(options)).await {
            Ok(()) => {}
            // Another fleet is removing the container, or has removed it.
            Err(Error::DockerResponseServerError { status_code: 404 | 409, .. }) => {}
            Err(error) => return Err(format!("cannot remove container {id}: {}", error_chain(&error))),
        }
    }
    Ok(())
}

fn owner(pid: u32) -> String {
    // Several hosts may share an engine, and a process id has a meaning only on its own host.
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    format!("{}:{pid}", host.trim())
}

fn is_gone(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}

/// Formats an error with all of its sources.
pub(super) fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();

    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }

        source = cause.source();
    }
    text
}

impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Container").field(&self.id()).finish()
    }
}
