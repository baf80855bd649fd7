//! Parameters that several routes share.

use common::path::RemotePath;
use serde::{Deserialize, Deserializer};
use utoipa::IntoParams;

use crate::problem::Problem;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct SubtreeQuery {
    /// Selects the items at or below this path. Default: `/`.
    #[param(example = "/team")]
    pub(super) path: Option<String>,
    /// The `next_page_token` of the previous page.
    pub(super) page_token: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct UserQuery {
    /// Another user than the caller (admin).
    pub(super) user: Option<String>,
}

/// Ignores one trailing slash after a name.
pub(super) fn parse_path(text: &str) -> Result<RemotePath, Problem> {
    Ok(text.strip_suffix('/').filter(|rest| rest.len() > 1).unwrap_or(text).parse()?)
}

pub(super) fn parse_path_or_root(text: Option<&str>) -> Result<RemotePath, Problem> {
    parse_path(text.unwrap_or("/"))
}

/// Refuses an empty name, because the supernodes would interpret it as the caller's own name.
pub(super) fn parse_user(name: Option<&str>) -> Result<Option<&str>, Problem> {
    if name == Some("") { Err(Problem::invalid("the user name is empty")) } else { Ok(name) }
}

/// With `#[serde(default)]`, distinguishes `null`, which is `Some(None)`, from an absent field.
pub(super) fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}
