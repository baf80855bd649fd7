//! Share links, as their recipients use them.
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::until;
use serde_json::json;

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
    for (name, status) in [("new", 201), ("note.txt", 201), ("note.txt/below", 201), ("..%2Fescaped", 400)] {
        assert!(!put(name).expect(status).text().contains("/sharer"), "{name}");
    }
    assert_eq!(put("note.txt").json()["path"], "note.txt");
    assert_eq!(site.run("list /sharer/private").ok().out.matches("-note.txt").count(), 2);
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
fn directory_link_is_browsed_with_its_password_and_reveals_nothing_else() {
    let site = Site::shared("locksmith");
    for path in ["top%22/a.txt", "top%22/b.txt", "top%22/sub/c.txt", "outside"] {
        site.web.send("PUT", &format!("/api/v1/files/locksmith/{path}"), "hello").expect(201);
    }
    let create = |terms: serde_json::Value| site.web.send("POST", "/api/v1/shares", terms.to_string());
    create(json!({"path": "/locksmith", "password": ""})).expect(400);
    let [link, inbox] = [(Some(3), false), (None, true)].map(|(max, upload)| {
        let terms =
            json!({"path": "/locksmith/top\"", "password": "sés:ame 1", "max_downloads": max, "upload": upload});
        format!("/s/{}", create(terms).expect(201).json()["secret"].as_str().unwrap())
    });
    assert_eq!(site.run("share list").ok().out.matches("with a password").count(), 2);

    let web = site.anonymous(0);
    let with =
        |password: &str| web.with("authorization", format!("Basic {}", BASE64_STANDARD.encode(format!(":{password}"))));
    for (method, rest) in [("GET", ""), ("HEAD", ""), ("GET", "?info=true"), ("GET", "/a.txt"), ("GET", "/missing")] {
        assert!(!web.send(method, &format!("{link}{rest}"), "").expect(401).text().contains("top"));
    }
    with("wrong").get(&link).expect(401);
    let opened = with("sés:ame 1").get(&format!("{link}?info=true&limit=2")).expect(200);
    let (cookie, attributes) = opened.header("set-cookie").split_once("; ").unwrap();
    assert!(attributes.starts_with(&format!("Path={link}; HttpOnly")), "{attributes}");
    let unlocked = site.anonymous(1).with("cookie", cookie);
    let get = |rest: &str, status| {
        let reply = unlocked.get(&format!("{link}{rest}")).expect(status);
        assert!(!String::from_utf8_lossy(&reply.body).contains("locksmith"), "{rest}");
        reply
    };
    let first = opened.json()["entries"].clone();
    let second = get(&format!("?info=true&page_token={}", first["next_page_token"].as_str().unwrap()), 200).json();
    let pages = [&first, &second["entries"]].map(|page| page["items"].as_array().unwrap().len());
    assert_eq!((pages, &second["downloads_left"]), ([2, 1], &json!(3)));
    assert_eq!([&first["items"][0]["name"], &first["items"][0]["size"]], [&json!("sub"), &json!(5)]);
    get("/?info=true", 200);
    assert_eq!(get("/sub/?info=true", 200).json()["entries"]["items"][0]["size"], 5);
    for (rest, status) in [("/..%2Foutside", 400), ("/missing", 404), ("/a.txt/below", 404)] {
        get(rest, status);
    }
    unlocked.send("PUT", &format!("{inbox}/new"), "").expect(401);
    with("sés:ame 1").send("PUT", &format!("{inbox}/new"), "").expect(201);

    until("guesses to be delayed", || with("wrong").get(&link).status == 429);
    assert_eq!(get("/sub/c.txt", 200).text(), "hello");
    assert!(get("/sub", 200).body.starts_with(b"PK"));
    get("/a.txt", 200);
    get("?info=true", 410);
    let page = web.with("accept", "text/html").get(&format!("{link}?download=true")).expect(410);
    assert!(page.text().contains("<h1>This link no longer works"));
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

    owner.run("grant add /linkowner/d/f --user linkreader --rights read").ok();
    assert!(owner.run("mv -n /linkowner/d/f /linkowner/f").ok().err.contains("breaks 1 grant"));
    owner.run("grant remove /linkowner/d/f --user linkreader").ok();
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
    assert!(note.contains("ends share links that others created") && !note.contains(&id), "{note}");
    owner.web.send("PUT", "/api/v1/files/linkowner/d/unshared", "text").expect(201);
    let note = reader.run("mv /linkowner/d/unshared /linkowner/d/h").ok().err;
    assert!(!note.contains("share link") && !note.contains("grant"), "{note}");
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

#[test]
fn link_survives_a_save_through_webdav_and_ends_with_a_rename() {
    let site = Site::shared("saver");
    let (web, recipient) = (&site.web, site.anonymous(1));
    let rename = |from: &str, to: &str| {
        web.with("destination", format!("/dav/saver/{to}")).send("MOVE", &format!("/dav/saver/{from}"), "").expect(201);
    };
    web.send("PUT", "/dav/saver/plan.docx", "first").expect(201);
    let (_, link) = share(&site, "/saver/plan.docx");

    web.send("PUT", "/dav/saver/~WRD0000.tmp", "second").expect(201);
    rename("plan.docx", "~WRL0001.tmp");
    recipient.get(&link).expect(404);
    rename("~WRD0000.tmp", "plan.docx");
    web.send("DELETE", "/dav/saver/~WRL0001.tmp", "").expect(204);
    assert_eq!(recipient.get(&link).expect(200).text(), "second");

    rename("plan.docx", "plan-2025.docx");
    web.send("PUT", "/dav/saver/plan.docx", "unrelated").expect(201);
    recipient.get(&link).expect(404);
    assert_eq!(site.run("share --json list").ok().out, "");
}
