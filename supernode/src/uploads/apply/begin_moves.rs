//! Opens uploads that move the content of the oldest inline files to a cluster
//! (`docs/internals/decisions.md#inline-files`).
//!
//! A move is an ordinary upload without a user. It is ended, reported and reclaimed like any other upload, and only its
//! publication differs (`finish_move.rs`). The names group keeps the content until the move is published.
//!
//! A move that is unfinished after 10 s is aborted and retried. Clusters with reduced durability receive no files.
//! Empty files stay inline, and files never move back. If a file's turn comes at a cluster outside its bucket's place,
//! its move gets no session, so that the next cluster in the place retries it.
//!
//! The cluster fetches the content. To push it, the supernodes would need a data-plane client.

use std::time::Duration;

use common::ids::VersionId;
use common::lifecycle::Session as State;
use consensus::{FeatureLevel, SpaceUse};
use proto::names_log::v1 as log;
use proto::names_log::v1::reply::Body as Reply;

use super::open_upload::open_internal;
use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket;
use crate::model::clusters::cluster::Cluster;
use crate::model::clusters::{place, policy};
use crate::model::command::{ApplyResult, Declaration, Effects, LogCommand};
use crate::model::counter;
use crate::model::fields::cluster;
use crate::model::uploads::moves::{self, UnfinishedMove};
use crate::model::uploads::session::{self, End};
use crate::model::versions::{content, version};

/// Maximum number of moves that one command begins.
const MOVES_PER_COMMAND_MAX: usize = 64;
/// Maximum number of unfinished moves. At this limit, failed moves are retried but no new ones begin.
const UNFINISHED_MAX: usize = 1024;
/// Maximum number of content rows that one command reads. Empty files count toward the limit, but are not moved.
const ROWS_PER_COMMAND_MAX: u32 = 1000;
/// The minimum number of copies of a moved file, even in a bucket with replication factor 1. The inline file had at
/// least two copies when the names group acknowledged it, and a move must keep that guarantee.
const COPIES_MIN: u32 = 2;

impl LogCommand for log::BeginMoves {
    fn declare(&self) -> Declaration<'_> {
        let Self { cluster_id: _, kept_bytes_max: _, lease_millis: _ } = self;
        // A move adds a few rows, and then frees those of its content.
        Declaration::without_record(FeatureLevel::FIRST, SpaceUse::Concludes, [], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let cluster = cluster(at, &self.cluster_id)?;
        if cluster.retired {
            return Err(Refusal::retired(&cluster.name).into());
        }
        let mut excess = counter::INLINE_BYTES.get(at.tables)?.saturating_sub(self.kept_bytes_max);
        let unfinished = moves::unfinished(at.tables, UNFINISHED_MAX)?;
        let mut room = UNFINISHED_MAX.saturating_sub(unfinished.len());
        let mut begun = Vec::new();
        for earlier in unfinished {
            if excess == 0 || begun.len() == MOVES_PER_COMMAND_MAX {
                return Ok(Reply::Moves(log::Moves { moves: begun }));
            }
            if !is_in_place(at, &cluster, earlier.version)? {
                continue;
            }
            // Skip a file if the cluster policy of its bucket cannot be met. The move would be refused again, and must
            // not block the files of other buckets.
            if let Some(file) = version::by_id(at.tables, earlier.version)?
                && policy::find_obstacle(at.tables, file.bucket, policy::of(at.tables, file.bucket)?)?.is_some()
            {
                continue;
            }
            excess = excess.saturating_sub(earlier.size_bytes);
            if abort_if_overdue(at, earlier, Duration::from_millis(self.lease_millis))? {
                begun.push(begin(at, &cluster, earlier.version)?);
            }
        }
        let mut reached = VersionId::new(counter::MOVED_UP_TO.get(at.tables)?);
        for (version, size_bytes) in content::sizes_after(at.tables, reached, ROWS_PER_COMMAND_MAX)? {
            if excess == 0 || room == 0 || begun.len() == MOVES_PER_COMMAND_MAX {
                break;
            }
            reached = version;
            if size_bytes > 0 {
                (excess, room) = (excess.saturating_sub(size_bytes), room - 1);
                if is_in_place(at, &cluster, version)? {
                    begun.push(begin(at, &cluster, version)?);
                } else {
                    moves::begin(at.tables, version, counter::next_upload_id(at.tables)?)?;
                }
            }
        }
        counter::MOVED_UP_TO.raise(at.tables, reached.get())?;
        Ok(Reply::Moves(log::Moves { moves: begun }))
    }
}

/// Whether the bucket of the version `id` allows `cluster`.
fn is_in_place(at: ApplyContext<'_>, cluster: &Cluster, id: VersionId) -> rusqlite::Result<bool> {
    let Some(file) = version::by_id(at.tables, id)? else { return Ok(true) };
    Ok(place::of(at.tables, file.bucket)?.allows(&cluster.name, &cluster.site))
}

/// Aborts the upload of a move if it has been open for `lease`. Returns true if the upload was aborted or had already
/// ended.
fn abort_if_overdue(at: ApplyContext<'_>, earlier: UnfinishedMove, lease: Duration) -> rusqlite::Result<bool> {
    match session::by_id(at.tables, earlier.upload)?.filter(|session| session.state == State::Open) {
        Some(open) if at.now < open.opened + lease => Ok(false),
        Some(late) => session::end(at.tables, &late, &End::Aborted { recorded: false }, at.now).map(|()| true),
        None => Ok(true),
    }
}

fn begin(at: ApplyContext<'_>, cluster: &Cluster, version: VersionId) -> rusqlite::Result<log::Move> {
    let id = open_internal(at, cluster)?;
    moves::begin(at.tables, version, id)?;
    let copies = bucket::copies_of(at.tables, version)?.max(COPIES_MIN);
    Ok(log::Move { upload_id: id.get(), version: version.get(), copies })
}
