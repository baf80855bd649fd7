//! The problems of webhooks.

use std::time::Duration;

use common::human;

use super::{Health, Problem};
use crate::webhooks::WebhookStatus;

/// A working receiver that is further behind is reported. The alert `DbfsWebhookLag` has the same threshold.
const LAG_MAX: Duration = Duration::from_secs(3600);

impl WebhookStatus {
    /// Returns the problems with their fixes.
    pub fn problems(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        let name = &self.name;
        let lag = Duration::from_millis(self.lag_millis);
        let mut report = |text, fix| found.push(Problem::new(Health::Degraded, text, fix));
        if self.paused {
            report(
                format!("webhook {name} is paused after a restore, until `dbfs webhook resume {name}`"),
                "resume it only if the original installation is permanently stopped",
            );
        } else if let Some(problem) = &self.problem {
            report(
                format!("webhook {name} is failing: {}", problem.replace(char::is_control, " ")),
                "check the receiver, and that the supernodes reach it; `dbfs webhook add --replace` changes the settings",
            );
        } else if lag > LAG_MAX {
            report(
                format!("webhook {name} is {} behind", human::span(lag)),
                "let the receiver answer sooner, or send it batches with `dbfs webhook add --replace --batch`",
            );
        }
        if !self.missed_buckets.is_empty() {
            report(
                format!("webhook {name} has missed events of these buckets: {}", self.missed_buckets.join(", ")),
                "let the receiver list these buckets again, and clear this report with `dbfs webhook resume`",
            );
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use proto::webhooks::v1::WebhookStatus as Wire;

    use super::*;
    use crate::health::fixture::installation;
    use crate::names::Report;

    fn problems(webhook: Wire) -> Vec<String> {
        let webhooks = vec![Wire { name: "w".to_owned(), ..webhook }.into()];
        let (health, problems) = Report { webhooks, ..installation() }.assess();
        assert_eq!(health, if problems.is_empty() { Health::Healthy } else { Health::Degraded });
        problems
    }

    #[test]
    fn delayed_webhook_is_reported_once_with_its_cause() {
        assert!(problems(Wire { lag_millis: 60_000, ..Wire::default() }).is_empty());
        let slow = Wire { lag_millis: 7_500_000, ..Wire::default() };
        assert_eq!(problems(slow.clone()), ["webhook w is 2h 5m behind"]);
        let failing = Wire { problem: "status\n503".to_owned(), ..slow };
        assert_eq!(problems(failing.clone()), ["webhook w is failing: status 503"]);
        let paused = problems(Wire { paused: true, ..failing });
        assert_eq!(paused, ["webhook w is paused after a restore, until `dbfs webhook resume w`"]);
    }

    #[test]
    fn missed_events_are_reported_although_deliveries_work() {
        let missed = Wire { missed_buckets: vec!["a".to_owned(), "b".to_owned()], ..Wire::default() };
        assert_eq!(problems(missed), ["webhook w has missed events of these buckets: a, b"]);
    }
}
