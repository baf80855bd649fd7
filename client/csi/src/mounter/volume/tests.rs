//! The rules that take minutes, with a shell script in place of the mount process.

use dbfs_tests::until;

use super::*;
use crate::state::Access;

const FUNCTIONS: &str =
    r#"beat() { echo '{"device":"0:1","uploaded_bytes":0,"metrics":{},"flushes":'$1',"has_failed":'${2:-false}'}'; }"#;
const WORKING: &str = "n=0; beat 0; while read -r line; do n=$((n + 1)); beat $n; done";
const NEVER_FLUSHING: &str = "beat 0; while read -r line; do :; done";

struct Case {
    volume: Volume,
    script: &'static str,
}

impl Case {
    fn new(script: &'static str) -> Self {
        let staged = StagedVolume {
            id: "data".to_owned(),
            mount: MountSettings { path: "/data".to_owned(), directory: "/missing/stage".into(), flags: Vec::new() },
            key_id: "id".to_owned(),
            key_secret: "secret".to_owned(),
            targets: [("/missing/pod".into(), Access::ReadWrite)].into(),
            revision: 0,
        };
        Self { volume: Volume::new(staged, 0), script }
    }

    fn mounted(script: &'static str) -> Self {
        let mut case = Self::new(script);
        case.advance(Demand::Staged, 0);
        until("the mount", || case.volume.heartbeat());
        case.advance(Demand::Staged, 0);
        case
    }

    fn advance(&mut self, demand: Demand, now: u64) -> bool {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{FUNCTIONS}; {}", self.script)]);
        self.volume.advance(demand, now, |_| command)
    }

    /// Advances as if a heartbeat had just arrived.
    fn phase_at(&mut self, demand: Demand, now: u64) -> Option<Phase> {
        self.volume.mount.iter_mut().for_each(|mount| mount.heard_at = now);
        self.advance(demand, now);
        self.volume.mount.as_ref().map(|mount| mount.phase)
    }

    fn change(&mut self, now: u64, change: impl FnOnce(&mut StagedVolume)) {
        let mut staged = self.volume.staged.clone();
        change(&mut staged);
        self.volume.update(staged, now);
    }
}

#[test]
fn mount_with_pending_changes_stays_until_shutdown() {
    let mut case = Case::mounted(NEVER_FLUSHING);
    for now in [1, 2, 1_000_000] {
        assert_eq!(case.phase_at(Demand::Unstaged, now), Some(Phase::Flushing));
    }
    assert_eq!(case.volume.status().device, None);
    assert_eq!(case.phase_at(Demand::Staged, 1_000_000), Some(Phase::Serving));
    until("the exit", || case.phase_at(Demand::Shutdown, 1_000_000).is_none());
}

#[test]
fn volume_without_pods_is_unmounted_until_it_is_needed_again() {
    let mut case = Case::mounted(WORKING);
    assert_eq!(case.phase_at(Demand::Staged, 1000), Some(Phase::Serving));
    case.change(1000, |staged| staged.targets.clear());
    assert_eq!(case.phase_at(Demand::Staged, 1000 + UNUSED_TICKS_MAX), Some(Phase::Serving));
    until("the unmount", || case.phase_at(Demand::Staged, 2000) == Some(Phase::Detached { since: 2000 }));
    until("the exit", || case.phase_at(Demand::Staged, 3000).is_none());
    assert_eq!(case.phase_at(Demand::Staged, 4000), None);
    case.change(4000, |staged| staged.revision += 1);
    assert_eq!(case.phase_at(Demand::Staged, 4000), Some(Phase::Serving));
}

#[test]
fn new_key_replaces_only_a_mount_without_pods() {
    let mut case = Case::mounted(WORKING);
    case.change(0, |staged| staged.key_secret.push('2'));
    assert_eq!(case.phase_at(Demand::Staged, 0), Some(Phase::Serving));
    case.change(0, |staged| staged.targets.clear());
    assert_eq!(case.phase_at(Demand::Staged, 0), Some(Phase::Flushing));
}

#[test]
fn hung_or_failed_mount_is_replaced() {
    for (script, now) in [(NEVER_FLUSHING, SILENT_TICKS_MAX + 1), ("beat 0 true; read -r line", 0)] {
        let mut case = Case::mounted(script);
        until("the exit", || case.advance(Demand::Staged, now));
        assert_eq!(case.volume.status().device, None);
        assert_eq!(case.phase_at(Demand::Staged, now + 1), Some(Phase::Serving));
    }
}

#[test]
fn stopped_process_is_continued_before_it_would_be_killed() {
    let mut case = Case::mounted("beat 0; kill -STOP $$; beat 1; read -r line");
    until("the second heartbeat", || {
        assert!(!case.advance(Demand::Staged, SILENT_TICKS_MAX));
        case.volume.status().flushes_ended == 1
    });
}

#[test]
fn refused_mount_reports_its_error_and_is_retried_less_and_less_often() {
    let mut case = Case::new("echo 'error[E_DENIED]: no' >&2; echo 'hint: ask' >&2; exit 4");
    let mut starts = Vec::new();
    for now in 0..100 {
        starts.extend(case.phase_at(Demand::Staged, now).map(|_| now));
        until("the exit", || case.phase_at(Demand::Staged, now).is_none());
    }
    assert_eq!(starts, [0, 1, 3, 7, 15, 31, 61, 91]);
    let failure = case.volume.status().failure.unwrap();
    assert_eq!((failure.exit, failure.message.as_str()), (Some(4), "error[E_DENIED]: no"));
}
