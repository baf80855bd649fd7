//! The entries of both trees at one path, and how they differ.

use prost::{Enumeration, Message};
use proto::error::ErrorCode;

use super::roots::Direction;
use super::scan::RemoteEntry;
use crate::output::failure::Failure;
use crate::transfer::enclosing::Enclosure;
use crate::transfer::walk::{Kind, LeftOut, LocalEntry};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
pub(crate) enum Reason {
    /// Only the source has the entry.
    Missing = 0,
    /// Only the destination has the entry.
    Extra = 1,
    Type = 2,
    Size = 3,
    Time = 4,
    Content = 5,
    Mode = 6,
    /// Only the destination has the entry, but it is not selected. Neither it nor its parents may be deleted.
    Protected = 7,
    /// The entries could not be compared.
    Failed = 8,
    /// The names differ in case or Unicode form.
    Name = 9,
    /// The content of the remote file is lost.
    Lost = 10,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Difference {
    #[prost(message, optional, tag = "1")]
    pub(super) local: Option<LocalEntry>,
    #[prost(message, optional, tag = "2")]
    pub(super) remote: Option<RemoteEntry>,
    #[prost(enumeration = "Reason", tag = "3")]
    pub(crate) reason: i32,
    /// The code, the message and the hint of a failure; otherwise empty.
    #[prost(string, repeated, tag = "4")]
    failure: Vec<String>,
    /// The name under which the local entry is listed, if the remote name is another spelling of it.
    #[prost(string, optional, tag = "5")]
    pub(super) old_name: Option<String>,
    /// Only for `--down`.
    #[prost(message, required, tag = "6")]
    pub(super) enclosure: Enclosure,
    /// Whether the executable bit of the remote file has changed since the files were last equal; `None` if unknown.
    #[prost(bool, optional, tag = "7")]
    pub(super) has_new_executable_bit: Option<bool>,
}

impl Difference {
    /// The entries at one path, before they are compared. At least one must exist.
    pub(super) fn of(local: Option<LocalEntry>, remote: Option<RemoteEntry>) -> Self {
        Self { local, remote, ..Self::default() }
    }

    pub(crate) fn is_local_directory(&self) -> bool {
        self.local.as_ref().is_some_and(|found| found.kind() == Kind::Directory)
    }

    pub(crate) fn is_remote_lost(&self) -> bool {
        self.remote.as_ref().is_some_and(|stored| stored.is_lost)
    }

    pub(crate) fn relative(&self) -> &str {
        let local = self.local.as_ref().map(|found| found.relative.as_str());
        local.or(self.remote.as_ref().map(|stored| stored.relative.as_str())).unwrap_or_default()
    }

    /// The kinds in the source and in the destination.
    pub(crate) fn kinds(&self, direction: Direction) -> (Option<Kind>, Option<Kind>) {
        direction.order(self.local.as_ref().map(LocalEntry::kind), self.remote.as_ref().map(RemoteEntry::kind))
    }

    /// Whether the source's entry is skipped because of its type. The same for the destination.
    pub(crate) fn left_out(&self, direction: Direction) -> (LeftOut, LeftOut) {
        let local = self.local.as_ref().map_or(LeftOut::No, LocalEntry::left_out);
        direction.order(local, self.remote.as_ref().map_or(LeftOut::No, RemoteEntry::left_out))
    }

    pub(super) fn with_reason(self, reason: Reason) -> Self {
        Self { reason: reason.into(), ..self }
    }

    pub(super) fn with_failure(self, Failure { code, message, hint, .. }: Failure) -> Self {
        Self { reason: Reason::Failed.into(), failure: vec![code.to_string(), message, hint], ..self }
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        let [code, message, hint] = self.failure.as_slice() else { return None };
        Some(Failure::of(ErrorCode::from(code.as_str()), message).hint(hint))
    }
}
