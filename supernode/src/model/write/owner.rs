//! Lets an administrator write a version that belongs to another user, as a salvage does.
//!
//! Invariant (P9): that user becomes the heir of the version's writer, and an heir gains no right.

use consensus::FeatureLevel;
use proto::objects::v1::Attributes;

use crate::core::permission::{Action, Caller, check};
use crate::model::access::{heirs, user};
use crate::model::error::ApplyError;
use crate::model::levels;
use crate::model::versions::version::Version;
use crate::model::write::editor::Editor;
use crate::model::write::new_version::Admitted;

/// The feature level that a command with these attributes needs.
pub(crate) fn level_of_owner(asked: Option<&Attributes>) -> FeatureLevel {
    levels::needed_if(named_owner(asked).is_some(), levels::NAMED_OWNERS)
}

fn named_owner(asked: Option<&Attributes>) -> Option<&str> {
    asked.map(|asked| asked.owner.as_str()).filter(|name| !name.is_empty())
}

impl Admitted<'_> {
    /// Gives the version to the user that `asked` names, if there is such a user. Writes nothing.
    pub(crate) fn with_named_owner(mut self, caller: Caller, asked: Option<&Attributes>) -> Result<Self, ApplyError> {
        if let Some(name) = named_owner(asked) {
            check(caller, Action::Administer("name the owner of a file"))?;
            self.editor.owner = user::by_name(self.editor.at.tables, name)?.map(|owner| owner.id);
        }
        Ok(self)
    }
}

impl Editor<'_> {
    /// The row to store in place of `row`, if the write names an owner.
    pub(super) fn give_to_owner(&self, row: &Version) -> rusqlite::Result<Option<Version>> {
        let Some(owner) = self.owner else { return Ok(None) };
        Ok(Some(Version { user: heirs::ensure_predecessor(self.at.tables, owner)?, ..row.clone() }))
    }
}
