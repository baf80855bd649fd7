//! The gateways of `dbfs up`.

use dbfs_tests::{Installation, Process, Shape};
use serde_json::Value;

use super::web::Web;

/// Stops `gateway-1`, and removes its S3 settings, as if a release without S3 had created the gateway.
fn remove_s3(installation: &mut Installation) {
    installation.process("gateway-1").kill();
    let file = installation.data().join("installation.json");
    let mut plan: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    plan["gateways"][0].as_object_mut().unwrap().remove("s3").unwrap();
    std::fs::write(file, plan.to_string()).unwrap();
    let file = installation.data().join("gateway-1/config.yaml");
    let text = std::fs::read_to_string(&file).unwrap();
    let (before, section) = text.split_once("  s3:\n").unwrap();
    std::fs::write(file, [before, section.split_once('\n').unwrap().1].concat()).unwrap();
}

#[test]
fn up_adds_gateways_and_down_stops_them() {
    let mut installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &[]);
    let created = installation.run(["key", "create"]).ok();
    assert!(created.err.contains(&installation.s3_url(0)) && created.out.lines().count() == 2, "{created:?}");
    remove_s3(&mut installation);
    let data = installation.data().display().to_string();
    let up = |count| ["up", "--detach", "--data", &data, "--gateways", count];
    let grown = installation.run(up("2")).ok();
    installation.processes.clear();
    installation.adopt();
    let url = installation.gateway_url(1);
    assert!(grown.out.contains(&url));
    Web::new(&url).get("/").expect(200);
    for index in 0..2 {
        let s3 = installation.s3_url(index);
        assert!(Web::new(&s3).get("/").expect(403).text().contains("<Code>AccessDenied</Code>"));
        assert!(grown.out.contains(&s3));
        installation.wait_for_status("the endpoint", |status| status["gateways"][index]["s3_url"] == s3);
        assert!(installation.run(["status"]).ok().out.contains(&s3));
    }
    assert_eq!(installation.run(up("1")).code, 6);

    let config = format!("{data}/gateway-2/config.yaml");
    let findings = installation.run(["doctor", "--config", &config]).ok().out;
    assert!(findings.contains("the gateway is valid") && findings.contains("s3.listen 127.0.0.1:"), "{findings}");
    let node = format!("gateway.identity_dir={data}/alpha-1/identity");
    for (setting, code) in
        [(node.as_str(), "E_IDENTITY"), ("gateway.supernodes=[]", "E_CONFIG"), ("gateway.name=twin", "E_ADDRESS")]
    {
        installation
            .run(["gateway", "--config", &config, "--set=metrics.listen=127.0.0.1:0", "--set", setting])
            .refuses(code);
    }

    std::fs::remove_file(installation.data().join("running.json")).unwrap();
    installation.run(["down", "--data", &data]).ok();
    assert!(!installation.processes.iter().any(Process::is_running));
}
