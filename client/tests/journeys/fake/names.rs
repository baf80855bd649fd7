//! The names service of one fake supernode.

use std::sync::Arc;

use common::error::Kind;
use prost::Message;
use proto::error::RpcError;
use proto::names::v1::names_server::Names;
use proto::names::v1::{
    AbortUploadRequest, BatchDeleteReply, BatchDeleteRequest, BatchOpenUploadReply, BatchOpenUploadRequest,
    BatchResolveReply, BatchResolveRequest, BatchStatReply, BatchStatRequest, Bucket, CreateUserRequest, DeleteOutcome,
    DeleteReply, DeleteRequest, Endpoint, Entry, GetUploadRequest, GroupMember, GroupStatus, HelloReply, HelloRequest,
    ListBucketsReply, ListBucketsRequest, ListReply, ListRequest, ListUsersReply, ListUsersRequest, LoginReply,
    LoginRequest, LogoutRequest, MakeDirectoryRequest, OpenUploadRequest, OrderNodeReply, OrderNodeRequest,
    PutFilesReply, PutFilesRequest, Refusal, RenameRequest, ReportCacheUseReply, ReportCacheUseRequest, ResolveOutcome,
    ResolveReply, ResolveRequest, RetireClusterReply, RetireClusterRequest, SearchReply, SearchRequest,
    SetBucketRequest, SetPasswordRequest, SetQuotaRequest, SetRepairReply, SetRepairRequest, SetRoleRequest,
    SetUserEnabledRequest, StatOutcome, StatRequest, StatusReply, StatusRequest, SumTreeReply, SumTreeRequest,
    UploadSession, UploadState, UploadStatus, User, WhoAmIRequest,
};
use proto::{IDEMPOTENCY_BORN_HEADER, IDEMPOTENCY_KEY_HEADER};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::world::{Answer, State, Upload, World, idempotency_key, not_found, refused};

const TOKEN: &str = "Bearer sesame";

pub(crate) struct Supernode {
    pub(crate) world: Arc<World>,
    pub(crate) me: usize,
}

impl Supernode {
    /// Answers a call that any supernode can serve. The caller must be logged in.
    async fn answer_as_member<R, T>(
        &self,
        call: &'static str,
        request: Request<R>,
        work: impl FnOnce(&mut State, R) -> Result<T, RpcError>,
    ) -> Answer<T> {
        let token = request.metadata().get("authorization").cloned();
        if token.is_none_or(|token| token != TOKEN) {
            return Err(RpcError::new(Kind::Denied, "E_NOT_LOGGED_IN", "log in first").into());
        }
        let request = request.into_inner();
        self.world.answer(call, |state| work(state, request)).await
    }

    /// Answers a call that only the leader can serve.
    async fn answer_as_leader<R, T>(
        &self,
        call: &'static str,
        request: Request<R>,
        work: impl FnOnce(&mut State, R) -> Result<T, RpcError>,
    ) -> Answer<T>
    where
        T: Message + Default,
    {
        let leads = {
            let state = self.world.state();
            let leader = state.supernodes.get(state.names_leader).cloned();
            if state.names_leader == self.me { Ok(()) } else { Err(leader) }
        };
        if let Err(leader) = leads {
            self.world.state().calls.push("redirect");
            return Err(RpcError::not_leader(leader).into());
        }
        // Upload requests carry their idempotency keys in the message, not in a header.
        let key = (!call.ends_with("upload") && call != "put files").then(|| idempotency_key(call, request.metadata()));
        let once = |state: &mut State, asked| state.deduplicate(key, |state| work(state, asked));
        self.answer_as_member(call, request, once).await
    }
}

/// One item of a batch as a request of its own, so that it is counted and meets its faults.
fn single<R>(metadata: &MetadataMap, item: R) -> Request<R> {
    Request::from_parts(metadata.clone(), Default::default(), item)
}

/// The reply or the refusal of one item. A temporary error fails the whole batch.
fn split_outcome<T>(answer: Answer<T>) -> Result<(Option<T>, Option<Refusal>), Status> {
    match answer.map_err(RpcError::from) {
        Ok(reply) => Ok((Some(reply.into_inner()), None)),
        Err(error) if error.kind.is_passing() => Err(error.into()),
        Err(error) => Ok((None, Some(error.into()))),
    }
}

fn session(state: &mut State, id: u64) -> Result<UploadSession, RpcError> {
    let is_inline = state.version(id).is_some_and(|version| version.content.is_some());
    if is_inline {
        return Ok(UploadSession { upload_id: id, status: Some(state.status_of(id)?), ..UploadSession::default() });
    }
    Ok(UploadSession {
        upload_id: id,
        cluster: Some(state.location()),
        ticket: format!("ticket-{id}").into_bytes().into(),
        ticket_expires_in_millis: state.ticket_life.as_millis() as u64,
        chunk_bytes: state.chunk_bytes,
        cluster_policy: state.cluster_policy,
        status: Some(state.status_of(id)?),
        failover: None,
    })
}

#[tonic::async_trait]
impl Names for Supernode {
    async fn hello(&self, _: Request<HelloRequest>) -> Answer<HelloReply> {
        let me = self.me;
        let hello = |state: &mut State| {
            let endpoint = |(at, control): (usize, &String)| Endpoint {
                node_id: at as u64 + 1,
                control: control.clone(),
                data: String::new(),
                leader: at == state.names_leader,
            };
            Ok(HelloReply {
                chunk_bytes_min: None,
                location: None,
                protocol_version: state.protocol_version,
                names_group_id: vec![9; 16].into(),
                names_time_millis: 5_000 + me as u64,
                supernodes: state.supernodes.iter().enumerate().map(endpoint).collect(),
                dedupe_window_millis: 1 << 30,
                inline_file_bytes_max: state.inline_file_bytes_max,
                takes_batches: true,
                feature_level: state.feature_level,
            })
        };
        self.world.answer("hello", hello).await
    }

    async fn login(&self, request: Request<LoginRequest>) -> Answer<LoginReply> {
        let request = request.into_inner();
        let login = |state: &mut State| {
            // The user `marked` has a password that was stored with a byte order mark.
            let right = if request.user == "marked" { "\u{feff}secret" } else { "secret" };
            if request.password != right && request.password.strip_prefix('\u{feff}') != Some(right) {
                return Err(RpcError::new(Kind::Denied, "E_LOGIN", "user and password do not fit"));
            }
            Ok(LoginReply {
                token: "sesame".to_owned(),
                expires_in_millis: 1_000,
                user: Some(state.account("")?.user.clone()),
            })
        };
        self.world.answer("login", login).await
    }

    async fn who_am_i(&self, request: Request<WhoAmIRequest>) -> Answer<User> {
        self.answer_as_member("whoami", request, |state, _| Ok(state.account("")?.user.clone())).await
    }

    async fn create_user(&self, request: Request<CreateUserRequest>) -> Answer<User> {
        self.answer_as_leader("create user", request, State::create_user).await
    }

    /// Lists one user per page.
    async fn list_users(&self, request: Request<ListUsersRequest>) -> Answer<ListUsersReply> {
        self.answer_as_member("list users", request, |state, asked| {
            let position: usize = asked.page_token.parse().unwrap_or(0);
            let mut rest = state.accounts.iter().skip(position);
            let users = Vec::from_iter(rest.next().map(|account| account.user.clone()));
            let next_page_token = rest.next().map(|_| (position + 1).to_string()).unwrap_or_default();
            Ok(ListUsersReply { users, next_page_token, default_quota_bytes: None })
        })
        .await
    }

    async fn set_password(&self, request: Request<SetPasswordRequest>) -> Answer<User> {
        self.answer_as_leader("set password", request, |state, asked| {
            state.change_user(&asked.user, |account| account.password = asked.password)
        })
        .await
    }

    async fn set_user_enabled(&self, request: Request<SetUserEnabledRequest>) -> Answer<User> {
        self.answer_as_leader("enable user", request, |state, asked| {
            state.change_user(&asked.user, |account| account.user.enabled = asked.enabled)
        })
        .await
    }

    async fn set_role(&self, request: Request<SetRoleRequest>) -> Answer<User> {
        self.answer_as_leader("set role", request, |state, asked| {
            state.change_user(&asked.user, |account| account.user.role = asked.role)
        })
        .await
    }

    async fn set_quota(&self, request: Request<SetQuotaRequest>) -> Answer<User> {
        self.answer_as_leader("set quota", request, |state, asked| {
            state.change_user(&asked.user, |account| account.user.quota_bytes = asked.quota_bytes)
        })
        .await
    }

    async fn logout(&self, request: Request<LogoutRequest>) -> Answer<User> {
        self.answer_as_leader("logout", request, |state, asked| Ok(state.account(&asked.user)?.user.clone())).await
    }

    async fn open_upload(&self, request: Request<OpenUploadRequest>) -> Answer<UploadSession> {
        let open = |state: &mut State, asked: OpenUploadRequest| {
            let key = asked.idempotency_key.to_vec();
            let known = state.uploads.iter().find(|(_, upload)| upload.key == key).map(|(id, _)| *id);
            if let Some(id) = known {
                return session(state, id);
            }
            let id = state.uploads.len() as u64 + 101;
            state.uploads.insert(
                id,
                Upload {
                    key,
                    path: asked.path,
                    condition: asked.condition.unwrap_or_default(),
                    metadata: asked.metadata,
                    purpose: asked.purpose,
                    state: UploadState::Open,
                    refused: Default::default(),
                    repeatable: asked.repeatable,
                    version: None,
                },
            );
            session(state, id)
        };
        self.answer_as_leader("open upload", request, open).await
    }

    async fn put_files(&self, request: Request<PutFilesRequest>) -> Answer<PutFilesReply> {
        self.answer_as_leader("put files", request, State::put_files).await
    }

    async fn get_upload(&self, request: Request<GetUploadRequest>) -> Answer<UploadStatus> {
        self.answer_as_member("get upload", request, |state, asked| state.status_of(asked.upload_id)).await
    }

    async fn abort_upload(&self, request: Request<AbortUploadRequest>) -> Answer<UploadStatus> {
        let abort = |state: &mut State, asked: AbortUploadRequest| {
            let upload = state.uploads.get_mut(&asked.upload_id).ok_or_else(|| not_found("the upload"))?;
            if upload.state == UploadState::Open && !state.aborts_in_vain {
                upload.state = UploadState::Aborted;
            }
            state.status_of(asked.upload_id)
        };
        self.answer_as_leader("abort upload", request, abort).await
    }

    async fn resolve(&self, request: Request<ResolveRequest>) -> Answer<ResolveReply> {
        let resolve = |state: &mut State, asked: ResolveRequest| {
            if asked.path == super::patches::PATH {
                return super::patches::resolve(state, &asked);
            }
            let is_elsewhere =
                state.files.iter().any(|(path, file)| Some(file.version) == asked.version && *path != asked.path);
            if is_elsewhere && (!asked.may_have_moved || asked.earlier_ticket.is_empty()) {
                return Err(super::world::not_found(&asked.path));
            }
            let entry = state.entry_of(&asked.path, asked.version)?;
            let lineage = entry.version;
            if let Some(content) = state.version(entry.version).and_then(|version| version.content.clone()) {
                return Ok(ResolveReply { lineage, entry: Some(entry), content: Some(content), ..Default::default() });
            }
            Ok(ResolveReply {
                clusters: state.holders.clone().unwrap_or_else(|| vec![state.location()]),
                ticket: format!("read {}", entry.version).into_bytes().into(),
                ticket_expires_in_millis: state.ticket_life.as_millis() as u64,
                entry: Some(entry),
                lineage,
                ..Default::default()
            })
        };
        self.answer_as_member("resolve", request, resolve).await
    }

    async fn stat(&self, request: Request<StatRequest>) -> Answer<Entry> {
        self.answer_as_member("stat", request, |state, asked| state.entry(&asked.path)).await
    }

    async fn batch_stat(&self, request: Request<BatchStatRequest>) -> Answer<BatchStatReply> {
        let (metadata, _, batch) = request.into_parts();
        let mut outcomes = Vec::new();
        for item in batch.items {
            let (reply, refusal) = split_outcome(self.stat(single(&metadata, item)).await)?;
            outcomes.push(StatOutcome { reply, refusal });
        }
        Ok(Response::new(BatchStatReply { outcomes }))
    }

    async fn batch_resolve(&self, request: Request<BatchResolveRequest>) -> Answer<BatchResolveReply> {
        let (metadata, _, batch) = request.into_parts();
        let mut outcomes = Vec::new();
        for item in batch.items {
            let (reply, refusal) = split_outcome(self.resolve(single(&metadata, item)).await)?;
            outcomes.push(ResolveOutcome { reply, refusal });
        }
        Ok(Response::new(BatchResolveReply { outcomes }))
    }

    async fn batch_delete(&self, request: Request<BatchDeleteRequest>) -> Answer<BatchDeleteReply> {
        let (mut metadata, _, batch) = request.into_parts();
        let mut outcomes = Vec::new();
        for item in batch.items {
            metadata.insert(IDEMPOTENCY_KEY_HEADER, hex::encode(item.idempotency_key).parse().unwrap());
            metadata.insert(IDEMPOTENCY_BORN_HEADER, item.key_born_millis.into());
            let (reply, refusal) = split_outcome(self.delete(single(&metadata, item.request.unwrap())).await)?;
            outcomes.push(DeleteOutcome { reply, refusal });
        }
        Ok(Response::new(BatchDeleteReply { outcomes }))
    }

    /// Returns pages of two entries.
    async fn list(&self, request: Request<ListRequest>) -> Answer<ListReply> {
        let list = |state: &mut State, asked: ListRequest| {
            if asked.path == "/me/many" {
                return Ok(state.list_many(&asked));
            }
            let above = format!("{}/", asked.path.trim_end_matches('/'));
            let mut paths = std::collections::BTreeSet::new();
            for path in state.files.keys().chain(&state.directories) {
                let Some(below) = path.strip_prefix(&above).filter(|below| !below.is_empty()) else {
                    continue;
                };
                if !asked.recursive {
                    paths.insert(format!("{above}{}", below.split('/').next().unwrap()));
                    continue;
                }
                if state.files.contains_key(path) || asked.directories {
                    paths.insert(path.clone());
                }
                for (at, _) in below.match_indices('/').filter(|_| asked.directories) {
                    paths.insert(format!("{above}{}", &below[..at]));
                }
            }
            let after: Vec<String> = paths.into_iter().filter(|path| *path > asked.page_token).collect();
            let entries: Result<Vec<Entry>, RpcError> = after.iter().take(2).map(|path| state.entry(path)).collect();
            Ok(ListReply {
                entries: entries?,
                next_page_token: after.get(1).filter(|_| after.len() > 2).cloned().unwrap_or_default(),
                ..Default::default()
            })
        };
        self.answer_as_member("list", request, list).await
    }

    async fn search(&self, request: Request<SearchRequest>) -> Answer<SearchReply> {
        let search = |state: &mut State, asked: SearchRequest| {
            let found = state.files.iter().filter(|(path, _)| asked.pattern == "*" || path.contains(&asked.pattern));
            Ok(SearchReply {
                entries: found.map(|(path, version)| version.entry(path)).collect(),
                next_page_token: String::new(),
                // Like a supernode of 0.4.0, the fake ignores the criteria of later releases.
                progress: None,
            })
        };
        self.answer_as_member("search", request, search).await
    }

    async fn make_directory(&self, request: Request<MakeDirectoryRequest>) -> Answer<Entry> {
        let make = |state: &mut State, asked: MakeDirectoryRequest| {
            state.directories.push(asked.path.clone());
            if !asked.metadata.is_empty() {
                state.metadata.insert(asked.path.clone(), asked.metadata);
            }
            state.entry(&asked.path)
        };
        self.answer_as_leader("make directory", request, make).await
    }

    async fn rename(&self, request: Request<RenameRequest>) -> Answer<Entry> {
        let rename = |state: &mut State, asked: RenameRequest| {
            state.renames.push(asked.replace);
            state.entry(&asked.from)?;
            if state.files.contains_key(&asked.to) && !asked.replace {
                let message = format!("{} exists already", asked.to);
                return Err(RpcError::new(Kind::Conflict, "E_EXISTS", message));
            }
            let file = state.files.remove(&asked.from).ok_or_else(|| not_found(&asked.from))?;
            state.files.insert(asked.to.clone(), file);
            state.entry(&asked.to)
        };
        self.answer_as_leader("rename", request, rename).await
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> Answer<DeleteReply> {
        let delete = |state: &mut State, asked: DeleteRequest| {
            let below = format!("{}/", asked.path);
            if asked.recursive && !state.files.contains_key(&asked.path) {
                state.entry(&asked.path)?;
                state.directories.retain(|path| *path != asked.path && !path.starts_with(&below));
                let before = state.files.len();
                state.files.retain(|path, _| !path.starts_with(&below));
                let files = (before - state.files.len()) as u64;
                return Ok(DeleteReply { files, bytes: 0, ..Default::default() });
            }
            let file = state.files.get(&asked.path).ok_or_else(|| not_found(&asked.path))?;
            if asked.if_version.is_some_and(|wanted| wanted != file.version) {
                return Err(RpcError::new(Kind::Conflict, "E_CONFLICT", "another version is current"));
            }
            let bytes = file.size;
            let number = state.calls.len() as u64;
            let version = state.files.remove(&asked.path);
            let kept = version.filter(|_| !asked.permanent);
            state.trash.extend(kept.map(|version| (number, asked.path.clone(), version)));
            Ok(DeleteReply { files: 1, bytes, ..Default::default() })
        };
        self.answer_as_leader("delete", request, delete).await
    }

    async fn retire_cluster(&self, request: Request<RetireClusterRequest>) -> Answer<RetireClusterReply> {
        let retire = |_: &mut State, _| Ok(RetireClusterReply {});
        self.answer_as_leader("retire cluster", request, retire).await
    }

    async fn set_repair(&self, request: Request<SetRepairRequest>) -> Answer<SetRepairReply> {
        let set = |_: &mut State, _| Ok(SetRepairReply {});
        self.answer_as_leader("set repair", request, set).await
    }

    async fn order_node(&self, request: Request<OrderNodeRequest>) -> Answer<OrderNodeReply> {
        let order = |_: &mut State, _| Ok(OrderNodeReply::default());
        self.answer_as_leader("order node", request, order).await
    }

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusReply> {
        let status = |state: &mut State, _| {
            let node_id = state.names_leader as u64 + 1;
            let leader = GroupMember { node_id, name: format!("supernode-{node_id}"), ..GroupMember::default() };
            Ok(StatusReply {
                names: Some(GroupStatus {
                    leader_node_id: Some(node_id),
                    members: vec![leader],
                    ..GroupStatus::default()
                }),
                files: state.files.len() as u64,
                ..StatusReply::default()
            })
        };
        self.answer_as_member("status", request, status).await
    }

    refused! {
        list_buckets(ListBucketsRequest) -> ListBucketsReply;
        set_bucket(SetBucketRequest) -> Bucket;
        sum_tree(SumTreeRequest) -> SumTreeReply;
        report_cache_use(ReportCacheUseRequest) -> ReportCacheUseReply;
        batch_open_upload(BatchOpenUploadRequest) -> BatchOpenUploadReply;
    }
}
