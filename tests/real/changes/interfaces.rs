//! Changes through every interface reach the feed before they are acknowledged (P13).

use serde_json::{Value, json};

use super::mirror::Mirror;
use crate::clients::connect_with_profile;
use crate::gateway::web::Web;
use crate::interfaces::s3::{S3, elements};
use crate::mount::Mode;
use crate::mount::driver::{Driver, block_on};
use crate::tenant::Tenant;

/// Asserts that the feed explains the listing, and that one of its new changes has the given fields.
type Check<'a> = &'a mut dyn FnMut(Value);

fn change_with_commands(tenant: &Tenant, bucket: &str, check: Check<'_>) {
    let file = tenant.scratch().join("file");
    std::fs::write(&file, vec![7; 40_000]).unwrap();
    for (line, expected) in [
        ("upload FILE /B/cli/deep/a", json!({"kind": "created", "key": "cli/deep/a", "size": 40_000, "user": bucket})),
        ("upload FILE /B/cli/deep/a", json!({"kind": "modified", "cause": null})),
        ("append FILE /B/cli/deep/a", json!({"kind": "modified", "size": 80_000})),
        ("cp /B/cli/deep/a /B/cli/b", json!({"kind": "created", "key": "cli/b"})),
        ("mv /B/cli /B/moved", json!({"key": "moved/deep/a"})),
        ("rm -r --yes /B/moved", json!({"kind": "deleted", "key": "moved/deep/a", "size": null})),
    ] {
        let line = line.replace("/B/", &format!("/{bucket}/"));
        tenant.run(line.split(' ').map(|word| word.replace("FILE", file.to_str().unwrap()))).ok();
        check(expected);
    }
}

fn change_with_s3(s3: &S3, check: Check<'_>) {
    let put = s3.send("PUT", "s3/a", &[("content-type", "text/csv".to_owned())], b"1,2").expect(200);
    let version_id = Some(put.header("x-amz-version-id")).filter(|id| !id.is_empty());
    check(json!({"etag": put.header("etag").trim_matches('"'), "content_type": "text/csv", "version_id": version_id}));
    let tags = b"<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>";
    s3.send("PUT", "s3/a?tagging", &[], tags).expect(200);
    check(json!({"kind": "attributes", "cause": "tags_set"}));

    let id = elements(&s3.send("POST", "s3//parts?uploads", &[], b"").expect(200).text(), "UploadId").remove(0);
    let part = s3.send("PUT", &format!("s3//parts?partNumber=1&uploadId={id}"), &[], b"part").expect(200);
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>", part.header("etag"));
    let parts = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    s3.send("POST", &format!("s3//parts?uploadId={id}"), &[], parts.as_bytes()).expect(200);
    check(json!({"kind": "created", "cause": "multipart", "key": "s3//parts"}));
    for key in ["s3//parts", "s3/a"] {
        s3.send("DELETE", key, &[], b"").expect(204);
        check(json!({"kind": "deleted", "key": key, "delete_marker": version_id.is_some()}));
    }
}

fn change_with_http(web: &Web, bucket: &str, check: Check<'_>) {
    web.send("PUT", &format!("/api/v1/files/{bucket}/a%20%22%C3%A9%22"), "rest").expect(201);
    check(json!({"kind": "created", "key": "a \"é\""}));
    web.send("MKCOL", &format!("/dav/{bucket}/dav"), "").expect(201);
    check(json!({"kind": "created", "directory": true, "key": null}));
    web.send("PUT", &format!("/dav/{bucket}/dav/a"), "").expect(201);
    check(json!({"kind": "created", "key": "dav/a", "size": 0}));
}

fn change_with_mount(mount: Driver, check: Check<'_>) {
    mount.write("mounted", b"one").unwrap();
    check(json!({"key": "mounted", "size": 3}));
    mount.rename("mounted", "dav/a").unwrap();
    check(json!({"key": "dav/a", "size": 3}));
    mount.remove("dav/a").unwrap();
    check(json!({"kind": "deleted", "key": "dav/a"}));
    mount.unmount();
}

fn check_interfaces(bucket: &str, versioning: &str) {
    let tenant = Tenant::new(bucket);
    tenant.run(["bucket", "set", bucket, "--changes", "on", "--versioning", versioning]).ok();
    let key = tenant.run(["key", "create", "--json"]).ok().json();
    let client = block_on(connect_with_profile(tenant.scratch()));
    let root = format!("/{bucket}").parse().unwrap();
    let mut watcher = client.watch(&root, block_on(client.change_cursor(&root)).unwrap());
    let mut mirror = Mirror::default();
    let mut check = |expected: Value| {
        let changes: Vec<_> = block_on(watcher.read()).unwrap().changes.iter().map(|change| json!(change)).collect();
        let matches = |change: &Value| expected.as_object().unwrap().iter().all(|(name, value)| change[name] == *value);
        assert!(changes.iter().any(matches), "{expected} is not in {}", json!(changes));
        mirror.apply(&changes);
        assert_eq!(mirror, Mirror::list(&client, root.as_str()), "after {}", json!(changes));
    };
    change_with_commands(&tenant, bucket, &mut check);
    change_with_s3(&S3::new(&tenant.installation().s3_url(0), bucket, &key), &mut check);
    change_with_http(&Web::new(&tenant.installation().gateway_url(1)).with_key(&key), bucket, &mut check);
    change_with_mount(Driver::attach(&client, root.clone(), Mode::Shared, |_| {}).unwrap(), &mut check);
}

#[test]
fn feed_has_the_changes_of_every_interface() {
    check_interfaces("fed", "off");
}

#[test]
fn feed_has_the_changes_of_every_interface_with_versioning() {
    check_interfaces("fed-versions", "on");
}
