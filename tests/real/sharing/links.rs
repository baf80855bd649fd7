//! `dbfs share`, bucket restrictions, and the calls that the supernodes offer to gateways.

use client::access::ShareProof;
use client::gateway::{GatewayLink, GatewayReport};
use client::{Client, Settings};
use common::ids::UploadId;
use common::tls::Role;
use dbfs_tests::{Installation, Shape, eventually, until, write_generated};
use proto::access::v1::OpenShareRequest;
use proto::access::v1::access_client::AccessClient;
use proto::names::v1::OpenUploadRequest;
use proto::names::v1::names_client::NamesClient;
use serde_json::json;
use tonic::transport::Channel;

use super::actor::Actor;
use crate::rights::callers::Caller;
use crate::rights::calls::{PASSWORD, hello, open};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn supernodes_keep_restrictions_links_and_upload_progress() {
    let installation = Installation::start(Shape::SMALLEST);
    let (admin, supernode) = (Actor::admin(&installation), &installation.processes[0].control);
    let ann = admin.add_user(&installation, "ann");
    write_generated(&installation.scratch().join("fits"), 1024, 1);
    write_generated(&installation.scratch().join("large"), 1025, 2);
    check_restrictions(&admin, &ann);
    check_bad_links(&ann);

    let mut gateway = Caller::process(&installation, "a gateway", &[], &Role::Gateway);
    let channel = gateway.channel(supernode, &Role::Supernode);
    let time = NamesClient::new(channel.clone()).hello(hello()).await.unwrap().into_inner().names_time_millis;
    let link =
        GatewayLink::new(Settings::new(vec![supernode.clone()], ""), gateway.control.clone().into(), "").unwrap();
    check_download_limit(&admin, &link).await;
    check_retry_of_last_download(&ann, channel.clone(), time).await;
    let client = link.client(None, [127, 0, 0, 1].into());
    gateway.token = client.login("ann", PASSWORD).await.unwrap().token;
    check_progress(&client, &gateway, channel, time).await;
}

fn check_restrictions(admin: &Actor, ann: &Actor) {
    ann.exits(4, "bucket set ann --max-file-size 1KiB");
    for list in ["", "pdf,", "*", "any,pdf", "none"] {
        admin.exits(2, &format!("bucket set ann --allowed-extensions={list}"));
    }
    admin.ok("bucket set ann --max-file-size 1KiB");
    admin.ok("bucket set ann --allowed-extensions .PDF,tar.gz");
    admin.ok("bucket set ann -n --allowed-extensions any");
    assert!(ann.ok("bucket list").contains("only pdf,tar.gz"));
    ann.ok("upload fits /ann/a.pdf");
    assert!(ann.exits(2, "upload large /ann/a.pdf").err.contains("E_FILE_TOO_LARGE"));
    let mut stream = ann.spawn("upload - /ann/a.pdf", std::process::Stdio::null());
    stream.send(&vec![7; 100_000]);
    stream.exits(2);
    for line in ["upload fits /ann/a.exe", "mv /ann/a.pdf /ann/a.exe"] {
        assert!(ann.exits(2, line).err.contains("E_EXTENSION_NOT_ALLOWED"));
    }
    assert_eq!(ann.rows("bucket list")[0]["bucket_used_bytes"], 1024);
    let bucket = admin.rows("bucket set ann --max-file-size none --allowed-extensions any").remove(0);
    assert_eq!((&bucket["max_file_bytes"], &bucket["allowed_extensions"]), (&json!(null), &json!([])));
    ann.ok("upload large /ann/a.exe");
}

fn check_bad_links(ann: &Actor) {
    assert!(ann.exits(5, "share /ann/a.pdf").err.contains("E_NO_GATEWAY"));
    for line in [
        "",
        "/",
        "/ann --expires 0s",
        "/ann --max-downloads 0",
        "/ann --upload --max-downloads 1",
        "/ann --gateway localhost",
        "-n revoke x",
    ] {
        ann.exits(2, &format!("share {line}"));
    }
    for (code, line) in [(3, "/ann/missing"), (3, "-n /ann/missing"), (3, "/admin"), (0, "-n /ann/new --upload")] {
        ann.exits(code, &format!("share {line} --gateway http://localhost"));
    }
    assert_eq!(ann.ok("share --json list"), "");
}

async fn check_download_limit(admin: &Actor, link: &GatewayLink) {
    let mut report = GatewayReport::default();
    (report.name, report.url) = ("web".to_owned(), "http://localhost".to_owned());
    let url = eventually("a link at the registered gateway", async || {
        link.heartbeat(&report).await.ok()?;
        let output = admin.command("share /ann/a.pdf --max-downloads 3").output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    })
    .await;
    let secret = url.trim().strip_prefix("http://localhost/s/").unwrap();
    let client = |token| link.client(token, [127, 0, 0, 1].into());
    let (visitor, path) = (client(None), "/ann/a.pdf".parse().unwrap());
    let wrong = format!("{secret}0");
    let open = |secret, count_download| visitor.shares().open(secret, ShareProof::Unlock(""), count_download);
    assert_eq!(open(wrong.as_str(), true).await.unwrap_err().code(), "E_SHARE_NOT_FOUND");
    let holder = client(Some(open(secret, false).await.unwrap().token));
    let results = futures::future::join_all((0..8).map(|_| open(secret, true))).await;
    let refusals: Vec<_> = results.iter().filter_map(|result| Some(result.as_ref().err()?.code())).collect();
    assert_eq!(refusals, ["E_SHARE_ENDED"; 5]);
    assert!(admin.ok("share list").contains("3 of 3"));
    assert!(admin.rows("key list").is_empty());
    admin.ok(&format!("share revoke -n {url}"));
    holder.stat(&path).await.unwrap();
    assert_eq!(holder.stat(&"/ann/a.exe".parse().unwrap()).await.unwrap_err().code(), "E_NOT_FOUND");
    admin.ok(&format!("share revoke {url}"));
    admin.exits(3, &format!("share revoke {url}"));
    assert_eq!(holder.stat(&path).await.unwrap_err().code(), "E_TOKEN_REVOKED");
    assert_eq!(open(secret, false).await.unwrap_err().code(), "E_SHARE_NOT_FOUND");
    for (action, count) in [("create", 1), ("open", 1), ("download", 3), ("revoke", 1)] {
        until(action, || admin.rows(&format!("audit --path {path} --action share.{action}")).len() == count);
    }
    assert!(!admin.ok("audit --json").contains(secret.split_once('-').unwrap().1));
}

async fn check_retry_of_last_download(ann: &Actor, channel: Channel, time: u64) {
    let url = ann.column("url", "share /ann --max-downloads 1 --gateway https://localhost/").remove(0);
    let (id, secret) = url.strip_prefix("https://localhost/s/").unwrap().split_once('-').unwrap();
    for (key, downloads) in [("1", Some(1)), ("1", Some(1)), ("2", None)] {
        let mut request = tonic::Request::new(OpenShareRequest {
            id: id.into(),
            secret: secret.into(),
            count_download: true,
            ..Default::default()
        });
        request.metadata_mut().insert(proto::IDEMPOTENCY_KEY_HEADER, key.repeat(32).parse().unwrap());
        request.metadata_mut().insert(proto::IDEMPOTENCY_BORN_HEADER, time.into());
        let reply = AccessClient::new(channel.clone()).open_share(request).await;
        assert_eq!(reply.ok().map(|reply| reply.into_inner().share.unwrap().downloads), downloads);
    }
}

async fn check_progress(client: &Client, ann: &Caller, channel: Channel, time: u64) {
    let open_with = async |max| {
        let request = OpenUploadRequest { chunk_bytes_max: Some(max), ..open(time, "/ann/resumable", [9; 16]) };
        NamesClient::new(channel.clone()).open_upload(ann.request(request)).await
    };
    for max in [0, 1 << 19, 3 << 20] {
        assert!(open_with(max).await.unwrap_err().message().contains("power of two"));
    }
    let session = eventually("an upload", async || open_with(1 << 20).await).await.into_inner();
    assert_eq!(session.chunk_bytes, 1 << 20);
    let id = UploadId::new(session.upload_id);
    for from in (0..640).step_by(64) {
        let parts = (from..from + 64_u32).map(|index| (index, index.to_string().into())).collect();
        client
            .uploads()
            .save_progress(id, from.into(), (from + 64).into(), from.to_string().into(), parts)
            .await
            .unwrap();
    }
    let loaded = client.uploads().load_progress(id, 3).await.unwrap();
    assert_eq!((loaded.offset, loaded.header), (640, "0".into()));
    assert_eq!(loaded.parts, (3..640_u32).map(|index| (index, index.to_string().into())).collect());
}
