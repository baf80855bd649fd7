//! The requests that need more than [`levels::PREVIOUS_LEVEL`] (P12). The gate runs before the handler, which then
//! tests no level.

use consensus::FeatureLevel;
use proto::access::v1::ChangeGrantRequest;
use proto::error::RpcError;
use proto::names::v1::MakeDirectoryRequest;
use proto::objects::v1::{ChangeObjectsRequest, FindImportRequest};

use crate::context::Context;
use crate::machine::command_level::remembers_imports;
use crate::model::levels;

#[derive(Clone, Copy)]
pub(super) struct Need {
    level: FeatureLevel,
    /// The subject of the refusal, in the plural.
    features: &'static str,
}

impl Need {
    /// Refuses the request unless the group has the level.
    pub(super) async fn confirm(self, context: &Context) -> Result<(), RpcError> {
        context.confirm_level(self.level, self.features).await
    }
}

const NOTHING: Need = Need { level: FeatureLevel::FIRST, features: "requests" };
const EXISTING_DIRECTORIES: Need = Need { level: levels::FULL_RESTORES, features: "options for existing directories" };
const ENTRY_GRANTS: Need = Need { level: levels::ENTRY_GRANTS, features: "shares that belong to a file or directory" };
const PAST_IMPORTS: Need = Need { level: levels::PAST_IMPORTS, features: "records of imports" };

pub(super) fn make_directory(request: &MakeDirectoryRequest) -> Need {
    if request.existing == 0 { NOTHING } else { EXISTING_DIRECTORIES }
}

pub(super) fn change_grant(request: &ChangeGrantRequest) -> Need {
    if request.kind == 0 { NOTHING } else { ENTRY_GRANTS }
}

pub(super) fn find_import(_: &FindImportRequest) -> Need {
    PAST_IMPORTS
}

pub(super) fn change_objects(request: &ChangeObjectsRequest) -> Need {
    if remembers_imports(&request.changes) { PAST_IMPORTS } else { NOTHING }
}
