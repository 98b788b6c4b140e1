//! Runs the manifests on Docker, as a kubelet would: a container for each pod, with its command,
//! user, files and host name.
//!
//! It has no scheduler and no timers: a test restarts pods and runs their probes itself. The images
//! are local ones. Sidecars and scheduled jobs run only in `.ci/kubernetes`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Seek as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::docker::{Sandbox, docker};
use crate::manifests::{
    command_line, container, entries, items, objects_in, one_off_pod, recipe, text, texts,
};
use crate::policy;
use crate::support::{Finished, command, deploy, eventually, files_in, finish, words};

/// The fields of a pod and its container that are carried out, or that only concern the scheduler.
const KNOWN_FIELDS: &str = "affinity automountServiceAccountToken containers securityContext volumes \
    terminationGracePeriodSeconds topologySpreadConstraints args command env image livenessProbe name ports \
    readinessProbe resources startupProbe volumeMounts";

struct Pod {
    /// `metadata` and `spec`.
    template: Value,
    /// The headless service that gives it a host name.
    service: Option<String>,
    address: Option<Ipv4Addr>,
}

pub(crate) struct Cluster {
    sandbox: Sandbox,
    /// The local image for each image of the manifests.
    images: [(&'static str, String); 2],
    objects: Vec<Value>,
    pods: BTreeMap<String, Pod>,
}

impl Cluster {
    /// Follows the instructions at the top of `redis.yaml`, which must apply every manifest but the
    /// optional job. `adapt` can change the objects first.
    pub(crate) fn set_up(adapt: fn(&mut Value)) -> Self {
        let sandbox = Sandbox::new();
        let reports = sandbox.service_image(&sandbox.redlock_image());
        let images = [("/redis:", sandbox.redis_image()), ("/reports:", reports)];
        let mut cluster = Self { sandbox, images, objects: Vec::new(), pods: BTreeMap::new() };
        let mut unused = files_in(&deploy("kubernetes"));
        unused.remove("nightly.yaml");
        for line in recipe("kubectl apply").lines() {
            if let Some(files) = line.strip_prefix("kubectl apply -f ") {
                let files = files.split(" -f ").inspect(|file| assert!(unused.remove(*file)));
                let mut objects: Vec<Value> = files.flat_map(objects_in).collect();
                objects.iter_mut().for_each(adapt);
                cluster.apply(&objects);
            } else if let Some((_, name)) = line.split_once("readyReplicas}'=5 statefulset/") {
                cluster.pods_of(name).iter().for_each(|pod| cluster.wait_until_ready(pod));
            } else {
                cluster.redlock(line.strip_prefix("./kubectl-redlock ").unwrap()).exits(0);
                unused.remove("kubectl-redlock");
            }
        }
        assert!(unused.is_empty(), "the instructions do not use {unused:?}");
        cluster
    }

    fn apply(&mut self, objects: &[Value]) {
        self.objects.extend_from_slice(objects);
        let mut pods = Vec::new();
        for object in objects {
            let (name, spec) = (text(&object["metadata"]["name"]), &object["spec"]);
            match text(&object["kind"]) {
                "Secret" | "ConfigMap" => {
                    for (key, content) in entries(&object["stringData"]).chain(entries(&object["data"])) {
                        self.set_key(name, key, text(content));
                    }
                }
                "StatefulSet" | "Deployment" => {
                    for name in (0..spec["replicas"].as_u64().unwrap()).map(|index| format!("{name}-{index}"))
                    {
                        let service = spec["serviceName"].as_str().map(str::to_owned);
                        let pod = Pod { template: spec["template"].clone(), service, address: None };
                        self.pods.insert(name.clone(), pod);
                        pods.push(name);
                    }
                }
                "Service" | "NetworkPolicy" | "PodDisruptionBudget" => {}
                kind => panic!("no test runs a {kind}"),
            }
        }
        let starts: Vec<Command> = pods.iter().map(|pod| self.prepare(pod)).collect();
        thread::scope(|scope| {
            for start in starts {
                scope.spawn(move || finish(start).exits(0));
            }
        });
    }

    /// Changes a key of a Secret or ConfigMap, also in the pods that run.
    pub(crate) fn set_key(&self, object: &str, key: &str, content: &str) {
        let (folder, new) = (self.folder(object, 0o755), self.sandbox.folder().join("new"));
        fs::write(&new, content).unwrap();
        fs::set_permissions(&new, fs::Permissions::from_mode(0o644)).unwrap();
        fs::rename(new, folder.join(key)).unwrap();
    }

    fn folder(&self, name: &str, mode: u32) -> PathBuf {
        let folder = self.sandbox.folder().join(name);
        fs::create_dir_all(&folder).unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(mode)).unwrap();
        folder
    }

    /// The name of a pod's container and persistent volume.
    fn id(&self, pod: &str) -> String {
        format!("{}-{pod}", self.sandbox.name)
    }

    pub(crate) fn pods_of(&self, workload: &str) -> Vec<String> {
        let pods: Vec<String> = self.pods.keys().filter(|pod| pod.starts_with(workload)).cloned().collect();
        assert!(!pods.is_empty(), "{workload} has no pods");
        pods
    }

    /// `docker run` with the settings of a pod, up to the image.
    fn run(&self, name: &str, pod: &Value) -> (Command, Ipv4Addr) {
        let (spec, container) = (&pod["spec"], container(pod));
        for (field, _) in entries(spec).chain(entries(container)) {
            assert!(KNOWN_FIELDS.split(' ').any(|known| known == field), "no test runs the field {field}");
        }
        let (mut run, address) = self.sandbox.run();
        let (user, rights) = (&spec["securityContext"], &container["securityContext"]);
        run.args(["--name", &self.id(name), "--hostname", name]);
        run.arg(format!("--user={}:{}", user["runAsUser"], user["runAsGroup"]));
        run.arg(format!("--read-only={}", rights["readOnlyRootFilesystem"]));
        run.arg(format!("--security-opt=no-new-privileges={}", rights["allowPrivilegeEscalation"] == false));
        run.args(texts(&rights["capabilities"]["drop"]).iter().map(|name| format!("--cap-drop={name}")));
        if let Some(limit) = container["resources"]["limits"]["memory"].as_str() {
            run.arg(format!("--memory={limit}B"));
        }
        for variable in items(&container["env"]) {
            run.arg(format!("--env={}={}", text(&variable["name"]), text(&variable["value"])));
        }
        run.args(items(&container["volumeMounts"]).map(|mount| self.mount(name, spec, mount)));
        (run, address)
    }

    fn mount(&self, pod: &str, spec: &Value, mount: &Value) -> String {
        let target = format!("dst={},readonly={}", text(&mount["mountPath"]), mount["readOnly"] == true);
        let Some(volume) = items(&spec["volumes"]).find(|volume| volume["name"] == mount["name"]) else {
            let claims =
                self.objects.iter().flat_map(|object| items(&object["spec"]["volumeClaimTemplates"]));
            assert_eq!(
                claims.filter(|claim| claim["metadata"]["name"] == mount["name"]).count(),
                1,
                "{mount}"
            );
            return format!("--mount=src={},volume-label={}=,{target}", self.id(pod), self.sandbox.name);
        };
        if volume["emptyDir"].is_object() {
            return format!("--mount=type=tmpfs,{target}");
        }
        let object = volume["secret"].get("secretName").unwrap_or(&volume["configMap"]["name"]);
        let folder = self.sandbox.folder().join(text(object));
        let source = mount["subPath"].as_str().map_or_else(|| folder.clone(), |file| folder.join(file));
        format!("--mount=type=bind,src={},{target}", source.display())
    }

    fn image(&self, pod: &Value) -> &str {
        let wanted = text(&container(pod)["image"]);
        &self.images.iter().find(|(name, _)| wanted.contains(name)).unwrap().1
    }

    /// Completes `docker run` with the image and the command of a pod.
    fn complete(&self, mut run: Command, pod: &Value) -> Command {
        policy::assert_allowed(&self.objects, pod);
        let line = command_line(pod);
        run.args(["--entrypoint", &line[0], self.image(pod)]).args(&line[1..]);
        run
    }

    /// Starts a pod. Like one of Kubernetes it gets a new address, and keeps only its persistent
    /// volume.
    pub(crate) fn start(&mut self, name: &str) {
        finish(self.prepare(name)).exits(0);
    }

    fn prepare(&mut self, name: &str) -> Command {
        let pod = &self.pods[name];
        let (mut run, address) = self.run(name, &pod.template);
        if let Some(service) = &pod.service {
            let mut services = self.objects.iter().filter(|object| object["kind"] == "Service");
            let spec = &services.find(|object| object["metadata"]["name"] == *service).unwrap()["spec"];
            assert!(spec["clusterIP"] == "None" && policy::has_labels(&pod.template, &spec["selector"]));
            run.arg(format!("--network-alias={name}.{service}"));
        }
        run.arg("--detach");
        let start = self.complete(run, &pod.template);
        self.pods.get_mut(name).unwrap().address = Some(address);
        start
    }

    /// Sends SIGTERM, and SIGKILL after the grace period. Returns the log.
    pub(crate) fn delete(&self, pod: &str) -> String {
        let period = self.pods[pod].template["spec"]["terminationGracePeriodSeconds"].to_string();
        docker(&["stop", "-t", &period, &self.id(pod)]).exits(0);
        let log = self.log(pod);
        docker(&["rm", &self.id(pod)]).exits(0);
        log
    }

    /// Runs a shell command on the persistent volume of a pod that was deleted.
    pub(crate) fn on_volume(&self, pod: &str, script: &str) {
        let template = &self.pods[pod].template;
        finish(self.run(pod, template).0.args(["--rm", self.image(template), "sh", "-ec", script])).exits(0);
    }

    pub(crate) fn delete_volume(&self, pod: &str) {
        docker(&["volume", "rm", &self.id(pod)]).exits(0);
    }

    pub(crate) fn log(&self, pod: &str) -> String {
        let log = docker(&["logs", &self.id(pod)]).exits(0);
        log.stdout + &log.stderr
    }

    pub(crate) fn is_running(&self, pod: &str) -> bool {
        docker(&["inspect", "--format", "{{.State.Running}}", &self.id(pod)]).stdout.trim() == "true"
    }

    /// Runs `startupProbe`, `livenessProbe` or `readinessProbe` once.
    pub(crate) fn probe(&self, name: &str, kind: &str) -> bool {
        let pod = &self.pods[name];
        let container = container(&pod.template);
        let Some(socket) = container[kind].get("tcpSocket") else {
            return self.exec(name, &texts(&container[kind]["exec"]["command"]), "").code == Some(0);
        };
        let address = (pod.address.unwrap(), policy::port_number(&pod.template, &socket["port"]));
        TcpStream::connect_timeout(&address.into(), Duration::from_secs(1)).is_ok()
    }

    /// Waits for the readiness probe, without its initial delay.
    pub(crate) fn wait_until_ready(&self, pod: &str) {
        eventually(&format!("{pod} is ready"), || self.probe(pod, "readinessProbe"));
    }

    /// `kubectl exec`.
    pub(crate) fn exec(&self, pod: &str, words: &[String], input: &str) -> Finished {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input.as_bytes()).and_then(|()| file.rewind()).unwrap();
        finish(command("docker").args(["exec", "--interactive", &self.id(pod)]).args(words).stdin(file))
    }

    /// Runs the script `kubectl-redlock`, and the pod that it asks for.
    pub(crate) fn redlock(&self, arguments: &str) -> Finished {
        let pod = one_off_pod(&words(arguments));
        let (mut run, _) = self.run(text(&container(&pod)["name"]), &pod);
        run.arg("--rm");
        finish(self.complete(run, &pod))
    }
}
