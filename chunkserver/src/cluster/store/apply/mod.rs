//! The commands of a cluster's log and their dispatch. Each command with more than one SQL statement has its own file.
//!
//! Invariant: every command is idempotent, and ignores changes that the current state does not allow. An SQLite error
//! stops the member, because its state may have diverged from the others.
//!
//! | command | file | transitions |
//! |---|---|---|
//! | ReserveNumbers, TouchUploads, AbandonsReported | `../upload` | |
//! | OpenUpload, AbandonUploads | `open_upload` `abandon_uploads` | -> upload open; upload.abandoned |
//! | Seal | `seal` | upload.sealed, replica.stored |
//! | PublishOutcomes | `publish_outcomes` | version.published, version.refused |
//! | ReleaseVersions | `release_versions` | version.released |
//! | MarkVersions | `mark_versions` | chunk.marked |
//! | DoomChunks | `doom_chunks` | chunk.doomed, chunk.spared, replica.leaving |
//! | ChunksDropped | `chunks_dropped` | replica.tombstoned, chunk.dropped, version.gone |
//! | ForgetUploads | `forget_uploads` | deletes rows of uploads that ended long ago |
//! | NodeSeen, MoveNodes | `node_seen` `move_nodes` | all node transitions |
//! | SuspectReplicas | `suspect_replicas` | replica.suspected |
//! | BeginCopies, EndCopies | `begin_copies` `end_copies` | -> replica writing; replica.stored, replica.leaving |
//! | DropSurplus | `drop_surplus` | replica.leaving |
//! | ForgetReplicas | `forget_replicas` | deletes rows of lost replicas; chunk.dropped, version.gone |
//! | DrainDisk | `../disk` | |
//! | BindNamesGroup | `../names_group` | |
//! | FollowNames, ConfirmRecovery, ReopenRecovery | `../recovery` | |
//! | AdoptReplicas | `adopt_replicas` | -> replica stored |
//! | RebuildVersion | `rebuild_version` | -> version published, replica stored |
//! | PlaceStore | `../kv_placement` | |
//! | Tier | `tier_step` | replica.leaving |
//! | ConvertChunks | `convert_chunks` | replica.leaving; chunk.doomed for fragments |
//! | RotateKeys, HoldReclaim, SetRepair | `rotate_keys` `../node` `../counter` | |

use common::ids::NodeId;
use proto::cluster_log::v1 as log;
use proto::cluster_log::v1::command::Command as C;
use proto::cluster_log::v1::reply::Reply;
use raft_server::row::unreadable;

use super::{counter, disk, kv_placement, names_group, node, recovery, upload};

mod context;

mod abandon_uploads;
mod adopt_replicas;
mod begin_copies;
mod chunk_replicas;
mod chunks_dropped;
mod convert_chunks;
mod doom_chunks;
mod drop_surplus;
mod end_copies;
mod forget_replicas;
mod forget_uploads;
mod mark_versions;
mod move_nodes;
mod node_seen;
mod open_upload;
mod publish_outcomes;
mod rebuild_version;
mod release_versions;
mod rotate_keys;
mod seal;
mod suspect_replicas;
mod tier_step;

pub(crate) use context::ApplyContext;
pub(crate) use convert_chunks::may_release_fragments;
pub(crate) use forget_replicas::is_unneeded;
pub(crate) use move_nodes::event_of;
pub(crate) use tier_step::may_release;

/// Applies `command`.
/// Errors: an SQLite error, or a command from a newer build. In both cases the member must stop. Any other problem with
/// a command is reported in the reply.
pub(crate) fn apply(at: ApplyContext<'_>, command: &log::Command) -> rusqlite::Result<log::Reply> {
    let Some(command) = &command.command else {
        return Err(unreadable("the cluster's log contains a command from a newer build: upgrade this member"));
    };
    let reply = match command {
        C::ReserveNumbers(it) => Reply::Numbers(upload::reserve(at.tables, it.count)?),
        C::OpenUpload(it) => Reply::Opened(open_upload::apply(at, it)?),
        C::TouchUploads(it) => done(upload::touch(at.tables, it, at.now)?),
        C::Seal(it) => Reply::Sealed(seal::apply(at, it)?),
        C::AbandonUploads(it) => Reply::Abandoned(abandon_uploads::apply(at, it)?),
        C::AbandonsReported(it) => done(upload::mark_abandons_reported(at.tables, &it.upload_ids)?),
        C::ForgetUploads(it) => Reply::Rows(forget_uploads::apply(at, it)?),
        C::PublishOutcomes(it) => Reply::Contradictions(publish_outcomes::apply(at, it)?),
        C::ReleaseVersions(it) => Reply::Released(release_versions::apply(at, it)?),
        C::MarkVersions(it) => Reply::Reclaimed(mark_versions::apply(at, it)?),
        C::DoomChunks(it) => Reply::Reclaimed(doom_chunks::apply(at, it)?),
        C::ChunksDropped(it) => Reply::Reclaimed(chunks_dropped::apply(at, it)?),
        C::HoldReclaim(it) => done(node::hold_reclaim(at.tables, NodeId::new(it.node_id))?),
        C::NodeSeen(it) => done(node_seen::apply(at, it)?),
        C::MoveNodes(it) => done(move_nodes::apply(at, it)?),
        C::DrainDisk(it) => done(disk::order_drain(at.tables, it)?),
        C::SuspectReplicas(it) => Reply::Rows(suspect_replicas::apply(at, it)?),
        C::BeginCopies(it) => Reply::Copies(begin_copies::apply(at, it)?),
        C::EndCopies(it) => done(end_copies::apply(at, it)?),
        C::DropSurplus(it) => Reply::Rows(drop_surplus::apply(at, it)?),
        C::ForgetReplicas(it) => Reply::Reclaimed(forget_replicas::apply(at, it)?),
        C::SetRepair(it) => done(counter::set_repair(at.tables, it, at.now)?),
        C::BindNamesGroup(it) => done(names_group::bind(at.tables, it)?),
        C::FollowNames(it) => done(recovery::follow_names_timeline(at.tables, it)?),
        C::AdoptReplicas(it) => done(adopt_replicas::apply(at, it)?),
        C::ConfirmRecovery(it) => done(recovery::confirm(at.tables, it)?),
        C::ReopenRecovery(_) => done(raft_server::recovery::require_confirmation(at.tables)?),
        C::RebuildVersion(it) => Reply::Rows(rebuild_version::apply(at, it)?.into()),
        C::PlaceStore(it) => done(kv_placement::put(at.tables, it)?),
        C::Tier(it) => tier_step::apply(at, it)?,
        C::ConvertChunks(it) => done(convert_chunks::apply(at, it)?),
        C::RotateKeys(it) => done(rotate_keys::apply(at, it)?),
    };
    Ok(log::Reply { reply: Some(reply) })
}

const fn done((): ()) -> Reply {
    Reply::Done(log::Done {})
}
