//! Checks the access rights of the user `ann` in an installation that an earlier release created. The old files are in
//! `/admin/kept` (P12).

use super::actor::Actor;

/// Checks that `ann` can use her own bucket, and nothing else. Uploads the file `source` of the scratch directory.
pub(crate) fn check_private_access(ann: &Actor) {
    ann.ok("upload source /ann/new");
    ann.ok("mv /ann/new /ann/100");
    ann.ok("cat /ann/100");
    assert_eq!(ann.column("path", "list /"), ["/ann"]);
    assert_eq!(ann.column("path", "search / 100"), ["/ann/100"]);
    ann.ok("delete /ann/100");
    for line in ["list /admin", "cat /admin/kept/100", "delete /admin/kept/100", "upload source /admin/planted"] {
        ann.exits(3, line);
    }
    ann.exits(4, "user disable admin");
}

/// Checks that the old files can be shared with `ann`, and count against the quota of their bucket.
pub(crate) fn check_sharing(admin: &Actor, ann: &Actor) {
    let earlier = admin.rows("audit --action grant.add").len();
    admin.ok("group create team");
    admin.ok("group add team ann");
    admin.ok("grant add /admin/kept --group team --rights read");
    ann.ok("cat /admin/kept/100");
    admin.create_key("--user ann").script.ok("cat /admin/kept/70000");
    admin.ok("group delete team --yes");
    ann.exits(3, "cat /admin/kept/100");
    assert_eq!(admin.column("path", "audit --action grant.add")[earlier..], ["/admin/kept"]);
    let used = admin.rows("whoami")[0]["used_bytes"].take();
    let buckets = admin.rows("bucket list");
    let owned = buckets.iter().filter(|bucket| bucket["owner"] == "admin");
    assert_eq!(owned.map(|bucket| bucket["bucket_used_bytes"].as_u64().unwrap()).sum::<u64>(), used);
}
