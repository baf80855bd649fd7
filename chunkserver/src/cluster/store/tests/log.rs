//! A log of one member: applies commands to tables in memory, and queries them.

use common::ids::{AttemptId, ClusterUploadSeq, Epoch, NodeId, ReplicaId, VersionId};
use common::lifecycle::{Chunk, Node, Version};
use common::time::ClusterTime;
use proto::cluster_log::v1 as wire;
use raft_server::counter::Counter;
use rusqlite::Connection;
use wire::ReclaimedReply;
use wire::command::Command as C;
use wire::opened_reply::Result as Opened;
use wire::reply::Reply;
use wire::sealed_reply::Result as Sealed;

use crate::cluster::store::apply::{ApplyContext, apply};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{chunk as chunks, drop_order, node, schema, version};

pub(super) struct Log {
    pub(super) connection: Connection,
    pub(super) now: u64,
}

impl Log {
    pub(super) fn new() -> Self {
        let mut connection = consensus::open_in_memory().unwrap();
        let transaction = connection.transaction().unwrap();
        schema::create_latest(&transaction).unwrap();
        schema::check(&transaction).unwrap();
        transaction.commit().unwrap();
        Self { connection, now: 1_000 }
    }

    pub(super) fn apply(&mut self, command: C) -> Reply {
        let transaction = self.connection.transaction().unwrap();
        let at = ApplyContext { tables: &transaction, now: ClusterTime::from_millis(self.now) };
        let reply = apply(at, &wire::Command { command: Some(command) }).unwrap();
        transaction.commit().unwrap();
        reply.reply.unwrap()
    }

    /// Nodes 1 to `count`, each with one disk whose id repeats the node's number.
    pub(super) fn with_nodes(count: u64) -> Self {
        let mut log = Self::new();
        for node in 1..=count {
            log.apply_heartbeat(node, &[node as u8]);
        }
        log
    }

    /// Like [`Log::with_nodes`], with version 1 sealed. Its `attempts` are on the nodes 1 and 2.
    pub(super) fn with_sealed(nodes: u64, attempts: &[u64]) -> Self {
        let mut log = Self::with_nodes(nodes);
        log.open_and_seal(1, attempts);
        log
    }

    /// Applies a heartbeat of `node`. Returns its state.
    pub(super) fn apply_heartbeat(&mut self, node: u64, disks: &[u8]) -> Option<Node> {
        self.apply(C::NodeSeen(wire::NodeSeen {
            node_id: node,
            name: format!("n{node}"),
            control: format!("127.0.0.1:{node}"),
            data: format!("127.0.0.1:{node}"),
            zone: format!("z{node}"),
            host: format!("h{node}"),
            disk_ids: disks.iter().map(|id| vec![*id; 16].into()).collect(),
        }));
        self.node_state(node)
    }

    pub(super) fn move_node(&mut self, node: u64, to: wire::NodeMove) -> Option<Node> {
        let moves = vec![wire::MoveNode { node_id: node, r#move: to.into() }];
        self.apply(C::MoveNodes(wire::MoveNodes { moves }));
        self.node_state(node)
    }

    pub(super) fn declare_dead(&mut self, node: u64) {
        self.move_node(node, wire::NodeMove::Suspect);
        self.move_node(node, wire::NodeMove::Die);
    }

    pub(super) fn node_state(&self, node: u64) -> Option<Node> {
        node::find(&self.connection, NodeId::new(node)).unwrap().map(|row| row.state)
    }

    pub(super) fn open(&mut self, upload: u64) -> ClusterUploadSeq {
        let reply = self.apply(open(upload, 10));
        number(&reply).unwrap_or_else(|| panic!("{reply:?}"))
    }

    /// Opens and seals `upload` with these attempts, on nodes 1 and 2.
    pub(super) fn open_and_seal(&mut self, upload: u64, attempts: &[u64]) -> Reply {
        self.open_and_seal_with(2, upload, attempts.iter().map(|sequence| chunk(*sequence, &[1, 2])).collect())
    }

    pub(super) fn open_and_seal_with(&mut self, copies: u32, upload: u64, chunks: Vec<wire::SealedChunk>) -> Reply {
        let number = self.open(upload);
        self.apply(seal_with_copies(copies, upload, number, chunks))
    }

    pub(super) fn record_outcome(&mut self, upload: u64, published: bool) -> Reply {
        self.apply(C::PublishOutcomes(wire::PublishOutcomes {
            outcomes: vec![wire::Outcome {
                upload_id: upload,
                published,
                refused_code: "E_CONFLICT".to_owned(),
                refused_message: "changed".to_owned(),
                ..wire::Outcome::default()
            }],
            acknowledged: Vec::new(),
        }))
    }

    pub(super) fn release(&mut self, releases: &[(u64, u64)]) -> Reply {
        let releases = releases
            .iter()
            .map(|(sequence, version)| wire::Release { sequence: *sequence, version: *version })
            .collect();
        self.apply(C::ReleaseVersions(wire::ReleaseVersions { releases }))
    }

    pub(super) fn mark(&mut self, version: u64, chunks_max: u32) -> ReclaimedReply {
        self.mark_all(&[version], chunks_max)
    }

    pub(super) fn mark_all(&mut self, versions: &[u64], chunks_max: u32) -> ReclaimedReply {
        self.apply_reclaim(C::MarkVersions(wire::MarkVersions {
            versions: versions.to_vec(),
            chunks_max,
            undo_window_millis: 100,
        }))
    }

    pub(super) fn doom(&mut self, attempts: &[u64]) -> ReclaimedReply {
        self.apply_reclaim(C::DoomChunks(wire::DoomChunks {
            attempts: attempts.iter().map(|sequence| attempt_bytes(*sequence)).collect(),
            drop_delay_millis: 50,
        }))
    }

    /// Refuses `version`, marks its chunks, and dooms `attempts` at the end of the undo window.
    pub(super) fn refuse_and_doom(&mut self, version: u64, attempts: &[u64]) {
        self.record_outcome(version, false);
        self.mark(version, 10);
        self.now += 100;
        self.doom(attempts);
    }

    /// Reports the first generation of these attempts as dropped.
    pub(super) fn report_dropped(&mut self, node: u64, attempts: &[u64]) -> ReclaimedReply {
        self.apply_reclaim(C::ChunksDropped(wire::ChunksDropped {
            node_id: node,
            replicas: attempts.iter().map(|sequence| replica_bytes(*sequence)).collect(),
        }))
    }

    pub(super) fn apply_reclaim(&mut self, command: C) -> ReclaimedReply {
        match self.apply(command) {
            Reply::Reclaimed(done) => done,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn version_state(&self, version: u64) -> Option<Version> {
        version::find(&self.connection, VersionId::new(version)).unwrap().map(|row| row.state)
    }

    pub(super) fn chunk_state(&self, sequence: u64) -> Option<Chunk> {
        chunks::find(&self.connection, attempt(sequence)).unwrap().map(|row| row.state)
    }

    pub(super) fn drop_orders(&self, node: u64) -> Vec<ReplicaId> {
        let now = ClusterTime::from_millis(self.now);
        let topology = ClusterTopology::read(&self.connection).unwrap();
        drop_order::due(&self.connection, NodeId::new(node), Some(&topology), now, 100).unwrap()
    }

    pub(super) fn counter(&self, counter: Counter) -> u64 {
        counter.get(&self.connection).unwrap()
    }
}

/// The number of the upload, if the reply says that it is open.
pub(super) fn number(reply: &Reply) -> Option<ClusterUploadSeq> {
    match reply {
        Reply::Opened(opened) if opened.result() == Opened::Open => Some(ClusterUploadSeq::new(opened.upload_number)),
        _ => None,
    }
}

pub(super) fn not_opened(result: Opened) -> Reply {
    Reply::Opened(wire::OpenedReply { result: result.into(), upload_number: 0 })
}

pub(super) fn sealed(result: Sealed) -> Reply {
    Reply::Sealed(wire::SealedReply { result: result.into(), need: Vec::new() })
}

pub(super) fn need_chunks(chunks: &[u32]) -> Reply {
    Reply::Sealed(wire::SealedReply { result: Sealed::NeedChunks.into(), need: chunks.to_vec() })
}

pub(super) fn abandoned(uploads: &[u64]) -> Reply {
    Reply::Abandoned(wire::AbandonedReply { upload_ids: uploads.to_vec() })
}

pub(super) fn open(upload: u64, open_max: u64) -> C {
    C::OpenUpload(wire::OpenUpload { upload_id: upload, chunk_bytes: 4096, open_max, upload_number: None })
}

pub(super) fn attempt(sequence: u64) -> AttemptId {
    AttemptId::new(Epoch::new(1), sequence)
}

pub(super) fn attempt_bytes(sequence: u64) -> prost::bytes::Bytes {
    attempt(sequence).to_bytes().to_vec().into()
}

/// The first-generation replica, which an upload writes.
pub(super) fn replica(sequence: u64) -> ReplicaId {
    ReplicaId::first(attempt(sequence))
}

pub(super) fn replica_bytes(sequence: u64) -> prost::bytes::Bytes {
    replica(sequence).to_bytes().to_vec().into()
}

pub(super) fn chunk(sequence: u64, nodes: &[u64]) -> wire::SealedChunk {
    wire::SealedChunk {
        attempt: attempt_bytes(sequence),
        length: 10,
        digest: vec![sequence as u8; 32].into(),
        copies: nodes.iter().map(|node| wire::Copy { node_id: *node, disk_id: vec![*node as u8; 16].into() }).collect(),
    }
}

pub(super) fn seal(upload: u64, number: ClusterUploadSeq, chunks: Vec<wire::SealedChunk>) -> C {
    seal_with_copies(2, upload, number, chunks)
}

pub(super) fn seal_with_copies(
    copies: u32,
    upload: u64,
    number: ClusterUploadSeq,
    chunks: Vec<wire::SealedChunk>,
) -> C {
    C::Seal(wire::Seal {
        upload_id: upload,
        upload_number: number.get(),
        size: 10 * chunks.len() as u64,
        digest: vec![1; 32].into(),
        modified_wall_millis: 77,
        chunks,
        chunk_bytes: None,
        copies,
    })
}

pub(super) fn abandon(uploads: &[u64], silent_since_millis: Option<u64>) -> C {
    C::AbandonUploads(wire::AbandonUploads { upload_ids: uploads.to_vec(), silent_since_millis })
}
