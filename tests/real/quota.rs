//! A hostile client with a small quota stores as much as it can, in several ways, while a normal user uploads. Disk use
//! never exceeds the bound in `docs/reference/limits.md`, and the space is freed within the documented time (P8, P10).

use std::sync::Arc;

use common::digest::ChunkHasher;
use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::Network;
use common::random::Random;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, Ran, Shape, eventually, until};
use proto::bulk::blocks;
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::error::Error;
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::PutBegin;
use proto::files::v1 as files;
use proto::files::v1::files_client::FilesClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;

use crate::rights::callers::Caller;
use crate::rights::calls::{PASSWORD, hello, login, open};
use crate::settings::SMALL_ALLOWANCE;

const MIB: u64 = 1 << 20;
const QUOTA: u64 = 4 * MIB;
/// Twice the quota, plus [`SMALL_ALLOWANCE`], all stored on two nodes.
const HOSTILE_BYTES_MAX: u64 = 2 * (2 * QUOTA + 8 * MIB);
/// Without enforcement, each round would store twice the quota on two nodes.
const ROUNDS: u64 = 8;
const NORMAL_BYTES: u64 = MIB / 4;
/// Headers, journals and checkpoints.
const OVERHEAD: u64 = 4 * MIB;

/// Timings that make cleanup finish in seconds. Inventories are delayed, so cleanup relies on drop orders alone.
const TIMINGS: [(&str, &str); 6] = [
    ("DBFS__CHUNKSERVER__TIMINGS__INVENTORY_DELAY", "2h"),
    ("DBFS__CHUNKSERVER__TIMINGS__GRANT_LIFETIME", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__DROP_DELAY", "4s"),
    ("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "1s"),
    ("DBFS__CHUNKSERVER__TIMINGS__RECLAIM_PERIOD", "200ms"),
    ("DBFS__CHUNKSERVER__TIMINGS__UPLOAD_SILENCE_MAX", "15s"),
];

struct HostileClient {
    user: Caller,
    names: NamesClient,
    files: FilesClient,
    /// Cluster time of the names group.
    time: u64,
    content: Vec<u8>,
}

impl HostileClient {
    async fn new(installation: &Installation) -> Self {
        let add = ["user", "add", "--quota", "4MiB", "mallory"];
        Ran::of(installation.command().env("DBFS_NEW_PASSWORD", PASSWORD).args(add)).ok();
        let leader = installation.find(&installation.leader_of("alpha"));
        let mut user = Caller::client(installation, "mallory", &[]);
        let supernode = &installation.processes[0].control;
        let mut names = NamesClient::new(user.channel(supernode, &Role::Supernode));
        let time = names.hello(hello()).await.unwrap().into_inner().names_time_millis;
        user.token = names.login(login("mallory", PASSWORD)).await.unwrap().into_inner().token;
        let files = user.channel(&leader.control, &Role::Chunkserver("alpha".to_owned()));
        let content = (0..QUOTA).map(|at| (at % 251) as u8).collect();
        Self { files: FilesClient::new(files), user, names, time, content }
    }

    /// Opens an upload of unknown length.
    async fn open(&mut self) -> names::UploadSession {
        let random = Random::system();
        let request = open(self.time, &format!("/mallory/{}", random.number()), random.bytes());
        self.names.open_upload(self.user.request(request)).await.unwrap().into_inner()
    }

    /// Stores the first chunk of an upload, even if it is already stored.
    async fn store(&mut self, upload: &names::UploadSession) -> Option<files::ChunkReceipt> {
        let request = files::PlanChunksRequest {
            ticket: upload.ticket.clone(),
            upload_id: upload.upload_id,
            chunks: vec![files::ChunkRequest::default()],
            ..Default::default()
        };
        let plan = self.files.plan_chunks(request).await.ok()?.into_inner().plans.remove(0);
        self.put(upload, plan).await.ok()
    }

    async fn put(&self, upload: &names::UploadSession, plan: files::ChunkPlan) -> Result<files::ChunkReceipt, Error> {
        let cluster = ClusterId::try_from(upload.cluster.as_ref().unwrap().cluster_id.as_ref()).unwrap();
        let tls = Arc::clone(&self.user.bulk);
        let dialer = Dialer::new(Network::tcp(None), tls, "alpha", cluster, None, Clock::real()).unwrap();
        let primary = plan.primary.unwrap();
        let target = Target { node: NodeId::new(primary.node_id), address: primary.data };
        let mut connection = dialer.connect(&target).await?;
        let attempt = AttemptId::try_from(plan.attempt.as_ref()).unwrap();
        let mut writing = connection.put(&PutBegin {
            grant: plan.grant.to_vec(),
            delegate_grant: plan.delegate_grant.to_vec(),
            attempt,
            length_hint: None,
            path_hint: String::new(),
            trace: None,
        })?;
        let mut block = 0;
        for data in self.content.chunks(DATA_BYTES_MAX) {
            let checksums = blocks::checksums(attempt, block, data);
            block += checksums.len() as u32;
            writing.send(data, &checksums).await?;
        }
        let mut hasher = ChunkHasher::new(0);
        hasher.update(&self.content);
        Ok(files::ChunkReceipt::from(&writing.finish(hasher.finish()).await?))
    }

    async fn seal(&mut self, upload: &names::UploadSession, receipt: files::ChunkReceipt) {
        let request = files::SealRequest {
            ticket: upload.ticket.clone(),
            upload_id: upload.upload_id,
            size: receipt.length,
            receipts: vec![receipt],
            digest: blake3::hash(&self.content).as_bytes().to_vec().into(),
            wait_millis: 10_000,
            kept: None,
        };
        let _ = self.files.seal(request).await;
    }

    /// Permanently deletes all files of the user.
    async fn delete(&mut self) {
        let list = names::ListRequest { path: "/mallory".to_owned(), ..names::ListRequest::default() };
        let listed = self.names.list(self.user.request(list)).await.unwrap().into_inner();
        for entry in listed.entries {
            let path = entry.path;
            let delete = names::DeleteRequest { path, permanent: true, ..names::DeleteRequest::default() };
            self.names.delete(self.user.request(delete)).await.unwrap();
        }
    }
}

/// The hostile client's strategy.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Strategy {
    /// Stores one chunk repeatedly, and never seals or aborts.
    NeverEnds,
    /// Aborts each upload after storing its chunk.
    Aborts,
    /// Seals, publishes and deletes a file. Stores the file's chunk twice, so that one attempt stays unused.
    PublishesAndDeletes,
    /// Opens several uploads at once and seals them. Only one fits in the quota, so the others are refused at
    /// publication.
    IsRefused,
}

async fn run_strategy(hostile: &mut HostileClient, strategy: Strategy, round: u64, opened: &names::UploadSession) {
    let upload = match strategy {
        Strategy::NeverEnds | Strategy::IsRefused => opened.clone(),
        Strategy::Aborts | Strategy::PublishesAndDeletes => hostile.open().await,
    };
    if round == 0 {
        // The quota charge of the previous strategy is released shortly after its bytes are freed.
        eventually("the quota charge to be released", async || hostile.store(&upload).await).await;
    } else {
        hostile.store(&upload).await;
    }
    let stored = hostile.store(&upload).await;
    match (strategy, stored) {
        (Strategy::Aborts, _) => {
            let abort = names::AbortUploadRequest { upload_id: upload.upload_id };
            hostile.names.abort_upload(hostile.user.request(abort)).await.unwrap();
        }
        (Strategy::PublishesAndDeletes | Strategy::IsRefused, Some(receipt)) => {
            hostile.seal(&upload, receipt).await;
            if strategy == Strategy::PublishesAndDeletes {
                hostile.delete().await;
            }
        }
        _ => {}
    }
}

fn used_bytes(installation: &Installation) -> u64 {
    until("the space in use", || installation.status()?["clusters"][0]["load"]["used_bytes"].as_u64())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn quota_limits_disk_usage() {
    let shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };
    let installation = Arc::new(Installation::start_with(shape, &[&TIMINGS, SMALL_ALLOWANCE].concat()));
    let mut hostile = HostileClient::new(&installation).await;
    installation.generate(NORMAL_BYTES, 1);
    let source = installation.source();
    let mut expected = used_bytes(&installation) + OVERHEAD;

    for strategy in [Strategy::Aborts, Strategy::PublishesAndDeletes, Strategy::IsRefused, Strategy::NeverEnds] {
        let mut opened = Vec::new();
        for _ in 0..if strategy == Strategy::IsRefused { ROUNDS } else { 1 } {
            opened.push(hostile.open().await);
        }
        let mut most = 0;
        for round in 0..ROUNDS {
            let (here, source) = (Arc::clone(&installation), source.clone());
            let normal = tokio::task::spawn_blocking(move || {
                here.run(["upload", &source, &format!("/admin/{strategy:?}{round}")]).ok();
                used_bytes(&here)
            });
            let upload = &opened[round as usize % opened.len()];
            let ((), used) = tokio::join!(run_strategy(&mut hostile, strategy, round, upload), normal);
            most = most.max(used.unwrap());
        }
        expected += ROUNDS * 2 * NORMAL_BYTES;
        // Usage figures arrive with heartbeats, so wait for a few more heartbeats to see the final figures.
        let reports = || installation.metric_with("supernode-1", "dbfs_requests_total", "Heartbeat");
        let before = reports();
        until("three more reports of the cluster", || {
            most = most.max(used_bytes(&installation));
            reports() >= before + 3.0
        });
        // On a busy machine a normal upload may be retried, and its first attempts remain for a while.
        let bound = expected + HOSTILE_BYTES_MAX + ROUNDS * 2 * NORMAL_BYTES;
        assert!(most <= bound, "{strategy:?}: {} MiB", (most - expected) / MIB);
        assert!(most > expected, "{strategy:?}: the hostile client stored nothing");
        hostile.delete().await;
        until(&format!("the space used by {strategy:?} to be freed"), || used_bytes(&installation) <= expected);
    }
}
