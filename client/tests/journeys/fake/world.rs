//! The shared state of the fake servers: names and files, scripted faults, and a record of calls.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::error::Kind;
use common::ids::{AttemptId, Digest, Epoch};
use common::time::Clock;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use proto::bulk::receipt::Receipt;
use proto::error::RpcError;
use proto::files::v1::GetManifestReply;
use proto::names::v1 as names;
use proto::{IDEMPOTENCY_BORN_HEADER, IDEMPOTENCY_KEY_HEADER};
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

use super::accounts::Account;
use super::data::Node;
use crate::{CHUNK, until};

pub(crate) type Answer<T> = Result<Response<T>, Status>;

/// The methods of a service that the fake refuses, as `async_trait` would expand them.
macro_rules! refused {
    ($($call:ident($request:ty) -> $reply:ty;)*) => {$(
        fn $call<'a, 'call>(&'a self, _: Request<$request>) -> futures::future::BoxFuture<'call, Answer<$reply>>
        where
            'a: 'call,
            Self: 'call,
        {
            Box::pin(async { Err(tonic::Status::unimplemented("")) })
        }
    )*};
}
pub(crate) use refused;

#[derive(Default)]
pub(crate) struct World {
    state: Mutex<State>,
    pub(crate) nodes: OnceLock<Vec<Arc<Node>>>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The protocol version that the supernodes speak.
    pub(crate) protocol_version: u32,
    pub(crate) feature_level: u32,
    pub(crate) supernodes: Vec<String>,
    pub(crate) names_leader: usize,
    /// The number of upcoming supernode replies that will contain outdated control addresses of the cluster.
    pub(crate) old_addresses: u32,
    /// The control addresses of the cluster's nodes. `data` has their data addresses.
    pub(crate) members: Vec<String>,
    pub(crate) data: Vec<String>,
    pub(crate) cluster_leader: usize,
    /// The code of every chunk. The first nodes hold its fragments, and the next one decodes.
    pub(crate) code: Option<proto::erasure::Code>,
    /// The bytes of the cluster's id.
    pub(crate) cluster: [u8; 16],
    /// The clusters that `resolve` returns; `None` means only the fake's own cluster.
    pub(crate) holders: Option<Vec<names::ClusterLocation>>,
    /// The cluster policy of every bucket. With synchronous replication, open uploads are reported as replicating.
    pub(crate) cluster_policy: Option<names::ClusterPolicy>,
    pub(crate) chunk_bytes: u64,
    /// Whether an upload may keep chunks of another version.
    pub(crate) shares_chunks: bool,
    pub(crate) uploads: BTreeMap<u64, Upload>,
    pub(crate) files: BTreeMap<String, Version>,
    pub(crate) patched: Option<super::patches::PatchedFile>,
    pub(crate) directories: Vec<String>,
    /// The number of files in `/me/many`, which are generated when they are listed.
    pub(crate) many: u64,
    /// The metadata of files and directories, by path.
    pub(crate) metadata: BTreeMap<String, HashMap<String, String>>,
    /// The ids, paths and versions of deleted files, the oldest first.
    pub(crate) trash: Vec<(u64, String, Version)>,
    /// Why the items of the trash are held; empty if they are not.
    pub(crate) trash_hold: String,
    pub(crate) next_attempt: u64,
    /// The node that stores the second copy of an attempt, as planned.
    pub(crate) delegates: BTreeMap<AttemptId, u64>,
    /// The planned length of each attempt, if the client gave one.
    pub(crate) lengths: BTreeMap<AttemptId, u64>,
    pub(crate) copies: usize,
    /// One entry per upcoming seal: the nodes that lose all their chunks just before that seal.
    pub(crate) wipe_before_seal: VecDeque<Vec<usize>>,
    /// How many times the client must ask for a sealed upload's outcome before the upload is published.
    pub(crate) publish_after_asked: u32,
    /// How many upload sessions marked `repeatable` are lost just before publication.
    pub(crate) sessions_lost: u32,
    /// Grants with a lower number are refused as expired.
    pub(crate) grants_valid_from: u64,
    pub(crate) grant_number: u64,
    pub(crate) grant_life: Duration,
    /// The supernodes store files up to this size inline.
    pub(crate) inline_file_bytes_max: u64,
    /// Whether an abort request is answered but leaves the upload open.
    pub(crate) aborts_in_vain: bool,
    /// The lifetime of tickets.
    pub(crate) ticket_life: Duration,
    /// Whether a request for an old version returns the current one.
    pub(crate) forgets_versions: bool,
    /// A function that alters every manifest reply.
    pub(crate) manifest_lie: Option<fn(&mut GetManifestReply)>,
    /// The grants of the copies that clients reported as unreadable.
    pub(crate) reported: Vec<bytes::Bytes>,
    pub(crate) accounts: Vec<Account>,
    /// The caller's rights at every path; `None` if the supernodes refuse to report them.
    pub(crate) rights: Option<proto::rights::Rights>,
    /// The requests that configured a bucket.
    pub(crate) bucket_changes: Vec<proto::buckets::v1::ConfigureBucketRequest>,
    /// Whether each rename allowed the replacement of a file.
    pub(crate) renames: Vec<bool>,
    /// The encoded replies to mutating calls, by idempotency key.
    pub(crate) answered: BTreeMap<String, Vec<u8>>,
    /// The refusals of the next small files, one for each.
    pub(crate) file_refusals: VecDeque<RpcError>,
    script: BTreeMap<&'static str, VecDeque<Fault>>,
    pub(super) allows_unused_faults: bool,
    pub(crate) calls: Vec<&'static str>,
    /// The `plan chunks` requests in the order of arrival.
    pub(crate) plan_requests: Vec<proto::files::v1::PlanChunksRequest>,
}

#[derive(Clone)]
pub(crate) struct Upload {
    pub(crate) key: Vec<u8>,
    pub(crate) path: String,
    pub(crate) condition: names::Condition,
    pub(crate) metadata: HashMap<String, String>,
    pub(crate) purpose: Option<Box<proto::objects::v1::UploadPurpose>>,
    pub(crate) state: names::UploadState,
    pub(crate) refused: (String, String),
    /// Whether the client can send everything again.
    pub(crate) repeatable: bool,
    pub(crate) version: Option<Version>,
}

#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) version: u64,
    pub(crate) size: u64,
    pub(crate) digest: Digest,
    pub(crate) receipts: Vec<Receipt>,
    /// The whole content, if the supernodes store it inline.
    pub(crate) content: Option<bytes::Bytes>,
}

/// A fault in one call.
#[derive(Clone)]
pub(crate) enum Fault {
    /// The call is applied, but the answer is lost.
    LoseAnswer,
    /// The call is not applied, and this error is returned.
    Refuse(RpcError),
    /// The call is not applied, and the answer is delayed by this time.
    Silence(Duration),
    /// This function runs, and then the call is applied.
    Before(Arc<dyn Fn() + Send + Sync>),
}

impl World {
    pub(super) fn new() -> Self {
        let state = State {
            protocol_version: proto::PROTOCOL_VERSION,
            feature_level: proto::release::PREVIOUS_NAMES_LEVEL,
            cluster: [7; 16],
            chunk_bytes: CHUNK as u64,
            directories: vec!["/me".to_owned()],
            next_attempt: 1,
            copies: 2,
            grant_number: 1,
            grant_life: Duration::from_secs(60),
            ticket_life: Duration::from_secs(60),
            accounts: vec![Account::me()],
            ..State::default()
        };
        Self { state: Mutex::new(state), nodes: OnceLock::new() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds a fault for the next call of this name. Several faults form a queue.
    pub(crate) fn inject(&self, call: &'static str, fault: Fault) {
        self.state().script.entry(call).or_default().push_back(fault);
    }

    /// Refuses the next call of this name.
    pub(crate) fn refuse(&self, call: &'static str, kind: Kind, code: &'static str) {
        self.inject(call, Fault::Refuse(RpcError::new(kind, code, "as the test asked")));
    }

    /// Waits until `call` has arrived `times` times.
    pub(crate) async fn wait_for(&self, call: &str, times: usize) {
        until(|| self.count(call) >= times).await;
    }

    /// The names of the queues that still hold a fault.
    pub(super) fn unused_faults(&self) -> Vec<String> {
        let nodes = self.nodes.get().unwrap().iter().filter(|node| !node.put_faults.lock().is_empty());
        let mut unused: Vec<String> = nodes.map(|node| format!("put at node {}", node.number)).collect();
        let state = self.state();
        unused.extend(state.script.iter().filter(|(_, queue)| !queue.is_empty()).map(|(call, _)| (*call).to_owned()));
        unused.extend(state.wipe_before_seal.iter().map(|nodes| format!("wipe of {nodes:?} before a seal")));
        unused
    }

    /// How often `call` arrived.
    pub(crate) fn count(&self, call: &str) -> usize {
        self.state().calls.iter().filter(|seen| **seen == call).count()
    }

    /// Records `call`. Injects the next fault queued for it, or else runs `work`.
    pub(crate) async fn answer<T>(
        &self,
        call: &'static str,
        work: impl FnOnce(&mut State) -> Result<T, RpcError>,
    ) -> Answer<T> {
        let fault = {
            let mut state = self.state();
            state.calls.push(call);
            state.script.get_mut(call).and_then(VecDeque::pop_front)
        };
        match fault {
            None => Ok(Response::new(work(&mut self.state())?)),
            Some(Fault::Before(run)) => {
                run();
                Ok(Response::new(work(&mut self.state())?))
            }
            Some(Fault::LoseAnswer) => {
                // The answer is lost, even if `work` fails.
                let _ = work(&mut self.state());
                Err(Status::unavailable("the connection broke"))
            }
            Some(Fault::Refuse(error)) => Err(error.into()),
            Some(Fault::Silence(span)) => {
                Clock::real().sleep(span).await;
                Err(Status::unavailable("too late"))
            }
        }
    }
}

pub(crate) fn not_found(what: &str) -> RpcError {
    RpcError::new(Kind::NotFound, "E_NOT_FOUND", format!("{what} does not exist"))
}

/// Returns the idempotency key of a mutating call. Panics if the call has no key.
pub(crate) fn idempotency_key(call: &str, metadata: &MetadataMap) -> String {
    let text = |name| Some(metadata.get(name)?.to_str().unwrap().to_owned());
    let born: Option<u64> = text(IDEMPOTENCY_BORN_HEADER).map(|born| born.parse().unwrap());
    assert!(born.is_some_and(|born| born >= 5_000), "{call}: key creation time {born:?} is missing or too early");
    text(IDEMPOTENCY_KEY_HEADER).unwrap_or_else(|| panic!("{call} carries no key"))
}

impl State {
    /// Returns the stored reply for `key`, or runs `work` if there is none.
    pub(crate) fn deduplicate<T: Message + Default>(
        &mut self,
        key: Option<String>,
        work: impl FnOnce(&mut State) -> Result<T, RpcError>,
    ) -> Result<T, RpcError> {
        if let Some(before) = key.as_ref().and_then(|key| self.answered.get(key)) {
            return Ok(T::decode(before.as_slice()).unwrap());
        }
        let answer = work(self)?;
        self.answered.extend(key.map(|key| (key, answer.encode_to_vec())));
        Ok(answer)
    }

    /// The file at `path` in its current version, or in `version`.
    pub(crate) fn entry_of(&self, path: &str, version: Option<u64>) -> Result<names::Entry, RpcError> {
        let Some(version) = version.filter(|_| !self.forgets_versions) else {
            return self.entry(path);
        };
        let found = self.version(version).ok_or_else(|| not_found("the version"))?;
        Ok(found.entry(path))
    }

    /// A published version, even if it was replaced since.
    pub(crate) fn version(&self, version: u64) -> Option<&Version> {
        let uploads = self.uploads.get(&version).and_then(|upload| upload.version.as_ref());
        let mut files = self.files.values();
        files.find(|file| file.version == version).or(uploads)
    }

    pub(crate) fn new_attempt(&mut self) -> AttemptId {
        self.next_attempt += 1;
        AttemptId::new(Epoch::new(3), self.next_attempt)
    }

    pub(crate) fn new_grant(&mut self) -> Vec<u8> {
        self.grant_number += 1;
        self.grant_number.to_be_bytes().to_vec()
    }

    pub(crate) fn location(&mut self) -> names::ClusterLocation {
        let is_old = self.old_addresses > 0;
        self.old_addresses = self.old_addresses.saturating_sub(1);
        let members = self.members.iter().zip(&self.data).enumerate();
        names::ClusterLocation {
            cluster_id: self.cluster.to_vec().into(),
            name: super::CLUSTER_NAME.to_owned(),
            generation: 1,
            members: members
                .map(|(at, (control, data))| names::Endpoint {
                    node_id: at as u64 + 1,
                    control: if is_old { "127.0.0.1:1".to_owned() } else { control.clone() },
                    data: data.clone(),
                    leader: false,
                })
                .collect(),
            ..names::ClusterLocation::default()
        }
    }

    pub(crate) fn entry(&self, path: &str) -> Result<names::Entry, RpcError> {
        let metadata = self.metadata.get(path).cloned().unwrap_or_default();
        if let Some(version) = self.files.get(path) {
            return Ok(names::Entry { metadata, ..version.entry(path) });
        }
        let below = format!("{path}/");
        let mut known = self.files.keys().chain(&self.directories);
        let is_implied = known.any(|known| known.starts_with(&below));
        // The bucket of a user exists even if it is empty.
        let is_bucket = matches!(path, "/" | "/me");
        if is_bucket || is_implied || self.directories.iter().any(|directory| directory == path) {
            return Ok(names::Entry {
                kind: names::EntryKind::Directory.into(),
                path: path.to_owned(),
                metadata,
                ..names::Entry::default()
            });
        }
        Err(not_found(path))
    }

    /// Returns a page of `/me/many`, whose files have long names and metadata.
    pub(crate) fn list_many(&self, asked: &names::ListRequest) -> names::ListReply {
        const PAGE: u64 = 1000;
        let first: u64 = asked.page_token.parse().unwrap_or(0);
        let end = (first + PAGE).min(self.many);
        let entry = |number: u64| names::Entry {
            kind: names::EntryKind::File.into(),
            path: format!("/me/many/{number:09}-{}", "n".repeat(200)),
            version: number + 1,
            size: number * 7919 % 100_000,
            digest: vec![0; 32].into(),
            modified_wall_millis: 1_000,
            owner: "me".to_owned(),
            metadata: [("note".to_owned(), "x".repeat(300))].into(),
            clusters: vec![super::CLUSTER_NAME.to_owned()],
            ..Default::default()
        };
        names::ListReply {
            entries: (first..end).map(entry).collect(),
            next_page_token: if end < self.many { end.to_string() } else { String::new() },
            ..Default::default()
        }
    }

    pub(crate) fn status_of(&self, id: u64) -> Result<names::UploadStatus, RpcError> {
        let upload = self.uploads.get(&id).ok_or_else(|| not_found("the upload"))?;
        Ok(names::UploadStatus {
            upload_id: id,
            state: upload.state.into(),
            entry: upload
                .version
                .as_ref()
                .filter(|_| upload.state == names::UploadState::Published)
                .map(|version| version.entry(&upload.path)),
            refused_code: upload.refused.0.clone(),
            refused_message: upload.refused.1.clone(),
            replicating: upload.state == names::UploadState::Open
                && self.cluster_policy.is_some_and(|policy| policy.sync),
            awaits_recall: false,
        })
    }

    pub(crate) fn put_files(&mut self, asked: names::PutFilesRequest) -> Result<names::PutFilesReply, RpcError> {
        let outcomes: Result<_, RpcError> = asked.files.into_iter().map(|file| self.put_file(file)).collect();
        let place = |node_id| names::GroupPlace { node_id, node: format!("s{node_id}"), ..Default::default() };
        let durability = Some(names::Durability { copies: 2, reduced: false, hosts: 1, zones: 1 });
        Ok(names::PutFilesReply { outcomes: outcomes?, durability, places: (1..=3).map(place).collect() })
    }

    fn put_file(&mut self, file: names::FilePut) -> Result<names::PutOutcome, RpcError> {
        let refused = |code: &str| names::PutOutcome {
            status: None,
            refusal: Some(RpcError::new(Kind::Conflict, code, "as the test asked").into()),
        };
        if let Some(error) = self.file_refusals.pop_front() {
            return Ok(names::PutOutcome { status: None, refusal: Some(error.into()) });
        }
        let known = self.uploads.iter().find(|(_, upload)| upload.key == file.idempotency_key).map(|(id, _)| *id);
        if let Some(id) = known {
            return Ok(names::PutOutcome { status: Some(self.status_of(id)?), ..Default::default() });
        }
        if file.content.len() as u64 > self.inline_file_bytes_max {
            return Ok(refused("E_NOT_INLINE"));
        }
        if file.condition.unwrap_or_default().if_absent && self.files.contains_key(&file.path) {
            return Ok(refused("E_EXISTS"));
        }
        let id = self.uploads.len() as u64 + 101;
        let upload = Upload {
            key: file.idempotency_key.to_vec(),
            path: file.path,
            condition: names::Condition::default(),
            metadata: file.metadata,
            purpose: file.purpose,
            state: names::UploadState::Open,
            refused: Default::default(),
            repeatable: false,
            version: Some(Version {
                version: id,
                size: file.content.len() as u64,
                digest: Digest::try_from(file.digest.as_ref()).unwrap(),
                receipts: Vec::new(),
                content: Some(file.content),
            }),
        };
        self.uploads.insert(id, upload);
        self.publish(id);
        let status = names::UploadStatus {
            upload_id: id,
            state: names::UploadState::Published.into(),
            ..names::UploadStatus::default()
        };
        Ok(names::PutOutcome { status: Some(status), ..Default::default() })
    }

    /// Publishes a sealed version, or refuses it. This is the only moment at which a path changes its version.
    pub(crate) fn publish(&mut self, id: u64) {
        let Some(upload) = self.uploads.get(&id).cloned() else {
            return;
        };
        if upload.state != names::UploadState::Open {
            return;
        }
        let current = self.files.get(&upload.path).map(|version| version.version);
        let condition = upload.condition;
        let holds = !(condition.if_absent && current.is_some()
            || condition.if_present && current.is_none()
            || condition.if_version.is_some() && current != condition.if_version);
        let row = self.uploads.get_mut(&id).unwrap();
        if row.repeatable && self.sessions_lost > 0 {
            self.sessions_lost -= 1;
            row.state = names::UploadState::Refused;
            row.refused = ("E_SESSION_LOST".to_owned(), "lost".to_owned());
            // A retry with the same key will not find this session.
            row.key.clear();
        } else if holds {
            row.state = names::UploadState::Published;
            let stored = upload.metadata.into_iter().filter(|(key, _)| key != proto::objects::WRITE_KEY);
            self.metadata.insert(upload.path.clone(), stored.collect());
            self.files.insert(upload.path, upload.version.unwrap());
        } else {
            row.state = names::UploadState::Refused;
            row.refused = ("E_CONFLICT".to_owned(), format!("{} is not as required", upload.path));
        }
    }
}

impl Version {
    pub(crate) fn entry(&self, path: &str) -> names::Entry {
        names::Entry {
            kind: names::EntryKind::File.into(),
            path: path.to_owned(),
            version: self.version,
            size: self.size,
            digest: self.digest.bytes().to_vec().into(),
            modified_wall_millis: 1_000,
            owner: "me".to_owned(),
            metadata: Default::default(),
            clusters: vec![super::CLUSTER_NAME.to_owned()],
            ..Default::default()
        }
    }
}
