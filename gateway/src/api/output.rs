//! Parts of responses that several routes share.

use serde::Serialize;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
pub(super) struct Changed {
    /// False if there was nothing to change.
    pub(super) changed: bool,
}
