//! Salvage keeps locked content, and carries over or reports each lock.

use proto::objects::v1::{Attributes, GetObjectRequest, Retention};

use super::stopped::files_in;
use super::store::Store;
use crate::mount::driver::block_on;

/// 2090-01-01.
const UNTIL_MILLIS: u64 = 3_786_912_000_000;

fn attributes_in_vault(store: &Store, version: Option<u64>) -> Attributes {
    let version_id = version.map(|id| id.to_string()).unwrap_or_default();
    let request =
        GetObjectRequest { bucket: "vault".into(), key: "file".into(), version, version_id, ..Default::default() };
    block_on(store.client.objects().get(request)).unwrap().object.unwrap().attributes.unwrap()
}

#[test]
fn locked_versions_keep_their_locks_and_stay_out_of_the_trash() {
    let source = Store::start();
    source.installation.run(["bucket", "create", "vault", "--object-lock"]).ok();
    source.put_with("vault", "file", "unlocked", Attributes::default());
    let held = source.put_with("vault", "file", "held", Attributes { legal_hold: true, ..Default::default() });
    let retention = Some(Retention { compliance: true, until_wall_millis: UNTIL_MILLIS, until_millis: 0 });
    source.put_with("vault", "file", "retained", Attributes { retention, ..Default::default() });
    let frozen = source.put_with("admin", "file", "frozen", Attributes::default());
    source.installation.run(["snapshot", "create", "admin", "audit", "--lock-until", "30d"]).ok();
    source.installation.run(["delete", "/admin/file"]).ok();
    let copy = source.stop();

    let ran = copy.run("salvage data --to out").ok();
    let earlier = format!(".history/{held}/vault/file");
    assert_eq!(Vec::from_iter(files_in(&copy.path("out")).into_keys()), [&earlier, "admin@audit/file", "vault/file"]);
    for text in [&format!("legal hold of /{earlier}"), "compliance retention until 2090-01-01", "admin@audit"] {
        assert!(ran.err.contains(text), "{text}: {}", ran.err);
    }

    let target = Store::start();
    for _ in 0..2 {
        let ran = target.salvage(9, &copy, "");
        assert!(ran.out.contains("not salvaged: lock of snapshot admin@audit"), "{ran:?}");
        assert_eq!(ran.out.matches("not salvaged: ").count(), 1, "{ran:?}");
        let found = attributes_in_vault(&target, None).retention.unwrap();
        assert_eq!((found.compliance, found.until_wall_millis), (true, UNTIL_MILLIS));
        assert!(attributes_in_vault(&target, Some(held)).legal_hold);
        assert_eq!(target.installation.run(["cat", &format!("/admin/.dbfs-locked/{frozen}/file")]).ok().out, "frozen");
        assert_eq!(target.installation.run(["trash", "list", "/vault", "--json"]).ok().out, "");
    }
}
