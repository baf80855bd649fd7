//! The elements of a set of rights in JSON.

use proto::rights::Rights;
use serde::Deserialize;
use utoipa::ToSchema;

/// No right implies another.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Right {
    /// [`Rights::LIST`].
    List,
    /// [`Rights::READ`].
    Read,
    /// [`Rights::WRITE`].
    Write,
    /// [`Rights::DELETE`].
    Delete,
    /// [`Rights::MANAGE`].
    Manage,
}

impl Right {
    /// The set of `rights`.
    pub fn join(rights: &[Self]) -> Rights {
        rights.iter().fold(Rights::NONE, |set, right| set.union(right.as_set()))
    }

    const fn as_set(self) -> Rights {
        match self {
            Self::List => Rights::LIST,
            Self::Read => Rights::READ,
            Self::Write => Rights::WRITE,
            Self::Delete => Rights::DELETE,
            Self::Manage => Rights::MANAGE,
        }
    }
}
