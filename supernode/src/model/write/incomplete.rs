//! Keeps a file whose content was refused from replacing another (P15). Programs save by writing a new file and moving
//! it over the old one, and many overlook a failed `close`.
//!
//! Invariant: DBFS makes no copy of such a file without its mark. A copy that shares the content keeps the mark, and
//! one that would upload the content is refused.

use common::error::Kind;
use proto::error::ErrorCode;

use crate::core::refusal::Refusal;
use crate::model::names::inode;
use crate::model::names::slot::Slot;
use crate::model::versions::version::Version;

impl Slot {
    /// Call this before `source` is moved or copied here.
    pub(super) fn check_replaceable_by(&self, source: &Version) -> Result<(), Refusal> {
        if self.current.is_none_or(|current| current == source.id) || !inode::of_version(source).is_incomplete {
            return Ok(());
        }
        let message = format!("{} is not replaced, because a write of the new file was refused", self.path());
        let refusal = Refusal::new(Kind::Conflict, ErrorCode::Incomplete, message);
        Err(refusal.hint("write the new file again, or delete the destination first"))
    }
}

/// Call this before `source`, which is at `path`, is read for a copy.
pub(crate) fn check_copyable(source: &Version, path: &str) -> Result<(), Refusal> {
    if !inode::of_version(source).is_incomplete {
        return Ok(());
    }
    let message = format!("{path} is not copied, because a write of it was refused");
    let refusal = Refusal::new(Kind::Conflict, ErrorCode::Incomplete, message);
    Err(refusal.hint("write the file again, or delete it; a download gets the part that was stored"))
}
