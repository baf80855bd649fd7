//! The commands that act on all servers of a machine.

use dbfs_tests::{Installation, Shape, until, write_generated};

use super::{Contract, values};

#[test]
fn machine_with_two_nodes_is_drained_and_retired() {
    let mut contract = Contract::new(Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes: 4 }, &[]));
    for name in ["alpha-3", "alpha-4"] {
        contract.installation.restart(name, &[("DBFS__CHUNKSERVER__HOST", "second")]);
    }
    let count = |contract: &Contract, state: &str| {
        let nodes = values(&contract.run(&["node", "ls"]).out);
        nodes.iter().filter(|node| node["host"] == "second" && node["state"] == state).count()
    };
    until("the second machine", || count(&contract, "live") == 2);
    write_generated(&contract.installation.scratch().join("FILE"), 1 << 20, 1);
    contract.check_success("upload", &["upload", "FILE", "/admin/f"]);

    let retire = ["node", "decommission", "--host", "second", "--force", "--yes"];
    assert!(contract.run(&retire).err.contains("drain it first"));
    contract.check_success("node drain --dry-run", &["node", "drain", "--host", "second", "-n"]);
    contract.check_success("node drain --host", &["node", "drain", "--host", "second", "--wait"]);
    assert_eq!(count(&contract, "drained"), 2);
    contract.check_success("node decommission --host", &retire);
    until("the machine to be gone", || contract.run(&retire).code == 3);
    contract.run(&["download", "/admin/f", "COPY"]).ok();
}
