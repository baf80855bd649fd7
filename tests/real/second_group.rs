//! In this test, the supernode that founded the names group loses its data, and founds a second group at the same
//! address.

use dbfs_tests::{Installation, Shape, until};

#[test]
#[ignore = "soak"]
fn a_cluster_refuses_a_second_names_group_and_keeps_working() {
    let mut installation = Installation::start(Shape { supernodes: 3, clusters: 1, nodes: 1 });
    let digest = installation.upload("/admin/before", 100_000, 1);
    let log = installation.process("alpha-1").log.clone();
    let logged = |text: &str| std::fs::read_to_string(&log).unwrap().contains(text).then_some(());
    until("the cluster to be bound to the names group", || logged("now belongs to this names group"));

    installation.wipe("supernode-1");
    let alone = [("DBFS__SUPERNODE__JOIN", "[]"), ("DBFS__SUPERNODE__FOUND", "true"), ("DBFS__SUPERNODE__VOTERS", "1")];
    installation.restart("supernode-1", &alone);
    // After a restart, the node knows only its configured addresses and its committed state.
    installation.restart("alpha-1", &[]);
    until("the node to log the second group", || logged("refusing a supernode of another names group"));
    let conflict = format!("{} belongs to another names group", installation.process("supernode-1").control);
    installation.wait_for_status("the second group", |status| status["problems"].to_string().contains(&conflict));
    let doctor = installation.run(["doctor"]);
    assert!(doctor.out.contains("another names group"), "{doctor:?}");

    until("an upload", || installation.try_run(["upload", &installation.source(), "/admin/after"]));
    installation.assert_download("/admin/before", &digest);
}
