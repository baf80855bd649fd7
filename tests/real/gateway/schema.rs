//! Runs schemathesis, which derives valid and invalid requests from `/openapi.json` and validates the responses.

use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::{Ran, skip};
use serde_json::json;

use super::team::Team;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/real/gateway/schema");

#[test]
#[ignore = "soak"]
fn generated_requests_get_responses_that_match_the_document() {
    if !Command::new("sh").args(["-c", "command -v schemathesis"]).output().unwrap().status.success() {
        return skip("install schemathesis: `pip install -r tests/real/gateway/schema/requirements.txt`");
    }
    let _request_load = dbfs_tests::reserve(6);
    let team = Team::start();
    team.put("/team/draft.txt");
    let token = team.token_of("operator");
    let mut command = Command::new("schemathesis");
    command.args(["--config-file", &format!("{DIRECTORY}/config.toml")]);
    command.args(["run", &format!("{}/openapi.json", team.installation.gateway_url(0))]);
    command.env("TOKEN", &token).env("PYTHONHASHSEED", "0").env("no_proxy", "*");
    command.env("PYTHONPATH", DIRECTORY).env("PYTHONDONTWRITEBYTECODE", "1").env("SCHEMATHESIS_HOOKS", "hooks");
    let metadata = format!("path {}", BASE64_STANDARD.encode("/team/large"));
    let creating = team.admin.with("upload-length", 1 << 20).with("upload-metadata", metadata);
    let upload = creating.send("POST", "/api/v1/uploads", "").expect(201);
    command.env("UPLOAD", upload.header("location").rsplit('/').next().unwrap());
    for (variable, upload) in [("DOWNLOAD_LINK", false), ("UPLOAD_LINK", true)] {
        let link = team.change("POST shares", json!({"path": "/team/docs", "upload": upload}));
        command.env(variable, link["secret"].as_str().unwrap());
    }
    println!("{}", Ran::of(command.current_dir(team.installation.scratch())).ok().out);

    // Check that the run was authenticated, because 401 responses would match the document too.
    team.anonymous.with("authorization", format!("Bearer {token}")).get("/api/v1/session").expect(200);
    assert_ne!(team.get("audit?action=key.create")["items"], json!([]));
}
