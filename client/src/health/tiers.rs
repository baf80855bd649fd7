//! The problems of S3 tiers.

use super::{Health, Problem};
use crate::tier::TierStatus;

pub(super) fn check(tier: &TierStatus, found: &mut Vec<Problem>) {
    for problem in &tier.problems {
        let text = format!("tier {}: {}", tier.name, problem.replace(char::is_control, " "));
        found.push(Problem::new(
            Health::Degraded,
            text,
            "check the S3 server and its bucket; `dbfs tier add --replace` changes the settings",
        ));
    }
    for warning in &tier.warnings {
        let text = format!("tier {}: {}", tier.name, warning.replace(char::is_control, " "));
        found.push(Problem::new(Health::Healthy, text, "change the S3 bucket's settings, and run `dbfs tier verify`"));
    }
    if tier.read_only {
        let name = &tier.name;
        let text = format!("tier {name} is read-only after a restore, until `dbfs tier take-over {name}`");
        found.push(Problem::new(Health::Degraded, text, "take it over only if the original is permanently stopped"));
    }
    if tier.damaged_chunks > 0 {
        let text = format!("tier {} has lost {}", tier.name, common::human::count(tier.damaged_chunks, "chunk"));
        let fix = "wait until they are uploaded again; `dbfs heal status --files` lists files without another copy";
        found.push(Problem::new(Health::Degraded, text, fix));
    }
}
