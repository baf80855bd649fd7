//! Tests restarting a supernode, and losing one of three supernodes.

use crate::support::{Client, Cluster, Installation, ROOT_PASSWORD, Supernode, hello, small_with};
use common::error::Kind;
use common::units::Span;
use dbfs_tests::partition::Cuts;
use dbfs_tests::{eventually, own_ports};
use proto::names::v1 as names;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_changes_survive_a_restart() {
    let installation = Installation::new();
    let config = installation.config("s1");
    let (_, supernode, root, cluster) = small_with(&installation, config.clone()).await;
    let version = cluster.put(&root, "/root/kept").await;
    let opening = root.opening("/root/open").await;
    let open = root.open_upload(opening.clone()).await.unwrap().upload_id;
    supernode.stop().await;

    let (_, supernode, again, cluster) = small_with(&installation, config).await;
    assert_eq!(again.stat_path("/root/kept").await.unwrap().version, version);
    // The old token, the old session and its idempotency key are still valid.
    let mut old = again.clone();
    old.token.clone_from(&root.token);
    assert_eq!(old.open_upload(opening).await.unwrap().upload_id, open);
    assert!(cluster.publish(cluster.publishing(&[open])).await.unwrap().outcomes[0].published);
    assert_eq!(old.list_paths("/root", true).await, ["/root/kept", "/root/open"]);
    supernode.stop().await;
}

pub const DELEGATION_TRUST: Span = Span::seconds(2);

pub struct ThreeSupernodes {
    pub installation: std::sync::Arc<Installation>,
    pub supernodes: Vec<Supernode>,
}

impl ThreeSupernodes {
    pub async fn start() -> Self {
        Self::start_with(&Cuts::default()).await
    }

    async fn start_with(cuts: &Cuts) -> Self {
        let installation = Installation::new();
        let mut supernodes: Vec<Supernode> = Vec::new();
        for name in ["s1", "s2", "s3"] {
            let mut config = installation.config(name);
            config.listen = format!("127.0.0.1:{}", own_ports(1));
            config.voters = 3;
            config.timings.delegation_trust = DELEGATION_TRUST;
            config.found = supernodes.is_empty();
            config.join = supernodes.iter().map(|one| one.address.clone()).collect();
            supernodes.push(Supernode::start_on(cuts.network(&config.listen), config).await);
        }
        let three = Self { installation, supernodes };
        // The first supernode founds the group and stays its leader, because non-voting members cannot replace it.
        let root = three.client(0).login("root", ROOT_PASSWORD).await;
        eventually("three voters", async || {
            let status = root.status(names::StatusRequest {}).await.ok()?;
            let voters = status.names?.members.iter().filter(|one| one.voter).count();
            (voters == 3).then_some(())
        })
        .await;
        three
    }

    pub fn client(&self, at: usize) -> Client {
        Client::new(&self.installation, &self.supernodes[at].address)
    }

    /// A client of the supernode `at` with the login of `user`.
    pub fn client_as(&self, at: usize, user: &Client) -> Client {
        let mut client = self.client(at);
        client.token.clone_from(&user.token);
        client
    }

    /// The cluster `alpha`, after its heartbeat to the supernode `at`.
    async fn cluster(&self, at: usize) -> Cluster {
        let alpha = Cluster::new(&self.installation, &self.supernodes[at].address, "alpha", 1);
        alpha.beat().await;
        alpha
    }

    pub async fn stop(self) {
        for supernode in self.supernodes {
            supernode.stop().await;
        }
    }

    /// Index of the leader among the remaining supernodes.
    pub async fn leader(&self) -> usize {
        eventually("a leader", async || {
            let reply = self.client(0).hello(hello()).await.ok()?;
            let leader = reply.supernodes.into_iter().find(|one| one.leader)?;
            let at = self.supernodes.iter().position(|one| one.address == leader.control)?;
            // The new leader may not know yet that it leads.
            let asked = self.client(at).hello(hello()).await.ok()?;
            asked.supernodes.iter().any(|one| one.leader && one.control == leader.control).then_some(at)
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_answer_reads_and_name_the_leader_for_writes() {
    let three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    let cluster = three.cluster(leader).await;
    let version = cluster.put(&root, "/root/x").await;
    for at in (0..3).filter(|at| *at != leader) {
        let mut there = three.client(at);
        assert_eq!(there.try_login("root", ROOT_PASSWORD).await.err().unwrap().kind, Kind::NotLeader);
        // A token issued by the leader is valid at every supernode.
        there.token.clone_from(&root.token);
        assert_eq!(there.stat_path("/root/x").await.unwrap().version, version);
        assert_eq!(there.list_paths("/root", true).await, ["/root/x"]);
        assert_eq!(there.resolve_path("/root/x").await.unwrap().clusters[0].members.len(), 3);
        let refused = there.mkdir("/root/d").await.unwrap_err();
        assert_eq!(refused.kind, Kind::NotLeader);
        assert_eq!(refused.leader.as_deref(), Some(three.supernodes[leader].address.as_str()));
        let status = there.status(names::StatusRequest {}).await.unwrap_err();
        assert_eq!(status.kind, Kind::NotLeader);
        let elsewhere = Cluster::new(&three.installation, &three.supernodes[at].address, "alpha", 1);
        assert_eq!(elsewhere.send(elsewhere.report()).await.unwrap_err().kind, Kind::NotLeader);
    }
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_order_survives_leader_change() {
    let three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    let cluster = three.cluster(leader).await;
    let supernodes = root.hello(hello()).await.unwrap().supernodes;
    let transfer = names::OrderNodeRequest {
        cluster: proto::SUPERNODES.to_owned(),
        node_id: supernodes.iter().find(|one| !one.leader).unwrap().node_id,
        verb: names::NodeVerb::Lead.into(),
        ..names::OrderNodeRequest::default()
    };
    let pause = names::SetRepairRequest { cluster: "alpha".to_owned(), ..names::SetRepairRequest::default() };
    let (paused, ()) = tokio::join!(root.set_repair(pause), async {
        eventually("the order to be pending", async || cluster.beat().await.order).await;
        root.order_node(transfer).await.unwrap();
    });
    assert_eq!(paused.unwrap_err().kind, Kind::NotLeader);
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_recorded_sessions_survive_leader_failover() {
    let mut three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    three.cluster(leader).await;
    let mut lasting = root.opening("/root/lasting").await;
    lasting.repeatable = true;
    let lasts = root.open_upload(lasting.clone()).await.unwrap().upload_id;
    // Until the session gets a row, it exists only in the leader's memory.
    let follower = three.client_as((leader + 1) % 3, &root);
    let asked = follower.upload_status(lasts).await.unwrap_err();
    assert_eq!(asked.kind, Kind::NotLeader);
    eventually("the session to be recorded", async || follower.upload_status(lasts).await.ok()).await;
    let mut short = root.opening("/root/short").await;
    short.repeatable = true;
    let is_lost = root.open_upload(short.clone()).await.unwrap().upload_id;
    three.supernodes.remove(leader).stop().await;

    let leader = three.leader().await;
    let next = three.client_as(leader, &root);
    let cluster = three.cluster(leader).await;
    let both = cluster.publishing(&[lasts, is_lost]);
    let reply = eventually("an answer", async || cluster.publish(both.clone()).await.ok()).await;
    assert!(reply.outcomes[0].published);
    assert_eq!(reply.outcomes[1].refused_code, "E_SESSION_LOST");
    // The client opens the upload again with the same key.
    let again = next.open_upload(short).await.unwrap().upload_id;
    assert!(again > is_lost);
    let reply = cluster.publish(cluster.publishing(&[again])).await.unwrap();
    assert!(reply.outcomes[0].published);
    assert_eq!(next.open_upload(lasting).await.unwrap().upload_id, lasts);
    three.stop().await;
}

/// The supernodes store small files without any cluster.
#[tokio::test(flavor = "multi_thread")]
async fn small_files_are_kept_by_a_majority() {
    let mut three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    eventually("the group to accept small files", async || {
        (root.hello(hello()).await.ok()?.inline_file_bytes_max > 0).then_some(())
    })
    .await;
    let mut files = Vec::new();
    for at in 0..40_u8 {
        files.push(root.small_file(&format!("/root/dir/f{at}"), &vec![at; 50 * usize::from(at)]).await);
    }
    let reply = root.put_files(names::PutFilesRequest { files: files.clone(), repeats_singly: false }).await.unwrap();
    assert!(reply.outcomes.iter().all(|one| one.status.is_some()), "{:?}", reply.outcomes);
    assert_eq!((reply.durability.unwrap().copies, reply.places.len()), (2, 3));
    let mut wrong = root.small_file("/root/wrong", b"x").await;
    wrong.digest = vec![0; 32].into();
    let large = root.small_file("/root/large", &[0; (16 << 10) + 1]).await;
    let refused = root
        .put_files(names::PutFilesRequest { files: vec![wrong, large], repeats_singly: false })
        .await
        .unwrap()
        .outcomes;
    assert_eq!([0, 1].map(|at| refused[at].refusal.clone().unwrap().code), ["E_DIGEST", "E_NOT_INLINE"]);
    three.supernodes.remove(leader).stop().await;

    let next = three.client_as(three.leader().await, &root);
    let resolving = |path: &str, takes_content| names::ResolveRequest {
        path: path.to_owned(),
        takes_content,
        ..names::ResolveRequest::default()
    };
    for file in &files {
        let asked = || async { next.resolve(resolving(&file.path, true)).await.ok() };
        let found = eventually("a read at the next leader", asked).await;
        assert_eq!((found.content.as_ref(), found.clusters.len()), (Some(&file.content), 0), "{}", file.path);
    }
    let refused = next.resolve(resolving("/root/dir/f1", false)).await.unwrap_err();
    assert_eq!(refused.code, "E_CLIENT_VERSION");
    let empty = next.resolve(resolving("/root/dir/f0", false)).await.unwrap();
    assert_eq!(empty.entry.unwrap().size, 0, "every client can read an empty file");
    // A retry gets the same reply. An ordinary upload that reuses one of the idempotency keys finds the stored file.
    let again = next.put_files(names::PutFilesRequest { files: files.clone(), repeats_singly: false }).await.unwrap();
    let versions = |reply: &names::PutFilesReply| -> Vec<u64> {
        reply.outcomes.iter().map(|one| one.status.as_ref().unwrap().upload_id).collect()
    };
    assert_eq!(versions(&again), versions(&reply));
    let mut opening = next.opening(&files[0].path).await;
    opening.idempotency_key = files[0].idempotency_key.clone();
    opening.key_born_millis = files[0].key_born_millis;
    let known = next.open_upload(opening).await.unwrap();
    assert_eq!((known.upload_id, known.cluster), (versions(&reply)[0], None));
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_supernodes_keep_serving() {
    let mut three = ThreeSupernodes::start().await;
    let leader = three.leader().await;
    let root = three.client(leader).login("root", ROOT_PASSWORD).await;
    let cluster = three.cluster(leader).await;
    let before = cluster.put(&root, "/root/before").await;
    let opening = root.opening("/root/during").await;
    let open = root.open_upload(opening.clone()).await.unwrap().upload_id;
    three.supernodes.remove(leader).stop().await;

    let leader = three.leader().await;
    let next = three.client_as(leader, &root);
    let found = eventually("a read at the next leader", async || next.stat_path("/root/before").await.ok()).await;
    assert_eq!(found.version, before);
    let cluster = three.cluster(leader).await;
    assert_eq!(next.open_upload(opening).await.unwrap().upload_id, open);
    assert!(cluster.publish(cluster.publishing(&[open])).await.unwrap().outcomes[0].published);
    // The new leader assigns upload ids above those of the old leader.
    assert!(cluster.put(&next, "/root/after").await > open);
    three.stop().await;
}

/// The old leader is isolated, and the other members have elected a new leader. Clients that still reach the old leader
/// must not get stale answers.
#[tokio::test(flavor = "multi_thread")]
async fn deposed_leader_serves_no_stale_read() {
    let cuts = Cuts::default();
    let three = ThreeSupernodes::start_with(&cuts).await;
    let old = three.leader().await;
    let root = three.client(old).login("root", ROOT_PASSWORD).await;
    let cluster = three.cluster(old).await;
    cluster.put(&root, "/root/x").await;
    let stale = root.stat_path("/root/x").await.unwrap().version;
    root.with_user("eve").await;
    let asked = root.open_path("/root/y").await.unwrap();
    let addresses: Vec<String> = three.supernodes.iter().map(|one| one.address.clone()).collect();
    let others = addresses.iter().filter(|address| **address != addresses[old]);
    cuts.isolate(&addresses[old], others);
    let next = eventually("another leads", async || {
        for at in (0..3).filter(|at| *at != old) {
            let reply = three.client(at).hello(hello()).await.ok()?;
            let leads = |one: &names::Endpoint| one.leader && one.control == addresses[at];
            if reply.supernodes.iter().any(leads) {
                return Some(at);
            }
        }
        None
    })
    .await;
    let there = three.client(next).login("root", ROOT_PASSWORD).await;
    let cluster = three.cluster(next).await;
    let version = cluster.put(&there, "/root/x").await;
    assert_ne!(version, stale);
    let reply = cluster.publish(cluster.publishing(&[asked.upload_id])).await;
    assert!(reply.unwrap().outcomes[0].published);
    let changing = names::SetPasswordRequest { user: "eve".to_owned(), password: "another one".to_owned() };
    there.set_password(changing).await.unwrap();
    let resolving = names::ResolveRequest { path: "/root/x".to_owned(), ..names::ResolveRequest::default() };
    let searching =
        names::SearchRequest { path: "/root".to_owned(), pattern: "y".to_owned(), ..names::SearchRequest::default() };
    let nodes = Cluster::new(&three.installation, &addresses[old], "alpha", 1);
    let (stats, resolves, resolved, entry, listed, searched, trash, upload, login, rules) = tokio::join!(
        root.batch_stat(names::BatchStatRequest {
            items: vec![names::StatRequest { path: resolving.path.clone(), ..Default::default() }]
        }),
        root.batch_resolve(names::BatchResolveRequest { items: vec![resolving.clone()] }),
        root.resolve(resolving),
        root.stat_path("/root/x"),
        root.list(names::ListRequest { path: "/root".to_owned(), limit: Some(10), ..names::ListRequest::default() }),
        root.search(searching),
        root.trash("/root"),
        root.upload_status(asked.upload_id),
        root.try_login("eve", "password of eve"),
        nodes.ticket_rules(0),
    );
    assert!(searched.is_err() && trash.is_err() && upload.is_err() && login.is_err());
    assert!(stats.is_err() && resolves.is_err());
    assert!(rules.is_err(), "stale rules would let a node accept eve's old login");
    let found = [
        resolved.ok().and_then(|reply| reply.entry).map(|entry| entry.version),
        entry.ok().map(|entry| entry.version),
        listed.ok().map(|page| page.entries[0].version),
    ];
    assert!(found.iter().flatten().all(|found| *found == version), "{found:?}, {stale} is old");
    for supernode in three.supernodes {
        supernode.crash().await;
    }
}

/// On a nearly full disk, deletions still work, as do the other requests needed to free space.
#[tokio::test(flavor = "multi_thread")]
async fn nearly_full_disk_accepts_only_changes_that_free_space() {
    let installation = Installation::new();
    let mut config = installation.config("s1");
    let (_, supernode, root, cluster) = small_with(&installation, config.clone()).await;
    cluster.put(&root, "/root/x").await;
    supernode.stop().await;

    config.limits.disk_reserve_bytes = common::units::ByteCount::new(u64::MAX);
    let (_, supernode, root, cluster) = small_with(&installation, config).await;
    let full = |refused: proto::error::RpcError| assert_eq!(refused.code, "E_NO_SPACE", "{refused:?}");
    full(root.mkdir("/root/d").await.unwrap_err());
    full(root.open_path("/root/y").await.unwrap_err());
    let renaming = names::RenameRequest {
        from: "/root/x".to_owned(),
        to: "/root/z".to_owned(),
        ..names::RenameRequest::default()
    };
    full(root.rename(renaming).await.unwrap_err());
    let shown = root.status(names::StatusRequest {}).await.unwrap().clusters.remove(0);
    assert!(!shown.accepts_files && proto::no_space::is_supernode_metadata(&shown.refuses_because), "{shown:?}");
    root.delete_path("/root/x", false, false).await.unwrap();
    assert!(root.list_paths("/root", true).await.is_empty());
    // The file's version is released, and the release is resent until the cluster has recorded it.
    assert_eq!(root.empty_trash("/root").await.unwrap(), 1);
    let released = eventually("the release", async || cluster.beat().await.releases.first().copied()).await;
    let mut report = cluster.report();
    report.releases_recorded = released.sequence;
    assert!(cluster.send(report).await.unwrap().releases.is_empty());
    supernode.stop().await;
}
