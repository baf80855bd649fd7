//! Owners and POSIX ACLs: mounts decide as a local file system does, and every interface keeps them (P13).

use dbfs_tests::{Installation, Shape, until};
use serde_json::Value;

use super::{Mounted, run, start_with};
use crate::gateway::web::Web;
use crate::interfaces::s3::S3;

pub(super) const SHAPE: Shape = Shape::SMALLEST;
pub(super) const ACLS: &str = include_str!("acls.py");
pub(super) const UNCACHED: [&str; 3] = ["--allow-other", "--cache-ttl", "0s"];

/// `as ID COMMAND` runs as a user, and `same A B` compares the owners, modes and ACLs of two trees.
const PRELUDE: &str = r#"
    as() { setpriv --reuid $1 --regid $1 --clear-groups "${@:2}"; }
    refused() { if "$@"; then return 1; fi; }
    access() { (cd "$1" && find . | sort | xargs getfacl --numeric "${@:2}"); }
    same() { diff <(access "$1" "${@:3}") <(access "$2" "${@:3}"); }
"#;

pub(super) fn run_script(installation: &Installation, script: &str) -> String {
    run(installation, &format!("{PRELUDE}{script}"))
}

fn compare_with_local_disk(seeds: u64, steps: u32) {
    let Some(installation) = start_with("", SHAPE, 0, &[]) else { return };
    std::fs::write(installation.scratch().join("acls.py"), ACLS).unwrap();
    let _mounts = [
        Mounted::new(&installation, "shared", &["--allow-other"]),
        Mounted::new(&installation, "queued", &["--allow-other", "--write-back"]),
        Mounted::new(&installation, "one", &UNCACHED),
        Mounted::new(&installation, "two", &UNCACHED),
    ];
    for (seed, mounts) in (0..seeds).zip(["shared", "queued", "one two"].iter().cycle()) {
        // Without a cache, a step costs dozens of requests.
        let steps = if mounts.contains(' ') { steps / 3 } else { steps };
        println!("{}", run(&installation, &format!("python3 acls.py {seed} {steps} two {mounts}")));
    }
}

#[test]
fn random_calls_of_several_users_end_as_on_a_local_disk() {
    compare_with_local_disk(3, 180);
}

#[test]
#[ignore = "soak"]
fn random_calls_of_several_users_end_as_on_a_local_disk_for_many_seeds() {
    compare_with_local_disk(12, 600);
}

#[test]
fn every_interface_passes_on_and_keeps_owners_and_acls() {
    let Some(mut installation) = start_with("setfacl", SHAPE, 1, &[]) else { return };
    let mounts = [
        Mounted::new(&installation, "m", &UNCACHED),
        Mounted::new(&installation, "volume", &["--uid", "999", "--gid", "999", "--allow-other", "--umask", "0"]),
        Mounted::new(&installation, "other-volume", &["--uid", "998", "--gid", "998"]),
    ];
    check_overrides(&installation);
    check_new_and_replaced_files(&installation);
    check_earlier_states(&installation);
    check_cached_acls(&installation);
    check_preserve(&installation);
    check_limits(&installation);
    check_unix_users(&installation);
    let before = run_script(&installation, "access m/team; access m/home");
    mounts.into_iter().for_each(|mount| mount.unmount(&installation));

    installation.kill_all();
    let target = Installation::start(SHAPE);
    target.run(["salvage", installation.data().to_str().unwrap(), "--to", "/"]).ok();
    let _mount = Mounted::new(&target, "m", &[]);
    assert_eq!(run_script(&target, "access m/team; access m/home"), before);
}

/// A mount stores the ids of its own user too. `--uid` and `--gid` override those and inherited ones, but no others.
fn check_overrides(installation: &Installation) {
    let script = "
        echo 1 | dbfs upload - /admin/home/without-owner >&2
        echo 1 | dbfs upload - /admin/adopted >&2
        chown 0:0 m/adopted
        touch m/of-root
        as 999 touch volume/of-pod
        as 7 touch volume/of-other-pod
        for mount in m other-volume; do echo $(stat -c %u:%g $mount/{of-root,adopted,of-pod,of-other-pod,home}); done
        chown 1001:1001 m/home
        echo 1 | dbfs upload - /admin/home/new/file >&2
        stat -c '%u:%g %a' m/home/{without-owner,new,new/file} other-volume/home/new/file";
    let expected = "0:0 0:0 999:999 7:7 0:0\n998:998 998:998 998:998 7:7 998:998\n\
                    0:0 644\n1001:1001 755\n1001:1001 644\n998:998 644\n";
    assert_eq!(run_script(installation, script), expected);
}

fn check_new_and_replaced_files(installation: &Installation) {
    let key = installation.run(["--json", "key", "create"]).ok().json();
    let s3 = S3::new(&installation.s3_url(0), "admin", &key);
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    let write_all = |content: &str| {
        let commands = format!(
            "echo {content} >small; yes {content} | head -c 100000 >large || true
            dbfs upload small /admin/plain
            dbfs upload small /admin/team/a/b/small
            dbfs upload large /admin/team/large
            dbfs append small /admin/team/appended
            dbfs cp /admin/plain /admin/team/copied"
        );
        run(installation, &commands);
        s3.send("PUT", "team/a/s3", &[], content.as_bytes()).expect(200);
        for route in ["/api/v1/files/admin/team/rest", "/dav/admin/team/dav"] {
            assert!(web.send("PUT", route, content).status < 300, "{route}");
        }
    };
    let setup = "
        mkdir team m/team
        chown 1001:2000 team m/team
        chmod 2770 team m/team
        setfacl -m u:1002:rwx -m d:u:1002:rwx -m d:g::r-x -m d:o::--- team m/team
        as 1001 mkdir -p team/a/b team/made
        as 1001 touch team/{a/b/small,large,appended,copied,a/s3,rest,dav}
        dbfs mkdir /admin/team/made";
    run_script(installation, setup);
    write_all("first");
    run_script(installation, "same team m/team; find team m/team -type f | xargs setfacl -x u:1002 -m u:1003:r--");
    write_all("second");
    let script = "
        mkdir source; echo third >source/rest
        dbfs update small /admin/team/large
        dbfs sync --up source /admin/team
        same team m/team
        refused as 1002 cat m/team/large";
    run_script(installation, script);
}

fn check_earlier_states(installation: &Installation) {
    let script = "
        dbfs snapshot create admin good
        setfacl -R -b m/team
        rm -r m/team/a
        dbfs snapshot restore /admin@good --yes
        same team m/team
        dbfs delete -r --yes /admin/team
        dbfs trash restore /admin/team
        same team m/team
        dbfs bucket set admin --versioning on
        dbfs upload small /admin/team/large
        dbfs upload --preserve small /admin/team/large
        refused same team m/team
        dbfs versions restore /admin/team/large
        same team m/team";
    run_script(installation, script);
}

/// `volume` caches attributes, and its kernel caches ACLs.
fn check_cached_acls(installation: &Installation) {
    let script = "
        mkdir m/cached; touch m/cached/f; chmod 600 m/cached/f
        setfacl -m u:1002:r m/cached/f
        setfacl -m u:1002:rx m/cached
        as 1002 cat volume/cached/f
        setfacl -x u:1002 -m u:1003:r m/cached/f
        while as 1002 cat volume/cached/f; do sleep 0.1; done
        as 1003 cat volume/cached/f
        setfacl -x u:1002 -m u:1003:rx m/cached
        chmod 750 volume/cached
        [[ $(getfacl -n m/cached | grep ^user:1) == user:1003:r-x ]]";
    run_script(installation, script);
}

fn check_preserve(installation: &Installation) {
    let script = "
        mkdir -p tree/d; echo 1 | tee tree/{plain,f,d/f}
        setfacl -m u:1002:rw-,g::--- tree/f tree/d/f
        setfacl -m u:1002:r-x,d:g:2000:rwx tree/d
        dbfs upload -r --preserve tree /admin/tree
        dbfs download -r --preserve /admin/tree downloaded
        same tree m/tree; same tree downloaded
        for change in '-m u:1003:r-- tree/f tree/d' '-k tree/d' '-b tree/f tree/d' '-m u:1003:--- tree/plain'; do
            setfacl $change
            refused dbfs check --preserve tree /admin/tree
            dbfs sync --up --preserve tree /admin/tree
            dbfs sync --down --preserve /admin/tree downloaded
            same tree m/tree; same tree downloaded
            dbfs check --preserve downloaded /admin/tree
        done";
    run_script(installation, script);
}

fn check_limits(installation: &Installation) {
    let script = "
        names() { seq -s, -f u:%.0f:r 4000000001 $((4000000000 + $1)); }
        mkdir m/long
        setfacl -m $(names 200) m/long
        setfacl -d -m $(names 200) m/long
        echo 1 | dbfs upload - /admin/long/d/f
        [[ $(getfacl -n m/long/d | grep -c :4000000) == 400 ]]
        [[ $(LC_ALL=C setfacl -m $(names 201) m/long 2>&1) == *'No space left'* ]]
        setfacl -m $(names 201) small
        [[ $(dbfs upload --preserve small /admin/long/ 2>&1) == *'more than 200'* ]]";
    run_script(installation, script);
}

/// `dbfs top` and `dbfs du` tell the users of one mount apart. The user 1 is `daemon` or `bin`, and 4242 has no name.
fn check_unix_users(installation: &Installation) {
    let name = run(installation, "id -nu 1").trim().to_owned();
    run_script(installation, "mkdir -m 777 m/load; echo 1 >m/load/of-root");
    let load = "
        as 1 dd if=/dev/zero of=m/load/of-writer bs=1M count=2 status=none
        as 4242 dd if=m/load/of-writer of=/dev/null bs=1M iflag=direct status=none
        as 4242 touch m/load/of-reader";
    for by in ["user", "client", "mount"] {
        let [writer, reader] = until("the writer and the reader below their row", || {
            run_script(installation, load);
            let top = installation.run(["top", "--by", by, "--once", "--json"]).ok().json();
            let users = top["rows"][0]["unix_users"].as_array()?;
            let find = |rate: &str| users.iter().find(|user| user[rate].as_u64() > Some(200_000)).cloned();
            Some([find("written_bytes_per_second")?, find("read_bytes_per_second")?])
        });
        assert!(writer["name"] == name.as_str() && writer["read_bytes_per_second"] == 0, "{writer}");
        assert!(reader["uid"] == 4242 && reader["name"].is_null(), "{reader}");
    }

    // The gateway has only the names that the mounts have reported.
    let key = installation.run(["--json", "key", "create"]).ok().json();
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    until("the names of the owners", || {
        let usage = web.get("/api/v1/usage?path=/admin/load").expect(200).json();
        let names = Vec::from_iter(usage["owners"][0]["unix_users"].as_array().unwrap().iter().map(|it| &it["name"]));
        names == [&Value::from(name.as_str()), &Value::from("root"), &Value::Null]
    });
    let lines = run(installation, "dbfs du /admin/load --by user | cut -f3");
    assert_eq!(lines, format!("admin\nadmin/{name}\nadmin/root\nadmin/4242\n"));
    assert_eq!(run(installation, "dbfs search /admin/load --owner admin/root"), "/admin/load/of-root\n");
}
