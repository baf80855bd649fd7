//! Requests to one supernode over the wire.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::support::{Client, Cluster, ROOT_PASSWORD, hello, new_user, small};
use common::error::Kind;
use common::task;
use common::time::Clock;
use dbfs_tests::eventually;
use prost::Message;
use proto::names::v1 as names;
use proto::ticket::{Purpose, TicketVerifier, VerifyingKey};

fn code<T: std::fmt::Debug>(outcome: Result<T, proto::error::RpcError>) -> String {
    outcome.unwrap_err().code
}

#[tokio::test(flavor = "multi_thread")]
async fn login_with_password_returns_token() {
    let (installation, supernode, root, _) = small().await;
    let anonymous = Client::new(&installation, &supernode.address);
    for (user, password) in [("root", "wrong horse"), ("nobody", "correct horse"), ("", "")] {
        let refused = anonymous.try_login(user, password).await.err().unwrap();
        assert_eq!((refused.kind, refused.code.as_str()), (Kind::Denied, "E_LOGIN"));
        assert_eq!(refused.request_id.len(), 32);
    }
    assert_eq!(code(anonymous.who_am_i(names::WhoAmIRequest {}).await), "E_UNAUTHENTICATED");
    let mut forger = root.clone();
    forger.token.push('A');
    assert_eq!(code(forger.who_am_i(names::WhoAmIRequest {}).await), "E_UNAUTHENTICATED");
    let me = root.who_am_i(names::WhoAmIRequest {}).await.unwrap();
    assert_eq!((me.name.as_str(), me.role()), ("root", names::UserRole::Admin));
    let reply = eventually("a member announces itself", async || {
        let reply = anonymous.hello(hello()).await.unwrap();
        (!reply.supernodes.is_empty()).then_some(reply)
    })
    .await;
    assert_eq!((reply.protocol_version, reply.names_group_id.len()), (proto::PROTOCOL_VERSION, 16));
    assert_eq!(reply.supernodes[0].control, supernode.address);
    assert!(reply.supernodes[0].leader);
    let newer = names::HelloRequest {
        protocol_version_min: proto::PROTOCOL_VERSION + 1,
        protocol_version_max: 9,
        ..names::HelloRequest::default()
    };
    assert_eq!(code(anonymous.hello(newer).await), "E_PROTOCOL");
    let older = names::HelloRequest { protocol_version_min: 1, protocol_version_max: 2, ..hello() };
    assert_eq!(code(anonymous.hello(older).await), "E_PROTOCOL");
    let refused = anonymous.hello(names::HelloRequest { agent: "dbfs/0.3.0".to_owned(), ..hello() }).await.unwrap_err();
    assert_eq!(refused.code, "E_PROTOCOL_VERSION");
    assert!(refused.message.contains("release 0.3.0") && refused.message.contains("0.4.0 or later"), "{refused}");
    supernode.stop().await;
}

/// Clients guess passwords as fast as they can. Half of them try the account `root`, from the same address as the
/// account's owner.
#[tokio::test(flavor = "multi_thread")]
async fn guessers_are_delayed_and_the_owner_is_not() {
    const GUESSERS: u32 = 40;
    let (installation, supernode, root, _) = small().await;
    let checked = Arc::new(AtomicU32::new(0));
    let mut guessers = tokio::task::JoinSet::new();
    for guesser in 0..GUESSERS {
        let (anonymous, checked) = (Client::new(&installation, &supernode.address), checked.clone());
        let user = if guesser % 2 == 0 { "root".to_owned() } else { format!("user-{guesser}") };
        guessers.spawn(task::boxed(async move {
            for guess in 0..10 {
                let asked = std::time::Instant::now();
                let refused = anonymous.try_login(&user, &format!("guess {guess}")).await.err().unwrap();
                assert!(asked.elapsed().as_millis() >= 250, "every refusal is delayed");
                assert!(["E_LOGIN", "E_LOGIN_DELAYED", "E_BUSY"].contains(&refused.code.as_str()), "{refused}");
                if refused.code == "E_LOGIN" && user == "root" {
                    checked.fetch_add(1, Ordering::Relaxed);
                }
            }
        }));
    }
    let clock = Clock::real();
    let begun = clock.now();
    guessers.join_all().await;
    let most = 5 + 5 * (clock.now().since(begun).as_secs() / 60);
    let checked = u64::from(checked.load(Ordering::Relaxed));
    assert!((1..=most).contains(&checked), "{checked} passwords checked, expected 1 to {most}");
    let login = names::LoginRequest { user: "root".to_owned(), password: ROOT_PASSWORD.to_owned() };
    root.names.clone().login(root.request(login)).await.unwrap();
    let counted = prometheus::TextEncoder::new().encode_to_string(&supernode.metrics.gather()).unwrap();
    for outcome in ["wrong", "delayed"] {
        assert!(counted.contains(&format!("dbfs_logins_total{{outcome=\"{outcome}\"}}")), "{counted}");
    }
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn account_changes_require_authorization() {
    let (_installation, supernode, root, _) = small().await;
    let ada = root.with_user("ada").await;
    let creating = |name: &str| new_user(name, "long enough", names::UserRole::Unspecified);
    assert_eq!(code(ada.create_user(creating("eve")).await), "E_DENIED");
    assert_eq!(code(root.create_user(creating("ada")).await), "E_USER_EXISTS");
    assert_eq!(code(root.create_user(creating("Eve")).await), "E_USER_NAME");
    assert_eq!(ada.list_users(names::ListUsersRequest::default()).await.unwrap().users.len(), 1);
    assert_eq!(root.list_users(names::ListUsersRequest::default()).await.unwrap().users.len(), 2);
    let changing =
        |user: &str, password: &str| names::SetPasswordRequest { user: user.to_owned(), password: password.to_owned() };
    assert_eq!(code(ada.set_password(changing("root", "mine now!")).await), "E_DENIED");
    assert_eq!(code(ada.set_password(changing("nobody", "mine now!")).await), "E_DENIED");
    assert_eq!(code(ada.set_password(changing("", "short")).await), "E_PASSWORD");
    ada.set_password(changing("", "another one")).await.unwrap();
    // Changing the password revokes the old token.
    assert_eq!(code(ada.who_am_i(names::WhoAmIRequest {}).await), "E_TOKEN_REVOKED");
    let ada = ada.login("ada", "another one").await;
    // A byte order mark from a password file is not part of the password.
    ada.login("ada", "\u{feff}another one").await;
    let enabling = |enabled| names::SetUserEnabledRequest { user: "ada".to_owned(), enabled };
    assert_eq!(code(ada.set_user_enabled(enabling(false)).await), "E_DENIED");
    assert!(!root.set_user_enabled(enabling(false)).await.unwrap().enabled);
    assert_eq!(code(ada.who_am_i(names::WhoAmIRequest {}).await), "E_TOKEN_REVOKED");
    assert_eq!(ada.try_login("ada", "another one").await.err().unwrap().code, "E_LOGIN");
    root.set_user_enabled(enabling(true)).await.unwrap();
    let ada = ada.login("ada", "another one").await;
    let limiting = |quota_bytes| names::SetQuotaRequest { user: "ada".to_owned(), quota_bytes };
    assert_eq!(code(ada.set_quota(limiting(None)).await), "E_DENIED");
    for quota in [Some(0), Some(1 << 40), None] {
        assert_eq!(root.set_quota(limiting(quota)).await.unwrap().quota_bytes, quota);
    }
    let ranking =
        |user: &str, role: names::UserRole| names::SetRoleRequest { user: user.to_owned(), role: role.into() };
    assert_eq!(code(ada.set_role(ranking("ada", names::UserRole::Admin)).await), "E_DENIED");
    assert_eq!(code(root.set_role(ranking("ada", names::UserRole::Unspecified)).await), "E_INVALID");
    root.set_role(ranking("ada", names::UserRole::Admin)).await.unwrap();
    assert_eq!(ada.list_users(names::ListUsersRequest::default()).await.unwrap().users.len(), 2);
    assert_eq!(ada.set_role(ranking("root", names::UserRole::User)).await.unwrap().role(), names::UserRole::User);
    assert_eq!(code(root.who_am_i(names::WhoAmIRequest {}).await), "E_TOKEN_REVOKED");
    assert_eq!(code(ada.set_role(ranking("ada", names::UserRole::User)).await), "E_LAST_ADMIN");
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_goes_from_open_to_published() {
    let (_installation, supernode, root, cluster) = small().await;
    let ada = root.with_user("ada").await;
    let mut opening = ada.opening("/ada/docs/report").await;
    opening.metadata.insert("kind".to_owned(), "report".to_owned());
    let session = ada.open_upload(opening.clone()).await.unwrap();
    let location = session.cluster.clone().unwrap();
    assert_eq!((location.name.as_str(), location.members.len()), ("alpha", 3));
    assert!(location.members[1].leader);
    assert_eq!(session.chunk_bytes, 64 << 20);
    // A node can verify the ticket on its own.
    let rules = cluster.ticket_rules(0).await.unwrap();
    let keys: Vec<VerifyingKey> =
        rules.keys.iter().map(|key| VerifyingKey::new(common::ids::KeyId::new(key.key_id), key.key.to_vec())).collect();
    let now = common::time::ClusterTime::from_millis(rules.names_time_millis);
    let ticket = TicketVerifier::new(1).verify(&keys, now, &session.ticket).unwrap();
    let Some(Purpose::Upload(upload)) = ticket.purpose else {
        panic!("{ticket:?}");
    };
    assert_eq!((upload.upload_id, upload.path_hint.as_str()), (session.upload_id, "/ada/docs/report"));
    // Reusing the idempotency key returns the same session, with a new ticket.
    assert_eq!(ada.open_upload(opening.clone()).await.unwrap().upload_id, session.upload_id);
    let asking = names::GetUploadRequest { upload_id: session.upload_id, wait_millis: 20_000 };
    let waiting = task::spawn({
        let ada = ada.clone();
        async move { ada.get_upload(asking).await }
    });
    assert_eq!(code(ada.stat_path("/ada/docs/report").await), "E_NOT_FOUND");
    let reply = cluster.publish(cluster.publishing(&[session.upload_id])).await.unwrap();
    assert!(reply.outcomes[0].published);
    let status = waiting.await.unwrap().unwrap();
    assert_eq!(status.state(), names::UploadState::Published);
    assert_eq!(status.entry.unwrap().version, session.upload_id);
    let resolved = ada.resolve_path("/ada/docs/report").await.unwrap();
    let entry = resolved.entry.unwrap();
    assert_eq!((entry.size, entry.clusters.as_slice()), (100, &["alpha".to_owned()][..]));
    assert_eq!(entry.metadata["kind"], "report");
    let ticket = TicketVerifier::new(1).verify(&keys, now, &resolved.ticket).unwrap();
    assert!(matches!(ticket.purpose, Some(Purpose::Read(read)) if read.version == session.upload_id));
    // Reusing the key after publication still returns the same session.
    let again = ada.open_upload(opening).await.unwrap();
    assert_eq!(again.status.unwrap().state(), names::UploadState::Published);
    supernode.stop().await;
}

/// The next ticket carries the bucket's current replication factor, whether or not the session has a row.
#[tokio::test(flavor = "multi_thread")]
async fn tickets_carry_the_bucket_replication_factor() {
    let (_installation, supernode, root, _cluster) = small().await;
    let ada = root.with_user("ada").await;
    let setting = |copies| names::SetBucketRequest { name: "ada".to_owned(), copies };
    assert_eq!(code(ada.set_bucket(setting(3)).await), "E_DENIED");
    for copies in [3, 1, 5, 2] {
        let bucket = root.set_bucket(setting(copies)).await.unwrap();
        assert_eq!((bucket.owner.as_str(), bucket.copies), ("ada", copies));
        for repeatable in [true, false] {
            let opening = ada.opening(&format!("/ada/{copies}/{repeatable}")).await;
            let opening = names::OpenUploadRequest { repeatable, ..opening };
            let ticket = ada.open_upload(opening).await.unwrap().ticket;
            let signed = proto::ticket::v1::Signed::decode(ticket).unwrap();
            let body = proto::ticket::Body::decode(signed.body).unwrap();
            assert!(matches!(body.purpose, Some(Purpose::Upload(upload)) if upload.copies == copies));
        }
        let status = ada.status(names::StatusRequest {}).await.unwrap();
        assert_eq!(status.buckets_with_one_copy, u64::from(copies == 1));
    }
    assert_eq!(root.list_buckets(names::ListBucketsRequest {}).await.unwrap().buckets.len(), 2);
    let own = ada.list_buckets(names::ListBucketsRequest {}).await.unwrap().buckets;
    assert_eq!((own.len(), own[0].name.as_str()), (1, "ada"));
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeatable_session_needs_no_row_until_it_ends() {
    let (_installation, supernode, root, cluster) = small().await;
    let ada = root.with_user("ada").await;
    let repeatable = |opening| names::OpenUploadRequest { repeatable: true, ..opening };
    let opening = repeatable(ada.opening("/ada/x").await);
    let session = ada.open_upload(opening.clone()).await.unwrap();
    let id = session.upload_id;
    assert!(!session.ticket.is_empty());
    assert_eq!(session.status.unwrap().state(), names::UploadState::Open);
    let again = ada.open_upload(opening.clone()).await.unwrap();
    assert_eq!(again.upload_id, id);
    let mut elsewhere = opening.clone();
    elsewhere.path = "/ada/y".to_owned();
    assert_eq!(code(ada.open_upload(elsewhere).await), "E_KEY_REUSED");
    assert_eq!(ada.upload_status(id).await.unwrap().state(), names::UploadState::Open);
    let bob = root.with_user("bob").await;
    assert_eq!(code(bob.upload_status(id).await), "E_UPLOAD_NOT_FOUND");
    let count_open = async || root.status(names::StatusRequest {}).await.unwrap().uploads_open;
    assert_eq!(count_open().await, 1);
    let reply = cluster.publish(cluster.publishing(&[id])).await.unwrap();
    assert!(reply.outcomes[0].published);
    let found = ada.open_upload(opening).await.unwrap();
    assert_eq!(found.status.unwrap().state(), names::UploadState::Published);
    assert_eq!(count_open().await, 0);
    // A failed condition or a missing right is reported as soon as the upload is opened.
    let mut absent = repeatable(ada.opening("/ada/x").await);
    absent.condition = Some(names::Condition { if_absent: true, ..names::Condition::default() });
    assert_eq!(code(ada.open_upload(absent).await), "E_EXISTS");
    let foreign = repeatable(bob.opening("/ada/z").await);
    assert_eq!(code(bob.open_upload(foreign).await), "E_NOT_FOUND");
    // The cluster learns of the abort in the usual way, although the session had no row.
    let opening = repeatable(ada.opening("/ada/z").await);
    let id = ada.open_upload(opening).await.unwrap().upload_id;
    assert_eq!(code(bob.abort(id).await), "E_UPLOAD_NOT_FOUND");
    let status = ada.abort(id).await.unwrap();
    assert_eq!(status.state(), names::UploadState::Aborted);
    assert_eq!(cluster.beat().await.aborted_uploads, [id]);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_ids_never_repeat() {
    let (_installation, supernode, root, cluster) = small().await;
    let mut ids = std::collections::BTreeSet::new();
    for number in 0..300 {
        let mut opening = root.opening(&format!("/root/{number}")).await;
        // One upload in 10 gets its row at once.
        opening.repeatable = number % 10 != 0;
        assert!(ids.insert(root.open_upload(opening).await.unwrap().upload_id));
    }
    let ids: Vec<u64> = ids.into_iter().collect();
    let reply = cluster.publish(cluster.publishing(&ids)).await.unwrap();
    assert!(reply.outcomes.iter().all(|outcome| outcome.published));
    assert_eq!(root.list_paths("/root", false).await.len(), 300);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_upload_is_sent_to_its_cluster_and_never_published() {
    let (_installation, supernode, root, cluster) = small().await;
    let id = root.open_path("/root/x").await.unwrap().upload_id;
    let status = root.abort(id).await.unwrap();
    assert_eq!(status.state(), names::UploadState::Aborted);
    assert_eq!(cluster.beat().await.aborted_uploads, [id]);
    let reply = cluster.publish(cluster.publishing(&[id])).await.unwrap();
    assert_eq!(reply.outcomes[0].refused_code, "E_UPLOAD_ABORTED");
    let mut report = cluster.report();
    report.abandoned_uploads = vec![id];
    let reply = cluster.send(report).await.unwrap();
    assert_eq!((reply.abandoned_recorded, reply.aborted_uploads), (vec![id], vec![]));
    supernode.stop().await;
}

async fn assert_zero_size_limit_applies(root: &Client, searching: names::SearchRequest) {
    for (size_min, size_max, found) in
        [(None, Some(0), 0), (Some(0), None, 1), (Some(0), Some(0), 0), (Some(1), None, 1)]
    {
        let sized = names::SearchRequest { size_min, size_max, ..searching.clone() };
        let entries = root.search(sized).await.unwrap().entries;
        assert_eq!(entries.len(), found, "{size_min:?} to {size_max:?}");
    }
    let nothing = names::SearchRequest { limit: Some(0), ..searching };
    assert_eq!(code(root.search(nothing).await), "E_LIMIT");
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_other_users_is_hidden() {
    let (_installation, supernode, root, cluster) = small().await;
    let (ada, bob) = (root.with_user("ada").await, root.with_user("bob").await);
    cluster.put(&ada, "/ada/secret/plan").await;
    let upload_id = ada.open_path("/ada/next").await.unwrap().upload_id;
    for path in ["/ada", "/ada/secret", "/ada/secret/plan", "/ada/none", "/none", "/none/x"] {
        let hidden = bob.stat_path(path).await.unwrap_err();
        assert_eq!(
            (hidden.kind, hidden.code.as_str(), hidden.message.as_str()),
            (Kind::NotFound, "E_NOT_FOUND", format!("there is nothing at {path}").as_str())
        );
        assert_eq!(code(bob.delete_path(path, true, true).await), "E_NOT_FOUND");
        assert_eq!(code(bob.mkdir(path).await), "E_NOT_FOUND");
        assert_eq!(code(bob.resolve_path(path).await), "E_NOT_FOUND");
        let renaming = names::RenameRequest { from: path.to_owned(), to: "/bob/mine".to_owned(), replace: false };
        assert_eq!(code(bob.rename(renaming).await), "E_NOT_FOUND");
        assert_eq!(code(bob.open_path(path).await), "E_NOT_FOUND");
    }
    for id in [upload_id, upload_id + 100] {
        assert_eq!(code(bob.upload_status(id).await), "E_UPLOAD_NOT_FOUND");
        assert_eq!(code(bob.abort(id).await), "E_UPLOAD_NOT_FOUND");
    }
    assert_eq!(bob.list_paths("/", false).await, ["/bob"]);
    assert!(bob.list_paths("/", true).await.is_empty());
    assert_eq!(root.list_paths("/", true).await, ["/ada/secret/plan"]);
    let searching = names::SearchRequest { path: "/".to_owned(), pattern: "*".to_owned(), ..Default::default() };
    assert!(bob.search(searching.clone()).await.unwrap().entries.is_empty());
    assert_eq!(root.search(searching.clone()).await.unwrap().entries.len(), 1);
    assert_zero_size_limit_applies(&root, searching).await;
    let (seen, shown) =
        (bob.status(names::StatusRequest {}).await.unwrap(), root.status(names::StatusRequest {}).await.unwrap());
    assert_eq!((seen.files, seen.logical_bytes, seen.uploads_open, seen.clusters[0].chunks), (0, 0, 0, 0));
    let own = ada.status(names::StatusRequest {}).await.unwrap();
    assert!(own.files == 1 && own.logical_bytes >= 100, "{own:?}");
    assert!(seen.clusters[0].load.is_none() && shown.clusters[0].load.is_some());
    let (seen_nodes, shown_nodes) = (&seen.clusters[0].nodes, &shown.clusters[0].nodes);
    assert_eq!((seen_nodes.len(), shown_nodes.len()), (3, 3));
    assert!(seen_nodes.iter().all(|node| node.load.is_none() && node.disks.is_empty()), "{seen_nodes:?}");
    assert!(shown_nodes.iter().all(|node| node.load.is_some() && node.disks.len() == 1), "{shown_nodes:?}");
    assert_eq!((shown.files, shown.logical_bytes, shown.uploads_open, shown.clusters[0].chunks), (1, 100, 1, 5));
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trees_are_made_moved_listed_and_deleted() {
    let (_installation, supernode, root, cluster) = small().await;
    for name in ["a/1", "a/2", "a/b/3", "c"] {
        cluster.put(&root, &format!("/root/{name}")).await;
    }
    let making = names::MakeDirectoryRequest {
        path: "/root/d/e".to_owned(),
        metadata: [("dbfs.modified-nanos".to_owned(), "7".to_owned())].into(),
        ..Default::default()
    };
    let bad =
        names::MakeDirectoryRequest { metadata: [("dbfs.other".to_owned(), "7".to_owned())].into(), ..making.clone() };
    assert_eq!(code(root.make_directory(bad).await), "E_METADATA");
    let made = root.make_directory(making.clone()).await.unwrap();
    assert_eq!((made.kind(), made.metadata), (names::EntryKind::Directory, making.metadata));
    assert_eq!(root.list_paths("/root", false).await, ["/root/a", "/root/c", "/root/d"]);
    let renaming = names::RenameRequest { from: "/root/a".to_owned(), to: "/root/d/e/a".to_owned(), replace: false };
    assert_eq!(root.rename(renaming).await.unwrap().path, "/root/d/e/a");
    assert_eq!(root.list_paths("/root", true).await, ["/root/c", "/root/d/e/a/1", "/root/d/e/a/2", "/root/d/e/a/b/3"]);
    assert_eq!(code(root.delete_path("/root/d", false, false).await), "E_NOT_EMPTY");
    let deleted = root.delete_path("/root/d", true, true).await.unwrap();
    assert_eq!((deleted.files, deleted.bytes), (3, 300));
    // The deletion is permanent, so the versions do not wait in the trash before the cluster gets their releases.
    let releases = eventually("releases", async || {
        let heartbeat = cluster.beat().await;
        (heartbeat.releases.len() == 3).then_some(heartbeat.releases)
    })
    .await;
    assert_eq!(releases.iter().map(|one| one.sequence).collect::<Vec<_>>(), [1, 2, 3]);
    let mut report = cluster.report();
    report.releases_recorded = 3;
    assert!(cluster.send(report).await.unwrap().releases.is_empty());
    assert_eq!(root.list_paths("/root", true).await, ["/root/c"]);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_and_replaced_versions_are_restored_from_the_trash() {
    let (_installation, supernode, root, cluster) = small().await;
    let bob = root.with_user("bob").await;
    let first = cluster.put(&root, "/root/x").await;
    let second = cluster.put(&root, "/root/x").await;
    root.delete_path("/root/x", false, false).await.unwrap();
    assert!(bob.trash("/").await.unwrap().is_empty());
    assert_eq!(code(bob.trash("/root").await), "E_NOT_FOUND");
    let items = root.trash("/root").await.unwrap();
    assert_eq!(items.iter().map(|item| item.version).collect::<Vec<_>>(), [Some(second), Some(first)]);
    assert!(items[0].due_in_millis > 6 * 24 * 3_600_000, "{items:?}");
    assert_eq!(code(bob.restore(items[0].trash_id).await), "E_NOT_FOUND");
    assert_eq!(root.restore(items[0].trash_id).await.unwrap().version, second);
    assert_eq!(code(root.restore(items[1].trash_id).await), "E_EXISTS");
    assert_eq!(root.stat_path("/root/x").await.unwrap().version, second);
    assert_eq!(root.empty_trash("/root").await.unwrap(), 1);
    let releases = eventually("releases", async || {
        let heartbeat = cluster.beat().await;
        (!heartbeat.releases.is_empty()).then_some(heartbeat.releases)
    })
    .await;
    assert_eq!(releases[0].version, first);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_over_quota_can_free_space_and_disabled_user_learns_outcomes() {
    let (_installation, supernode, root, cluster) = small().await;
    let request = new_user("bob", "password of bob", names::UserRole::User);
    let request = names::CreateUserRequest { quota_bytes: Some(150), ..request };
    assert_eq!(root.create_user(request).await.unwrap().quota_bytes, Some(150));
    let bob = root.login("bob", "password of bob").await;
    let version = cluster.put(&bob, "/bob/x").await;
    let more = bob.opening("/bob/y").await;
    assert_eq!(code(bob.open_upload(more.clone()).await), "E_QUOTA");
    // The items in the trash can be listed, restored and released.
    bob.delete_path("/bob/x", false, false).await.unwrap();
    let items = bob.trash("/bob").await.unwrap();
    assert_eq!((items[0].version, items[0].size), (Some(version), Some(100)));
    assert_eq!(bob.restore(items[0].trash_id).await.unwrap().version, version);
    // The request names the newest item that the client has seen, so a retry does not release items deleted later.
    let seen = items[0].trash_id;
    bob.delete_path("/bob/x", false, false).await.unwrap();
    assert_eq!(bob.empty_trash_up_to("/bob/x", Some(seen)).await.unwrap(), 0);
    assert_eq!(bob.empty_trash("/bob/x").await.unwrap(), 1);
    assert_eq!(bob.empty_trash("/bob/x").await.unwrap(), 0);
    let opened = eventually("room", async || bob.open_upload(more.clone()).await.ok()).await;

    let disabling = names::SetUserEnabledRequest { user: "bob".to_owned(), enabled: false };
    root.set_user_enabled(disabling).await.unwrap();
    assert_eq!(code(bob.open_upload(more).await), "E_TOKEN_REVOKED");
    let id = opened.upload_id;
    assert_eq!(bob.abort(id).await.unwrap().state(), names::UploadState::Aborted);
    assert_eq!(bob.upload_status(id).await.unwrap().state(), names::UploadState::Aborted);
    assert_eq!(code(bob.upload_status(u64::MAX).await), "E_NUMBER");
    supernode.stop().await;
}

/// Wraps `message` in a request whose idempotency key is derived from `key` and has the creation time `born`.
pub fn keyed<T>(client: &Client, message: T, key: u8, born: u64) -> tonic::Request<T> {
    let mut request = client.request(message);
    let metadata = request.metadata_mut();
    let digits = format!("{key:02x}").repeat(16);
    metadata.insert(proto::IDEMPOTENCY_KEY_HEADER, digits.parse().unwrap());
    metadata.insert(proto::IDEMPOTENCY_BORN_HEADER, born.to_string().parse().unwrap());
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn retried_request_is_applied_once() {
    let (_installation, supernode, root, cluster) = small().await;
    let born = root.hello(hello()).await.unwrap().names_time_millis;
    let mut names = root.names.clone();
    cluster.put(&root, "/root/x").await;
    let deleting = names::DeleteRequest { path: "/root/x".to_owned(), ..Default::default() };
    names.delete(keyed(&root, deleting.clone(), 1, born)).await.unwrap();
    let kept = cluster.put(&root, "/root/x").await;
    names.delete(keyed(&root, deleting, 1, born)).await.unwrap();
    assert_eq!(root.stat_path("/root/x").await.unwrap().version, kept);

    let renaming = names::RenameRequest { from: "/root/x".to_owned(), to: "/root/y".to_owned(), replace: true };
    names.rename(keyed(&root, renaming.clone(), 2, born)).await.unwrap();
    let newer = cluster.put(&root, "/root/x").await;
    names.rename(keyed(&root, renaming, 2, born)).await.unwrap();
    assert_eq!(root.stat_path("/root/x").await.unwrap().version, newer);
    assert_eq!(root.stat_path("/root/y").await.unwrap().version, kept);

    root.delete_path("/root/y", false, false).await.unwrap();
    let restoring = proto::trash::v1::RestoreRequest {
        part: String::new(),
        trash_id: root.trash("/root").await.unwrap()[0].trash_id,
        to: String::new(),
    };
    let creating = new_user("eve", "long enough", names::UserRole::Unspecified);
    for _ in 0..2 {
        let mut trash = root.trash.clone();
        trash.restore(keyed(&root, restoring.clone(), 3, born)).await.unwrap();
        names.create_user(keyed(&root, creating.clone(), 4, born)).await.unwrap();
    }
    supernode.stop().await;
}

/// A request that ends its own login must be retryable, because its reply can be lost.
#[tokio::test(flavor = "multi_thread")]
async fn request_that_revokes_its_own_login_can_be_retried() {
    let (installation, supernode, root, _) = small().await;
    let born = root.hello(hello()).await.unwrap().names_time_millis;
    let ada = root.with_user("ada").await;
    let mut names = ada.names.clone();
    let changing = names::SetPasswordRequest { user: String::new(), password: "new password".to_owned() };
    for _ in 0..2 {
        let user = names.set_password(keyed(&ada, changing.clone(), 1, born)).await.unwrap();
        assert_eq!(user.into_inner().name, "ada");
    }
    let other = names::SetPasswordRequest { password: "another password".to_owned(), ..changing.clone() };
    let refused = names.set_password(keyed(&ada, other, 2, born)).await;
    assert_eq!(code(refused.map_err(proto::error::RpcError::from)), "E_TOKEN_REVOKED");
    assert_eq!(code(ada.set_password(changing).await), "E_TOKEN_REVOKED");
    let ada = Client::new(&installation, &supernode.address).login("ada", "new password").await;
    for _ in 0..2 {
        names.logout(keyed(&ada, names::LogoutRequest::default(), 3, born)).await.unwrap();
    }
    root.create_user(new_user("eve", "long enough", names::UserRole::Admin)).await.unwrap();
    let eve = Client::new(&installation, &supernode.address).login("eve", "long enough").await;
    let disabling = names::SetUserEnabledRequest { user: "eve".to_owned(), enabled: false };
    for _ in 0..2 {
        names.set_user_enabled(keyed(&eve, disabling.clone(), 4, born)).await.unwrap();
    }
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_was_revoked_reads_nothing() {
    let (_installation, supernode, root, cluster) = small().await;
    let ada = root.with_user("ada").await;
    cluster.put(&ada, "/ada/x").await;
    let answers = async || {
        let listing = names::ListRequest { path: "/ada".to_owned(), ..names::ListRequest::default() };
        let searching = names::SearchRequest {
            path: "/ada".to_owned(),
            pattern: "*".to_owned(),
            ..names::SearchRequest::default()
        };
        [
            ada.who_am_i(names::WhoAmIRequest {}).await.map(drop),
            ada.stat_path("/ada/x").await.map(drop),
            ada.resolve_path("/ada/x").await.map(drop),
            ada.list(listing).await.map(drop),
            ada.search(searching).await.map(drop),
            ada.trash("/ada").await.map(drop),
            ada.list_users(names::ListUsersRequest::default()).await.map(drop),
            ada.status(names::StatusRequest {}).await.map(drop),
        ]
    };
    assert!(answers().await.iter().all(Result::is_ok));
    let changing = names::SetPasswordRequest { user: "ada".to_owned(), password: "another one".to_owned() };
    root.set_password(changing).await.unwrap();
    let codes = answers().await.map(code);
    assert_eq!(codes, ["E_TOKEN_REVOKED"; 8]);
    supernode.stop().await;
}

/// A node has a certificate for the cluster, but is not a member. One message from that node must not lock the cluster
/// out.
#[tokio::test(flavor = "multi_thread")]
async fn non_member_with_a_cluster_certificate_is_refused() {
    let (installation, supernode, root, mut alpha) = small().await;
    let key = installation.node_identity("alpha", "leader").public_key().bytes().to_vec();
    alpha.status.nodes[1].member.as_mut().unwrap().public_keys = vec![key.into()];
    alpha.beat().await;
    let mut rogue = Cluster::as_node(&installation, &supernode.address, "alpha", 1, "a rogue");
    rogue.epoch = u64::MAX;
    assert_eq!(code(rogue.send(rogue.report()).await), "E_CERTIFICATE");
    assert_eq!(code(rogue.publish(rogue.publishing(&[1])).await), "E_CERTIFICATE");
    // Even a member cannot claim that its cluster was rebuilt.
    let mut report = alpha.report();
    report.status.as_mut().unwrap().generation = 1 << 40;
    assert_eq!(code(alpha.send(report).await), "E_GENERATION");
    alpha.beat().await;
    alpha.put(&root, "/root/x").await;
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logout_ends_only_the_selected_logins() {
    let (_installation, supernode, root, cluster) = small().await;
    let first = root.with_user("ada").await;
    let second = first.login("ada", "password of ada").await;
    let asking = async |client: &Client| client.who_am_i(names::WhoAmIRequest {}).await.map(|user| user.name);
    let out = |user: &str| names::LogoutRequest { user: user.to_owned() };
    assert_eq!(first.logout(out("")).await.unwrap().name, "ada");
    assert_eq!(code(asking(&first).await), "E_TOKEN_REVOKED");
    assert_eq!(asking(&second).await.unwrap(), "ada");
    assert_eq!(code(second.logout(out("root")).await), "E_DENIED");
    // Nodes receive the revocation with the login id that the tickets carry.
    let rules = cluster.ticket_rules(0).await.unwrap();
    let one = rules.revocations[0];
    assert!(one.login_id.is_some() && one.expires_millis > rules.names_time_millis + 12 * 3_600_000);
    assert!(cluster.ticket_rules(one.sequence).await.unwrap().revocations.is_empty());
    // An administrator ends all logins of the user.
    root.logout(out("ada")).await.unwrap();
    assert_eq!(code(asking(&second).await), "E_TOKEN_REVOKED");
    let all = cluster.ticket_rules(one.sequence).await.unwrap().revocations;
    assert_eq!((all.len(), all[0].login_id, all[0].generation), (1, None, 2));
    first.login("ada", "password of ada").await;
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_requests_need_the_right_certificate_id_and_epoch() {
    let (installation, supernode, root, alpha) = small().await;
    // Another cluster with the same name is refused, with the reason.
    let mut twin = Cluster::new(&installation, &supernode.address, "alpha", 9);
    assert_eq!(code(twin.send(twin.report()).await), "E_CLUSTER_EXISTS");
    // A node of cluster `beta` claims to belong to `alpha`.
    let mut beta = Cluster::new(&installation, &supernode.address, "beta", 2);
    beta.status.name = "alpha".to_owned();
    assert_eq!(code(beta.send(beta.report()).await), "E_CERTIFICATE");
    let session = root.open_path("/root/x").await.unwrap();
    beta.id = alpha.id;
    assert_eq!(code(beta.publish(beta.publishing(&[session.upload_id])).await), "E_CERTIFICATE");
    // A client without a certificate.
    let mut bare = proto::registry::v1::registry_client::RegistryClient::new(installation.channel(&supernode.address));
    let refused = bare.heartbeat(alpha.report()).await.unwrap_err();
    assert_eq!(proto::error::RpcError::from(refused).code, "E_CERTIFICATE");
    // A former leader of alpha.
    twin.id = alpha.id;
    twin.epoch = 7;
    twin.status.cluster_id = alpha.status.cluster_id.clone();
    twin.beat().await;
    let stale = alpha.send(alpha.report()).await.unwrap_err();
    assert_eq!((stale.kind, stale.code.as_str()), (Kind::Stale, "E_CLUSTER_EPOCH"));
    assert_eq!(code(alpha.publish(alpha.publishing(&[session.upload_id])).await), "E_CLUSTER_EPOCH");
    assert!(twin.publish(twin.publishing(&[session.upload_id])).await.unwrap().outcomes[0].published);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_or_unavailable_cluster_is_reported_with_its_reason() {
    let (_installation, supernode, root, mut alpha) = small().await;
    let opening = root.opening("/root/x").await;
    let first = root.open_upload(opening.clone()).await.unwrap();
    let load = alpha.status.load.as_mut().unwrap();
    load.used_bytes = 1 << 39;
    load.free_bytes = 1 << 30;
    alpha.beat().await;
    let another = root.opening("/root/y").await;
    let full = root.open_upload(another.clone()).await.unwrap_err();
    assert_eq!((full.kind, full.code.as_str()), (Kind::Full, "E_NO_SPACE"));
    alpha.status.accepts_files = false;
    alpha.status.refuses_because = "one of three nodes is left".to_owned();
    alpha.beat().await;
    let none = root.open_upload(another).await.unwrap_err();
    assert_eq!((none.kind, none.code.as_str()), (Kind::Retry, "E_NO_CLUSTER"));
    assert!(none.retry_after.as_millis() > 0);
    let status = root.status(names::StatusRequest {}).await.unwrap();
    assert!(!status.clusters[0].accepts_files);
    assert!(status.clusters[0].refuses_because.contains("one of three nodes"), "{status:?}");
    // An open session can still be found by its idempotency key, although no cluster accepts new files.
    assert_eq!(root.open_upload(opening).await.unwrap().upload_id, first.upload_id);
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_counted() {
    let (_installation, supernode, root, _) = small().await;
    root.stat_path("/root").await.unwrap();
    root.stat_path("/root/none").await.unwrap_err();
    let text = prometheus::TextEncoder::new().encode_to_string(&supernode.metrics.gather()).unwrap();
    for line in [
        "dbfs_requests_total{call=\"Stat\",outcome=\"ok\"} 1",
        "dbfs_requests_total{call=\"Stat\",outcome=\"NotFound\"} 1",
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_batch_deletes_nothing_twice() {
    let (_installation, supernode, root, cluster) = small().await;
    let mut items = Vec::new();
    for path in ["/root/file", "/root/absent", "no path"] {
        let names::OpenUploadRequest { idempotency_key, key_born_millis, path, .. } = root.opening(path).await;
        let request = Some(names::DeleteRequest { path, ..names::DeleteRequest::default() });
        items.push(names::Deletion { request, idempotency_key, key_born_millis });
    }
    for is_repetition in [false, true] {
        cluster.put(&root, "/root/file").await;
        let reply = root.batch_delete(names::BatchDeleteRequest { items: items.clone() }).await.unwrap();
        let kinds: Vec<_> = reply.outcomes.into_iter().map(|one| Some(Kind::from_code(one.refusal?.kind))).collect();
        assert_eq!(kinds, [None, Some(Kind::NotFound), Some(Kind::Invalid)]);
        assert_eq!(root.stat_path("/root/file").await.is_ok(), is_repetition);
    }
    let items = vec![items[0].clone(); proto::ITEMS_PER_REQUEST_MAX + 1];
    assert_eq!(root.batch_delete(names::BatchDeleteRequest { items }).await.unwrap_err().kind, Kind::Invalid);
    supernode.stop().await;
}
