//! The writes that a bucket's trash is in the way of.

use std::time::Duration;

use common::human;
use common::units::ByteCount;
use proto::names::v1::RefusedWrites;

use super::{Health, Problem};

/// The installation stays healthy, because anyone who has an upload link can cause such a refusal.
pub(super) fn refused_writes(refused: &RefusedWrites) -> Problem {
    let bucket = &refused.bucket;
    let age = human::span(Duration::from_millis(refused.age_millis));
    let trash = ByteCount::new(refused.trash_bytes);
    let text = format!(
        "a write to bucket {bucket} was refused {age} ago for lack of room: its trash holds {trash}, which that \
         writer may not purge"
    );
    Problem::new(
        Health::Healthy,
        text,
        "run `dbfs trash empty /BUCKET`, add room, or give the writer the right `delete`",
    )
}
