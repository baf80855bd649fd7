//! Records the uploads that a cluster has marked as abandoned in its log. They will never be sealed or published.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use proto::names_log::v1 as log;
use raft_server::row::NUMBER_MAX;

use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;
use crate::model::fields::cluster;
use crate::model::uploads::session::{self, End};

pub(crate) fn apply(at: ApplyContext<'_>, command: log::AbandonedUploads) -> Result<log::Recorded, ApplyError> {
    let cluster = cluster(at, &command.cluster_id)?;
    for id in command.upload_ids.iter().filter(|id| **id <= NUMBER_MAX) {
        let found = session::by_id(at.tables, UploadId::new(*id))?;
        let Some(session) = found.filter(|session| session.cluster == cluster.number) else {
            continue;
        };
        match session.state {
            State::Open => session::end(at.tables, &session, &End::Aborted { recorded: true }, at.now)?,
            State::Aborted | State::Refused => session::set_recorded(at.tables, session.id)?,
            // This should not happen: a published upload was sealed, so it cannot be abandoned. Keep it published.
            State::Published => {}
        }
    }
    Ok(log::Recorded { upload_ids: command.upload_ids })
}
