//! JSON output, a contract with scripts that `docs/reference/json.md` lists: fields are added, never renamed or removed. The
//! types of the library define most fields; commands add to them here.

use serde::Serialize;
use serde_json::Value;

/// The fields of `extra`, a JSON object, and those of `object`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct With<T> {
    #[serde(flatten)]
    pub(crate) extra: Value,
    #[serde(flatten)]
    pub(crate) object: T,
}
