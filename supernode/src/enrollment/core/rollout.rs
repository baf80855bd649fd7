//! Decides which machine restarts next to apply the installation's settings.
//!
//! Invariant: a machine gets its turn only while no other has one, every server of the other machines answers, and no
//! machine has failed with the current settings. A wrong value therefore stops at most one machine, which undoes it.

use proto::machines::is_secret_setting;
use proto::machines::v1::{MachineSettings, Setting, SettingsProgress as Progress};
use proto::names::v1::SettingsNotice;
use proto::names_log::v1::MachineReport;

/// Empty for no settings, which is the state of a new machine.
pub(crate) fn digest(settings: &[Setting]) -> String {
    if settings.is_empty() {
        return String::new();
    }
    let mut hasher = blake3::Hasher::new();
    for text in settings.iter().flat_map(|setting| [&setting.key, &setting.value]) {
        hasher.update(&(text.len() as u64).to_le_bytes()).update(text.as_bytes());
    }
    hasher.finalize().to_hex().to_string()
}

/// How far the machine of `report` is with the settings that have the digest `wanted`.
pub(crate) fn progress(report: &MachineReport, wanted: &str) -> Progress {
    match &report.configuration {
        None => Progress::Unspecified,
        Some(own) if own.applied_digest == wanted => Progress::Applied,
        Some(own) if own.failed_digest.as_deref() == Some(wanted) => Progress::Failed,
        Some(_) if report.may_restart => Progress::Restarting,
        Some(_) => Progress::Waiting,
    }
}

/// Whether the machine `name` has the turn. `machines` are in the same order in every call.
pub(crate) fn may_restart(name: &str, machines: &[MachineSettings], others_answer: bool) -> bool {
    let first = |progress| machines.iter().find(|it| it.progress() == progress).map(|it| it.name.as_str());
    match first(Progress::Restarting) {
        Some(restarting) => restarting == name,
        None => others_answer && first(Progress::Failed).is_none() && first(Progress::Waiting) == Some(name),
    }
}

/// Says why some of `settings`, which are those for its roles, are not in effect on `machine`.
pub(crate) fn notices(machine: &MachineSettings, settings: &[Setting]) -> Vec<SettingsNotice> {
    let notice = |text: &str| SettingsNotice { text: text.to_owned(), is_failure: false };
    let mut notices = Vec::new();
    if !machine.problem.is_empty() {
        notices.push(SettingsNotice { text: machine.problem.clone(), is_failure: true });
    }
    match machine.progress() {
        Progress::Unspecified if !settings.is_empty() => {
            notices.push(notice("it has not reported its settings yet"));
        }
        Progress::Waiting => notices.push(notice("it waits for its turn to apply the changed settings")),
        Progress::Restarting => notices.push(notice("it is restarting its servers with the changed settings")),
        Progress::Unspecified | Progress::Applied | Progress::Failed => {}
    }
    for local in &machine.local {
        let differs = |shared: &Setting| shared.value != local.value || is_secret_setting(&local.key);
        if settings.iter().any(|shared| shared.key == local.key && differs(shared)) {
            notices.push(notice(&format!("its file or a variable overrides the installation's {}", local.key)));
        }
    }
    notices
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The machines that have the turn.
    fn turns(states: [Progress; 3], others_answer: bool) -> String {
        let machine = |(name, progress): (&str, Progress)| MachineSettings {
            name: name.to_owned(),
            progress: progress.into(),
            ..MachineSettings::default()
        };
        let machines = Vec::from_iter(["a", "b", "c"].into_iter().zip(states).map(machine));
        ["a", "b", "c"].into_iter().filter(|name| may_restart(name, &machines, others_answer)).collect()
    }

    #[test]
    fn one_machine_restarts_at_a_time_until_one_fails() {
        use Progress::{Applied, Failed, Restarting, Unspecified, Waiting};
        assert_eq!(turns([Waiting, Waiting, Waiting], true), "a");
        assert_eq!(turns([Waiting, Waiting, Waiting], false), "");
        assert_eq!(turns([Applied, Unspecified, Waiting], true), "c");
        assert_eq!(turns([Waiting, Restarting, Waiting], false), "b");
        assert_eq!(turns([Waiting, Waiting, Failed], true), "");
        assert_eq!(turns([Applied, Applied, Applied], true), "");
    }
}
