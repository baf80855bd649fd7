//! Refuses a change that would exceed a quota, together with the changes that the mount has not sent yet.
//!
//! Invariant: only a fresh answer refuses a change, and only after the queue was sent. Without an answer the change is
//! admitted, and the recovery directory gets the bytes that were admitted wrongly (P15).

use std::time::Duration;

use proto::error::ErrorCode;
use proto::mounts::v1 as wire;

use super::Publisher;
use crate::context::reservation::Reservation;
use crate::error::{Errno, Error, Result};
use crate::state::budgets::ANSWER_LIFETIME;
use crate::state::claims::{Claim, Obstacle};
use crate::state::node::NodeId;

/// The room that the supernodes must look for in the trash, so that writes are admitted without further requests.
pub(crate) const WANTED_ROOM_BYTES: u64 = 64 << 20;
/// A call waits for an answer for the outage timeout divided by this value.
const WAITS_PER_OUTAGE: u32 = 20;
/// After this many answers that may count a concurrent change twice, a shortage is final.
const INEXACT_ANSWERS_MAX: u32 = 4;
/// After this many requests, a change is admitted. Only hard links under many quotas can need more.
const REQUESTS_MAX: u32 = 16;

impl Publisher {
    /// Fails with `EDQUOT` unless the known quotas have room for `claim`. Keep the result until the change is made.
    pub(crate) async fn claim_room(&self, claim: Claim) -> Result<Option<Reservation>> {
        match self.try_claim(claim) {
            Ok(reservation) => Ok(reservation),
            Err(obstacle) => Box::pin(self.claim_after_requests(claim, obstacle)).await,
        }
    }

    fn try_claim(&self, claim: Claim) -> Result<Option<Reservation>, Obstacle> {
        let state = &mut *self.context.state();
        let charges = state.try_claim(claim, self.context.now())?;
        Ok(self.context.reserve(state, charges))
    }

    async fn claim_after_requests(&self, claim: Claim, mut obstacle: Obstacle) -> Result<Option<Reservation>> {
        let mut inexact_answers = 0;
        for request in 0..REQUESTS_MAX {
            let directory = obstacle.directory;
            // The first answer often suffices, and shows that the queue can be sent.
            let settles = request > 0 && obstacle.shortage.is_some();
            if settles {
                self.settle_changes(directory).await?;
            }
            self.ask_for_quotas(directory, obstacle.wanted_bytes, false).await;
            obstacle = match self.try_claim(claim) {
                Ok(reservation) => return Ok(reservation),
                Err(obstacle) => obstacle,
            };
            if let Some(message) = obstacle.shortage.as_ref().filter(|_| settles && obstacle.directory == directory) {
                inexact_answers += 1;
                if obstacle.is_exact || inexact_answers == INEXACT_ANSWERS_MAX {
                    return Err(self.refuse_for_quota(message.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Makes the next answer count the queued deletions, and no file twice.
    async fn settle_changes(&self, directory: NodeId) -> Result<()> {
        self.context.drain().await?;
        let in_flight = self.context.state().growth_in_flight(directory);
        let published = async {
            for id in in_flight {
                drop(self.context.take_turn(Some(id)).await);
            }
        };
        self.context.clock.timeout(self.answer_wait(), published).await;
        Ok(())
    }

    /// Renews the budgets at and above `directory`, or else waives all for a while. See `GetSpaceRequest.with_tree`.
    pub(crate) async fn ask_for_quotas(
        &self,
        directory: NodeId,
        wanted_bytes: u64,
        with_tree: bool,
    ) -> Option<wire::Quotas> {
        let request = request_for_queue(wanted_bytes.saturating_add(WANTED_ROOM_BYTES), with_tree);
        let answer =
            self.context.clock.timeout(self.answer_wait(), Box::pin(self.ask_for_space(directory, request))).await;
        let waiver = self.answer_lifetime(answer.is_some());
        let quotas = answer.and_then(Result::ok).and_then(|space| space.quotas);
        if quotas.is_none() {
            self.context.state().budgets.waived_until = self.context.now() + waiver;
        }
        quotas
    }

    /// Sends `request` for `directory`, and renews the budgets from the reply.
    pub(super) async fn ask_for_space(&self, directory: NodeId, request: wire::GetSpaceRequest) -> Result<wire::Space> {
        let (number, inquiry) = {
            let state = &mut *self.context.working_state()?;
            let with_tree = request.with_tree || (directory == NodeId::ROOT && state.lacks_list_of_quotas());
            (state.tree.node(directory)?.number, state.begin_inquiry(directory, with_tree))
        };
        let request = wire::GetSpaceRequest { directory: number, with_tree: inquiry.with_tree, ..request };
        let space = self.servers.call(|| self.servers.client.mounts().space_with(request)).await?;
        if let Some(quotas) = &space.quotas {
            self.context.state().absorb_quotas(&inquiry, quotas, self.context.now());
        }
        Ok(space)
    }

    /// How long a call waits for an answer about its limits.
    pub(crate) fn answer_wait(&self) -> Duration {
        self.context.options.outage_timeout / WAITS_PER_OUTAGE
    }

    /// How long the outcome of such a wait applies. After a timeout it is longer, so that few calls wait in an outage.
    pub(crate) fn answer_lifetime(&self, is_answered: bool) -> Duration {
        if is_answered { ANSWER_LIFETIME } else { self.context.options.outage_timeout / 2 }
    }

    /// `message` is that of `E_QUOTA`.
    pub(crate) fn refuse_for_quota(&self, message: String) -> Error {
        if self.context.quota_refusal.record(&message) {
            tracing::warn!(error = message.as_str(), code = ErrorCode::Quota.as_str(), "a call was refused");
        }
        Error::formatted(Errno::DQUOT, message)
    }
}

/// Asks for the space of the queue, and for the quotas of the budgets.
pub(super) const fn request_for_queue(wanted_bytes: u64, with_tree: bool) -> wire::GetSpaceRequest {
    wire::GetSpaceRequest { directory: 0, wanted_bytes, omits_directory_quotas: true, with_tree }
}
