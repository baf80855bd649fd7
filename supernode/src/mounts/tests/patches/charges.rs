//! What the versions cost that edits leave behind, and when they go.

use proto::names::v1::{ByteRanges, KeptContent};

use super::*;
use crate::model::levels;
use crate::model::upgrade::old_levels;
use crate::space::background::plan_thinning;

pub(super) const DATABASE: &str = "/ada/db";
const SIZE: u64 = 100_000;
pub(super) const WEEK_MILLIS: u64 = 7 * 24 * HOUR_MILLIS;

impl Site {
    fn with_database(is_versioned: bool) -> Self {
        let mut site = Self::new(TestGroup::new());
        site.upload(DATABASE, &vec![0; SIZE as usize]);
        Self { group: site.group.with_versioning(is_versioned), ..site }
    }

    /// Overwrites 100 bytes. The mount discards the replaced version only if `discards`.
    pub(super) fn commit(&mut self, offset: u64, discards: bool) {
        let mut patch = self.patch(DATABASE, vec![range(offset, &[1; 100])]);
        patch.target.as_mut().unwrap().replaced.take_if(|_| !discards);
        self.send_with_trash_of_a_week(patch);
    }

    pub(super) fn send_with_trash_of_a_week(&mut self, patch: Patch) {
        let command = self.group.files_command(("ada", 1, false), vec![Action::Patch(patch)]);
        let command = log::ChangeFiles { patch_bytes_max: self.bytes_max, trash_keep_millis: WEEK_MILLIS, ..command };
        self.group.run_files(command).remove(0).unwrap();
    }

    fn used(&self) -> u64 {
        self.group.check_accounts();
        self.group.user("ada").used_bytes
    }

    fn set_quota(&self, bytes: u64) {
        self.group.tables.execute(&format!("UPDATE users SET quota_bytes = {bytes}"), []).unwrap();
    }

    pub(super) fn thin(&mut self) {
        let mut after = None;
        loop {
            let (commands, last) = plan_thinning(&self.group.tables, self.group.time(), after.as_ref()).unwrap();
            for command in commands {
                let command = log::ExpireObjects { trash_keep_millis: WEEK_MILLIS, ..command };
                self.group.run(Command::ExpireObjects(command)).unwrap();
            }
            after = last;
            if after.is_none() {
                break;
            }
        }
        self.group.expire(1000);
    }
}

#[test]
fn small_commits_cost_their_own_bytes_in_the_trash_the_history_and_snapshots() {
    for (versioning, has_snapshot) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut site = Site::with_database(versioning);
        site.group.put("ada", "/ada/deleted");
        site.group.delete("ada", "/ada/deleted", false);
        site.set_quota(SIZE + 5000);
        for number in 0..40 {
            if has_snapshot && number == 3 {
                site.group.snapshot("s");
            }
            site.commit(number * 1000, false);
        }
        assert_eq!(site.used(), SIZE + 100 + 40 * 100);
        site.group.now += 2 * WEEK_MILLIS;
        site.thin();
        // The snapshot's version differs in 37 places, and the history keeps the first version.
        let expected = match (versioning, has_snapshot) {
            (true, _) => 100 + 40 * 100,
            (false, true) => 37 * 100,
            (false, false) => 0,
        };
        assert_eq!(site.used(), SIZE + expected);
    }
}

#[test]
fn kept_version_pays_once_for_the_bytes_that_discarded_versions_have_changed() {
    let mut site = Site::with_database(false);
    site.commit(0, false);
    (0..20).for_each(|number| site.commit(number % 2 * 5000, true));
    assert_eq!(site.used(), SIZE + 200);
}

#[test]
fn version_costs_its_whole_size_once_nothing_later_pays_for_it() {
    let mut site = Site::with_database(false);
    site.commit(0, false);
    site.commit(1000, false);
    site.group.delete("ada", DATABASE, false);
    site.group.empty_trash_fully();
    assert_eq!((site.group.count("trash"), site.used()), (2, SIZE + 100));
    assert_eq!(site.group.restore("ada", 1, "", ""), "ok");
    assert_eq!(site.used(), 2 * SIZE);
}

#[test]
fn fold_charges_the_chunks_that_it_rewrites_and_intermediate_states_go_before_deleted_files() {
    let mut site = Site::with_database(false);
    site.group.put("ada", "/ada/deleted");
    site.group.delete("ada", "/ada/deleted", false);
    site.set_quota(2 * SIZE + 500);
    for number in 0..5 {
        site.commit(number * 1000, false);
        site.poll(Planner { fold_after: Duration::ZERO, ..site.planner(None) });
        site.finish_folds();
        assert!(site.used() >= 2 * SIZE, "the earlier version has a chunk of its own");
    }
    site.commit(0, false);
    assert!(site.used() <= 2 * SIZE + 500);
    assert_eq!(site.group.count("trash WHERE path = '/ada/deleted'"), 1);
}

#[test]
fn fold_charges_only_the_rewritten_chunks_if_the_cluster_reports_their_size() {
    let mut site = Site::with_database(false);
    site.chunk_bytes = Some(4096);
    site.commit(10_000, false);
    site.begin_idle_folds();
    site.finish_folds();
    assert_eq!(site.used(), SIZE + 4096);
}

#[test]
fn intermediate_states_are_thinned_to_one_per_hour_and_then_one_per_day() {
    for versioning in [false, true] {
        let mut site = Site::with_database(versioning);
        for _ in 0..3 * 24 * 3 {
            site.commit(0, false);
            site.group.now += HOUR_MILLIS / 3;
            site.thin();
        }
        // The first of each day, of each of the last 23 hours, and the others of the last hour.
        assert_eq!(site.group.count(if versioning { "history" } else { "trash" }), 3 + 23 + 2);
        assert_eq!(site.used(), SIZE + 28 * 100);
    }
}

#[test]
fn update_shares_the_chunks_that_it_has_kept_from_the_replaced_file_only() {
    let mut site = Site::with_database(false);
    let other = site.group.put("ada", "/ada/other");
    let mut update = |base: Option<VersionId>| {
        let base = base.map_or(site.group.entry(DATABASE).version, VersionId::get);
        let upload = site.group.open("ada", DATABASE);
        let mut command = site.group.publish_command(upload, SIZE);
        command.items[0].kept =
            Some(KeptContent { base, ranges: Some(ByteRanges { bounds: vec![1000, SIZE] }), chunk_bytes: 0 });
        assert_eq!(site.group.run_publish(command), "ok");
        site.used() - 100
    };
    assert_eq!(update(None), SIZE + 1000);
    assert_eq!(update(Some(other)), 2 * SIZE + 1000);
}

#[test]
fn update_needs_room_in_the_quota_for_one_chunk_of_its_file() {
    const MIB: u64 = 1 << 20;
    for (level, fits) in [(old_levels::SPACE_RULES, false), (levels::FOLD_RULES, true)] {
        let mut site = Site::new(TestGroup::at_level(level));
        site.group.enable_versioning();
        let upload = site.group.open("ada", DATABASE);
        assert_eq!(site.group.publish(upload, 40 * MIB), "ok");
        site.set_quota(42 * MIB);
        let mut opening = log::OpenUpload { size_hint: Some(40 * MIB), ..site.group.open_command("ada", DATABASE) };
        opening.write.get_or_insert_default().by_path.get_or_insert_default().update = true;
        let opened = site.group.open_with(opening);
        assert_eq!(opened.is_ok(), fits);
        let Ok(upload) = opened else { continue };
        let mut command = site.group.publish_command(upload, 40 * MIB);
        let ranges = Some(ByteRanges { bounds: vec![MIB, 40 * MIB] });
        command.items[0].kept = Some(KeptContent { base: site.group.entry(DATABASE).version, ranges, chunk_bytes: 0 });
        assert_eq!(site.group.run_publish(command), "ok");
        assert_eq!(site.used(), 41 * MIB);
    }
}

#[test]
fn appended_blob_counts_once_against_the_quota() {
    let mut site = Site::with_database(false);
    site.set_quota(SIZE + 1500);
    site.append_blob(DATABASE, &[1; 1000]).unwrap();
    assert_eq!(site.used(), SIZE + 1000);
    assert_eq!(site.append_blob(DATABASE, &[2; 1000]).unwrap_err(), "E_QUOTA");
    site.append_blob(DATABASE, &[3; 500]).unwrap();
    site.group.expire(1000);
    assert_eq!(site.used(), SIZE + 1500);
}
