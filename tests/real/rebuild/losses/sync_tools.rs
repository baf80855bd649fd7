//! No reply tells a client that a lost file is stored, so that `rclone move` never deletes its last good copy (P14).

use std::process::Command;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::{Installation, Ran, Shape, digest_of, until, write_generated};
use serde_json::Value;

use crate::gateway::web::Web;
use crate::interfaces::s3::S3;
use crate::rebuild::backups::{create, destroy_and_restore};
use crate::s3::has_clients;

const BYTES: u64 = 100_000;

/// `{}` is the directory of the case. It has the file `f` on both sides.
const COMMANDS: [&str; 12] = [
    "move {}/f :s3:admin/{}",
    "moveto --checksum {}/f :s3:admin/{}/f",
    "move --size-only --no-traverse {} :s3:admin/{}",
    "move {} :s3:admin/{}",
    "move --update {} :s3:admin/{}",
    "move --ignore-size {} :s3:admin/{}",
    "move --s3-versions --checksum {} :s3:admin/{}",
    "copyto {}/f :s3:admin/{}/f",
    "sync --size-only {} :s3:admin/{}",
    "move {} :webdav:admin/{}",
    "move --size-only --webdav-vendor rclone {}/f :webdav:admin/{}",
    "sync --checksum {} :webdav:admin/{}",
];

fn rclone(installation: &Installation, key: &Value, line: &str) -> Ran {
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap());
    let script = format!(
        "RCLONE_WEBDAV_PASS=$(echo \"$RCLONE_S3_SECRET_ACCESS_KEY\" | rclone obscure -) rclone --retries 1 {line}"
    );
    let mut shell = Command::new("sh");
    shell.args(["-ec", &script]).current_dir(installation.scratch());
    shell.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", installation.scratch());
    shell.envs([("RCLONE_S3_PROVIDER", "Other"), ("RCLONE_S3_ENDPOINT", &installation.s3_url(0))]);
    shell.envs([("RCLONE_S3_ACCESS_KEY_ID", id), ("RCLONE_S3_SECRET_ACCESS_KEY", secret)]);
    shell.envs([("RCLONE_WEBDAV_USER", id), ("RCLONE_WEBDAV_URL", &format!("{}/dav", installation.gateway_url(0)))]);
    Ran::of(&mut shell)
}

fn import(installation: &Installation, key: &Value) -> Ran {
    let mut command = installation.command();
    command.args(["import", "s3://source", "/imported", "--endpoint-url", &installation.s3_url(0)]);
    command.env("AWS_ACCESS_KEY_ID", key["access_key_id"].as_str().unwrap());
    command.env("AWS_SECRET_ACCESS_KEY", key["secret_access_key"].as_str().unwrap());
    Ran::of(&mut command)
}

#[test]
fn sync_tools_replace_a_lost_file_and_no_request_calls_it_stored() {
    if !has_clients() {
        return;
    }
    let mut installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &[]);
    let rights = "list,read,write,delete,manage";
    let key = until("a key", || installation.try_run(["--json", "key", "create", "--rights", rights])).json();
    let original = installation.scratch().join("original");
    write_generated(&original, BYTES, 1);
    installation.run(["bucket", "create", "source"]).ok();
    rclone(&installation, &key, "copy original :s3:source").ok();
    create(&installation);

    for case in 0..=COMMANDS.len() {
        let directory = installation.scratch().join(format!("cases/{case}"));
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::copy(&original, directory.join("f")).unwrap();
    }
    rclone(&installation, &key, "copy cases :s3:admin/cases").ok();
    import(&installation, &key).ok();
    destroy_and_restore(&mut installation, "alpha");
    until("the loss", || {
        let listed = installation.try_run(["heal", "status", "--files"]);
        listed
            .is_some_and(|it| it.out.matches("/admin/cases/").count() > COMMANDS.len() && it.out.contains("/imported/"))
    });
    until("a write", || installation.try_run(["upload", original.to_str().unwrap(), "/admin/probe"]));

    let mut faults = Vec::new();
    for (case, command) in COMMANDS.into_iter().enumerate() {
        let ran = rclone(&installation, &key, &command.replace("{}", &format!("cases/{case}")));
        let copy = installation.scratch().join(format!("copy-{case}"));
        let read = installation.run(["download", &format!("/admin/cases/{case}/f"), copy.to_str().unwrap()]);
        if ran.code != 0 || read.code != 0 || digest_of(&copy) != digest_of(&original) {
            faults.push(format!("rclone {command}: status {}, download {}: {}", ran.code, read.code, ran.err));
        }
    }
    faults.extend(wrong_replies(&installation, &key, &format!("cases/{}/f", COMMANDS.len())));
    let lost = format!("/admin/cases/{}/f", COMMANDS.len());
    let copied = installation.run(["cp", "--if-none-match", "/admin/probe", lost.as_str()]);
    if !copied.err.contains("E_CONTENT_LOST") {
        faults.push(format!("{copied:?}"));
    }
    let repeated = import(&installation, &key);
    if repeated.code != 9 || !repeated.out.contains("is lost") {
        faults.push(format!("{repeated:?}"));
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

fn wrong_replies(installation: &Installation, key: &Value, lost: &str) -> Vec<String> {
    let s3 = S3::new(&installation.s3_url(0), "admin", key);
    let web = Web::new(&installation.gateway_url(0)).with_key(key);
    let any = [("if-none-match", "*".to_owned())];
    let rest = format!("/api/v1/files/admin/{lost}");
    let if_absent = web.with("if-none-match", "*");
    let metadata = format!("path {}", BASE64_STANDARD.encode(format!("/admin/{lost}")));
    let tus = if_absent.with("upload-length", 3).with("upload-metadata", metadata);
    let replies = [
        ("S3 HEAD", s3.send("HEAD", lost, &[], b""), 403),
        ("conditional S3 HEAD", s3.send("HEAD", lost, &any, b""), 403),
        ("conditional S3 GET", s3.send("GET", lost, &any, b""), 403),
        ("conditional S3 PUT", s3.send("PUT", lost, &any, b"new"), 403),
        ("HEAD of a range", web.with("range", "bytes=0-0").send("HEAD", &rest, ""), 410),
        ("conditional GET", if_absent.get(&rest), 410),
        ("conditional PUT", if_absent.send("PUT", &rest, "new"), 410),
        ("conditional WebDAV PUT", if_absent.send("PUT", &format!("/dav/admin/{lost}"), "new"), 410),
        ("conditional tus upload", tus.send("POST", "/api/v1/uploads", ""), 410),
    ];
    let wrong = replies.into_iter().filter(|(_, reply, expected)| reply.status != *expected);
    wrong.map(|(name, reply, _)| format!("{name}: {}", reply.status)).collect()
}
