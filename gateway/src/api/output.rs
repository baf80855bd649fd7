//! Parts of responses that several routes share.

use std::time::Duration;

use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Changed {
    /// False if there was nothing to change.
    pub(super) changed: bool,
}

pub(super) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
