//! Records the uploads that a cluster has marked as abandoned in its log. They will never be sealed or published.

use common::ids::UploadId;
use common::lifecycle::Session as State;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;
use raft_server::row::NUMBER_MAX;

use crate::model::apply_context::ApplyContext;
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::fields::cluster;
use crate::model::uploads::session::{self, End};

impl LogCommand for log::AbandonedUploads {
    fn declare(&self) -> Declaration<'_> {
        // `apply` checks each id before the lookup.
        let Self { cluster_id: _, upload_ids: _ } = self;
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Frees, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let cluster = cluster(at, &self.cluster_id)?;
        for id in self.upload_ids.iter().filter(|id| **id <= NUMBER_MAX) {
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
        Ok(Reply::Recorded(log::Recorded { upload_ids: self.upload_ids.clone() }))
    }
}
