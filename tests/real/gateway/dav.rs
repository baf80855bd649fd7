//! WebDAV, with real clients and with single requests.

use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::process::Command;

use dbfs_tests::{Ran, skip};

use super::web::{Reply, Web};
use super::{MIB, Site, content};
use crate::interfaces::s3::S3;
use crate::tenant::Tenant;

pub(super) const EXCLUSIVE: &str = r#"<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope>
    <locktype><write/></locktype><owner><href>mailto:ann</href></owner></lockinfo>"#;

/// Runs `script` with the variables `URL`, `ID` and `SECRET`. Returns `None` if `program` is not installed.
fn run_client(site: &Site<Tenant>, program: &str, bucket: &str, script: &str) -> Option<Ran> {
    if !Command::new("sh").args(["-c", &format!("command -v {program}")]).output().unwrap().status.success() {
        skip(&format!("install {program}"));
        return None;
    }
    let (mut shell, scratch) = (Command::new("sh"), site.installation.scratch());
    shell.args(["-ec", script]).current_dir(scratch).env("HOME", scratch).env("no_proxy", "*");
    shell.env("URL", format!("{}/dav/{bucket}/", site.urls[0]));
    shell.env("ID", site.key["access_key_id"].as_str().unwrap());
    shell.env("SECRET", site.key["secret_access_key"].as_str().unwrap());
    Some(Ran::of(&mut shell).ok())
}

fn hrefs(web: &Web, target: &str) -> Vec<String> {
    let listing = web.with("depth", 1).send("PROPFIND", target, "").expect(207).text();
    listing.split("<D:href>").skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
}

fn transfer(web: &Web, method: &str, from: &str, to: &str) -> Reply {
    web.with("destination", to).send(method, from, "")
}

#[test]
fn snapshot_can_only_be_read_and_copied() {
    let site = Site::shared("dav-past");
    let (web, file) = (&site.web, "/dav/dav-past@one/docs/a");
    web.send("PUT", "/api/v1/files/dav-past/docs/a", "old").expect(201);
    web.send("POST", "/api/v1/buckets/dav-past/snapshots", r#"{"name": "one"}"#).expect(201);
    web.send("PUT", "/dav/dav-past/docs/a", "newer").expect(204);
    let listed: Vec<_> = hrefs(web, "/dav/dav-past%40one/").iter().map(|it| it.replace("%40", "@")).collect();
    assert_eq!(listed, ["/dav/dav-past@one/", "/dav/dav-past@one/docs/"]);
    let quota = r#"<propfind xmlns="DAV:"><prop><quota-used-bytes/></prop></propfind>"#;
    web.with("depth", 1).send("PROPFIND", "/dav/dav-past@one/docs", quota).expect(207);
    assert_eq!(web.get(file).expect(200).text(), "old");
    for method in ["PUT", "DELETE", "MKCOL", "MOVE", "PROPPATCH", "LOCK", "UNLOCK"] {
        assert_eq!(transfer(web, method, file, "/dav/dav-past/b").expect(403).json()["code"], "E_READ_ONLY");
    }
    for method in ["COPY", "MOVE"] {
        assert_eq!(transfer(web, method, "/dav/dav-past/docs/a", file).expect(403).json()["code"], "E_READ_ONLY");
    }
    transfer(web, "COPY", "/dav/dav-past@one/docs", "/dav/dav-past/docs").expect(204);
    assert_eq!(web.get("/dav/dav-past/docs/a").text(), "old");
    assert_eq!(hrefs(web, "/dav/dav-past/"), ["/dav/dav-past/", "/dav/dav-past/docs/"]);
}

#[test]
fn empty_file_whose_content_was_refused_replaces_nothing() {
    let site = Site::shared("dav-refused");
    let web = &site.web;
    let [new, last] = ["new", "last"].map(|name| format!("/dav/dav-refused/{name}"));
    web.send("PUT", &last, "good").expect(201);
    site.installation.installation().run(["bucket", "set", "dav-refused", "--quota", "10"]).ok();
    web.send("PUT", &new, "").expect(201);
    web.send("PUT", &new, "more than fits").expect(507);
    let [copy, folder] = ["copy", "folder"].map(|name| format!("/dav/dav-refused/{name}"));
    transfer(web, "COPY", &new, &copy).expect(201);
    web.send("MKCOL", &folder, "").expect(201);
    for method in ["MOVE", "COPY"] {
        for (from, to) in [(&new, &last), (&copy, &last), (&new, &folder)] {
            assert_eq!(transfer(web, method, from, to).expect(409).json()["code"], "E_INCOMPLETE");
        }
    }
    assert_eq!(web.get(&last).text(), "good");

    let other = "/dav/dav-refused-other/last";
    site.installation.installation().run(["bucket", "create", "dav-refused-other", "--owner", "dav-refused"]).ok();
    web.send("PUT", other, "good").expect(201);
    for method in ["MOVE", "COPY"] {
        for to in [other, "/dav/dav-refused-other/unused"] {
            assert_eq!(transfer(web, method, &new, to).expect(409).json()["code"], "E_INCOMPLETE");
        }
    }
    assert_eq!(web.get(other).text(), "good");

    let s3 = S3::new(&site.installation.installation().s3_url(0), "dav-refused-other", &site.key);
    let begun = s3.send("POST", "unused?uploads", &[], b"").expect(200).text();
    let id = begun.split("<UploadId>").nth(1).unwrap().split('<').next().unwrap();
    let source = [("x-amz-copy-source", "dav-refused/new".to_owned())];
    for target in ["unused".to_owned(), format!("unused?partNumber=1&uploadId={id}")] {
        // A slow copy reports its error after the status 200.
        let reply = s3.send("PUT", &target, &source, b"").text();
        assert!(reply.contains("InvalidObjectState"), "{reply}");
    }

    web.send("PUT", &new, "fits").expect(204);
    transfer(web, "MOVE", &new, &last).expect(204);
}

#[test]
fn replaced_directory_keeps_its_mode_or_its_lack_of_one() {
    let site = Site::shared("dav-modes");
    let local = site.installation.scratch().join("private");
    std::fs::DirBuilder::new().mode(0o700).create(&local).unwrap();
    std::fs::write(local.join("f"), "text").unwrap();
    site.installation.run(["upload", "--recursive", "--preserve", local.to_str().unwrap(), "/dav-modes/"]).ok();
    let mode_of =
        |name: &str| site.run(&format!("stat --json /dav-modes/{name}")).ok().json()["metadata"]["posix.mode"].clone();
    let private = mode_of("private");
    assert!(private.is_string());
    site.web.send("MKCOL", "/dav/dav-modes/plain", "").expect(201);
    transfer(&site.web, "COPY", "/dav/dav-modes/private", "/dav/dav-modes/plain").expect(204);
    assert!(mode_of("plain").is_null());
    transfer(&site.web, "MOVE", "/dav/dav-modes/plain", "/dav/dav-modes/private").expect(204);
    assert_eq!(mode_of("private"), private);
}

#[test]
fn litmus_passes() {
    let site = Site::shared("dav-litmus");
    if let Some(ran) = run_client(&site, "litmus", "dav-litmus", r#"litmus -k "$URL" "$ID" "$SECRET""#) {
        assert_eq!(ran.out.matches(" 0 failed. 100.0%").count(), 5, "{}", ran.out);
        // The HTTP library drops the fragment of a URL.
        let warnings = ran.out.lines().filter(|line| line.contains("WARNING") && !line.contains("fragment"));
        assert!(warnings.count() == 0 && !ran.out.contains("SKIPPED"), "{}", ran.out);
    }
}

#[test]
fn rclone_and_cadaver_work() {
    let site = Site::shared("dav-clients");
    let large = content(9 * MIB);
    std::fs::write(site.installation.scratch().join("large"), &large).unwrap();
    let rclone = r#"
        export RCLONE_WEBDAV_URL="$URL" RCLONE_WEBDAV_VENDOR=rclone RCLONE_WEBDAV_USER="$ID"
        export RCLONE_WEBDAV_PASS="$(echo "$SECRET" | rclone obscure -)"
        mkdir -p tree/sub && cp large tree/sub/ && echo odd > 'tree/50% #1+&<ü>.txt' && touch -d @1500000000 tree/50*
        rclone sync tree :webdav:tree && rclone moveto :webdav:tree :webdav:moved
        rclone check --download tree :webdav:moved && rclone copy :webdav:moved back && stat -c %Y back/50*
        rclone about :webdav:"#;
    if let Some(ran) = run_client(&site, "rclone", "dav-clients", rclone) {
        assert!(ran.out.starts_with("1500000000\n") && ran.out.contains("Used:"), "{}", ran.out);
        assert!(site.read_with_cli("/dav-clients/moved/sub/large") == large);
    }
    let cadaver = r#"
        echo "default login $ID password $SECRET" > .netrc && echo note > note
        printf '%s\n' 'mkcol c' 'cd c' 'put note' 'lock note' 'put note' 'propset note colour blue' 'unlock note' \
            'copy note copy' 'propget copy colour' 'get copy fetched' 'delete note' ls | cadaver "$URL"
        cmp note fetched"#;
    if let Some(ran) = run_client(&site, "cadaver", "dav-clients", cadaver) {
        assert!(ran.out.contains("is: blue") && !ran.out.contains("failed"), "{}", ran.out);
    }
}

#[test]
#[ignore = "soak"]
fn davfs2_works_and_its_saves_keep_a_share_link() {
    let may_mount = Command::new("unshare").args(["--mount", "test", "-w", "/dev/fuse"]).output();
    if !may_mount.is_ok_and(|ran| ran.status.success()) {
        return skip("davfs2 needs root and /dev/fuse");
    }
    let site = Site::shared("dav-mounted");
    site.web.send("PUT", "/dav/dav-mounted/report.txt", "first").expect(201);
    let link = site.web.send("POST", "/api/v1/shares", r#"{"path": "/dav-mounted/report.txt"}"#).expect(201).json();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/real/gateway/davfs2.sh");
    let command = format!("LINK={} unshare --pid --kill-child --mount-proc '{script}'", link["url"]);
    if run_client(&site, "mount.davfs", "dav-mounted", &command).is_some() {
        assert_eq!(hrefs(&site.web, "/dav/dav-mounted"), ["/dav/dav-mounted/", "/dav/dav-mounted/report.txt"]);
    }
}

#[test]
fn permissions_and_quotas_apply() {
    let site = Site::shared("dav-owner");
    let (web, admin) = (&site.web, site.installation.installation());
    assert_eq!(site.anonymous(0).send("OPTIONS", "/", "").expect(200).header("dav"), "1, 2");
    let login = serde_json::json!({"user": "dav-owner", "password": crate::rights::calls::PASSWORD});
    let session = site.anonymous(0).send("POST", "/api/v1/session", login.to_string()).expect(200).json();
    let browser = site.anonymous(0).with("cookie", format!("dbfs_session={}", session["token"].as_str().unwrap()));
    browser.get("/api/v1/list").expect(200);
    assert!(browser.get("/dav/").expect(401).header("www-authenticate").starts_with("Basic"));

    for path in ["a/b/f", "a/hidden"] {
        web.send("PUT", &format!("/api/v1/files/dav-owner/{path}"), "text").expect(201);
    }
    let key = |scope: &str| site.anonymous(0).with_key(&site.run(&format!("key create --json {scope}")).ok().json());
    let reader = key("--path /dav-owner/a/b --rights read,list");
    assert_eq!(hrefs(&reader, "/dav"), ["/dav/", "/dav/dav-owner/"]);
    assert_eq!(hrefs(&reader, "/dav/dav-owner/a"), ["/dav/dav-owner/a/", "/dav/dav-owner/a/b/"]);
    assert_eq!(reader.with("range", "bytes=1-2").get("/dav/dav-owner/a/b/f").expect(206).text(), "ex");
    reader.get("/dav/dav-owner/a/hidden").expect(404);
    for (method, body) in [("PUT", "new"), ("DELETE", ""), ("LOCK", EXCLUSIVE)] {
        reader.send(method, "/dav/dav-owner/a/b/f", body).expect(403);
    }
    key("--path /dav-owner/a --rights read").with("depth", 1).send("PROPFIND", "/dav/dav-owner/a", "").expect(403);
    key("--path /dav-owner/a --rights write").send("PUT", "/dav/dav-owner/a/dropped", "new").expect(201);
    for refused in [web.clone(), web.with("depth", "infinity")] {
        assert!(refused.send("PROPFIND", "/dav/dav-owner", "").expect(403).text().contains("propfind-finite-depth"));
    }
    web.send("DELETE", "/dav/dav-owner", "").expect(403);
    web.with("if", "(<unterminated").get("/dav/dav-owner/a/b/f").expect(400);

    admin.run("bucket create dav-small --owner dav-owner --quota 1000".split(' ')).ok();
    web.send("PUT", "/dav/dav-owner/a/b/large", content(2000)).expect(201);
    web.send("PUT", "/dav/dav-small/large", content(2000)).expect(507);
    web.send("MKCOL", "/dav/dav-small/d", "").expect(201);
    web.send("PUT", "/dav/dav-small/d/kept", "kept").expect(201);
    for method in ["COPY", "MOVE"] {
        transfer(web, method, "/dav/dav-owner/a/b", "/dav/dav-small/d").expect(507);
        transfer(web, method, "/dav/dav-owner/a/b/large", "/dav/dav-small/d/kept").expect(507);
    }
    assert_eq!(web.get("/dav/dav-small/d/kept").expect(200).text(), "kept");
    web.send("DELETE", "/dav/dav-owner/a/b/large", "").expect(204);
    transfer(web, "MOVE", "/dav/dav-owner/a/b", "/dav/dav-small/d").expect(204);
    assert_eq!(hrefs(web, "/dav/dav-small"), ["/dav/dav-small/", "/dav/dav-small/d/"]);
    assert_eq!(hrefs(web, "/dav/dav-small/d"), ["/dav/dav-small/d/", "/dav/dav-small/d/f"]);
    web.get("/dav/dav-owner/a/b").expect(404);
}

#[test]
fn locks_and_properties_hold_across_gateways() {
    let site = Site::shared("dav-office");
    let (web, other, file) = (&site.web, site.anonymous(1).with_key(&site.key), "/dav/dav-office/report");
    let token = web.send("LOCK", file, EXCLUSIVE).expect(201).header("lock-token").to_owned();
    other.send("PUT", file, "theirs").expect(423);
    other.send("LOCK", file, EXCLUSIVE).expect(423);
    let admin_key = site.installation.installation().run("key create --json --path /dav-office".split(' ')).ok().json();
    let other_user = site.anonymous(1).with_key(&admin_key);
    other_user.with("if", format!("({token})")).send("PUT", file, "theirs").expect(423);
    other_user.with("lock-token", &token).send("UNLOCK", file, "").expect(403);

    let holder = other.with("if", format!("<{file}> ({token})"));
    let finder = holder.with("transfer-encoding", "chunked").with("x-expected-entity-length", 5);
    for (chunks, status) in [("2\r\nfi\r\n0\r\n\r\n", 400), ("5\r\nfirst\r\n0\r\n\r\n", 204)] {
        let mut stream = finder.begin("PUT", file);
        stream.write_all(chunks.as_bytes()).unwrap();
        Reply::read(stream).expect(status);
    }
    let tag = web.get(file).header("etag").to_owned();
    let update = r#"<propertyupdate xmlns="DAV:" xmlns:Z="urn:schemas-microsoft-com:"><set><prop><c xmlns="x:">blue</c>
        <Z:Win32LastModifiedTime>Fri, 14 Jul 2017 02:40:00 GMT</Z:Win32LastModifiedTime></prop></set></propertyupdate>"#;
    holder.send("PROPPATCH", file, update).expect(207);
    let properties = web.send("PROPFIND", file, "").expect(207).text();
    for expected in [">blue<", "14 Jul 2017", "mailto:ann", tag.as_str()] {
        assert!(properties.contains(expected), "{expected}: {properties}");
    }
    let wanted = r#"<propfind xmlns="DAV:"><prop><getetag/><unknown/></prop></propfind>"#;
    let selected = web.send("PROPFIND", file, wanted).expect(207).text();
    let (found, missing) = selected.split_once("200 OK").unwrap();
    assert!(found.contains(&tag) && missing.contains("unknown") && !missing.contains("getetag"), "{selected}");
    assert!(!selected.contains("blue"), "{selected}");
    holder.send("PUT", file, "second").expect(204);
    assert!(web.send("PROPFIND", file, "").text().contains(">blue<"));
    web.send("PUT", "/dav/dav-office/temporary", "third").expect(201);
    transfer(web, "MOVE", "/dav/dav-office/temporary", file).expect(423);
    transfer(&holder, "MOVE", "/dav/dav-office/temporary", file).expect(204);
    assert_eq!(site.read_with_cli("/dav-office/report"), b"third");

    assert_eq!(site.run("lease list --json").ok().json()["mode"], "webdav");
    assert_eq!(site.run("status --json").json()["mounts"], serde_json::json!([]));
    site.run("lease break /dav-office/report --yes").ok();
    holder.send("PUT", file, "late").expect(412);
    web.send("DELETE", file, "").expect(204);
}
