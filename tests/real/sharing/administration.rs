//! `dbfs apply`, bad input, and the life cycle of buckets and users.

use dbfs_tests::{Installation, Shape, write_generated};

use super::actor::Actor;
use crate::tenant::Tenant;

const PLAN: &str = "
buckets: [{name: project, owner: ann, quota: 100KiB, audit_reads: true}]
groups: [{name: team, members: [bob]}]
grants:
  - {path: /project, group: team, rights: [list, read]}
  - {path: /project/in, user: bob, rights: [write]}
";

#[test]
fn buckets_groups_and_users_are_created_changed_and_removed() {
    let installation = Installation::start(Shape::SMALLEST);
    let admin = Actor::admin(&installation);
    let [ann, bob] = ["ann", "bob"].map(|name| admin.add_user(&installation, name));
    write_generated(&installation.scratch().join("file"), 60 << 10, 1);
    apply(&installation, &admin);
    bob.ok("upload file /project/in/one");
    bob.exits(4, "upload file /project/one");
    assert!(ann.ok("grant explain /project/in/one --user bob").contains("team"));
    refuse_bad_input(&admin);

    // A grantee's upload counts against the bucket and its owner.
    bob.exits(7, "upload file /project/in/two");
    ann.exits(4, "bucket set project --quota none");
    admin.ok("bucket set project --quota none");
    admin.ok("user set bob --quota 1KiB");
    bob.ok("upload file /project/in/two");
    assert_eq!([used_bytes(&ann), used_bytes(&bob)], [120 << 10, 0]);

    admin.exits(7, "bucket set project --owner bob");
    admin.ok("bucket set project --owner admin");
    assert_eq!([used_bytes(&ann), used_bytes(&admin)], [0, 120 << 10]);
    ann.exits(3, "list /project");
    bob.ok("cat /project/in/one");
    remove_user(&installation, &admin, &bob);

    // A new bucket inherits nothing from a deleted bucket of the same name.
    admin.ok("grant add /project --user ann --rights list,read,write,delete,manage");
    ann.exits(3, "bucket delete project --force --yes");
    admin.exits(6, "bucket delete project --yes");
    admin.ok("stat /project/in/one");
    admin.ok("bucket delete project --force --yes");
    assert_eq!(used_bytes(&admin), 0);
    admin.ok("bucket create project");
    assert_eq!(admin.ok("list /project"), "");
    ann.exits(3, "list /project");
    hand_over(&installation, &admin, &ann);
}

#[test]
fn apply_replaces_the_secret_of_a_disabled_user() {
    let tenant = Tenant::new("leakedkey");
    let admin = Actor::admin(tenant.installation());
    let file = tenant.scratch().join("access.yaml");
    std::fs::write(&file, "keys: [{id: leaked-key, user: leakedkey, secret_env: SECRET}]").unwrap();
    let apply = |secret: &str| admin.with("SECRET", secret).ok(&format!("apply -f {}", file.display()));
    apply("the leaked secret");
    admin.ok("user disable leakedkey");
    assert!(apply("the leaked secret").starts_with("unchanged"));
    assert!(apply("the new secret").starts_with("change"));
    admin.ok("user enable leakedkey");
    let key = admin.with("DBFS_ACCESS_KEY_ID", "leaked-key");
    key.with("DBFS_SECRET_ACCESS_KEY", "the leaked secret").exits(4, "whoami");
    key.with("DBFS_SECRET_ACCESS_KEY", "the new secret").ok("whoami");
}

fn used_bytes(user: &Actor) -> u64 {
    user.rows("whoami")[0]["used_bytes"].as_u64().unwrap()
}

fn permissions(admin: &Actor) -> [String; 5] {
    ["bucket", "user", "group", "grant", "key"].map(|noun| admin.ok(&format!("{noun} list --json")))
}

fn apply(installation: &Installation, admin: &Actor) {
    let (before, plan) = (permissions(admin), installation.scratch().join("plan.yaml"));
    for (good, bad) in [("[write]", "[fly]"), ("user: bob", "user: zoe"), ("/project/in", "/absent/in")] {
        std::fs::write(&plan, PLAN.replace(good, bad)).unwrap();
        admin.exits(2, "apply -f plan.yaml");
    }
    std::fs::write(&plan, PLAN).unwrap();
    admin.ok("apply --dry-run -f plan.yaml");
    assert_eq!(permissions(admin), before);
    admin.ok("apply -f plan.yaml");
    let changes = admin.rows("audit --user admin");
    admin.ok("apply -f plan.yaml");
    assert_eq!(admin.rows("audit --user admin"), changes);
}

fn refuse_bad_input(admin: &Actor) {
    let before = permissions(admin);
    for (code, line) in [
        (3, "grant add /project --user zoe --rights read"),
        (3, "grant add /project --group absent --rights read"),
        (3, "grant add /absent --user bob --rights read"),
        (2, "grant add /project --user bob --rights read,fly"),
        (2, "grant add /project --user bob --group team --rights read"),
        (2, "grant add / --user bob --rights read"),
        (2, "grant add /project/../ann --user bob --rights read"),
        (2, "grant add /project/in/one --everyone --rights read"),
        (3, "grant remove /project --user zoe"),
        (3, "grant explain /project --user zoe"),
        (2, "group create Team!"),
        (3, "group add team ann zoe"),
        (3, "group add absent ann"),
        (2, "group delete team"),
        (2, "bucket create Project!"),
        (3, "bucket create other --owner zoe"),
        (3, "bucket set project --copies 1 --quota 1GiB --owner zoe"),
        (2, "key create --rights fly"),
        (2, "key create --expires soon"),
        (3, "key create --path /absent"),
        (3, "key revoke DBFS0123456789ABCDEF"),
        (3, "user remove zoe --yes"),
        (2, "user remove admin --yes"),
        (3, "user remove bob --give-to zoe --yes"),
        (2, "user remove bob --give-to bob --yes"),
        (2, "user remove bob --give-to ann"),
    ] {
        admin.exits(code, line);
    }
    assert_eq!(permissions(admin), before);
}

/// A new user inherits nothing from a removed user of the same name.
fn remove_user(installation: &Installation, admin: &Actor, bob: &Actor) {
    let key = bob.create_key("--path /project");
    key.script.ok("list /project");
    admin.exits(6, "user remove bob --yes");
    bob.ok("bucket delete bob --yes");
    admin.ok("user remove bob --yes");
    bob.exits(4, "list /project");
    let successor = admin.add_user(installation, "bob");
    successor.exits(3, "list /project");
    successor.exits(3, "upload file /project/in/three");
    key.script.exits(4, "whoami");
    assert_eq!(admin.column("owner", "stat /project/in/one"), ["(removed)"]);
}

/// The heir gets the buckets and files, and none of the credentials.
fn hand_over(installation: &Installation, admin: &Actor, ann: &Actor) {
    admin.ok("grant add /project --user ann --rights list,write");
    ann.ok("upload file /ann/own");
    ann.ok("upload file /project/shared");
    let key = ann.create_key("--path /ann");
    let id = admin.column("access_key_id", "key list --user ann").remove(0);
    let plan = admin.ok("user remove ann --give-to bob -n");
    for part in [id.as_str(), "grant to user ann: list,write at /project", "bucket ann: 60"] {
        assert!(plan.contains(part), "{part}: {plan}");
    }
    admin.exits(6, "user remove ann -n");
    admin.ok("user set bob --quota 1KiB");
    admin.exits(7, "user remove ann --give-to bob -n");
    admin.ok("user set bob --quota none");
    key.script.ok("list /ann");

    assert!(admin.ok("user remove ann --give-to bob --yes").contains(&id));
    admin.ok("user remove ann --give-to bob --yes");
    key.script.exits(4, "whoami");
    assert_eq!(admin.column("owner", "list /project"), ["bob"]);
    assert_eq!(admin.column("owner", "stat /ann/own"), ["bob"]);
    let successor = admin.add_user(installation, "ann");
    successor.exits(3, "list /ann");
    successor.ok("upload file /ann-2/own");
}
