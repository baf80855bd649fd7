//! Lets an administrator write a version that belongs to another user, as a salvage does.
//!
//! Invariant (P9): that user becomes the heir of the version's writer, and an heir gains no right.

use consensus::level_of_tables;
use proto::objects::v1::Attributes;

use crate::core::permission::{Action, Caller, check};
use crate::model::access::{heirs, user};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::versions::version::Version;
use crate::model::write::editor::Editor;
use crate::model::write::new_version::Admitted;

/// The pseudo-header that names the owner of an upload or a multipart upload. No HTTP header can have this name. Send
/// it only from feature level 22 on, because lower levels store it. If there is no such user, the caller is the owner.
pub const OWNER_HEADER: &str = ":owner";

impl Admitted<'_> {
    /// Gives the version to the user that the [`OWNER_HEADER`] of `asked` names. Writes nothing.
    pub(crate) fn with_named_owner(mut self, caller: Caller, asked: Option<&Attributes>) -> Result<Self, ApplyError> {
        let tables = self.editor.at.tables;
        if let Some(header) = asked.and_then(|asked| asked.headers.iter().find(|it| it.name == OWNER_HEADER))
            && level_of_tables(tables)? >= levels::NAMED_OWNERS
        {
            check(caller, Action::Administer("name the owner of a file"))?;
            self.editor.owner = user::by_name(tables, &header.value)?.map(|owner| owner.id);
        }
        Ok(self)
    }
}

impl Editor<'_> {
    /// Keeps the [`OWNER_HEADER`] from being stored with a version.
    pub(crate) fn remove_owner_header(&self, attributes: &mut Attributes) -> rusqlite::Result<()> {
        if attributes.headers.iter().any(|header| header.name == OWNER_HEADER)
            && level_of_tables(self.at.tables)? >= levels::NAMED_OWNERS
        {
            attributes.headers.retain(|header| header.name != OWNER_HEADER);
        }
        Ok(())
    }

    /// The row to store in place of `row`, if the write names an owner.
    pub(super) fn give_to_owner(&self, row: &Version) -> rusqlite::Result<Option<Version>> {
        let Some(owner) = self.owner else { return Ok(None) };
        Ok(Some(Version { user: heirs::ensure_predecessor(self.at.tables, owner)?, ..row.clone() }))
    }
}
