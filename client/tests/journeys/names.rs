//! Supernode discovery, failover between supernodes, and namespace calls.

use std::time::Duration;

use client::buckets::BucketConfig;
use client::names::{DeleteOptions, ListOptions, NewUser, NodeOrder, Role, SearchQuery};
use client::{Client, Error, Settings};
use common::error::Kind;
use common::ids::NodeId;
use common::task;
use common::time::{Clock, ManualTime};
use common::units::ByteCount;
use dbfs_tests::eventually;
use proto::error::RpcError;
use proto::names::v1::SetRepairRequest;

use crate::fake::Fake;
use crate::fake::world::Fault;
use crate::{content, path, store};

async fn upload_files(fake: &Fake, client: &Client, names: &[&str]) {
    for name in names {
        store(client, name, &content(10, 1)).await;
    }
    fake.world.state().calls.clear();
}

#[tokio::test]
async fn one_address_is_enough_and_redirects_are_remembered() {
    let fake = Fake::start(3, 3).await;
    fake.world.state().names_leader = 2;
    let client = fake.client().await;
    assert_eq!(client.connection().supernodes().len(), 3);
    client.make_directory(&path("/me/a"), Default::default()).await.unwrap();
    client.make_directory(&path("/me/b"), Default::default()).await.unwrap();
    // The reply to `hello` named the leader, so no call was redirected.
    assert_eq!(fake.world.count("redirect"), 0);
    fake.world.state().names_leader = 1;
    client.make_directory(&path("/me/c"), Default::default()).await.unwrap();
    client.make_directory(&path("/me/d"), Default::default()).await.unwrap();
    assert_eq!(fake.world.count("redirect"), 1);
}

#[tokio::test]
async fn unsupported_protocol_version_is_reported() {
    let fake = Fake::start(1, 3).await;
    for version in [proto::PROTOCOL_VERSION_MIN - 1, proto::PROTOCOL_VERSION + 1] {
        fake.world.state().protocol_version = version;
        let error = Client::connect(fake.settings()).await.err().unwrap();
        assert_eq!(error.code(), "E_PROTOCOL");
        assert!(error.to_string().contains(&format!("protocol version {version}")), "{error}");
    }
}

/// Returns a client whose timeouts and backoff follow a manual clock.
async fn client_on_manual_time(fake: &Fake) -> (Client, ManualTime) {
    let (mut settings, time) = (fake.settings(), ManualTime::default());
    settings.seams.clock = time.clock();
    (without_delay(&time, fake.client_with(settings)).await, time)
}

/// Runs `call` while `time` stands still. Fails if the call waits for that clock.
async fn without_delay<T>(time: &ManualTime, call: impl Future<Output = T>) -> T {
    Box::pin(with_advancing_clock(time, Duration::ZERO, call)).await
}

/// Runs `call`, and advances `time` by `step` at every poll interval.
async fn with_advancing_clock<T>(time: &ManualTime, step: Duration, call: impl Future<Output = T>) -> T {
    let wake_due_sleepers = eventually("the call to end", async || {
        time.advance(step);
        false
    });
    tokio::select! {
    output = call => output,
    () = wake_due_sleepers => unreachable!(),
    }
}

#[tokio::test]
async fn client_fails_over_immediately_from_a_stopped_supernode() {
    let fake = Fake::start(3, 3).await;
    let (client, time) = client_on_manual_time(&fake).await;
    client.users().whoami().await.unwrap();
    fake.stop_supernode(0);
    fake.world.state().names_leader = 1;
    without_delay(&time, client.users().whoami()).await.unwrap();
    without_delay(&time, client.make_directory(&path("/me/a"), Default::default())).await.unwrap();
}

#[tokio::test]
async fn a_silent_supernode_costs_less_than_two_seconds() {
    let fake = Fake::start(3, 3).await;
    let (client, time) = client_on_manual_time(&fake).await;
    fake.world.inject("whoami", Fault::Silence(Duration::from_secs(3600)));
    let advance = async {
        eventually("the first attempt", async || fake.world.count("whoami") > 0).await;
        time.advance(Duration::from_millis(1_999));
    };
    let (answer, ()) = tokio::join!(without_delay(&time, client.users().whoami()), advance);
    answer.unwrap();
}

#[tokio::test]
async fn unreachable_error_lists_the_addresses_tried() {
    let fake = Fake::start(1, 3).await;
    let settings = fake.settings();
    fake.stop_supernode(0);
    let mut settings = Settings { supernodes: vec!["127.0.0.1:1".to_owned()], ..settings };
    settings.limits.give_up_after = Duration::from_millis(300);
    let error = Client::connect(settings).await.err().unwrap();
    assert!(matches!(&error, Error::Unreachable { tried, .. } if tried == &["127.0.0.1:1"]), "{error:?}");
    assert_eq!((error.kind(), error.code()), (Kind::Retry, "E_UNREACHABLE"));
}

/// Covers two cases: the supernodes report at once that there is no leader, or they do not answer.
#[tokio::test]
async fn calls_to_a_group_without_a_quorum_share_one_deadline() {
    let faults = [
        Fault::Refuse(RpcError::not_leader(None).retry_after(Duration::from_millis(10))),
        Fault::Silence(Duration::from_secs(30)),
    ];
    for fault in faults {
        let fake = Fake::start(1, 3).await;
        let mut settings = fake.settings();
        settings.limits.give_up_after = Duration::from_millis(1_000);
        // The silent supernodes still accept connections.
        settings.limits.patient_give_up_after = settings.limits.give_up_after;
        let (time, limit) = (ManualTime::default(), settings.limits.give_up_after);
        settings.seams.clock = time.clock();
        let client = without_delay(&time, fake.client_with(settings)).await;
        for call in ["whoami", "stat", "list users"] {
            fake.fail_calls(call, &fault);
        }
        let step = Duration::from_millis(100);
        assert!(with_advancing_clock(&time, step, client.users().whoami()).await.unwrap_err().kind().is_passing());
        // A call gives up early if its next wait would end after the deadline.
        time.advance(limit);
        // The clock must advance only in the case where attempts get no answer.
        let step = if matches!(fault, Fault::Silence(_)) { step } else { Duration::ZERO };
        assert!(with_advancing_clock(&time, step, client.stat(&path("/me/x"))).await.unwrap_err().kind().is_passing());
        assert!(with_advancing_clock(&time, step, client.users().list()).await.unwrap_err().kind().is_passing());
        // The calls share one deadline, so the later ones do not retry.
        assert!(fake.world.count("stat") <= 1 && fake.world.count("list users") <= 1);
        // Calls that a single member can answer still succeed.
        without_delay(&time, client.monitoring().status()).await.unwrap();
    }
}

#[tokio::test]
async fn refusals_keep_code_hint_and_request() {
    let (fake, client) = Fake::start_with_client(3).await;
    let mut refusal = RpcError::new(Kind::Denied, "E_DENIED", "not for you").hint("ask somebody");
    refusal.request_id = "r-1".to_owned();
    fake.world.inject("stat", Fault::Refuse(refusal));
    let error = client.stat(&path("/me/x")).await.unwrap_err();
    assert_eq!((error.kind(), error.code(), error.hint()), (Kind::Denied, "E_DENIED", "ask somebody"));
    assert_eq!(error.request_id(), Some("r-1"));
    let wrong = client.login("me", "guess").await.err().unwrap();
    assert_eq!(wrong.code(), "E_LOGIN");
}

#[tokio::test]
async fn busy_server_is_retried_after_its_requested_delay() {
    let (fake, client) = Fake::start_with_client(3).await;
    let wait = Duration::from_millis(300);
    let busy = RpcError::new(Kind::Busy, "E_BUSY", "later").retry_after(wait);
    fake.world.inject("whoami", Fault::Refuse(busy));
    let clock = Clock::real();
    let begun = clock.now();
    client.users().whoami().await.unwrap();
    assert!(clock.now().since(begun) >= wait);
}

#[tokio::test]
async fn listings_come_page_by_page() {
    let (fake, client) = Fake::start_with_client(3).await;
    upload_files(&fake, &client, &["/me/a", "/me/b", "/me/c", "/me/d", "/me/e"]).await;
    let mut pages = client.list(&path("/me"), ListOptions::default());
    assert_eq!(pages.next_page().await.unwrap().unwrap().len(), 2);
    assert_eq!(fake.world.count("list"), 1);
    let all = client.list(&path("/me"), ListOptions::default()).all().await.unwrap();
    let names: Vec<_> = all.iter().map(|entry| entry.path.as_str()).collect();
    assert_eq!(names, ["/me/a", "/me/b", "/me/c", "/me/d", "/me/e"]);
    let query = SearchQuery { pattern: "d".to_owned(), ..SearchQuery::default() };
    assert_eq!(client.search(&path("/me"), query).all().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_delete_whose_answer_was_lost_is_done_once() {
    let (fake, client) = Fake::start_with_client(3).await;
    upload_files(&fake, &client, &["/me/a"]).await;
    fake.world.inject("delete", Fault::LoseAnswer);
    let deleted = client.delete(&path("/me/a"), DeleteOptions::default()).await.unwrap();
    assert_eq!((deleted.files, deleted.size.get()), (1, 10));
    let error = client.delete(&path("/me/a"), DeleteOptions::default()).await.unwrap_err();
    assert_eq!(error.kind(), Kind::NotFound);
}

#[tokio::test]
async fn retried_delete_spares_a_newer_version() {
    let (fake, client) = Fake::start_with_client(3).await;
    upload_files(&fake, &client, &["/me/a"]).await;
    fake.world.inject("delete", Fault::LoseAnswer);
    // Another client stores a new file between the lost attempt and the retry.
    fake.world.inject("delete", Fault::Silence(Duration::from_secs(60)));
    let other = client.clone();
    let world = std::sync::Arc::clone(&fake.world);
    let writer = task::spawn(async move {
        world.wait_for("delete", 2).await;
        store(&other, "/me/a", &content(20, 2)).await;
    });
    let outcome = client.delete(&path("/me/a"), DeleteOptions::default()).await;
    writer.await.unwrap();
    assert_eq!(outcome.unwrap().size.get(), 10);
    assert_eq!(client.stat(&path("/me/a")).await.unwrap().size().get(), 20);
}

#[tokio::test]
async fn a_rename_whose_answer_was_lost_succeeds() {
    let (fake, client) = Fake::start_with_client(3).await;
    upload_files(&fake, &client, &["/me/a"]).await;
    fake.world.inject("rename", Fault::LoseAnswer);
    let entry = client.rename(&path("/me/a"), &path("/me/b"), false).await.unwrap();
    assert_eq!(entry.path.as_str(), "/me/b");
    let error = client.rename(&path("/me/a"), &path("/me/b"), false).await.unwrap_err();
    assert_eq!(error.kind(), Kind::NotFound);
}

/// An existing file is deleted or replaced only if the caller allows it.
#[tokio::test]
async fn delete_and_rename_pass_their_conditions_to_the_server() {
    let (fake, client) = Fake::start_with_client(3).await;
    upload_files(&fake, &client, &["/me/a", "/me/b"]).await;
    let options = DeleteOptions { if_version: Some(common::ids::VersionId::new(7)), ..DeleteOptions::default() };
    let stale = client.delete(&path("/me/a"), options).await.unwrap_err();
    assert_eq!(stale.kind(), Kind::Conflict);
    let above = client.delete(&path("/me"), DeleteOptions::default()).await;
    assert_eq!(above.unwrap_err().kind(), Kind::NotFound, "not without `recursive`");
    let taken = client.rename(&path("/me/a"), &path("/me/b"), false).await;
    assert_eq!(taken.unwrap_err().kind(), Kind::Conflict);
    assert_eq!(fake.world.state().files.len(), 2);
    client.rename(&path("/me/a"), &path("/me/b"), true).await.unwrap();
}

#[tokio::test]
async fn every_change_whose_answer_was_lost_is_done_once() {
    let (fake, client) = Fake::start_with_client(3).await;
    upload_files(&fake, &client, &["/me/a"]).await;
    let calls = [
        "make directory",
        "create user",
        "set password",
        "enable user",
        "set quota",
        "configure bucket",
        "restore",
        "retire cluster",
        "set repair",
        "order node",
    ];
    for call in calls {
        fake.world.inject(call, Fault::LoseAnswer);
    }
    client.make_directory(&path("/me/d"), Default::default()).await.unwrap();
    let user = NewUser { name: "ann".to_owned(), password: "good enough".to_owned(), role: Role::User, quota: None };
    assert_eq!(client.users().add(user.clone()).await.unwrap().name, "ann");
    assert_eq!(client.users().add(user).await.unwrap_err().kind(), Kind::Conflict);
    client.users().set_password(None, "good enough").await.unwrap();
    client.users().set_enabled("ann", false).await.unwrap();
    assert_eq!(client.users().set_quota("ann", Some(ByteCount::mib(1))).await.unwrap().quota, Some(ByteCount::mib(1)));
    let config = BucketConfig { copies: Some(3), ..BucketConfig::default() };
    assert_eq!(client.buckets().update("ann", config).await.unwrap().copies, 3);
    client.delete(&path("/me/a"), DeleteOptions::default()).await.unwrap();
    let item = client.trash().list(&path("/me")).all().await.unwrap().remove(0);
    let restored = client.trash().restore(item.id, Some(&path("/me/b"))).await.unwrap();
    assert_eq!(restored.path.as_str(), "/me/b");
    client.clusters().retire("alpha").await.unwrap();
    let pause = SetRepairRequest { cluster: "alpha".to_owned(), paused: Some(true), ..SetRepairRequest::default() };
    client.clusters().set_repair(pause).await.unwrap();
    client.clusters().order_node("alpha", NodeId::new(2), NodeOrder::Drain(None), false).await.unwrap();
    for call in calls {
        assert!(fake.world.count(call) >= 2, "{call}");
    }
}

#[tokio::test]
async fn client_returns_the_user_list_and_status() {
    let (_fake, client) = Fake::start_with_client(3).await;
    assert_eq!(client.users().list().await.unwrap()[0].name, "me");
    assert_eq!(client.monitoring().status().await.unwrap().names.leader.as_deref(), Some("supernode-1"));
}

#[tokio::test]
async fn lists_of_users_and_buckets_include_every_page() {
    let (fake, client) = Fake::start_with_client(3).await;
    let user = NewUser { name: "you".to_owned(), password: "a long secret".to_owned(), role: Role::User, quota: None };
    client.users().add(user).await.unwrap();
    let users = client.users().list().await.unwrap();
    assert_eq!(Vec::from_iter(users.iter().map(|user| user.name.as_str())), ["me", "you"]);
    assert_eq!(client.buckets().list().await.unwrap().len(), 2);
    assert_eq!(fake.world.count("list bucket configs"), 2);
}
