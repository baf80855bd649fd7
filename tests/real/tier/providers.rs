//! In these tests, the S3 bucket keeps versions or archives objects.

use std::process::Command;

use dbfs_tests::{Ran, S3Server, until};
use serde_json::json;

use super::proxy::Fault;
use super::{FILE, LENGTH, ONE_NODE, RECLAIM_SOON, TierFixture};

/// Sends a signed request about the bucket, and returns the reply.
fn curl(server: &S3Server, query: &str, arguments: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail-with-body", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
    curl.args(["--user", &format!("{}:{}", S3Server::KEY_ID, S3Server::SECRET)]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]).args(arguments);
    Ran::of(curl.arg(format!("{}/{}{query}", server.endpoint(), S3Server::BUCKET))).ok().out
}

#[test]
fn versions_are_deleted_once_permitted_unless_someone_else_deleted_their_object() {
    let Some(mut tiered) = TierFixture::start(ONE_NODE, &[RECLAIM_SOON]) else { return };
    let enable = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    curl(&tiered.server, "?versioning=", &["--request", "PUT", "--data", enable]);
    let versions =
        |server: &S3Server| curl(server, "?prefix=dbfs%2Fchunks&versions=", &[]).matches("<Version>").count();
    assert!(!tiered.add_tier("").ok().err.contains("versioned"));
    tiered.proxy.set(Fault::KeepVersions);
    assert!(tiered.add_tier("").ok().err.contains("versioned"));

    tiered.upload(FILE, LENGTH);
    tiered.set_mode("mirror");
    tiered.run("bucket set admin --tier none").ok();
    tiered.wait_for_status("a warning", |status| status["objects"] == 0 && status["warnings"][0].is_string());
    assert!(tiered.run("status").out.contains("s3:DeleteObjectVersion"));
    assert_eq!(versions(&tiered.server), 3);

    tiered.set_mode("move");
    tiered.wait_until_dropped();
    curl(&tiered.server, &format!("/dbfs/{}", tiered.objects.list("chunks")[0].0), &["--request", "DELETE"]);
    tiered.proxy.set(Fault::None);
    assert_eq!(tiered.run_with_timeout("tier verify cold").code, 8);
    tiered.wait_for_status("the warning to end", |status| status["warnings"] == json!([]));
    assert_eq!(versions(&tiered.server), 3, "the hidden version of the missing object must remain");
}

#[test]
fn archived_objects_are_reported_and_neither_replace_replicas_nor_count_as_lost() {
    let Some(tiered) = TierFixture::with_file(ONE_NODE, &[], LENGTH, "mirror") else { return };
    tiered.proxy.set(Fault::Archive);
    tiered.run("bucket set admin --tier-mode move").ok();
    until("a problem in `dbfs status`", || tiered.run("status").out.contains("has archived"));
    let verified = tiered.run_with_timeout("tier verify cold");
    assert!(verified.code == 5 && verified.out.contains("0 missing, 0 damaged, 3 archived"), "{verified:?}");
    let status = tiered.status();
    assert!(status["moved_bytes"] == 0 && status["damaged_chunks"] == 0 && tiered.has_replicas(FILE, 1), "{status}");

    tiered.proxy.set(Fault::None);
    tiered.run_with_timeout("tier verify cold").ok();
    assert_eq!(tiered.wait_until_idle()["moved_bytes"], LENGTH);
}
