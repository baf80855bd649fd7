//! The cluster log: uploads, versions and chunks. Each method that changes the log models one committed entry, whose
//! effect is decided when the entry is applied.

use common::lifecycle::{Chunk, ChunkEvent, ClusterMove, Upload, UploadEvent, Version, VersionEvent};

use crate::rules::Broken;
use crate::state::{ChunkId, ClusterLog, Manifest, Number, Outcome, UploadRow};

/// The result of a seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SealResult {
    /// The version exists, created by this command or by an earlier duplicate.
    Sealed,
    /// The upload was abandoned before.
    Abandoned,
    /// The manifest names a chunk that is doomed: the client has to send it again.
    NamesDoomed,
}

impl ClusterLog {
    /// Whether this chunk is in the manifest of any version that still holds its chunks.
    pub(crate) fn is_held(&self, chunk: ChunkId) -> bool {
        let names_it = |row: &UploadRow| row.manifest.contains(&Some(chunk));
        self.uploads.values().any(|row| row.version.is_some_and(Version::holds_chunks) && names_it(row))
    }

    /// Whether the upload that wrote the chunk can still seal it.
    pub(crate) fn is_being_written(&self, chunk: ChunkId) -> bool {
        self.uploads.get(&chunk.upload).is_some_and(|row| row.upload.may_be_written())
    }

    /// The state of an upload's version in this log.
    pub(crate) fn version(&self, number: Number) -> Option<Version> {
        self.uploads.get(&number).and_then(|row| row.version)
    }

    fn row(&mut self, number: Number) -> &mut UploadRow {
        let open = UploadRow { upload: Upload::Open, version: None, manifest: Manifest::default(), numbered_by: None };
        self.uploads.entry(number).or_insert(open)
    }

    /// Applies `Open(upload)` for a small file, using the upload number that the leader of `epoch` assigned. Does not
    /// change an existing row.
    pub(crate) fn record(&mut self, number: Number, epoch: u8) {
        if !self.uploads.contains_key(&number) {
            self.row(number).numbered_by = Some(epoch);
        }
    }

    /// Applies `Seal(upload, chunk)` for a small file, and creates the row of the chunk. If the upload has no row,
    /// creates one with the upload number that the leader of `epoch` assigned. Returns false if the chunk was written
    /// under a different upload number.
    pub(crate) fn seal_small(&mut self, number: Number, chunk: ChunkId, epoch: Option<u8>) -> bool {
        let row = self.uploads.get(&number);
        let known = row.map_or(epoch, |row| row.numbered_by);
        let ended = row.is_some_and(|row| !row.upload.may_be_written());
        if ended || known.is_none() || known != chunk.numbered_by() {
            return ended;
        }
        let row = self.row(number);
        row.numbered_by = known;
        if let Ok(sealed) = row.upload.next(UploadEvent::Seal) {
            row.upload = sealed;
            row.version = Some(Version::Sealed);
            row.manifest = [Some(chunk), None];
            self.chunks.insert(chunk, Chunk::Live);
        }
        true
    }

    /// Whether `chunk` belongs to a small file, and no chunk row or open upload in this log refers to it. An upload in
    /// the leader's memory may still need the chunk.
    pub(crate) fn is_unreferenced(&self, chunk: ChunkId) -> bool {
        let in_flight = self
            .uploads
            .get(&chunk.upload)
            .is_some_and(|row| row.upload.may_be_written() && row.numbered_by == chunk.numbered_by());
        chunk.numbered_by().is_some() && !self.chunks.contains_key(&chunk) && !in_flight
    }

    /// Applies `Open(upload)` and plans a chunk for that upload. Returns false if the upload has ended.
    pub(crate) fn plan(&mut self, chunk: ChunkId) -> bool {
        let open = self.row(chunk.upload).upload.may_be_written();
        if open {
            self.chunks.entry(chunk).or_insert(Chunk::Live);
        }
        open
    }

    /// `Seal(upload, manifest)`.
    pub(crate) fn seal(&mut self, number: Number, manifest: Manifest, broken: Option<Broken>) -> SealResult {
        let may_be_named = |id: &ChunkId| self.chunks.get(id).is_some_and(|chunk| chunk.may_be_named());
        let nameable = manifest.iter().flatten().all(may_be_named) || broken == Some(Broken::SealNamesDoomed);
        let row = self.row(number);
        match row.upload.next(UploadEvent::Seal) {
            Ok(sealed) if nameable => {
                *row = UploadRow { upload: sealed, version: Some(Version::Sealed), manifest, numbered_by: None };
                SealResult::Sealed
            }
            Ok(_) => SealResult::NamesDoomed,
            Err(refused) if refused.repeated => SealResult::Sealed,
            Err(_) => SealResult::Abandoned,
        }
    }

    /// `Abandon(upload)`: has no effect on a sealed upload. Creates an abandoned row for an unknown upload, so that a
    /// late `Open` cannot revive it.
    pub(crate) fn abandon(&mut self, number: Number, broken: Option<Broken>) {
        let row = self.row(number);
        if let Ok(abandoned) = row.upload.next(UploadEvent::Abandon) {
            row.upload = abandoned;
        } else if broken == Some(Broken::AbandonAfterSeal) {
            row.upload = Upload::Abandoned;
        }
    }

    /// `Outcome(upload, published | refused)`: records the reply of the names group to the publish.
    pub(crate) fn record_outcome(&mut self, number: Number, outcome: Outcome) {
        self.apply_version_event(
            number,
            if outcome == Outcome::Published { VersionEvent::Publish } else { VersionEvent::Refuse },
        );
    }

    /// `Release(version)`: records a release from the outbox of the names group.
    pub(crate) fn release(&mut self, number: Number) {
        self.apply_version_event(number, VersionEvent::Release);
    }

    /// Whether this version is released or refused, and each of its chunks is either dropped or referenced by another
    /// version.
    pub(crate) fn may_reclaim(&self, number: Number) -> bool {
        let over = matches!(self.version(number), Some(Version::Released | Version::Refused));
        let done = |id: &ChunkId| self.chunks.get(id) == Some(&Chunk::Dropped) || self.is_held(*id);
        over && self.uploads.get(&number).is_some_and(|row| row.manifest.iter().flatten().all(done))
    }

    /// `Reclaim(version)`: deletes its manifest.
    pub(crate) fn reclaim(&mut self, number: Number) {
        if self.may_reclaim(number) {
            self.apply_version_event(number, VersionEvent::Reclaim);
            self.row(number).manifest = Manifest::default();
        }
    }

    /// `Mark(chunk)`: marks the chunk unconditionally, because `Doom` checks the manifests again.
    pub(crate) fn mark(&mut self, chunk: ChunkId) {
        self.transition_chunk(chunk, ChunkEvent::Mark);
    }

    /// `Doom(chunk)`: checks the manifests again, then dooms the chunk permanently or spares it.
    pub(crate) fn doom(&mut self, chunk: ChunkId, broken: Option<Broken>) {
        let wanted = self.is_held(chunk) || self.is_being_written(chunk);
        let spare = wanted && broken != Some(Broken::DoomDoesNotLookAgain);
        self.transition_chunk(chunk, if spare { ChunkEvent::Spare } else { ChunkEvent::Doom });
    }

    /// `Dropped(chunk)`: every node has reported its tombstone.
    pub(crate) fn record_dropped(&mut self, chunk: ChunkId) {
        self.transition_chunk(chunk, ChunkEvent::Drop);
    }

    fn transition_chunk(&mut self, id: ChunkId, event: ChunkEvent) {
        if let Some(chunk) = self.chunks.get_mut(&id)
            && let Ok(moved) = chunk.next(event)
        {
            *chunk = moved;
        }
    }

    /// Applies an event from the names group. An event that contradicts this log changes nothing; the properties
    /// detect the contradiction.
    fn apply_version_event(&mut self, number: Number, event: VersionEvent) {
        let row = self.row(number);
        if let Some(Ok(ClusterMove::To(moved))) = row.version.map(|version| version.next_in_cluster(event)) {
            row.version = Some(moved);
        }
    }
}
