//! A gateway whose only endpoint is a chunkserver.

use dbfs_tests::{Installation, Shape, is_ready, until};

use super::content;
use super::web::Web;

#[test]
fn gateway_uploads_to_its_home_cluster_and_reads_through_its_cache() {
    let shape = Shape { supernodes: 1, clusters: 2, nodes: 1 };
    let any_free_space = [("DBFS__CHUNKSERVER__CACHE__FREE_PERCENT_MIN", "0")];
    let mut installation = Installation::start_with_gateways(shape, 1, &any_free_space);
    let [alpha, beta] = ["alpha-1", "beta-1"].map(|node| installation.process(node).control.clone());
    let source = installation.scratch().join("source");
    std::fs::write(&source, content(70_000)).unwrap();
    installation.run(["--endpoints", &beta, "upload", source.to_str().unwrap(), "/admin/far"]).ok();
    let gateway = installation.processes.iter().find(|process| !process.web.is_empty()).unwrap().name.clone();
    installation.restart(&gateway, &[("DBFS__GATEWAY__SUPERNODES", &format!(r#"["{alpha}"]"#))]);
    until("the gateway to be ready", || is_ready(&installation.process(&gateway).metrics));

    let key = installation.run(["key", "create", "--json"]).ok().json();
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    assert!(web.get("/api/v1/files/admin/far").expect(200).body == content(70_000));
    assert!(installation.metric("alpha-1", "dbfs_read_cache_bytes") > 70_000.0);
    for name in ["a", "b", "c", "d", "e"] {
        web.send("PUT", &format!("/api/v1/files/admin/{name}"), content(70_000)).expect(201);
        assert_eq!(installation.run(["stat", "--json", &format!("/admin/{name}")]).ok().json()["clusters"][0], "alpha");
    }
}
