//! Gateways and commands read and write in the cluster of their machine.

use dbfs_tests::{Installation, Ran, Shape, is_ready, until};

use super::content;
use super::web::Web;
use crate::replication::wait_for_copies;

/// A file that is read by its ticket, and one that needs its manifest.
const LENGTHS: [usize; 2] = [70_000, 1_200_000];

#[test]
fn clients_use_the_cluster_of_their_machine_until_it_fails() {
    let shape = Shape { supernodes: 1, clusters: 2, nodes: 1 };
    let mut installation = Installation::start_with_gateways(shape, 1, &[]);
    let gateway = installation.processes.iter().find(|process| !process.web.is_empty()).unwrap().name.clone();
    installation.restart("beta-1", &[("DBFS__CHUNKSERVER__HOST", "lyon-1"), ("DBFS__CHUNKSERVER__SITE", "lyon")]);
    let on_machine = |arguments: &[&str]| Ran::of(installation.command().env("DBFS_MACHINE", "lyon-1").args(arguments));
    until("the supernode to know the machine", || on_machine(&["whoami"]).out.contains("in cluster beta, site lyon"));
    installation.wait_for_status("both clusters to accept files", |status| {
        status["clusters"].as_array().unwrap().iter().all(|cluster| cluster["accepts_files"] == true)
    });
    installation.run(["bucket", "create", "both", "--clusters", "2"]).ok();
    let source = installation.scratch().join("source");
    for length in LENGTHS {
        std::fs::write(&source, content(length)).unwrap();
        let mut upload = installation.command();
        upload.env("DBFS_SITE", "alpha").args(["upload", "--json"]).arg(&source).arg(format!("/both/{length}"));
        assert_eq!(Ran::of(&mut upload).ok().rows()[0]["cluster"], "alpha");
    }
    wait_for_copies(&installation);
    assert_eq!(on_machine(&["locate", "--json", "/both/70000"]).ok().json()["cluster"], "beta");

    installation.restart(&gateway, &[("DBFS__GATEWAY__HOST", "lyon-1")]);
    until("the gateway to be ready", || is_ready(&installation.process(&gateway).metrics));
    let key = installation.run(["key", "create", "--json"]).ok().json();
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    let read_all = || {
        for length in LENGTHS {
            assert!(web.get(&format!("/api/v1/files/both/{length}")).expect(200).body == content(length));
        }
    };
    let sent = |node: &str| installation.metric(node, "dbfs_data_sent_bytes_total") as usize;
    // On a busy machine, a slow answer makes the gateway try the other cluster.
    until("all bytes to come from beta", || {
        let before = ["alpha-1", "beta-1"].map(sent);
        read_all();
        sent("alpha-1") == before[0] && sent("beta-1") >= before[1] + LENGTHS.iter().sum::<usize>()
    });
    for name in ["a", "b", "c"] {
        web.send("PUT", &format!("/api/v1/files/admin/{name}"), content(70_000)).expect(201);
        assert_eq!(installation.run(["stat", "--json", &format!("/admin/{name}")]).ok().json()["clusters"][0], "beta");
    }

    installation.kill("beta");
    read_all();
}
