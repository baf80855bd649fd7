//! Copies and restores keep the owners, modes, ACLs, attributes and hard links that a mount shows (P9, P13).

use dbfs_tests::Installation;
use serde_json::{Value, json};

use super::owners::{SHAPE, UNCACHED, run_script};
use super::{Mounted, start_with};

use crate::gateway::web::{Reply, Web};
use crate::interfaces::s3::S3;

/// `state DIR` describes a tree, and `top DIR` one directory.
const PRELUDE: &str = r#"
    note() { python3 -c 'import os, sys; os.setxattr(sys.argv[1], "user.note", b"1")' "$1"; }
    top() { (cd "$1"; getfacl --numeric .; python3 -c 'import os; print(sorted(os.listxattr(".")))'); }
    state() { access "$1"; top "$1"; (cd "$1"; find . -type f | sort | xargs stat -c '%n %h %s'); }
    home() {
        mkdir -p $1/sub/deep $1/empty
        echo 1 >$1/f; echo 2 >$1/sub/deep/g; ln $1/f $1/sub/link
        chown -R 1001:1001 $1; chmod 700 $1; chmod 750 $1/sub; chmod 710 $1/empty; chmod 600 $1/f
        setfacl -m u:1002:r-x -m d:u:1002:r-x $1; note $1
    }
    team() { mkdir $1; chown 1003:2000 $1; chmod 2770 $1; setfacl -m u:1004:rwx $1; note $1; }
"#;

fn script(installation: &Installation, text: &str) -> String {
    run_script(installation, &format!("{PRELUDE}{text}"))
}

fn post(web: &Web, route: &str, body: &Value) -> Reply {
    web.with("content-type", "application/json").send("POST", &format!("/api/v1/{route}"), body.to_string())
}

#[test]
fn copies_keep_existing_directories_and_close_new_ones() {
    let Some(installation) = start_with("setfacl", SHAPE, 1, &[]) else { return };
    let _mount = Mounted::new(&installation, "m", &UNCACHED);
    let key = installation.run(["--json", "key", "create"]).ok().json();
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    let setup = "home m/src; for name in cp mv upload rest dav; do team m/$name; done; top m/cp";
    let team = script(&installation, setup);
    let commands = "
        dbfs cp -r /admin/src /admin/cp >&2
        dbfs bucket create other >&2
        dbfs cp -r /admin/src /other/src >&2
        dbfs cp -r /other/src /admin/new >&2
        same m/src m/new
        dbfs mv --replace /other/src /admin/mv >&2
        mkdir -p local/sub; echo 1 >local/sub/f; chmod 750 local; chmod 700 local/sub
        dbfs upload -r --preserve local /admin/upload >&2
        stat -c '%u:%g %a' m/upload m/upload/sub; top m/upload | tail -1";
    assert_eq!(script(&installation, commands), "1003:2000 2750\n1003:2000 2700\n['user.note']\n");
    post(&web, "copy", &json!({"from": "/admin/src", "to": "/admin/rest", "replace": true})).expect(200);
    web.with("destination", "/dav/admin/dav").send("COPY", "/dav/admin/src", "").expect(204);
    for name in ["cp", "mv", "rest", "dav"] {
        assert_eq!(script(&installation, &format!("same m/src/sub m/{name}/sub; top m/{name}")), team, "{name}");
    }
    let headers = [("x-amz-copy-source", "/admin/src/f".into()), ("x-amz-metadata-directive", "REPLACE".into())];
    S3::new(&installation.s3_url(0), "admin", &key).send("PUT", "object", &headers, b"").expect(200);
    assert_eq!(script(&installation, "stat -c '%u %a' m/object"), "1001 600\n");
}

#[test]
fn restores_bring_back_parents_files_and_links() {
    let Some(mut installation) = start_with("setfacl", SHAPE, 1, &[]) else { return };
    let mounts =
        [Mounted::new(&installation, "m", &UNCACHED), Mounted::new(&installation, "queued", &["--write-back"])];
    let before = script(&installation, "home m/home; dbfs snapshot create admin good >&2; state m/home");
    let check = |commands: &str| {
        assert_eq!(script(&installation, &format!("{{ {commands}; }} >&2; state m/home")), before, "{commands}");
    };
    let restore = "dbfs trash restore /admin/home";
    check(&format!("rm -r m/home; {restore}"));
    check(&format!("rm -r queued/home; sync queued; {restore}"));
    check(&format!("rm -r m/home; {restore}/sub/deep/g; {restore}"));
    check("dbfs trash empty --yes /admin; rm -r m/home/sub; dbfs trash restore '/admin/home/**'");
    check("rm -r m/home; dbfs snapshot restore /admin@good/home --yes");
    check("dbfs bucket set admin --versioning on");
    check(&format!("rm -r m/home; {restore}"));
    let delete = "dbfs delete -r --yes /admin/home";
    check(&format!("echo 3 >m/home/old; dbfs delete /admin/home/old; {delete}; {restore}"));

    let key = installation.run(["--json", "key", "create"]).ok().json();
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    // More files than one step restores.
    script(&installation, "mkdir many; touch many/{1..600}; dbfs upload -r many /admin/many");
    web.send("DELETE", "/dav/admin/many", "").expect(204);
    let item = web.get("/api/v1/trash?path=/admin/many").expect(200).json()["items"][0]["id"].take();
    post(&web, "trash/restore", &json!({"id": item})).expect(200);
    assert_eq!(script(&installation, "ls m/many | wc -l"), "600\n");

    let prepare = "dbfs delete -r --yes /admin/many >&2; home m/gone; top m/gone; rm -r m/gone";
    let gone = script(&installation, prepare);
    mounts.into_iter().for_each(|mount| mount.unmount(&installation));
    installation.kill_all();
    let target = Installation::start(SHAPE);
    let data = installation.data();
    target.run(["salvage", data.to_str().unwrap(), "--to", "/"]).ok();
    let _mount = Mounted::new(&target, "m", &UNCACHED);
    assert_eq!(script(&target, "state m/home"), before);
    assert_eq!(script(&target, "dbfs versions restore /admin/gone/sub/deep/g >&2; top m/gone"), gone);
    let local = format!("dbfs salvage {} --to ./saved >&2; stat -c %h saved/admin/home/f", data.display());
    assert_eq!(script(&target, &local), "2\n");
}
