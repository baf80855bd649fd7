//! Finds the files among the *stray* chunks: those whose seals were lost when the cluster's group was rebuilt.
//!
//! The inventories list the stray replicas, and the nodes then read the digests and path hints from their records.
//! The labels of tier objects describe the chunks that are in a tier.
//!
//! Invariant (P3): the chunks of a file with a name must match its size and digest. Without a name there is no digest
//! to compare, so each index must have exactly one content, and a file with inferred chunks is marked as uncertain.

use std::collections::{BTreeMap, BTreeSet};

use common::digest::combine;
use common::ids::{AttemptId, Digest, DiskId, NodeId, ReplicaId, VersionId};
use common::units::BLOCK_BYTES;
use proto::erasure::{Fragment, Label, chunk_of};

/// Limit on the replicas in memory (P10). Above it, the newest versions are left out.
const REPLICAS_MAX: usize = if cfg!(test) { 16 } else { 500_000 };
/// Limits on the records, and on the bytes of content, that a node reads for one request.
const QUERIES_MAX: usize = 256;
const QUERY_BYTES_MAX: u64 = 256 << 20;
/// The attempts of a chunk differ if the source changed during the upload. This many combinations are tried.
const COMBINATIONS_MAX: usize = 64;

/// An attempt of one chunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Piece {
    pub(crate) attempt: AttemptId,
    /// The version that it was written for.
    pub(crate) version: VersionId,
    pub(crate) index: u32,
    pub(crate) length: u64,
    /// `None` until a node has read it.
    pub(crate) digest: Option<Digest>,
    /// The digest of a file that consists of this chunk alone.
    pub(crate) file_digest: Option<Digest>,
    /// Its replicas, and those of its fragments.
    pub(crate) replicas: BTreeMap<(NodeId, ReplicaId), DiskId>,
    pub(crate) in_tier: Option<TierRecord>,
}

/// Where a tier holds a chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TierRecord {
    pub(crate) object: u64,
    pub(crate) position: u64,
}

impl Piece {
    /// Whether the chunk is described, and has a replica, a record in a tier, or K fragments of one code.
    fn is_readable(&self) -> bool {
        let ids: BTreeSet<AttemptId> = self.replicas.keys().map(|(_, replica)| replica.attempt()).collect();
        let codes = || ids.iter().filter_map(|id| Some(Fragment::from_id(*id)?.code));
        let is_decodable = codes().any(|code| codes().filter(|it| *it == code).count() >= code.data() as usize);
        self.digest.is_some()
            && (ids.contains(&self.attempt) || self.in_tier.is_some() || is_decodable && self.length > 0)
    }
}

/// A replica as an inventory lists it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StrayReplica {
    pub(crate) replica: ReplicaId,
    pub(crate) version: VersionId,
    pub(crate) index: u32,
    pub(crate) length: u64,
}

/// The contents of a record's header and trailer.
pub(crate) struct Description {
    pub(crate) digest: Digest,
    pub(crate) file_digest: Option<Digest>,
    pub(crate) path_hint: String,
}

#[derive(Default)]
struct StrayVersion {
    path_hint: String,
    pieces: BTreeMap<AttemptId, Piece>,
}

#[derive(Default)]
pub(crate) struct Strays {
    versions: BTreeMap<VersionId, StrayVersion>,
    replicas: usize,
    /// The replicas that their nodes have yet to describe.
    pending: BTreeMap<NodeId, BTreeMap<ReplicaId, VersionId>>,
    /// This version and all later ones were left out.
    ceiling: Option<VersionId>,
    /// The disks that were examined when the latest listing of the versions began.
    pub(crate) listed_disks: BTreeSet<DiskId>,
}

impl Strays {
    pub(crate) fn add(&mut self, node: NodeId, disk: DiskId, stray: StrayReplica) {
        let StrayReplica { replica, version, index, length } = stray;
        if self.ceiling.is_some_and(|ceiling| version >= ceiling) {
            return;
        }
        let (attempt, replicas) = (chunk_of(replica.attempt()), BTreeMap::new());
        // The length of a coded chunk is in the labels of its fragments.
        let length = if attempt == replica.attempt() { length } else { 0 };
        let piece = Piece { attempt, version, index, length, digest: None, file_digest: None, replicas, in_tier: None };
        let piece = self.versions.entry(version).or_default().pieces.entry(attempt).or_insert(piece);
        // A damaged record may be listed without its length.
        piece.length = piece.length.max(length);
        if piece.replicas.insert((node, replica), disk).is_none() {
            self.replicas += 1;
            self.pending.entry(node).or_default().insert(replica, version);
        }
        self.enforce_limit();
    }

    /// Adds a described chunk without replicas. Of several records, the newest counts, because it may have replaced a
    /// damaged one.
    pub(crate) fn add_from_tier(&mut self, found: Piece, path_hint: String) {
        if self.ceiling.is_some_and(|ceiling| found.version >= ceiling) {
            return;
        }
        let stray = self.versions.entry(found.version).or_default();
        if path_hint.starts_with('/') {
            stray.path_hint = path_hint;
        }
        let piece = stray.pieces.entry(found.attempt).or_insert_with(|| Piece { in_tier: None, ..found.clone() });
        self.replicas += usize::from(piece.in_tier.is_none());
        let replicas = std::mem::take(&mut piece.replicas);
        *piece = Piece { replicas, in_tier: piece.in_tier.max(found.in_tier), ..found };
        self.enforce_limit();
    }

    fn enforce_limit(&mut self) {
        while self.replicas > REPLICAS_MAX
            && let Some((newest, left_out)) = self.versions.pop_last()
        {
            self.ceiling = Some(newest);
            for piece in left_out.pieces.values() {
                self.replicas -= piece.replicas.len() + usize::from(piece.in_tier.is_some());
                for (node, replica) in piece.replicas.keys() {
                    self.pending.entry(*node).or_default().remove(replica);
                }
            }
        }
    }

    /// The next replicas that `node` must describe, and for each whether its file digest is needed.
    pub(crate) fn queries(&self, node: NodeId) -> Vec<(ReplicaId, bool)> {
        let (mut queries, mut bytes) = (Vec::new(), 0_u64);
        for (replica, version) in self.pending.get(&node).into_iter().flatten().take(QUERIES_MAX) {
            let pieces = self.versions.get(version).map(|stray| &stray.pieces);
            let single = pieces.filter(|pieces| pieces.values().all(|piece| piece.index == 0));
            let unread = single.and_then(|pieces| pieces.get(&replica.attempt())).filter(|it| it.file_digest.is_none());
            queries.push((*replica, unread.is_some()));
            bytes = bytes.saturating_add(unread.map_or(0, |piece| piece.length));
            if bytes >= QUERY_BYTES_MAX {
                break;
            }
        }
        queries
    }

    /// Records a node's answer. `None` means that the replica is unreadable.
    pub(crate) fn describe(&mut self, node: NodeId, replica: ReplicaId, found: Option<Description>) {
        let version = self.pending.get_mut(&node).and_then(|pending| pending.remove(&replica));
        let Some(stray) = version.and_then(|version| self.versions.get_mut(&version)) else { return };
        let Some(piece) = stray.pieces.get_mut(&chunk_of(replica.attempt())) else { return };
        let Some(Description { digest, mut file_digest, mut path_hint }) = found else {
            self.replicas -= usize::from(piece.replicas.remove(&(node, replica)).is_some());
            return;
        };
        if let Some(label) = Label::parse(&path_hint).filter(|_| piece.attempt != replica.attempt()) {
            (piece.length, file_digest, path_hint) = (label.length, label.file_digest, label.path_hint);
        }
        (piece.digest, piece.file_digest) = (Some(digest), piece.file_digest.or(file_digest));
        if path_hint.starts_with('/') {
            stray.path_hint = path_hint;
        }
    }

    pub(crate) fn waits_for(&self, node: NodeId) -> bool {
        self.pending.get(&node).is_some_and(|pending| !pending.is_empty())
    }

    pub(crate) const fn is_truncated(&self) -> bool {
        self.ceiling.is_some()
    }

    /// The versions above `after`, each with the size of its chunks.
    pub(crate) fn after(&self, after: VersionId) -> impl Iterator<Item = (VersionId, u64)> {
        let size = |stray: &StrayVersion| stray.pieces.values().map(|it| it.length).fold(0, u64::saturating_add);
        self.versions.range(after..).filter(move |(id, _)| **id != after).map(move |(id, stray)| (*id, size(stray)))
    }

    /// The `count` versions below `before` whose sizes are nearest to `size`.
    pub(crate) fn nearest_in_size(&self, before: VersionId, size: u64, count: usize) -> Vec<VersionId> {
        let mut earlier = Vec::from_iter(self.after(VersionId::new(0)).take_while(|(id, _)| *id < before));
        earlier.sort_by_key(|(_, other)| other.abs_diff(size));
        earlier.into_iter().take(count).map(|(id, _)| id).collect()
    }

    /// The path hint of `version`, and its readable chunks.
    pub(crate) fn of(&self, version: VersionId) -> (String, Vec<Piece>) {
        self.versions
            .get(&version)
            .map(|stray| (stray.path_hint.clone(), stray.readable().collect()))
            .unwrap_or_default()
    }

    /// The newest chunk at each index among the earlier versions with `path_hint`. An update may have kept them.
    pub(crate) fn before(&self, version: VersionId, path_hint: &str) -> Vec<Piece> {
        if path_hint.is_empty() {
            return Vec::new();
        }
        let earlier = self.versions.range(..version).map(|(_, stray)| stray).filter(|it| it.path_hint == path_hint);
        let newest: BTreeMap<u32, Piece> = earlier.flat_map(StrayVersion::readable).map(|it| (it.index, it)).collect();
        newest.into_values().collect()
    }
}

impl StrayVersion {
    fn readable(&self) -> impl Iterator<Item = Piece> {
        self.pieces.values().filter(|piece| piece.is_readable()).cloned()
    }
}

/// The chunks of a file, in order.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Assembly {
    pub(crate) pieces: Vec<Piece>,
    pub(crate) size: u64,
    pub(crate) digest: Digest,
}

impl Assembly {
    fn of(pieces: Vec<Piece>) -> Option<Self> {
        let (last, others) = pieces.split_last()?;
        let length = pieces.first()?.length;
        let is_regular = length.is_power_of_two() && others.iter().all(|piece| piece.length == length);
        let digest = match others {
            [] => last.file_digest?,
            _ if !is_regular || last.length > length => return None,
            _ => combine(&pieces.iter().map(|piece| piece.digest).collect::<Option<Vec<_>>>()?)?,
        };
        Some(Self { size: pieces.iter().map(|piece| piece.length).sum(), digest, pieces })
    }

    /// Whether the last chunk is full, so that further chunks may have followed it.
    pub(crate) fn may_be_partial(&self) -> bool {
        let (first, last) = self.pieces.first().zip(self.pieces.last()).map_or((0, 0), |(a, b)| (a.length, b.length));
        last.is_power_of_two() && last >= first.max(BLOCK_BYTES as u64)
    }
}

/// The distinct contents at each index. An index gets its chunk from the first of `sources` that has one.
fn variants<'a>(sources: &[&'a [Piece]]) -> BTreeMap<u32, Vec<&'a Piece>> {
    let mut all: BTreeMap<u32, Vec<&Piece>> = BTreeMap::new();
    for source in sources {
        let taken: BTreeSet<u32> = all.keys().copied().collect();
        let mut pieces: Vec<&Piece> = source.iter().filter(|piece| !taken.contains(&piece.index)).collect();
        pieces.sort_by_key(|piece| std::cmp::Reverse((piece.in_tier.is_some(), piece.replicas.len())));
        for piece in pieces {
            let known = all.entry(piece.index).or_default();
            if known.iter().all(|other| other.digest != piece.digest) {
                known.push(piece);
            }
        }
    }
    all
}

/// Finds the chunks of a file with `size` and `digest`.
pub(crate) fn assemble_named(sources: &[&[Piece]], size: u64, digest: Digest) -> Option<Assembly> {
    let variants = variants(sources);
    let count = variants.values().map(Vec::len).fold(1, usize::saturating_mul).min(COMBINATIONS_MAX);
    (0..count).find_map(|mut number| {
        let (mut pieces, mut left) = (Vec::new(), size);
        while left > 0 {
            let choices = variants.get(&u32::try_from(pieces.len()).ok()?)?;
            let piece = *choices.get(number % choices.len())?;
            (number, left) = (number / choices.len(), left.checked_sub(piece.length)?);
            pieces.push(piece.clone());
        }
        Assembly::of(pieces).filter(|found| found.digest == digest)
    })
}

/// Joins the chunks of a version that no file refers to.
pub(crate) fn assemble_unnamed(pieces: &[Piece]) -> Option<Assembly> {
    let only = |(expected, (index, choices)): (u32, (u32, Vec<&Piece>))| match choices.as_slice() {
        [piece] if index == expected => Some((*piece).clone()),
        _ => None,
    };
    Assembly::of((0..).zip(variants(&[pieces])).map(only).collect::<Option<_>>()?)
}

/// Completes the chunks that an update without a name has written with those that it has kept. `bases` are the chunks
/// of the earlier versions, newest first. Nothing proves the result, because an interrupted upload leaves the same
/// traces.
pub(crate) fn assemble_update(own: &[Piece], bases: &[&[Piece]]) -> Option<Assembly> {
    let sources = [&[own], bases].concat();
    let variants = variants(&sources);
    let chunk_bytes = variants.get(&0)?.first()?.length;
    let mut pieces: Vec<Piece> = Vec::new();
    while pieces.last().is_none_or(|last| last.length == chunk_bytes)
        && let Some(choices) = variants.get(&u32::try_from(pieces.len()).ok()?)
    {
        let [piece] = choices.as_slice() else { return None };
        pieces.push((*piece).clone());
    }
    // The digest of a chunk depends on its offset, so the last one cannot come from a version with another chunk size.
    let last = pieces.last()?;
    let mut others = sources.iter().copied().flatten().filter(|it| it.version == last.version && it.index < last.index);
    let fits = others.all(|piece| piece.length == chunk_bytes) && own.iter().map(|it| it.index).max()? <= last.index;
    Assembly::of(pieces).filter(|_| fits)
}

#[cfg(test)]
mod tests {
    use common::digest::ChunkHasher;
    use common::ids::Epoch;

    use super::*;

    const CHUNK: usize = BLOCK_BYTES;
    const NODE: NodeId = NodeId::new(1);

    /// Reports and describes the chunks of `content` at `indices`.
    fn write(strays: &mut Strays, version: u64, content: &[u8], indices: &[u32]) {
        for index in indices.iter().copied() {
            let bytes = content.chunks(CHUNK).nth(index as usize).unwrap();
            let attempt = AttemptId::new(Epoch::new(1), strays.replicas as u64);
            let (replica, version) = (ReplicaId::new(attempt, common::ids::Generation::FIRST), VersionId::new(version));
            strays.add(
                NODE,
                DiskId::new([1; 16]),
                StrayReplica { replica, version, index, length: bytes.len() as u64 },
            );
            let mut hasher = ChunkHasher::new(u64::from(index) * CHUNK as u64);
            hasher.update(bytes);
            for (replica, is_whole) in strays.queries(NODE) {
                let (digest, file_digest) = (hasher.finish(), is_whole.then(|| hasher.finish_single()));
                strays.describe(NODE, replica, Some(Description { digest, file_digest, path_hint: "/a/b".into() }));
            }
        }
    }

    fn named(sources: &[&[Piece]], content: &[u8]) -> Option<Vec<u64>> {
        let found = assemble_named(sources, content.len() as u64, Digest::new(blake3::hash(content).into()))?;
        Some(found.pieces.iter().map(|piece| piece.version.get()).collect())
    }

    #[test]
    fn digest_selects_the_attempts_and_the_kept_chunks_of_a_named_file() {
        let (mut strays, first) = (Strays::default(), vec![1; 2 * CHUNK + 5]);
        let mut second = first.clone();
        second[CHUNK] = 2;
        write(&mut strays, 1, &first, &[0, 1, 2]);
        write(&mut strays, 2, &vec![3; 2 * CHUNK], &[1]);
        write(&mut strays, 2, &second, &[1]);
        write(&mut strays, 3, b"short", &[0]);
        let own = |version| strays.of(VersionId::new(version)).1;
        assert_eq!(named(&[&own(1)], &first), Some(vec![1, 1, 1]));
        assert_eq!((named(&[&own(1)], &second), named(&[&own(2)], &second)), (None, None));
        assert_eq!(named(&[&own(2), &strays.before(VersionId::new(2), "/a/b")], &second), Some(vec![1, 2, 1]));
        assert_eq!((named(&[&own(3)], b"short"), named(&[&own(3)], b"other")), (Some(vec![3]), None));
    }

    #[test]
    fn unnamed_file_needs_one_content_at_every_index() {
        let (mut strays, content) = (Strays::default(), vec![1; 2 * CHUNK + 5]);
        for (version, indices) in [(1, &[0, 1, 2, 1][..]), (2, &[0, 1]), (3, &[0, 2]), (4, &[0, 1, 2])] {
            write(&mut strays, version, &content, indices);
        }
        write(&mut strays, 4, &vec![2; CHUNK], &[0]);
        let found = [1, 2, 3, 4].map(|version| assemble_unnamed(&strays.of(VersionId::new(version)).1));
        assert_eq!(found[0].as_ref().unwrap().digest.bytes(), blake3::hash(&content).as_bytes());
        assert_eq!(found.map(|found| found.map(|it| it.may_be_partial())), [Some(false), Some(true), None, None]);
    }

    #[test]
    fn unnamed_update_is_completed_with_the_chunks_of_its_base() {
        let base = vec![1; 3 * CHUNK + 5];
        let edit = |index: usize| [&base[..index * CHUNK], &[2], &base[index * CHUNK + 1..]].concat();
        let cases: [(&str, Vec<u8>, &[u32], bool); 6] = [
            ("append", vec![1; 4 * CHUNK + 9], &[3, 4], true),
            ("first chunk", edit(0), &[0], true),
            ("middle chunk", edit(1), &[1], true),
            ("truncation", vec![1; CHUNK + 9], &[1], true),
            ("gap after the base", vec![1; 5 * CHUNK + 9], &[5], false),
            ("no readable chunk", base.clone(), &[], false),
        ];
        for (case, content, written, is_found) in cases {
            let mut strays = Strays::default();
            write(&mut strays, 1, &base, &[0, 1, 2, 3]);
            write(&mut strays, 2, &content, written);
            let [kept, own] = [1, 2].map(|version| strays.of(VersionId::new(version)).1);
            let expected = is_found.then(|| Digest::new(blake3::hash(&content).into()));
            assert_eq!(assemble_update(&own, &[&kept]).map(|found| found.digest), expected, "{case}");
        }
    }

    #[test]
    fn newest_versions_are_left_out_as_a_whole_above_the_limit() {
        let (mut strays, content) = (Strays::default(), vec![1; 3 * CHUNK]);
        (1..=6).for_each(|version| write(&mut strays, version, &content, &[0, 1, 2]));
        let sizes: Vec<u64> = strays.after(VersionId::new(0)).map(|(_, size)| size).collect();
        assert_eq!(sizes, [content.len() as u64; 5]);
        assert!(strays.is_truncated() && !strays.waits_for(NODE));
    }
}
