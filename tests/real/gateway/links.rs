//! Share links, as their recipients use them.
use dbfs_tests::until;

use super::Site;
use crate::tenant::Tenant;

/// Returns the link's id, and the path of its URL.
fn share(site: &Site<Tenant>, arguments: &str) -> (String, String) {
    let link = site.run(&format!("share --json {arguments}")).ok().json();
    let url = link["url"].as_str().unwrap();
    (link["id"].as_str().unwrap().to_owned(), url[url.find("/s/").unwrap()..].to_owned())
}

#[test]
fn links_are_limited_by_scope_downloads_and_expiry() {
    let site = Site::shared("sharer");
    let web = site.anonymous(0);
    site.web.send("PUT", "/api/v1/files/sharer/private/note.txt", "hello").expect(201);

    let (_, limited) = share(&site, "/sharer/private/note.txt --max-downloads 3");
    web.send("HEAD", &limited, "").expect(200);
    assert!(web.with("accept", "text/html").get(&limited).expect(200).text().contains("<html"));
    assert_eq!(web.with("range", "bytes=1-").get(&limited).text(), "ello");
    assert_eq!(web.get(&format!("{limited}?info=true")).json()["downloads_left"], 2);
    let racing = [0, 1, 0, 1, 0, 1].map(|gateway| site.anonymous(gateway).begin("GET", &limited));
    let mut statuses = racing.map(|stream| super::web::Reply::read(stream).status);
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 200, 410, 410, 410, 410]);

    let (id, directory) = share(&site, "/sharer/private");
    assert!(web.get(&directory).expect(200).body.starts_with(b"PK"));
    web.send("PUT", &format!("{directory}/new"), "").expect(403);
    site.run(&format!("share revoke --yes {id}")).ok();
    web.get(&directory).expect(404);

    let (_, inbox) = share(&site, "/sharer/private --upload");
    let put = |name: &str| web.send("PUT", &format!("{inbox}/{name}"), "sent");
    for (name, status) in [("new", 201), ("note.txt", 409), ("note.txt/below", 409), ("..%2Fescaped", 400)] {
        assert!(!put(name).expect(status).text().contains("/sharer"), "{name}");
    }
    web.get(&inbox).expect(403);
    assert!(web.send("PUT", &inbox, "unnamed").expect(405).text().contains("URL/NAME"));
    assert_eq!(
        [site.read_with_cli("/sharer/private/new"), site.read_with_cli("/sharer/private/note.txt")],
        [&b"sent"[..], b"hello"]
    );

    let (_, brief) = share(&site, "/sharer/private/note.txt --expires 2s");
    until("the link to expire", || matches!(web.get(&brief).status, 404 | 410));
}

#[test]
fn owner_controls_the_links_of_a_reader_and_moves_warn_about_them() {
    let (owner, reader) = (Site::shared("linkowner"), Site::shared("linkreader"));
    let web = owner.anonymous(0);
    let put = || owner.web.send("PUT", "/api/v1/files/linkowner/d/f", "hello").expect(201);
    put();
    owner.run("grant add /linkowner/d --user linkreader --rights list,read").ok();
    let ((id, file), (_, folder)) = (share(&reader, "/linkowner/d/f"), share(&reader, "/linkowner/d"));
    let listed = owner.run("share list /linkowner/d/f --json").ok().json();
    assert_eq!([&listed["id"], &listed["user"]], [&id, "linkreader"]);
    assert!(owner.run("share list").ok().err.contains("share list /"));
    let manager = web.with_key(&owner.run("key create --json --rights manage").ok().json());
    assert_eq!(manager.get("/api/v1/shares?path=/linkowner/d/f").expect(200).json()["items"][0]["id"], id);

    owner.run("bucket create linkother").ok();
    for line in ["mv -n /linkowner/d /linkowner/e", "mv -n --json /linkowner/d /linkother/d"] {
        let warnings = owner.run(line).ok().err;
        assert!(warnings.contains("ends 2 share links") && warnings.contains("user linkreader on"), "{warnings}");
    }

    assert!(owner.run("share revoke /linkowner/d/f").ok().err.contains("still covers"));
    web.get(&file).expect(404);
    web.get(&folder).expect(200);
    owner.run("share revoke -r --yes /linkowner").ok();
    web.get(&folder).expect(404);

    let (id, own) = share(&owner, "/linkowner/d/f");
    for target in [id.as_str(), "/linkowner/d/f", "linkowner/d/f"] {
        let refused = reader.run(&format!("share revoke {target}"));
        assert!(refused.code == 3 && !refused.err.contains("does not exist"), "{}", refused.err);
    }
    owner.run("grant add /linkowner --user linkreader --rights write,delete").ok();
    web.get(&own).expect(200);
    let note = reader.run("mv /linkowner/d/f /linkowner/d/g").ok().err;
    assert!(note.contains("do not follow the move") && !note.contains(&id), "{note}");
    put();
    web.get(&own).expect(404);

    let (_, capped) = share(&owner, "/linkowner/d/f");
    owner.run("bucket set linkowner --link-max-age 1h --yes").ok();
    for link in [&capped, &share(&owner, "/linkowner/d").1] {
        assert!(web.get(&format!("{link}?info=true")).json()["expires_in_millis"].as_u64().unwrap() <= 3_600_000);
    }
    let codes = |line: &str| ["share", "share -n"].map(|command| owner.run(&format!("{command} {line}")).code);
    assert_eq!(codes("/linkowner/d --expires 7d"), [2, 2]);
    owner.run("bucket set linkowner --links off --yes").ok();
    assert_eq!(codes("/linkowner/d"), [4, 4]);
    web.get(&capped).expect(404);
}
