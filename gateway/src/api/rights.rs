//! Sets of rights as JSON arrays.

use client::access::Rights;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// No right implies another.
#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Right {
    List,
    Read,
    Write,
    Delete,
    Manage,
}

impl Right {
    pub(super) fn split(rights: Rights) -> Vec<Self> {
        let all = [Self::List, Self::Read, Self::Write, Self::Delete, Self::Manage];
        all.into_iter().filter(|right| rights.contains(right.as_set())).collect()
    }

    pub(super) fn join(rights: &[Self]) -> Rights {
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
