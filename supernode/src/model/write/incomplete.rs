//! Keeps a file whose content was refused from replacing another (P15). Programs save by writing a new file and moving
//! it over the old one, and many overlook a failed `close`.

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
