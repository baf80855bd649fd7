//! Runs `docs/install/containers.md` under podman, with the image archive of a release (`container.sh`). `DBFS_STATIC`
//! may name a static binary for the image.

use dbfs_tests::enter_namespaces;

use super::page::{Command, runnable_blocks};
use super::{PageRunner, read, root};

pub(super) const PAGE: &str = "docs/install/containers.md";

const PROGRAMS: &str = "podman runc iptables curl aws";
const IDENTITY: &str = "docker inspect --format '{{.NetworkSettings.IPAddress}} {{.Config.Hostname}}' dbfs";

#[test]
fn container_serves_through_published_ports_and_survives_its_replacement() {
    let Some(mut host) = Host::create(&std::env::var("DBFS_STATIC").unwrap_or_default(), 4) else { return };
    let [start, store, administer, replace] = runnable_blocks(&read(PAGE));
    host.run_block(start);
    host.wait_until_healthy();
    assert_eq!(host.output("stat --format %u:%g /proc/$(docker inspect --format {{.State.Pid}} dbfs)"), "10001:10001");
    host.run_block(store);
    host.run_block(administer);
    host.output("console_session http://127.0.0.1:17080");
    // This file is too large to be stored with the metadata.
    host.output("head -c 1000000 /dev/urandom > large && aws s3 cp large s3://photos/");
    let download = format!("curl -fsS '{}' | cmp - large", host.output("aws s3 presign s3://photos/large"));
    host.output(&download);

    // Another container uses this one's name.
    let by_name = host.output("aws --endpoint-url http://dbfs:7090 s3 presign s3://photos/large");
    host.output(&format!("curl -fsS --connect-to ::127.0.0.1:17090 '{by_name}' | cmp - large"));

    // After a kill, the volume still names the process ids that the new processes get.
    host.output("docker kill dbfs && docker wait dbfs && docker start dbfs");
    host.wait_until_healthy();
    host.output(&download);

    let before = host.output(IDENTITY);
    host.output("docker stop dbfs");
    assert_eq!(host.output("docker wait dbfs"), "0");
    host.run_block(replace);
    host.wait_until_healthy();
    let after = host.output(IDENTITY);
    assert!(before.split(' ').zip(after.split(' ')).all(|(old, new)| old != new), "{before}, {after}");
    host.output("aws s3 cp s3://photos/large - | cmp - large && aws s3 cp large s3://photos/again");
    let session = host.output("console_session https://localhost:9001 --cacert ca.pem");
    assert!(session.contains(r#""s3_url":"https://localhost:9000""#), "{session}");
    assert!(session.contains(r#""webdav_url":"https://localhost:9001/dav/""#), "{session}");
    host.output("console_session https://dbfs:7080 --cacert ca.pem --connect-to ::127.0.0.1:9001");
}

#[test]
fn image_archive_equals_the_image_of_the_dockerfile() {
    let Some(mut host) = Host::create("", 1) else { return };
    host.output("docker load --input *.image.tar && build_last_stage built");
    let loaded = host.output("describe_image dbfs");
    assert_eq!(loaded, host.output("describe_image built"));
    assert!(loaded.contains("--check") && loaded.contains("data drwx------ 10001:10001"), "{loaded}");
}

/// A machine with podman and the image archive. Dropping it removes its containers.
struct Host(PageRunner);

impl Host {
    /// `None` if the test is skipped, or has passed in its own namespaces.
    fn create(static_program: &str, servers: u32) -> Option<Self> {
        let reason = format!("{PAGE} needs root, netavark and these programs: {PROGRAMS}");
        if !enter_namespaces(PROGRAMS, servers, &reason) {
            return None;
        }
        // The published ports get other numbers than they have in the container.
        let replaced = [("127.0.0.1:70", "127.0.0.1:170".to_owned()), ("amd64", "*".to_owned())];
        let mut host = Self(PageRunner::new(servers, &replaced));
        host.output("export AWS_EC2_METADATA_DISABLED=true");
        host.output(&format!(". '{}/tests/real/pages/container.sh'", root().display()));
        host.output(&format!("create_archive '{static_program}'"));
        Some(host)
    }

    fn output(&mut self, command: &str) -> String {
        let (printed, code) = self.0.shell.run(command);
        assert_eq!(code, 0, "{command}: {printed}");
        printed.trim().to_owned()
    }

    fn run_block(&mut self, block: Vec<Command>) {
        block.into_iter().for_each(|command| self.0.run_command(PAGE, command));
    }

    /// Without systemd, podman does not run the image's health check by itself.
    fn wait_until_healthy(&mut self) {
        self.0.run_command(PAGE, Command::silent("docker healthcheck run dbfs # after a few seconds".to_owned()));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        println!("{}", self.0.shell.run("remove_containers").0);
    }
}
