//! Thinning takes no save, no version under object lock, and nothing that an earlier feature level has marked (P6).

use consensus::FeatureLevel;
use proto::objects::v1::ObjectLock;
use proto::objects::v1::change::Action as ObjectAction;

use super::charges::{DATABASE, WEEK_MILLIS};
use super::*;

impl Site {
    fn at_level(level: FeatureLevel, has_versioning: bool) -> Self {
        let mut site = Self::new(TestGroup::at_level(level).with_versioning(has_versioning));
        site.upload(DATABASE, &[0; 2000]);
        site
    }

    /// Overwrites a byte through a new open file.
    fn reopen_and_write(&mut self) {
        let mut patch = self.patch(DATABASE, vec![range(0, b"x")]);
        patch.target = patch.target.map(|it| Target { continued_version: 0, replaced: None, ..it });
        self.send_with_trash_of_a_week(patch);
    }

    /// Runs the leader's loops now and after `millis`. Returns the number of versions in the history and the trash.
    fn count_kept_after(&mut self, millis: u64) -> i64 {
        let expiry = log::ExpireTrash { limit: 1000, trash_keep_millis: Some(WEEK_MILLIS), ..Default::default() };
        self.group.run(Command::ExpireTrash(expiry)).unwrap();
        self.group.now += millis;
        self.thin();
        self.group.check_accounts();
        self.group.count("history") + self.group.count("trash")
    }
}

#[test]
fn saves_in_place_are_not_thinned() {
    for has_versioning in [false, true] {
        let mut site = Site::at_level(levels::LATEST, has_versioning);
        (0..5).for_each(|_| site.reopen_and_write());
        assert_eq!(site.count_kept_after(WEEK_MILLIS / 2), 5);
    }
}

#[test]
fn upload_stays_a_save_after_the_version_before_it_is_deleted() {
    let mut site = Site::at_level(levels::LATEST, true);
    site.commit(0, false);
    let deleted = site.group.entry(DATABASE).version;
    let update = site.group.open("ada", DATABASE);
    let mut command = site.group.publish_command(update, 2000);
    let ranges = Some(proto::names::v1::ByteRanges { bounds: vec![1000, 2000] });
    let base = site.stored.keys().next().unwrap().get();
    command.items[0].kept = Some(proto::names::v1::KeptContent { base, ranges, chunk_bytes: 0 });
    assert_eq!(site.group.run_publish(command), "ok");
    site.group.delete_key("db", Some(deleted));
    site.send(site.appending(DATABASE, b"line", Growth::Appended)).unwrap();
    site.count_kept_after(2 * HOUR_MILLIS);
    assert_eq!(site.group.count(&format!("history WHERE version_id = {}", update.version().get())), 1);
}

#[test]
fn appends_are_thinned_but_not_the_state_before_a_truncation() {
    let mut site = Site::at_level(levels::LATEST, true);
    for _ in 0..5 {
        site.send(site.appending(DATABASE, b"line", Growth::Appended)).unwrap();
        site.group.now += 61_000;
    }
    let last = site.group.entry(DATABASE).version;
    let mut truncation = Patch { truncated_to: Some(1), size: 1, ..site.patch(DATABASE, Vec::new()) };
    truncation.target.as_mut().unwrap().replaced = None;
    site.send(truncation).unwrap();
    assert_eq!(site.count_kept_after(2 * HOUR_MILLIS), 3, "the upload, the first append of the day, and the last");
    assert_eq!(site.group.count(&format!("history WHERE version_id = {last}")), 1);
}

#[test]
fn object_lock_stops_the_thinning_of_existing_states() {
    for had_versioning in [false, true] {
        let mut site = Site::at_level(levels::LATEST, had_versioning);
        (0..5).for_each(|_| site.commit(0, false));
        site.group.enable_versioning();
        site.group.configure(ObjectAction::SetObjectLock(ObjectLock::default()));
        assert_eq!(site.count_kept_after(WEEK_MILLIS / 2), 5);
    }
}

#[test]
fn upgrade_turns_the_marked_versions_into_saves() {
    for has_versioning in [false, true] {
        let mut site = Site::at_level(levels::PREVIOUS_LEVEL, has_versioning);
        (0..5).for_each(|_| site.reopen_and_write());
        assert_eq!(site.group.count("edited_versions WHERE due_millis IS NOT NULL"), 4);
        if has_versioning {
            site.group.now += 2 * HOUR_MILLIS;
            site.thin();
        }
        site.group.migrate(levels::LATEST);
        assert_eq!(site.count_kept_after(WEEK_MILLIS - 3 * HOUR_MILLIS), 5);
        assert_eq!(site.count_kept_after(3 * HOUR_MILLIS), if has_versioning { 5 } else { 0 });
    }
}

#[test]
fn continued_version_needs_its_feature_level() {
    let mut site = Site::at_level(levels::PREVIOUS_LEVEL, true);
    let mut patch = site.patch(DATABASE, vec![range(0, b"x")]);
    patch.target.as_mut().unwrap().continued_version = patch.base_version;
    assert_eq!(site.send(patch), Err("E_FEATURE_LEVEL".into()));
}
