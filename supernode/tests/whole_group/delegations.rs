//! Delegations with real timers, polls and elections. The tests act as the mounts.

use std::sync::Arc;
use std::time::Instant;

use common::error::Kind;
use common::units::Span;
use dbfs_tests::eventually;
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, TryFutureExt};
use proto::backup::v1::ReadSnapshotRequest;
use proto::backup::v1::backups_client::BackupsClient;
use proto::mounts::v1::DelegationKind::{self, Create, Read, WriteBack};
use proto::mounts::{ROOT_NUMBER, v1 as wire};
use proto::names::v1 as names;
use proto::objects::v1 as objects;
use proto::objects::v1::objects_client::ObjectsClient;

use crate::groups::{DELEGATION_TRUST, ThreeSupernodes};
use crate::support::{Client, Cluster, Installation, Outcome, ROOT_PASSWORD, Supernode, opened, small_with};

const NONE: DelegationKind = DelegationKind::None;
/// No timer ends a delegation during a test.
const LONG: Span = Span::seconds(600);
const SHORT: Span = Span::millis(300);

async fn start(trust: Span) -> (Arc<Installation>, Supernode, Client, Cluster) {
    let installation = Installation::new();
    let mut config = installation.config("s1");
    config.timings.delegation_trust = trust;
    small_with(&installation, config).await
}

async fn look_up(client: &Client, path: &str, mount_id: u64) -> Outcome<wire::LookupReply> {
    let request = wire::LookupRequest { path: path.into(), in_place: true, mount_id, ..Default::default() };
    opened(client.mounts.clone().lookup(client.request(request)).await)
}

struct Mount {
    client: Client,
    id: u64,
    directory: u64,
}

impl Mount {
    /// Creates the directory `path`, and mounts it.
    async fn new(client: &Client, id: u64, path: &str) -> Self {
        let mut mount = Self { client: client.clone(), id, directory: ROOT_NUMBER };
        eventually("an answer of the leader", async || mount.give_back(Vec::new()).await).await;
        client.mkdir(path).await.unwrap();
        let description = Some(wire::MountDescription { path: path.into(), ..Default::default() });
        let request = wire::RegisterRequest {
            mount_id: id,
            step: wire::Step::Begin.into(),
            mount: description,
            ..Default::default()
        };
        let reply = opened(client.mounts.clone().register(client.request(request)).await).unwrap();
        mount.directory = reply.root.unwrap().inode.unwrap().number;
        mount
    }

    async fn ask(&self, kind: DelegationKind) -> Option<wire::Delegation> {
        let request = wire::DelegateRequest {
            mount_id: self.id,
            directory: self.directory,
            kind: kind.into(),
            accepts_read: true,
        };
        opened(self.client.mounts.clone().delegate(self.client.request(request)).await).unwrap().delegation
    }

    async fn poll(&self, known: wire::Delegation) -> Outcome<Vec<wire::Delegation>> {
        let request = wire::PollDelegationsRequest { mount_id: self.id, known: vec![known] };
        Ok(opened(self.client.mounts.clone().poll_delegations(self.client.request(request)).await)?.delegations)
    }

    async fn give_back(&self, delegations: Vec<wire::Delegation>) -> Outcome<()> {
        let request = wire::ReturnDelegationsRequest { mount_id: self.id, delegations, unsent: None };
        opened(self.client.mounts.clone().return_delegations(self.client.request(request)).await).map(drop)
    }

    /// Waits for the recall of `held`, and reports that only `path` is queued.
    async fn report(&self, held: wire::Delegation, path: &str) {
        eventually("a recall", async || self.poll(held).await.ok().filter(|kept| *kept != [held])).await;
        let paths = vec![wire::UnsentPath { path: path.into(), scope: wire::UnsentScope::Tree.into() }];
        let unsent = Some(wire::UnsentChanges { delegation_id: held.id, paths, linked_files: Vec::new() });
        let request = wire::ReturnDelegationsRequest { mount_id: self.id, delegations: Vec::new(), unsent };
        opened(self.client.mounts.clone().return_delegations(self.client.request(request)).await).unwrap();
    }

    /// Waits for the recall of `held` and obeys it. Returns the kind that the mount keeps.
    async fn obey(&self, held: wire::Delegation) -> DelegationKind {
        let kept = eventually("a recall", async || self.poll(held).await.ok().filter(|kept| *kept != [held])).await;
        self.give_back(kept.clone()).await.unwrap();
        kept[0].kind()
    }

    /// The delegations in the list of mounts. Reading it renews nothing.
    async fn listed(&self) -> Vec<wire::DelegationStatus> {
        let request = self.client.request(wire::ListMountsRequest::default());
        let mounts = opened(self.client.mounts.clone().list_mounts(request).await).unwrap().mounts;
        mounts.into_iter().find(|mount| mount.mount_id == self.id).unwrap().delegations
    }
}

/// Every kind of read of the directory `/root/NAME`, or of its file `f`. Only an awaited read is sent.
fn reads<'a>(
    root: &'a Client,
    objects: &'a ObjectsClient,
    mount: &Mount,
    name: &str,
) -> Vec<BoxFuture<'a, Outcome<()>>> {
    let path = format!("/root/{name}");
    let file = format!("{path}/f");
    let stat = names::StatRequest { path: file.clone(), details: false };
    let resolve = names::ResolveRequest { path: file.clone(), ..Default::default() };
    let search = names::SearchRequest { path: path.clone(), pattern: "f".into(), ..Default::default() };
    let object = objects::GetObjectRequest { bucket: "root".into(), key: format!("{name}/f"), ..Default::default() };
    let keys = objects::ListObjectsRequest {
        bucket: "root".into(),
        prefix: format!("{name}/"),
        limit: 9,
        ..Default::default()
    };
    let directory = wire::ReadDirectoryRequest { directory: mount.directory, ..Default::default() };
    vec![
        root.stat(stat.clone()).map_ok(drop).boxed(),
        root.batch_stat(names::BatchStatRequest { items: vec![stat] }).map_ok(drop).boxed(),
        root.resolve(resolve.clone()).map_ok(drop).boxed(),
        root.batch_resolve(names::BatchResolveRequest { items: vec![resolve] }).map_ok(drop).boxed(),
        root.list(names::ListRequest { path: path.clone(), ..Default::default() }).map_ok(drop).boxed(),
        root.search(search).map_ok(drop).boxed(),
        root.sum_tree(names::SumTreeRequest { path: path.clone(), ..Default::default() }).map_ok(drop).boxed(),
        async move { root.trash(&path).await.map(drop) }.boxed(),
        async move { look_up(root, &file, 0).await.map(drop) }.boxed(),
        async move { opened(root.mounts.clone().read_directory(root.request(directory)).await).map(drop) }.boxed(),
        async move { opened(objects.clone().get_object(root.request(object)).await).map(drop) }.boxed(),
        async move { opened(objects.clone().list_objects(root.request(keys)).await).map(drop) }.boxed(),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn every_read_of_another_client_lowers_write_back_to_reading() {
    let (installation, supernode, root, cluster) = start(LONG).await;
    let objects = ObjectsClient::new(installation.channel(&supernode.address));
    let last = Mount::new(&root, 100, "/root/last").await;
    for at in 0..reads(&root, &objects, &last, "").len() {
        let mount = Mount::new(&root, 1 + at as u64, &format!("/root/{at}")).await;
        let path = format!("/root/{at}/f");
        let version = Some(cluster.put(&root, &path).await);
        let held = mount.ask(WriteBack).await.unwrap();
        look_up(&root, &path, mount.id).await.unwrap();
        root.resolve(names::ResolveRequest { path, version, ..Default::default() }).await.unwrap();

        let read = || reads(&root, &objects, &mount, &at.to_string()).remove(at);
        let parked = async { assert_eq!(read().await.map_err(|error| error.kind), Err(Kind::Busy), "read {at}") };
        assert_eq!(tokio::join!(mount.obey(held), parked).0, Read, "read {at}");
        assert_eq!(read().await, Ok(()), "read {at}");
        assert_eq!(mount.ask(WriteBack).await.unwrap().kind(), Read, "read {at}");
    }

    let held = last.ask(Create).await.unwrap();
    let request = ReadSnapshotRequest { group: proto::SUPERNODES.into(), snapshot_id: 1, offset: 0 };
    let mut backups = BackupsClient::new(installation.channel(&supernode.address));
    let (kept, piece) = tokio::join!(last.obey(held), backups.read_snapshot(root.request(request)));
    assert_eq!((kept, opened(piece).unwrap().length), (Read, 0));
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_read_passes_a_reported_queue_unless_that_has_its_path_even_after_a_restart() {
    let (installation, supernode, root, cluster) = start(LONG).await;
    let mount = Mount::new(&root, 1, "/root/d").await;
    let old = Mount::new(&root, 2, "/root/d/old").await;
    let new = Mount::new(&root, 3, "/root/d/new").await;
    cluster.put(&root, "/root/d/old/f").await;
    cluster.put(&root, "/root/d/new/f").await;
    let held = mount.ask(WriteBack).await.unwrap();
    let request = root.request(wire::LookupRequest { path: "/root/d".into(), in_place: true, ..Default::default() });
    let mut mounts = root.mounts.clone();
    let (parked, ()) = tokio::join!(mounts.lookup(request), mount.report(held, "new/f"));
    let wait = parked.unwrap_err().metadata().get(proto::RECALL_WAIT_HEADER).unwrap().clone();
    assert_eq!(wait, (28 * LONG.as_millis()).to_string());
    supernode.stop().await;

    let mut config = installation.config("s1");
    config.timings.delegation_trust = LONG;
    let (_, supernode, root, _) = small_with(&installation, config).await;
    let objects = ObjectsClient::new(installation.channel(&supernode.address));
    for (at, outcome) in join_all(reads(&root, &objects, &old, "d/old")).await.into_iter().enumerate() {
        assert_eq!(outcome, Ok(()), "read {at}");
    }
    for (at, outcome) in join_all(reads(&root, &objects, &new, "d/new")).await.into_iter().enumerate() {
        assert_eq!(outcome.map_err(|error| error.kind), Err(Kind::Busy), "read {at}");
    }
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_writers_delay_neither_the_holder_nor_other_uploads() {
    let (_installation, supernode, root, cluster) = start(LONG).await;
    let mount = Mount::new(&root, 1, "/root/d").await;
    let mut uploads = Vec::new();
    for path in ["/root/d/f", "/root/other"] {
        let opening = names::OpenUploadRequest { repeatable: true, ..root.opening(path).await };
        uploads.push(root.open_upload(opening).await.unwrap().upload_id);
    }
    let held = mount.ask(Read).await.unwrap();
    let outcomes = cluster.publish(cluster.publishing(&uploads)).await.unwrap().outcomes;
    assert!(outcomes[0].undecided && outcomes[1].published, "{outcomes:?}");
    assert!(mount.listed().await[0].is_recalled);
    assert!(root.upload_status(uploads[0]).await.unwrap().awaits_recall);

    // More writers than the lane of changes has permits.
    let writers = join_all((0..80).map(|_| root.mkdir("/root/d/e")));
    let (parked, other) = tokio::join!(writers, root.mkdir("/root/e"));
    assert!(parked.into_iter().all(|answer| answer.unwrap_err().message.contains("delegation")) && other.is_ok());
    assert_eq!(mount.obey(held).await, NONE);
    assert_eq!(mount.ask(Read).await, None);
    assert!(cluster.publish(cluster.publishing(&uploads)).await.unwrap().outcomes[0].published);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_holder_loses_its_delegation_but_write_back_only_when_needed() {
    let (_installation, supernode, root, _) = start(SHORT).await;
    let queuing = Mount::new(&root, 1, "/root/queued").await;
    let creating = Mount::new(&root, 2, "/root/created").await;
    let held = queuing.ask(WriteBack).await.unwrap();
    creating.ask(Create).await.unwrap();
    eventually("the end of the delegation", async || creating.listed().await.is_empty()).await;

    let sent = Instant::now();
    assert_eq!(queuing.poll(held).await.unwrap(), [held]);
    eventually("the write", async || root.mkdir("/root/queued/e").await).await;
    assert!(sent.elapsed() >= 2 * SHORT.get(), "the holder may still have relied on its poll");
    assert_eq!(queuing.poll(held).await.unwrap(), []);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn holder_that_polls_but_never_returns_cannot_prevent_a_logout() {
    let (_installation, supernode, root, _) = start(SHORT).await;
    let ada = root.with_user("ada").await;
    let mount = Mount::new(&ada, 1, "/ada/d").await;
    let held = mount.ask(WriteBack).await.unwrap();
    let log_out = async || ada.logout(names::LogoutRequest::default()).await;
    assert_eq!(log_out().await.unwrap_err().kind, Kind::Busy);
    let polls = eventually("a denied poll", async || mount.poll(held).await.err());
    assert_eq!(tokio::join!(polls, eventually("the logout", log_out)).0.kind, Kind::Denied);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn turning_delegations_off_ends_those_that_exist() {
    let (installation, supernode, root, _) = start(SHORT).await;
    let mount = Mount::new(&root, 1, "/root/d").await;
    mount.ask(WriteBack).await.unwrap();
    supernode.stop().await;
    let mut config = installation.config("s1");
    config.timings.delegation_trust = Span::seconds(0);
    let (_, supernode, client, _) = small_with(&installation, config).await;
    let mount = Mount { client, ..mount };
    eventually("the end of the delegation", async || mount.listed().await.is_empty()).await;
    assert_eq!(mount.ask(Read).await, None);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_redirects_a_recalling_read_and_a_new_leader_honors_earlier_promises() {
    let mut three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    let mount = Mount::new(&root, 1, "/root/d").await;
    let held = mount.ask(WriteBack).await.unwrap();
    let follower = three.client_as((leader + 1) % 3, &root);
    eventually("a read at the follower", async || follower.stat_path("/root").await).await;
    // Only the leader knows the pending changes that a mount must see.
    assert_eq!(look_up(&follower, "/root", mount.id).await.unwrap_err().kind, Kind::NotLeader);
    let redirect = follower.stat_path("/root/d").await.unwrap_err();
    assert_eq!((redirect.kind, redirect.leader.as_ref()), (Kind::NotLeader, Some(&three.supernodes[leader].address)));

    let sent = Instant::now();
    assert_eq!(mount.poll(held).await.unwrap(), [held]);
    three.supernodes.remove(leader).stop().await;
    let successor = three.client_as(three.leader().await, &root);
    eventually("the write", async || successor.mkdir("/root/d/e").await).await;
    assert!(sent.elapsed() >= 2 * DELEGATION_TRUST.get(), "the holder may still have relied on its poll");
    three.stop().await;
}
