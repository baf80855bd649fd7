//! Finds problems with replication between clusters.

use std::time::Duration;

use common::human;

use super::{Health, Problem};
use crate::replication::ReplicationStatus;

/// Some lag is normal for asynchronous copies. The `DbfsReplicationLag` alert has the same threshold.
const LAG_MAX: Duration = Duration::from_secs(15 * 60);
/// How the supernodes begin the problem of a bucket whose place has too few clusters.
const SHORT_PLACE: &str = "the place of bucket ";

pub(super) fn check(status: &ReplicationStatus, found: &mut Vec<Problem>) {
    for text in status.move_problems.iter().filter(|text| text.starts_with(SHORT_PLACE)) {
        let fix = "add a cluster to the place, or change the place with `dbfs bucket set --place`";
        found.push(Problem::new(Health::Degraded, text.clone(), fix));
    }
    let stranded: u64 = status.routes.iter().filter(|route| route.target.is_none()).map(|route| route.files).sum();
    if stranded > 0 {
        let text = format!("{} cannot be replicated: there are too few clusters", human::count(stranded, "file"));
        let fix = "add a cluster, or require fewer with `dbfs bucket set --clusters`";
        found.push(Problem::new(Health::Degraded, text, fix));
    } else if let Some(age) = status.oldest_age.filter(|age| *age > LAG_MAX) {
        let text = format!("replication is {} behind", human::span(age));
        found.push(Problem::new(Health::Degraded, text, "`dbfs replication status` shows the cause"));
    }
}

#[cfg(test)]
mod tests {
    use proto::names::v1 as wire;

    use super::*;

    fn assess(age_seconds: u64, target: &str) -> Vec<(Health, String)> {
        let route = wire::ReplicationRoute { target: target.to_owned(), files: 2, ..Default::default() };
        let oldest_age_millis = Some(age_seconds * 1000);
        let status = wire::ReplicationStatus { oldest_age_millis, routes: vec![route], ..Default::default() };
        let mut found = Vec::new();
        check(&status.into(), &mut found);
        found.into_iter().map(|problem| (problem.health, problem.text)).collect()
    }

    #[test]
    fn short_place_is_the_only_move_problem_that_degrades_health() {
        let short = "the place of bucket lab (lyon) has no usable cluster";
        let move_problems = vec![short.to_owned(), "the move of 1 file waits".to_owned()];
        let mut found = Vec::new();
        check(&wire::ReplicationStatus { move_problems, ..Default::default() }.into(), &mut found);
        assert_eq!(Vec::from_iter(found.iter().map(|it| (it.health, it.text.as_str()))), [(Health::Degraded, short)]);
    }

    #[test]
    fn backlog_degrades_health_only_if_it_is_old_or_has_no_target() {
        assert_eq!(assess(60, "beta"), []);
        assert!(matches!(&assess(1000, "beta")[..], [(Health::Degraded, text)] if text.ends_with("behind")));
        assert!(matches!(&assess(1, "")[..], [(Health::Degraded, text)] if text.ends_with("too few clusters")));
    }
}
