//! Judges the attempts of one client during an outage. Each function gets the attempts that have ended since the cut,
//! and returns a summary, which is an error if the page promises more.

use std::time::Duration;

use common::time::Instant;

use super::interface::Outcome;
use super::load::Attempt;

pub(super) const RESUME_MAX: Duration = Duration::from_secs(15);
/// The time for a refusal, once the outage is known.
const REFUSAL_MAX: Duration = Duration::from_secs(5);

/// For reads and asynchronous writes in the surviving site.
pub(super) fn check_resumed(attempts: &[Attempt], cut: Instant) -> Result<String, String> {
    let failures = Vec::from_iter(attempts.iter().filter(|attempt| !attempt.is_done()));
    let disturbed_until = failures.last().map_or(cut, |failure| failure.begun.max(cut));
    let first = attempts.iter().find(|it| it.is_done() && it.file.has_chunks && it.begun >= disturbed_until);
    let longest = longest(attempts, cut);
    let details = format!("longest attempt {longest:.1?}, {} of {} failed", failures.len(), attempts.len());
    let Some(first) = first else { return Err(format!("has not resumed; {details}")) };
    let resumed = first.ended.since(cut);
    let summary = format!("resumed after {resumed:.1?}; {details}");
    if resumed.max(longest) <= RESUME_MAX { Ok(summary) } else { Err(summary) }
}

/// For synchronous writes in the surviving site. Small files need no cluster, and may succeed.
pub(super) fn check_refused(attempts: &[Attempt], cut: Instant) -> Result<String, String> {
    let writes = Vec::from_iter(attempts.iter().filter(|it| it.file.has_chunks && it.begun > cut));
    if let Some(write) = writes.iter().find(|write| write.is_done()) {
        return Err(format!("{} was acknowledged without the other site", write.file.path));
    }
    let is_refused = |write: &Attempt| matches!(write.outcome, Outcome::Refused(_));
    let Some(first) = writes.iter().find(|write| is_refused(write)) else {
        return Err("no write was refused clearly".to_owned());
    };
    for write in writes.iter().filter(|write| write.begun >= cut + RESUME_MAX) {
        let taken = write.ended.since(write.begun);
        if !is_refused(write) || taken > REFUSAL_MAX {
            return Err(format!("{} ended after {taken:.1?} with {:?}", write.file.path, write.outcome));
        }
    }
    let longest = longest(attempts, cut);
    let refused = first.ended.since(cut);
    let summary = format!("refused after {refused:.1?}; longest attempt {longest:.1?}");
    if refused.max(longest) <= RESUME_MAX { Ok(summary) } else { Err(summary) }
}

/// For all writes in the site that is cut off.
pub(super) fn check_fenced(attempts: &[Attempt], cut: Instant) -> Result<String, String> {
    match attempts.iter().find(|write| write.is_done() && write.begun > cut) {
        Some(write) => Err(format!("{} was acknowledged without a quorum", write.file.path)),
        None => Ok("acknowledged nothing".to_owned()),
    }
}

fn longest(attempts: &[Attempt], cut: Instant) -> Duration {
    attempts.iter().map(|attempt| attempt.ended.since(attempt.begun.max(cut))).max().unwrap_or_default()
}
