//! The problems of folds.

use proto::names::v1::StuckFold;
use proto::names::v1::stuck_fold::Cause;

use super::{Health, Problem};

pub(super) fn problem(stuck: &StuckFold) -> Problem {
    let path = stuck.path.replace(char::is_control, " ");
    match stuck.cause() {
        Cause::Failing => Problem::new(
            Health::Degraded,
            format!("the fold of {path} keeps failing"),
            "look for full or unavailable clusters, and for lost files; the log of the cluster's leader has the cause",
        ),
        Cause::Blocking => Problem::new(
            Health::Degraded,
            format!("writes to {path} are delayed, because it has too many patches and their fold has not finished"),
            "wait for the fold, and add space if the cluster has little room",
        ),
        Cause::Slow | Cause::Unspecified => Problem::new(
            Health::Healthy,
            format!("the fold of {path} is taking a long time"),
            "wait for the fold; `dbfs_fold_written_bytes_total` shows its progress",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::fixture::installation;
    use crate::names::Report;

    #[test]
    fn stuck_fold_is_named_and_degrades_the_health_unless_it_is_only_slow() {
        let assess = |cause: Cause| {
            let stuck_folds = vec![StuckFold { path: "/ada/log".to_owned(), cause: cause.into() }];
            let (health, problems) = Report { stuck_folds, ..installation() }.assess();
            assert!(problems.len() == 1 && problems[0].contains("/ada/log"), "{problems:?}");
            health
        };
        let causes = [Cause::Failing, Cause::Blocking, Cause::Slow];
        assert_eq!(causes.map(assess), [Health::Degraded, Health::Degraded, Health::Healthy]);
    }
}
