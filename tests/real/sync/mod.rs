//! `dbfs sync`, `dbfs check`, `--preserve` and `--no-fsync`. The scenarios share one installation.

mod access;
mod deletion;
mod mirror;
mod preserve;

use std::path::PathBuf;
use std::process::Command;

use dbfs_tests::{DiskFaults, Installation, Ran, Shape};
use serde_json::Value;

use crate::sharing::actor::Actor;

const SCENARIOS: &[fn(&Scenario<'_>)] = &[
    mirror::second_run_changes_nothing,
    mirror::changes_are_found_by_size_time_or_content,
    mirror::other_content_with_equal_size_and_time_is_found,
    mirror::unchanged_files_are_not_read,
    mirror::files_without_stored_times_are_compared_by_content,
    mirror::single_files_and_bad_arguments,
    mirror::only_no_fsync_skips_the_flush,
    deletion::type_changes_need_delete,
    deletion::empty_source_deletes_nothing,
    deletion::unreadable_source_deletes_nothing,
    deletion::failed_listing_deletes_nothing,
    deletion::failed_transfer_deletes_nothing,
    deletion::skipped_entries_are_kept,
    deletion::source_that_became_a_link_is_a_conflict,
    deletion::excluded_entries_are_kept_in_every_spelling,
    deletion::patterns_ignore_the_unicode_form,
    deletion::files_hidden_by_a_key_are_kept,
    deletion::remote_file_changed_after_the_scan_is_kept,
    deletion::local_file_changed_after_the_scan_is_kept,
    preserve::links_and_modes_survive_a_round_trip,
    preserve::named_link_is_never_skipped,
    preserve::every_summary_counts_the_skipped_links,
    preserve::times_of_directories_and_links_follow_the_source,
    preserve::stored_special_files_are_skipped_until_they_get_content,
    preserve::setuid_and_invalid_links_are_not_restored,
    preserve::links_do_not_lead_out_of_the_destination,
    access::new_entries_get_at_most_their_stored_modes,
    access::open_local_directory_does_not_expose_a_private_one,
    access::replaced_file_keeps_its_owner_mode_and_acl,
    access::owner_that_cannot_be_kept_keeps_its_rights,
    access::changed_executable_bit_reaches_a_replaced_file,
    access::new_content_keeps_the_windows_acl,
    access::preserve_carries_the_windows_acl,
    access::refused_mode_is_a_failure,
];

#[test]
fn trees_are_mirrored_safely() {
    let installation = Installation::start(Shape::SMALLEST);
    let admin = Actor::admin(&installation);
    let faults = DiskFaults::prepare(&installation.scratch().join("faults"));
    let failed = SCENARIOS.iter().enumerate().filter(|(number, run)| {
        let bucket = format!("case{number}");
        admin.ok(&format!("bucket create {bucket}"));
        let directory = installation.scratch().join(&bucket);
        std::fs::create_dir(&directory).unwrap();
        let scenario = Scenario {
            installation: &installation,
            actor: admin.clone(),
            faults: &faults,
            bucket,
            directory,
            dropped_capabilities: "-dac_override,-dac_read_search",
        };
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(&scenario))).is_err()
    });
    assert_eq!(failed.count(), 0, "scenarios failed");
}

/// A working directory and a bucket. In commands and their output, `@` stands for the path of the bucket.
#[derive(Clone)]
struct Scenario<'a> {
    installation: &'a Installation,
    actor: Actor,
    faults: &'a DiskFaults,
    bucket: String,
    directory: PathBuf,
    /// What commands lack if the test runs as root, in the syntax of `setpriv`.
    dropped_capabilities: &'a str,
}

impl Scenario<'_> {
    #[track_caller]
    fn shell(&self, script: &str) -> String {
        Ran::of(Command::new("sh").args(["-ec", script]).current_dir(&self.directory)).ok().out
    }

    /// File permissions apply to the command even if the test runs as root.
    fn command(&self, line: &str) -> Command {
        let dbfs = self.actor.command(&line.replace('@', &format!("/{}", self.bucket)));
        let mut command = Command::new(dbfs.get_program());
        if rustix::process::geteuid().is_root() {
            command = Command::new("setpriv");
            command.args(["--inh-caps=-all", "--bounding-set", self.dropped_capabilities]).arg(dbfs.get_program());
        }
        for (name, value) in dbfs.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command.args(dbfs.get_args()).current_dir(&self.directory).envs(self.faults.environment());
        command
    }

    #[track_caller]
    fn exits(&self, code: i32, line: &str) -> Ran {
        let mut ran = Ran::of(&mut self.command(line));
        assert_eq!(ran.code, code, "dbfs {line}\n{}{}", ran.out, ran.err);
        ran.out = ran.out.replace(&format!("/{}", self.bucket), "@");
        ran
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.exits(0, line).out
    }

    /// Runs `line` with `--json`. Each printed object except the summary becomes one row, which holds the object's
    /// `fields`. Returns the sorted rows.
    #[track_caller]
    fn rows(&self, code: i32, line: &str, fields: &[&str]) -> Vec<String> {
        let rows = self.exits(code, &format!("{line} --json")).rows().into_iter();
        let text = |row: Value| fields.iter().map(|field| row[field].as_str().unwrap()).collect::<Vec<_>>().join(" ");
        let mut rows: Vec<String> = rows.filter(|row| row.get("summary").is_none()).map(text).collect();
        rows.sort();
        rows
    }

    /// Runs a sync and returns its steps. Checks that a dry run predicts them, and that a second run has none.
    #[track_caller]
    fn sync(&self, arguments: &str) -> Vec<String> {
        let (line, fields) = (format!("sync {arguments}"), ["action", "reason", "local"]);
        let planned = self.rows(0, &format!("{line} -n"), &fields);
        assert_eq!(self.rows(0, &line, &fields), planned);
        assert_eq!(self.rows(0, &line, &fields), [""; 0]);
        planned
    }
}
