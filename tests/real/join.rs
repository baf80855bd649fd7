//! A machine is added to an installation, as `docs/operate/nodes-and-disks.md` describes it.

use std::process::Stdio;

use dbfs_tests::{Foreground, Installation, Shape, own_ports, until};

#[test]
fn a_node_is_added_by_one_command_and_started() {
    let installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &[]);
    let (directory, ca) = (installation.scratch().join("new node"), installation.data().join("ca"));
    let (directory, ca) = (directory.to_str().unwrap(), ca.to_str().unwrap());
    let port = own_ports(2);
    let ports = [port, port + 1].map(|port| port.to_string());
    let join = |name: &str, more: &[&str]| {
        let place = ["node", "join", "alpha", name, directory, "--host", "127.0.0.1"];
        let ports = ["--control", &ports[0], "--data", &ports[1]];
        installation.run(place.into_iter().chain(ports).chain(more.iter().copied()))
    };
    let refused = join("alpha-4", &[]);
    assert!(refused.err.contains("E_IDENTITY") && refused.err.contains("--ca-dir"), "{}", refused.err);
    join("alpha-4", &["--ca-dir", ca]).ok();
    let refused = join("alpha-5", &["--ca-dir", ca]);
    assert!(refused.err.contains("E_EXISTS"), "{}", refused.err);

    let mut command = installation.command();
    command.args(["chunkserver", "--config", &format!("{directory}/config.yaml")]);
    let _node = Foreground(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    until("the new node to be live", || {
        let added = installation.node("alpha-4")?;
        (added["state"] == "live" && added["load"]["free_bytes"].as_u64()? > 0).then_some(())
    });
}
