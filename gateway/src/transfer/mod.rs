//! The routes that carry file content.
//!
//! `files`, `tus`, `zip` and `links` are the routes. `upload` and `download` move the bytes.

mod files;
mod links;
pub(crate) mod tus;
mod zip;

mod conditions;
mod download;
mod media_type;
mod response_body;
mod upload;

use utoipa_axum::router::OpenApiRouter;

use crate::state::Gateway;

pub(crate) fn routes() -> OpenApiRouter<Gateway> {
    files::routes().merge(tus::routes()).merge(links::routes())
}
