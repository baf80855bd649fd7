//! Carries a publication through its requests, and past the changes of other clients.
//!
//! Invariant (P4): an append is sent again only after a definite refusal. If the outcome of its request stays unknown,
//! it goes to the recovery directory instead.

use std::sync::Arc;
use std::time::Duration;

use common::retry::Schedule;
use futures::future::BoxFuture;

use super::Uploader;
use super::job::{Job, NO_DIGEST, Published, discard};
use super::merge::Comparison;
use super::plan::{CONTENDED_UPLOAD_BYTES, Conditions, Step, has_avoidable_upload, is_blob, is_scattered, next_step};
use crate::data::base::Base;
use crate::data::content::Progress;
use crate::error::{Errno, Error, Result};
use crate::state::file::StoredVersion;
use crate::state::node::NodeId;

/// The pauses after lost races.
const RACES: Schedule =
    Schedule { first: Duration::from_millis(5), longest: Duration::from_millis(200), tries_max: u32::MAX };
/// After this many lost races, a large change of existing bytes is sent as several patches.
const ATOMIC_RACES_MAX: u32 = 4;
/// The same for appends. The first loss may only mean that the base was old.
const APPEND_RACES_MAX: u32 = 2;
/// How often a comparison is repeated if it has no result, or does not explain a refusal.
const COMPARISONS_MAX: u32 = 5;
const POSTPONED: Error = Error::new(Errno::AGAIN, "the changes wait until the file is closed");

struct Publication<'a> {
    uploader: &'a Uploader,
    id: NodeId,
    /// The caller's job. Only the location of its staged bytes changes.
    original: &'a mut Job,
    /// The changes that are not stored yet, on the latest known version.
    job: Job,
    conditions: Conditions,
    lost_races: u32,
    is_merged: bool,
    /// The end of the last step that was stored.
    stored_end: Option<u64>,
}

impl Publication<'_> {
    async fn run(&mut self) -> Result<Published> {
        if self.job.has_lost_lock {
            return self.store_or_copy().await;
        }
        self.conditions.avoids_uploads =
            is_scattered(&self.job.content) && !self.uploader.servers.keeps_versions(&self.job.target).await?;
        if self.find_early_conflict().await? {
            return self.store_or_copy().await;
        }
        let mut pauses = RACES.start();
        let mut repeats = 0..COMPARISONS_MAX;
        loop {
            let step = next_step(&self.job, self.conditions);
            match self.take_step(&step).await {
                Ok(Some(published)) if step.end == self.job.content.size => return Ok(published),
                Ok(Some(published)) => self.advance(step.end, published.progress),
                Ok(None) => {}
                Err(error) if error == Error::LOST_LOCK => {
                    self.job.has_lost_lock = true;
                    self.job.describe_base();
                    break;
                }
                Err(error) if error == Error::UNREACHABLE_BASE => {
                    Box::pin(self.plan_without_base()).await?;
                    if Box::pin(self.find_early_conflict()).await? {
                        break;
                    }
                }
                Err(error) if error.is_outdated() && self.job.is_shared() => {
                    let pause = pauses.next(&self.uploader.context.random, Duration::ZERO).unwrap_or(RACES.longest);
                    self.uploader.context.clock.sleep(pause).await;
                    let fits_any_version = self.job.content.has_only_appends() || self.job.content.is_emptied();
                    match self.compare().await? {
                        Comparison::Compatible(current) => self.move_to(&current)?,
                        // The file may have changed back, as an empty log does when it is rotated.
                        Comparison::Unchanged if fits_any_version && repeats.next().is_some() => {}
                        Comparison::Unchanged | Comparison::Conflicting => break,
                    }
                    self.count_lost_race();
                }
                Err(error) if error.is_outdated() && step.patch.is_some() => break,
                Err(error) => return Err(self.rescue_if_in_doubt(step.end, error)),
            }
        }
        self.store_or_copy().await
    }

    /// Moves the job to the current version if a refusal would be costly. Returns whether the two conflict.
    async fn find_early_conflict(&mut self) -> Result<bool> {
        let content = &self.job.content;
        // A late conflict would leave a part of the changes in the file. A refusal would end the draft, whose chunks a
        // merge can keep.
        let is_series = !content.has_only_appends() && next_step(&self.job, self.conditions).end < content.size;
        let may_merge = self.job.is_shared() && self.job.target.expected.is_none() && content.may_change_base();
        let is_long_append = content.has_only_appends() && content.size - content.base.size > CONTENDED_UPLOAD_BYTES;
        if may_merge && (is_series || is_long_append || content.draft().is_some()) {
            match self.compare().await? {
                Comparison::Unchanged => {}
                Comparison::Compatible(current) => {
                    self.move_to(&current)?;
                    self.conditions.is_contended = true;
                }
                Comparison::Conflicting => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Continues with patches, which need nothing from the failed cluster of the base, or else waits for that cluster.
    /// An interim store never waits, because it would hold up the program's writes and the queue.
    async fn plan_without_base(&mut self) -> Result<()> {
        let servers = &self.uploader.servers;
        if has_avoidable_upload(&self.job, self.conditions) && !servers.keeps_versions(&self.job.target).await? {
            self.conditions.avoids_uploads = true;
        } else if self.job.is_interim {
            return Err(POSTPONED);
        } else {
            self.wait_for_base().await;
        }
        Ok(())
    }

    async fn wait_for_base(&mut self) {
        Box::pin(self.uploader.wait_for_base(self.id, self.original, &mut self.job)).await;
    }

    /// Returns `None` if the step must be planned again.
    async fn take_step(&mut self, step: &Step) -> Result<Option<Published>> {
        if let Some(pieces) = &step.patch {
            let published = Box::pin(self.uploader.send_patch(&self.job, pieces, step.end)).await?;
            if published.is_none() && self.job.content.has_only_appends() && pieces.iter().any(|it| is_blob(&it.range))
            {
                self.conditions.takes_blobs = false;
            } else if published.is_none() {
                self.conditions.takes_data = false;
                self.conditions.takes_zeros &= pieces.iter().any(|piece| !piece.is_zeros);
            }
            return Ok(published);
        }
        // The first version after a truncation is needed as the base of patches.
        if self.job.is_interim
            && !self.job.content.is_cut()
            && self.uploader.servers.keeps_versions(&self.job.target).await?
        {
            return if std::mem::replace(&mut self.conditions.avoids_uploads, true) {
                Err(POSTPONED)
            } else {
                Ok(None)
            };
        }
        let mut job = self.job.clone();
        if step.end < job.content.size {
            job.content = job.content.prefix(step.end);
            job.is_interim = true;
            job.describe_base();
        }
        if job.content.may_change_base() && !job.content.relies_on_draft() {
            job.target.conflict_path.clear();
        }
        self.uploader.upload(&job).await.map(Some)
    }

    /// Publishes the rest as one version, which becomes a conflict copy unless its base is current.
    async fn store_or_copy(&mut self) -> Result<Published> {
        let outcome = match self.upload_rest().await {
            // The file was deleted permanently, but appends do not need its bytes.
            Err(error) if error.is_outdated() && self.job.content.has_only_appends() && self.job.is_shared() => {
                let empty = Base::new(0, NO_DIGEST, 0, Default::default());
                self.move_to(&empty.into())?;
                self.uploader.upload(&self.job).await
            }
            outcome => outcome,
        };
        outcome.map_err(|error| self.rescue_if_in_doubt(self.job.content.size, error))
    }

    async fn upload_rest(&mut self) -> Result<Published> {
        loop {
            match self.uploader.upload(&self.job).await {
                Err(error) if error == Error::UNREACHABLE_BASE => self.wait_for_base().await,
                outcome => return outcome,
            }
        }
    }

    async fn compare(&self) -> Result<Comparison> {
        for _ in 0..COMPARISONS_MAX {
            match Box::pin(self.uploader.compare_with_current(&self.job)).await {
                Err(error) if error.is_outdated() => {}
                outcome => return outcome,
            }
        }
        Ok(Comparison::Conflicting)
    }

    fn move_to(&mut self, current: &Arc<Base>) -> Result<()> {
        let content = &mut self.job.content;
        if content.is_emptied() {
            content.base = Arc::clone(current);
        } else if self.job.is_interim && !content.has_only_appends() && current.size > content.size {
            // The program may yet reach the other client's bytes, and that must be a conflict.
            return Err(POSTPONED);
        } else {
            content.move_to(current);
            self.is_merged = true;
        }
        self.job.describe_base();
        Ok(())
    }

    /// The winner may have made room for patches.
    fn count_lost_race(&mut self) {
        self.lost_races += 1;
        let races_max = if self.job.content.has_only_appends() { APPEND_RACES_MAX } else { ATOMIC_RACES_MAX };
        let avoids_uploads = self.conditions.avoids_uploads || self.lost_races >= races_max;
        let takes_blobs = self.conditions.takes_blobs;
        let first = self.uploader.first_conditions(&self.job);
        self.conditions = Conditions { avoids_uploads, takes_blobs, is_contended: true, ..first };
    }

    /// Drops the changes below `end`.
    fn advance(&mut self, end: u64, progress: Progress) {
        let submission = self.job.content.clone();
        self.is_merged |= progress.is_merged;
        self.stored_end = Some(end);
        self.job.stored = StoredVersion::Kept;
        self.job.target.replaced = Some(discard(progress.base.version));
        self.uploader.servers.mark_continued(&mut self.job.target, progress.base.version);
        self.job.content.advance(&submission, &Progress { rest: (end < submission.size).then_some(end), ..progress });
        self.job.describe_base();
    }

    fn rescue_if_in_doubt(&mut self, end: u64, error: Error) -> Error {
        let content = &self.job.content;
        if error.is_in_doubt && content.has_only_appends() {
            self.uploader.recovery.rescue(content.prefix(end), self.job.location.clone());
            self.advance(end, Progress { base: Arc::clone(&content.base), rest: None, is_merged: true });
        }
        error
    }

    /// The outcome for the original job, after `error` has ended its publication.
    fn to_partial_outcome(&self, error: Error) -> Result<Published> {
        let Some(mut end) = self.stored_end else { return Err(error) };
        let content = &self.job.content;
        if self.original.content.has_only_appends() {
            end = self.original.content.size - (content.size - content.base.size);
        }
        let progress =
            Progress { base: Arc::clone(&content.base), rest: content.is_dirty().then_some(end), is_merged: false };
        Ok(Published { failure: Some(error), ..progress.into() })
    }
}

impl Uploader {
    /// Publishes the changes of `job` to the file `id`. Fails only if none of them has left the mount.
    pub(crate) fn store<'a>(&'a self, id: NodeId, job: &'a mut Job) -> BoxFuture<'a, Result<Published>> {
        Box::pin(async move {
            let conditions = self.first_conditions(job);
            let mut publication = Publication {
                uploader: self,
                id,
                job: job.clone(),
                original: job,
                conditions,
                lost_races: 0,
                is_merged: false,
                stored_end: None,
            };
            let mut published = match publication.run().await {
                Ok(published) => published,
                Err(error) => publication.to_partial_outcome(error)?,
            };
            published.progress.is_merged |= publication.is_merged;
            Ok(published)
        })
    }

    fn first_conditions(&self, job: &Job) -> Conditions {
        let inline_bytes_max = self.servers.client.mounts().inline_bytes_max();
        Conditions {
            takes_zeros: true,
            takes_data: inline_bytes_max > 0,
            takes_blobs: inline_bytes_max > 0 && job.is_shared(),
            is_contended: job.content.base.is_contended,
            inline_bytes_max,
            avoids_uploads: false,
        }
    }
}
