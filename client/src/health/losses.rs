//! Lost content, divergences and unconfirmed recoveries are problems until an administrator deals with them (P14).

use common::human;

use super::{Health, Problem};
use crate::names::Report;

const REMEDY: &str = "upload the files again, then delete the lost versions with `dbfs heal write-off`";

pub(super) fn check(report: &Report, found: &mut Vec<Problem>) {
    let mut add = |text, fix| found.push(Problem::new(Health::Degraded, text, fix));
    for divergence in &report.divergences {
        add(
            divergence.to_string(),
            "keep all data directories, and see \"Diverged metadata\" in docs/operate/recovery.md",
        );
    }
    if let Some(backup) = report.backup.as_ref().filter(|backup| !backup.unconfirmed.is_empty()) {
        let text = format!("the recovery of {} is not confirmed", backup.unconfirmed.join(", "));
        add(text, "review it with `dbfs backup report`, then run `dbfs backup confirm`");
    }
    let Some(losses) = &report.losses else { return };
    if losses.versions > 0 {
        let (versions, size) = (human::count(losses.versions, "stored version"), losses.size);
        add(format!("the content of {versions} ({size}) is lost: `dbfs heal status --files` names the files"), REMEDY);
    }
    let blocking = report.replication.as_ref().map_or(0, |it| it.files_blocking_drain);
    if blocking > 0 {
        add(format!("the drain of a cluster is blocked by {}", human::count(blocking, "lost version")), REMEDY);
    }
    for name in &losses.checking {
        add(format!("the files of cluster {name} are being checked for lost content"), "check again in a minute");
    }
}

#[cfg(test)]
mod tests {
    use proto::backup::v1::BackupStatus;
    use proto::loss::v1::LossStatus;

    use super::super::fixture::installation;
    use super::*;

    #[test]
    fn losses_running_checks_and_unconfirmed_recoveries_degrade_the_health() {
        let health = |versions, checking: &[&str], unconfirmed: &[&str]| {
            let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            let mut report = installation();
            report.losses = Some(LossStatus { versions, bytes: 0, checking: names(checking) }.into());
            report.backup = Some(BackupStatus { unconfirmed: names(unconfirmed), ..Default::default() }.into());
            report.assess().0
        };
        assert_eq!(health(0, &[], &[]), Health::Healthy);
        assert_eq!(
            [health(1, &[], &[]), health(0, &["alpha"], &[]), health(0, &[], &["alpha"])],
            [Health::Degraded; 3]
        );
    }
}
