//! Starts the pods of `k8s/overlays/dev` with podman, on this machine.
//!
//! Podman only runs the pods; the tests emulate the rest of Kubernetes. `pods.rs` expands StatefulSets into pods. This
//! file prepares their volumes and host names, and restarts killed pods.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use dbfs_tests::{dbfs_binary, enter_namespaces, http_get, until};
use serde_json::{Value, json};

use super::pods::{Pod, pods, text};
use super::{find_object, kustomize, list, port_of, repository, to_text};

const IMAGE: &str = "localhost/dbfs-test:latest";
const NETWORK: &str = "dbfs-test";
const SUBNET: &str = "10.89.219";
/// The `fsGroup` of the pods.
const GROUP: u32 = 10001;

/// The running pods, their volumes, and the secrets that an operator would create.
struct Podman {
    /// `disk` holds the disk-backed volumes, and `memory` holds the memory-backed ones.
    disk: tempfile::TempDir,
    memory: tempfile::TempDir,
    settings: PathBuf,
    pods: Vec<Pod>,
    documents: Vec<Value>,
}

impl Podman {
    fn start(documents: Vec<Value>) -> Self {
        let (disk, memory) = (tempfile::tempdir().unwrap(), tempfile::tempdir_in("/dev/shm").unwrap());
        let settings = disk.path().join("containers.conf");
        // Podman raises these limits by default. That can fail, even for root.
        let limits = "default_ulimits = [\"nofile=4096:4096\", \"nproc=4096:4096\"]";
        let engine = "cgroup_manager = \"cgroupfs\"\nruntime = \"runc\"";
        let network =
            format!("network_backend = \"netavark\"\nnetwork_config_dir = {:?}", disk.path().join("networks"));
        fs::write(&settings, format!("[containers]\n{limits}\n[engine]\n{engine}\n[network]\n{network}\n")).unwrap();
        let podman = Self { disk, memory, settings, pods: pods(&documents), documents };
        match std::env::var_os("DBFS_STATIC") {
            Some(program) => podman.build_last_stage(program.as_ref()),
            None => podman.build_image(),
        }
        podman.run(&["network", "create", "--subnet", &format!("{SUBNET}.0/24"), NETWORK]);
        podman.create_secrets();
        podman.pods.iter().for_each(|pod| podman.play(pod));
        podman
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("podman");
        command.arg("--root").arg(self.disk.path().join("storage"));
        // `kube play` treats a directory named like an image as that image's build context, so run podman where no such
        // directory exists.
        command.args(arguments).env("CONTAINERS_CONF", &self.settings).current_dir(self.memory.path());
        command
    }

    fn run(&self, arguments: &[&str]) {
        self.try_run(arguments, b"").unwrap_or_else(|error| panic!("podman {arguments:?}: {error}"));
    }

    /// Runs podman with `input` and returns what it printed.
    fn try_run(&self, arguments: &[&str], input: &[u8]) -> Result<String, String> {
        let mut command = self.command(arguments);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // An error means that the command has ended.
        let _ = child.stdin.take().unwrap().write_all(input);
        let output = child.wait_with_output().unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    /// Builds the last stage of the Dockerfile. The static `program` replaces the first stage, which needs a registry.
    fn build_last_stage(&self, program: &Path) {
        let whole = fs::read_to_string(repository().join("packaging/Dockerfile")).unwrap();
        let last = &whole[whole.rfind("\nFROM ").unwrap()..];
        let context = tempfile::tempdir().unwrap();
        let mut files = Command::new(repository().join("packaging/image/files"));
        assert!(files.arg(program).arg(context.path().join("image")).status().unwrap().success());
        let first = "FROM scratch AS build\nCOPY image /image";
        fs::write(context.path().join("Dockerfile"), format!("{first}{last}")).unwrap();
        self.run(&["build", "--isolation=chroot", "--layers=false", "--tag", IMAGE, context.path().to_str().unwrap()]);
    }

    /// Builds an image from scratch that contains the shared libraries of this binary. The containers mount the binary
    /// itself, because importing a debug build takes longer than starting them.
    fn build_image(&self) {
        let program = dbfs_binary();
        let needed = Command::new("ldd").arg(&program).output().unwrap();
        let needed = String::from_utf8(needed.stdout).unwrap();
        let libraries = needed.split_whitespace().filter(|word| word.starts_with('/'));
        let archive = self.disk.path().join("image.tar");
        let mut packing = Command::new("tar");
        packing.args(["--dereference", "-cf"]).arg(&archive).args(libraries);
        let packed = packing.stderr(Stdio::null()).status().unwrap();
        assert!(packed.success());
        let archive = archive.display().to_string();
        let (path, entry) = ("ENV PATH=/usr/bin", "ENTRYPOINT [\"/usr/bin/dbfs\"]");
        self.run(&["import", "--change", path, "--change", entry, &archive, IMAGE]);
    }

    /// Creates the secrets described in docs/install/kustomize.md as a kubelet would mount them: as files in memory
    /// that the pods' group can read.
    fn create_secrets(&self) {
        let authority = self.memory.path().join("dbfs-ca");
        let made = Command::new(dbfs_binary()).args(["cert", "init", "--ca-dir"]).arg(&authority).output().unwrap();
        assert!(made.status.success());
        let admin = self.memory.path().join("dbfs-admin");
        fs::create_dir(&admin).unwrap();
        fs::write(admin.join("password"), "a password for this test\n").unwrap();
        for directory in [authority, admin] {
            for file in fs::read_dir(&directory).unwrap() {
                share_with_pods(&file.unwrap().path(), 0o440);
            }
            share_with_pods(&directory, 0o3777);
        }
        // Containers must be able to traverse these directories.
        fs::set_permissions(self.memory.path(), Permissions::from_mode(0o755)).unwrap();
        fs::set_permissions(self.disk.path(), Permissions::from_mode(0o755)).unwrap();
    }

    /// The host directory for `volume` of `pod`. A claim outlives the pod; an `emptyDir` does not.
    fn volume(&self, pod: &Pod, volume: &Value) -> PathBuf {
        let name = text(&volume["name"]);
        if let Some(secret) = volume["secret"]["secretName"].as_str() {
            return self.memory.path().join(secret);
        }
        if let Some(map) = volume["configMap"]["name"].as_str() {
            let directory = self.disk.path().join(map);
            fs::create_dir_all(&directory).unwrap();
            let data = &find_object(&self.documents, "ConfigMap", map)["data"]["config.yaml"];
            fs::write(directory.join("config.yaml"), text(data)).unwrap();
            return directory;
        }
        let in_memory = volume["emptyDir"]["medium"] == "Memory";
        let root = if in_memory { self.memory.path() } else { self.disk.path() };
        let directory = root.join(format!("{}-{name}", pod.name));
        if volume["persistentVolumeClaim"].is_object() {
            // A new file system contains `lost+found`.
            fs::create_dir_all(directory.join("lost+found")).unwrap();
            share_with_pods(&directory, 0o2775);
        } else {
            let _ = fs::remove_dir_all(&directory);
            fs::create_dir(&directory).unwrap();
            share_with_pods(&directory, 0o2777);
        }
        directory
    }

    fn address(&self, pod: &Pod) -> String {
        let at = self.pods.iter().position(|other| other.name == pod.name).unwrap();
        format!("{SUBNET}.{}", at + 10)
    }

    /// Starts `pod`.
    fn play(&self, pod: &Pod) {
        let mut spec = pod.spec.clone();
        let mounts_binary = std::env::var_os("DBFS_STATIC").is_none();
        for kind in ["initContainers", "containers"] {
            for container in spec[kind].as_array_mut().unwrap() {
                container["image"] = json!(IMAGE);
                // A test machine's disk may be nearly full.
                let room = json!({ "name": "DBFS__SUPERNODE__PLACEMENT__HIGH_WATER_PERCENT", "value": "100" });
                container["env"].as_array_mut().unwrap().push(room);
                if mounts_binary {
                    let binary = json!({ "name": "binary", "mountPath": "/usr/bin/dbfs", "readOnly": true });
                    container["volumeMounts"].as_array_mut().unwrap().push(binary);
                }
                let container = container.as_object_mut().unwrap();
                // Remove the probes and ports, because podman would run a shell for the probes and publish the ports.
                container.retain(|key, _| !key.ends_with("Probe") && key != "ports");
            }
        }
        let volumes = list(&spec["volumes"])
            .iter()
            .map(|volume| json!({ "name": volume["name"], "hostPath": { "path": self.volume(pod, volume) } }));
        let binary = json!({ "name": "binary", "hostPath": { "path": dbfs_binary(), "type": "File" } });
        spec["volumes"] = volumes.chain(mounts_binary.then_some(binary)).collect();
        let names = self.pods.iter().filter(|other| other.set != "gateway").map(|other| {
            let service = text(&find_object(&self.documents, "StatefulSet", &other.set)["spec"]["serviceName"]);
            let short = format!("{}.{service}", other.name);
            json!({ "ip": self.address(other), "hostnames": [short, format!("{short}.{}.svc", other.namespace)] })
        });
        let supernode = self.pods.iter().find(|other| other.set == "supernode").unwrap();
        let services = json!({ "ip": self.address(supernode), "hostnames": ["dbfs", "supernodes"] });
        spec["hostAliases"] = names.chain([services]).collect();
        // With `Always` podman starts the init containers again and again.
        spec["restartPolicy"] = json!("OnFailure");
        let whole = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": { "name": pod.name, "labels": pod.labels }, "spec": spec,
        });
        let file = self.disk.path().join(format!("{}.yaml", pod.name));
        fs::write(&file, to_text(&[whole]).unwrap()).unwrap();
        let (address, file) = (self.address(pod), file.display().to_string());
        // Keep the MAC address fixed. With a new one, a replaced pod would be unreachable until the ARP caches of the
        // other pods expire.
        let mac = format!("02:00:00:00:00:{}", address.rsplit('.').next().unwrap());
        self.run(&["kube", "play", "--network", NETWORK, "--ip", &address, "--mac-address", &mac, &file]);
    }

    /// Waits until all probes of all pods succeed.
    fn wait_until_ready(&self) {
        for pod in &self.pods {
            let address = format!("{}:{}", self.address(pod), port_of(pod, "metrics"));
            for path in ["/quorumz", "/readyz", "/livez"] {
                until(&format!("{path} of {}", pod.name), || {
                    let answer = http_get(&address, path).ok()?;
                    answer.starts_with("HTTP/1.1 200").then_some(())
                });
            }
        }
    }

    /// Runs `dbfs` in the first supernode.
    fn dbfs(&self, arguments: &[&str], input: &[u8]) -> Result<String, String> {
        let container = ["exec", "-i", "supernode-0-supernode", "dbfs"];
        self.try_run(&[&container, arguments].concat(), input)
    }
}

/// Sets the group of `path` to the pods' group, and its mode to `mode`.
fn share_with_pods(path: &Path, mode: u32) {
    chown(path, Some(0), Some(GROUP)).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

impl Drop for Podman {
    fn drop(&mut self) {
        for pod in &self.pods {
            if std::thread::panicking() {
                let name = text(&pod.spec["containers"][0]["name"]);
                let _ = self.command(&["logs", "--tail", "30", &format!("{}-{name}", pod.name)]).status();
            }
            let _ = self.try_run(&["pod", "rm", "-f", &pod.name], b"");
        }
        // Podman leaves a mount here, which would prevent removing the directory.
        let _ = Command::new("umount").arg(self.disk.path().join("storage/overlay")).stderr(Stdio::null()).status();
    }
}

#[test]
fn file_survives_the_loss_of_each_dev_pod() {
    let reason = "no pod is started; as root, with podman, runc, netavark, iptables, catatonit and kubectl, run: \
                  cargo test -p dbfs --bin dbfs podman";
    if !enter_namespaces("podman runc kubectl iptables", 3, reason) {
        return;
    }
    let podman = Podman::start(kustomize("dev").expect("kubectl"));
    podman.wait_until_ready();
    let login = ["login", "dbfs:7001", "--user", "admin", "--password-stdin"];
    let login = || until("a login", || podman.dbfs(&login, b"a password for this test\n").ok());
    login();
    let file: Vec<u8> = (0..300_000_u32).flat_map(|number| number.to_le_bytes()).collect();
    until("the cluster to report", || podman.dbfs(&["upload", "-", "/admin/numbers"], &file).ok());
    for pod in &podman.pods {
        podman.run(&["pod", "kill", &pod.name]);
        podman.run(&["pod", "rm", "-f", &pod.name]);
        podman.play(pod);
        podman.wait_until_ready();
        // Login profiles are lost with the pod.
        login();
        let read = until("a download", || {
            let mut reading = podman.command(&["exec", "supernode-0-supernode", "dbfs", "cat", "/admin/numbers"]);
            let read = reading.output().unwrap();
            read.status.success().then_some(read.stdout)
        });
        assert!(read == file, "{} bytes came back", read.len());
    }
}
