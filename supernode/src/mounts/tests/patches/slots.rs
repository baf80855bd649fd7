//! Folds share the capacity and the room of their cluster, and the status names those that are stuck.

use proto::names::v1::stuck_fold::Cause;

use super::*;
use crate::core::room::Room;
use crate::model::patches::chain::PENDING_BYTES_MAX;
use crate::model::patches::stuck;

const TIB: u64 = 1 << 40;
const GIB: u64 = 1 << 30;

impl Site {
    /// Creates a file of `user`, and extends it to `size` with a hole.
    fn create_sparse(&mut self, user: &str, name: &str, size: u64) {
        let path = format!("/{user}/{name}");
        self.group.put(user, &path);
        self.extend(user, &path, size);
    }

    fn extend(&mut self, user: &str, path: &str, size: u64) {
        let entry = self.group.entry(path);
        let target = Target { if_digest: entry.digest, ..self.group.target(path, self.group.inode(path).number) };
        self.send_as(user, Patch { target: Some(target), size, ..Patch::default() }).unwrap();
    }

    /// Treats every patched file as if it had `bytes` of patches.
    fn set_pending(&self, bytes: u64) {
        for mut chain in row::all::<chain::Chain>(&self.group.tables, "SELECT * FROM patch_chains", []).unwrap() {
            chain.set_pending(bytes, self.group.time());
            chain.store(&self.group.tables).unwrap();
        }
    }

    fn fold_sizes(&self) -> Vec<u64> {
        self.folds().iter().map(|fold| fold.size_bytes).collect()
    }

    fn stuck(&self) -> Vec<(String, Cause)> {
        let found = stuck::find(&self.group.tables, self.group.time()).unwrap();
        found.iter().map(|it| (it.path.clone(), it.cause())).collect()
    }
}

#[test]
fn large_hole_is_folded_only_when_the_fold_is_needed() {
    let mut site = Site::with_log(TestGroup::new());
    (0..16).for_each(|number| site.create_sparse("ada", &format!("image{number}"), TIB));
    site.group.now += 1;
    site.append(b"a", Growth::Appended);
    site.begin_idle_folds();
    assert_eq!(site.fold_sizes(), [11]);
    site.finish_folds();
    assert!(site.planner(None).plan(&site.group.tables).unwrap().is_none());
    assert_eq!(chain::status(&site.group.tables).unwrap().files, 0);

    let awaited = site.resolve("ada", "/ada/image0", None, Reading::default()).unwrap().content.unfolded();
    site.poll(site.planner(awaited));
    assert_eq!(site.fold_sizes(), [TIB]);
}

#[test]
fn huge_folds_delay_neither_smaller_ones_nor_those_of_other_users() {
    let mut site = Site::with_log(TestGroup::new());
    (0..300).for_each(|number| site.create_sparse("ada", &format!("image{number}"), TIB));
    site.set_pending(PENDING_BYTES_MAX / 2);
    assert_eq!(site.poll(site.planner(None)), 16);

    site.create_sparse("bob", "image", TIB + 1);
    site.set_pending(PENDING_BYTES_MAX / 2);
    site.create_sparse("ada", "large", GIB);
    site.append(b"a", Growth::Appended);
    site.begin_idle_folds();
    assert_eq!(site.fold_sizes()[16..], [TIB + 1, GIB, 11]);
}

#[test]
fn fold_copies_only_the_blobs_for_which_the_cluster_has_spare_room() {
    let mut site = Site::with_log(TestGroup::new());
    for _ in 0..10 {
        site.append_blob(LOG, &[1; 100]).unwrap();
    }
    let poll = |site: &mut Site, now, later| {
        site.group.now += FOLD_AFTER_MILLIS;
        site.poll(Planner { room: Some(Room { now, later, ..Room::default() }), ..site.planner(None) });
        let sizes = site.fold_sizes();
        site.finish_folds();
        sizes
    };
    assert_eq!(poll(&mut site, 1000, 1000), [210]);
    assert_eq!(poll(&mut site, 1000, 1000), [0_u64; 0], "the report may not include that fold");
    assert_eq!(poll(&mut site, 800, 1000), [0_u64; 0], "its blobs are being reclaimed");
    assert_eq!(poll(&mut site, 1000, 1000), [410]);
    site.group.now += HOUR_MILLIS;
    site.set_pending(PENDING_BYTES_MAX / 2);
    assert!(poll(&mut site, 800, 1000).is_empty(), "the writers can still continue");
    site.set_pending(PENDING_BYTES_MAX);
    assert_eq!(poll(&mut site, 800, 1000), [810]);
    assert_eq!(poll(&mut site, 10_000, 10_000), [1010]);
    assert_eq!(site.read(LOG, None).unwrap()[10..], [1; 1000]);
}

#[test]
fn status_names_a_fold_that_is_slow_delays_writers_or_keeps_failing() {
    let mut site = Site::with_log(TestGroup::new());
    site.append(b"a", Growth::Appended);
    site.begin_idle_folds();
    assert_eq!(site.stuck(), []);
    site.group.now += HOUR_MILLIS;
    assert_eq!(site.stuck(), [(LOG.to_owned(), Cause::Slow)]);
    site.set_pending(PENDING_BYTES_MAX);
    assert_eq!(site.stuck(), [(LOG.to_owned(), Cause::Blocking)]);
    for _ in 0..5 {
        site.poll(Planner { running: Vec::new(), ..site.planner(None) });
        site.group.now += HOUR_MILLIS;
        site.begin_idle_folds();
    }
    assert_eq!(site.stuck(), [(LOG.to_owned(), Cause::Failing)]);
    site.finish_folds();
    assert_eq!(site.stuck(), []);
}
