//! Parallel uploads use both clusters; a full cluster gets no new files.

use dbfs_tests::{Installation, Ran, Shape, until};

#[test]
fn ten_clients_at_once_use_both_clusters() {
    let installation = Installation::with_one_supernode(Shape::FULL, &[]);
    let digest = installation.generate(5 << 20, 1);
    let children: Vec<_> = (0..10)
        .map(|at| {
            let path = format!("/admin/file {at}");
            installation.command().args(["upload", "--json", &installation.source(), &path]).spawn().unwrap()
        })
        .collect();
    let mut by_cluster = std::collections::BTreeMap::<String, u32>::new();
    for child in children {
        let receipt = Ran::from(child.wait_with_output().unwrap()).ok().json();
        assert_eq!(receipt["digest"].as_str(), Some(digest.as_str()));
        *by_cluster.entry(receipt["cluster"].as_str().unwrap().to_owned()).or_default() += 1;
    }
    // Equal clusters get about the same number of files, so each gets at least two of the ten.
    assert!(by_cluster.len() == 2 && by_cluster.values().all(|count| *count >= 2), "{by_cluster:?}");
}

#[test]
#[ignore = "soak"]
fn full_cluster_gets_no_new_files_and_full_installation_refuses_uploads() {
    // Each disk has a 256 MiB reserve that chunks never use, so a capacity of 300 MiB leaves no room for a chunk.
    let mut installation = Installation::with_one_supernode(Shape::FULL, &[]);
    installation.generate(3 << 20, 2);
    let source = installation.source();
    installation.run(["upload", &source, "/admin/early"]).ok();

    limit_capacity(&mut installation, "alpha", "300MiB");
    for at in 0..5 {
        let path = format!("/admin/file {at}");
        let receipt = installation.run(["upload", "--json", &source, &path]).ok().json();
        assert_eq!(receipt["cluster"], "beta");
    }

    limit_capacity(&mut installation, "beta", "300MiB");
    let ran = installation.run(["upload", &source, "/admin/refused"]);
    assert_eq!(ran.code, 7, "{}", ran.err);
    assert_eq!(installation.run(["stat", "/admin/refused"]).code, 3);
    // Downloads and deletions still work.
    installation.run(["download", "/admin/file 1", "-"]).ok();
    installation.run(["delete", "--yes", "/admin/file 1"]).ok();

    limit_capacity(&mut installation, "alpha", "4GiB");
    let receipt = installation.run(["upload", "--json", &source, "/admin/refused"]).ok().json();
    assert_eq!(receipt["cluster"], "alpha");
}

/// Restarts a node with this disk capacity.
pub(crate) fn set_capacity(installation: &mut Installation, node: &str, limit: &str) {
    let config = installation.data().join(node).join("config.yaml");
    let text = std::fs::read_to_string(&config).unwrap();
    let limited: Vec<String> = text
        .lines()
        .map(|line| match line.split_once("capacity_bytes:") {
            Some((indent, _)) => format!("{indent}capacity_bytes: {limit}"),
            None => line.to_owned(),
        })
        .collect();
    std::fs::write(&config, limited.join("\n")).unwrap();
    installation.restart(node, &[]);
}

/// Restarts the nodes of a cluster with this disk capacity, and waits until the supernodes show it.
fn limit_capacity(installation: &mut Installation, cluster: &str, limit: &str) {
    for name in installation.names(cluster) {
        set_capacity(installation, &name, limit);
    }
    let small = limit == "300MiB";
    until(&format!("{cluster} to report its new capacity"), || {
        let status = installation.status()?;
        let row = status["clusters"].as_array()?.iter().find(|row| row["name"] == cluster)?;
        let live = row["nodes"].as_array()?.iter().all(|node| node["state"] == "live");
        (live && row["accepts_files"].as_bool()? != small).then_some(())
    });
}
