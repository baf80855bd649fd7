//! The methods of a [`Group`] that report, detect and confirm divergences (`history/`), and that fence a member
//! whose history was replaced.

use proto::backup::v1::{Divergence, DivergenceCause, HistoryMark};

use super::Group;
use crate::background::divergences;
use crate::error::Error;
use crate::history::fingerprints::Verdict;
use crate::machine::Machine;
use crate::member::fence;
use crate::schema::{self, ConfirmDivergences, Step};
use crate::timeline::Timeline;
use crate::transport::Finding;

impl<M: Machine> Group<M> {
    /// Stops this member permanently on its timeline, because another group has seen a later one. At its next start,
    /// the member serves nothing until it has joined a later timeline.
    pub fn fence(&self) {
        let later = Timeline::new(self.timeline().get().saturating_add(1));
        // The lock keeps the directory from being released during the write.
        let directory = self.inner.directory.lock();
        if directory.is_some() {
            fence::stop(&self.inner.settings, &self.inner.proposer.member_view.health, later);
        }
    }

    /// The divergences that no administrator has confirmed, oldest first.
    pub fn divergences(&self) -> Vec<Divergence> {
        self.inner.state.shared.divergences.borrow().iter().filter(|record| !record.confirmed).cloned().collect()
    }

    /// Accepts the state of the majority for the divergences that `select` chooses. Their members then set their
    /// databases aside, and rejoin. The layer must end its own hold ([`Machine::hold_content`]) first.
    ///
    /// # Errors
    /// Those of [`Group::propose`].
    pub async fn confirm_divergences(&self, select: impl Fn(&Divergence) -> bool) -> Result<(), Error> {
        let ids: Vec<u64> = self.divergences().into_iter().filter(select).map(|record| record.id).collect();
        if !ids.is_empty() {
            self.inner.proposer.commit(schema::history(Step::Confirm(ConfirmDivergences { ids }))).await?;
        }
        Ok(())
    }

    /// Identifies the commands that this member has applied, for [`Group::check_marks`]. `None` below
    /// [`Machine::HISTORY_LEVEL`].
    pub fn mark(&self) -> Option<HistoryMark> {
        self.inner.state.shared.mark()
    }

    /// Checks the `marks` that `witness`, a party outside the group, has received earlier. If the history lacks one of
    /// them, a majority was rolled back, and the leader records a divergence.
    ///
    /// # Errors
    /// [`Error::Retry`] after a new record, which ends the epoch. Also those of [`Group::propose`].
    pub async fn check_marks(&self, witness: &str, marks: &[HistoryMark]) -> Result<(), Error> {
        let find_missing = || marks.iter().find(|mark| self.inner.state.shared.check_mark(mark) != Verdict::Compatible);
        if find_missing().is_none() || !self.inner.gate.history.is_enabled() {
            return Ok(());
        }
        let term = self.inner.proposer.leadership()?.term;
        // The mark may come from a later leader.
        self.barrier().await?;
        let Some(missing) = find_missing() else { return Ok(()) };
        let detail = format!("it lacks changes up to log index {} that {witness} saw", missing.index);
        let finding = Finding { term, cause: DivergenceCause::History, detail };
        match divergences::record(&self.inner.proposer, &self.inner.settings.random, 0, finding).await? {
            true => Err(Error::retry("the group was rolled back, and begins a new epoch")),
            false => Ok(()),
        }
    }
}
