//! The gateways of `dbfs up`.

use dbfs_tests::{Installation, Process, Shape};

use super::web::Web;

#[test]
fn up_adds_gateways_and_down_stops_them() {
    let mut installation = Installation::start_with_gateways(Shape { supernodes: 1, clusters: 1, nodes: 1 }, 1, &[]);
    let data = installation.data().display().to_string();
    let up = |count| ["up", "--detach", "--data", &data, "--gateways", count];
    let grown = installation.run(up("2"));
    installation.processes.clear();
    installation.adopt();
    let url = installation.gateway_url(1);
    assert!(grown.ok().out.contains(&url));
    Web::new(&url).get("/").expect(200);
    assert_eq!(installation.run(up("1")).code, 6);

    let config = format!("{data}/gateway-2/config.yaml");
    assert!(installation.run(["doctor", "--config", &config]).ok().out.contains("the gateway is valid"));
    let node = format!("gateway.identity_dir={data}/alpha-1/identity");
    for (setting, code) in
        [(node.as_str(), "E_IDENTITY"), ("gateway.supernodes=[]", "E_CONFIG"), ("gateway.name=twin", "E_ADDRESS")]
    {
        let ran =
            installation.run(["gateway", "--config", &config, "--set=metrics.listen=127.0.0.1:0", "--set", setting]);
        assert!(ran.code != 0 && ran.err.contains(code), "{ran:?}");
    }

    std::fs::remove_file(installation.data().join("running.json")).unwrap();
    installation.run(["down", "--data", &data]).ok();
    assert!(!installation.processes.iter().any(Process::is_running));
}
