//! A revoked login is refused everywhere: supernodes and all members of a cluster refuse its requests, and nodes refuse
//! its grants. This also holds while a supernode is down, and after restarts (P9).

use std::process::{Child, Stdio};

use common::error::Kind;
use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::Network;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, Process, Ran, Role as ProcessRole, Shape, eventually, transient, until};
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::GetRequest;
use proto::error::RpcError;
use proto::files::v1 as files;
use proto::files::v1::files_client::FilesClient;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use tonic::Status;

use crate::rights::callers::Caller;
use crate::rights::calls::{PASSWORD, hello, login, open};

/// A file size that takes about half a minute to transfer at [`RATE`].
const LARGE: u64 = 64 << 20;
const RATE: &str = "2MiB";
/// A file size that is too large to be stored inline.
const CHUNKED: u64 = 1 << 20;

/// The token, tickets and grants of one login.
struct LoginCredentials {
    caller: Caller,
    version: u64,
    upload: u64,
    manifest: files::GetManifestReply,
}

fn running(installation: &Installation, role: ProcessRole) -> impl Iterator<Item = &Process> {
    installation.processes.iter().filter(move |process| process.role == role && process.is_running())
}

/// Retries `call` at each process in turn until one succeeds. Panics on an error that is not transient.
async fn call_any<T, F: Future<Output = Result<tonic::Response<T>, Status>>>(
    installation: &Installation,
    role: ProcessRole,
    call: impl Fn(&Process) -> F,
) -> T {
    eventually("an answer", async || {
        for process in running(installation, role) {
            let answer = call(process).await.map_err(RpcError::from);
            assert!(answer.as_ref().err().is_none_or(|error| error.kind.is_passing()), "{:?}", answer.err());
            if let Some(answer) = transient(answer) {
                return Some(answer.into_inner());
            }
        }
        None
    })
    .await
}

fn names_at(caller: &Caller, process: &Process) -> NamesClient {
    NamesClient::new(caller.channel(&process.control, &Role::Supernode))
}

fn files_at(caller: &Caller, process: &Process) -> FilesClient {
    FilesClient::new(caller.channel(&process.control, &Role::Chunkserver("alpha".to_owned())))
}

impl LoginCredentials {
    /// Logs `user` in, resolves the user's file, opens an upload, and gets grants.
    async fn acquire(installation: &Installation, user: &'static str) -> Self {
        let mut caller = Caller::client(installation, user, &[]);
        let names = |process: &Process| names_at(&caller, process);
        let token = call_any(installation, ProcessRole::Supernode, |at| {
            let mut names = names(at);
            async move { names.login(login(user, PASSWORD)).await }
        });
        let token = token.await.token;
        let time = call_any(installation, ProcessRole::Supernode, |at| {
            let mut names = names(at);
            async move { names.hello(hello()).await }
        });
        let time = time.await.names_time_millis;
        caller.token = token;
        let resolved = call_any(installation, ProcessRole::Supernode, |at| {
            let request = caller
                .request(names::ResolveRequest { path: format!("/{user}/file"), ..names::ResolveRequest::default() });
            let mut names = names_at(&caller, at);
            async move { names.resolve(request).await }
        });
        let resolved = resolved.await;
        let opened = call_any(installation, ProcessRole::Supernode, |at| {
            let request = caller.request(open(time, &format!("/{user}/new"), [1; 16]));
            let mut names = names_at(&caller, at);
            async move { names.open_upload(request).await }
        });
        let opened = opened.await;
        let version = resolved.entry.unwrap().version;
        caller.read_ticket = resolved.ticket.to_vec();
        caller.upload_ticket = opened.ticket.to_vec();
        let manifest = call_any(installation, ProcessRole::Chunkserver, |at| {
            let mut files = files_at(&caller, at);
            let request = manifest_request(version, &caller);
            async move { files.get_manifest(request).await }
        });
        let manifest = manifest.await;
        Self { caller, version, upload: opened.upload_id, manifest }
    }

    /// Tries every operation at every running process. Returns a description and the result of each attempt.
    async fn try_all(&self, installation: &Installation) -> Vec<(String, Result<(), Kind>)> {
        let mut all = Vec::new();
        let kind = |outcome: Result<(), Status>| outcome.map_err(|status| RpcError::from(status).kind);
        for process in running(installation, ProcessRole::Supernode) {
            let who = self.caller.request(names::WhoAmIRequest {});
            let outcome = names_at(&self.caller, process).who_am_i(who).await.map(drop);
            all.push((format!("{} authenticates the caller", process.name), kind(outcome)));
        }
        for process in running(installation, ProcessRole::Chunkserver) {
            let mut files = files_at(&self.caller, process);
            let read = files.get_manifest(manifest_request(self.version, &self.caller)).await.map(drop);
            all.push((format!("{} returns the manifest", process.name), kind(read)));
            let plan = files::PlanChunksRequest {
                ticket: self.caller.upload_ticket.clone().into(),
                upload_id: self.upload,
                chunks: Vec::new(),
                ..Default::default()
            };
            let planned = files.plan_chunks(plan).await.map(drop);
            all.push((format!("{} plans chunks", process.name), kind(planned)));
        }
        for replica in &self.manifest.chunks[0].replicas {
            all.push((format!("{} sends the chunk", replica.node), self.get(replica).await));
        }
        all
    }

    async fn get(&self, replica: &files::ReplicaLocation) -> Result<(), Kind> {
        let cluster = ClusterId::try_from(self.manifest.cluster_id.as_ref()).unwrap();
        let tls = std::sync::Arc::clone(&self.caller.bulk);
        let dialer = Dialer::new(Network::tcp(None), tls, "alpha", cluster, None, Clock::real()).unwrap();
        let target = Target { node: NodeId::new(replica.node_id), address: replica.data.clone() };
        let request = GetRequest {
            grant: replica.grant.to_vec(),
            attempt: AttemptId::try_from(self.manifest.chunks[0].attempt.as_ref()).unwrap(),
            offset: 0,
            length: 1,
            trace: None,
        };
        let reading = async {
            let mut connection = dialer.connect(&target).await?;
            let mut reading = connection.get(&request).await?;
            let mut buffer = vec![0; DATA_BYTES_MAX];
            while reading.next(&mut buffer).await?.is_some() {}
            Ok::<_, proto::bulk::error::Error>(())
        };
        reading.await.map_err(|error| error.kind())
    }

    /// Waits until every operation is refused. Without revocation, grants last two minutes and tickets an hour.
    async fn wait_until_revoked(&self, installation: &Installation) {
        eventually("the revoked login to be refused everywhere", async || {
            let found = self.try_all(installation).await;
            // `Stale` counts as a refusal, because the grants may also have expired.
            let is_refused = found.iter().all(|(_, outcome)| matches!(outcome, Err(Kind::Denied | Kind::Stale)));
            if is_refused { Ok(()) } else { Err(found) }
        })
        .await;
    }
}

fn manifest_request(version: u64, caller: &Caller) -> files::GetManifestRequest {
    let ticket = caller.read_ticket.clone().into();
    files::GetManifestRequest { ticket, version, ..Default::default() }
}

/// Starts a command of `user` that takes half a minute.
fn spawn_slow_command(installation: &Installation, user: &str, arguments: &[&str]) -> Child {
    let mut command = installation.command();
    command.env("DBFS_USER", user).env("DBFS_PASSWORD", PASSWORD).args(["--bwlimit", RATE]).args(arguments);
    command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

fn add_users(installation: &Installation, source: &str, users: &[&str]) {
    for user in users {
        Ran::of(installation.command().env("DBFS_NEW_PASSWORD", PASSWORD).args(["user", "add", user])).ok();
        installation.run(["upload", source, &format!("/{user}/file")]).ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_has_ended_is_refused_everywhere() {
    let mut installation = Installation::start(Shape::ONE_CLUSTER);
    let source = installation.source();
    installation.generate(CHUNKED, 1);
    add_users(&installation, &source, &["changed", "left"]);
    installation.generate(LARGE, 1);
    add_users(&installation, &source, &["disabled"]);

    let disabled = LoginCredentials::acquire(&installation, "disabled").await;
    let good = disabled.try_all(&installation).await;
    // Only the leader plans chunks.
    let served = good.iter().filter(|(_, outcome)| outcome.is_ok()).count();
    assert_eq!(served, good.len() - 2, "{good:#?}");
    let mut transfers = [["upload", &source, "/disabled/late"], ["download", "/disabled/file", "-"]]
        .map(|arguments| spawn_slow_command(&installation, "disabled", &arguments));
    installation.wait_for_status("the upload to start", |it| it["uploads_open"] == 2);
    installation.run(["user", "disable", "disabled"]).ok();
    disabled.wait_until_revoked(&installation).await;
    for transfer in &mut transfers {
        let ended = until("a transfer to end", || transfer.try_wait().unwrap());
        assert_eq!(ended.code(), Some(4));
    }
    assert_eq!(installation.run(["stat", "/disabled/late"]).code, 3);

    // Revoke a login right after the leading supernode dies.
    let changed = LoginCredentials::acquire(&installation, "changed").await;
    let leader = installation.leader_of("names");
    installation.process(&leader).kill();
    let mut passwd = installation.command();
    passwd.env("DBFS_NEW_PASSWORD", "another password that is long enough");
    passwd.args(["user", "passwd", "changed"]);
    until("a new leader", || passwd.output().unwrap().status.success());
    changed.wait_until_revoked(&installation).await;

    // Logging out revokes only that login.
    let (left, stays) = (
        LoginCredentials::acquire(&installation, "left").await,
        LoginCredentials::acquire(&installation, "left").await,
    );
    call_any(&installation, ProcessRole::Supernode, |at| {
        let request = left.caller.request(names::LogoutRequest::default());
        let mut names = names_at(&left.caller, at);
        async move { names.logout(request).await }
    })
    .await;
    left.wait_until_revoked(&installation).await;
    // A restarted process accepts nothing until it knows the revocations.
    let ended = [&disabled, &changed, &left];
    let nodes = running(&installation, ProcessRole::Chunkserver).map(|process| process.name.clone());
    let names = nodes.chain([leader]).collect();
    restart_and_expect_refusals(&mut installation, names, ended).await;
    let good = stays.try_all(&installation).await;
    assert!(good.iter().all(|(_, outcome)| *outcome != Err(Kind::Denied)), "{good:#?}");

    // A full outage may set cluster time back. It therefore ends all tickets, but no login.
    let names = installation.names("");
    installation.kill_all();
    restart_and_expect_refusals(&mut installation, names, ended).await;
    eventually("only the login to be accepted", async || {
        let found = stays.try_all(&installation).await;
        let is_right = found.iter().all(|(attempt, outcome)| match attempt.contains("authenticates") {
            true => outcome.is_ok(),
            false => matches!(outcome, Err(Kind::Denied | Kind::Stale)),
        });
        if is_right { Ok(()) } else { Err(found) }
    })
    .await;
}

async fn restart_and_expect_refusals(
    installation: &mut Installation,
    names: Vec<String>,
    ended: [&LoginCredentials; 3],
) {
    for name in names {
        installation.restart(&name, &[]);
    }
    for login in ended {
        let first = login.try_all(installation).await;
        assert!(first.iter().all(|(_, outcome)| outcome.is_err()), "{first:#?}");
    }
    installation.wait_until_healthy();
    for login in ended {
        login.wait_until_revoked(installation).await;
    }
}
