//! Tests access keys as credentials, and commands with partial rights. The tests in `tests/real` cover the servers'
//! permission checks.

use cli::options::{ACCESS_KEY_ID, Environment, SECRET_ACCESS_KEY};
use client::access::{GrantKind, Grantee, KeyCredentials, Rights};
use client::names::{BrowseOptions, ListOptions, ListOrder};
use client::upload::{Source, UploadOptions};
use client::{Client, Error};
use common::error::Kind;
use proto::names::v1::CreateUserRequest;

use crate::fake::Fake;
use crate::fake::access::SECRET;
use crate::fake::world::Fault;
use crate::path;
use crate::user::User;

async fn key_client(fake: &Fake) -> Client {
    let (client, credentials) = (Client::connect(fake.settings()).await.unwrap(), KeyCredentials::new("id", SECRET));
    assert!(!format!("{credentials:?}").contains(SECRET));
    client.login_with_key(credentials).await.unwrap();
    client
}

#[tokio::test]
async fn rejected_token_of_a_key_is_renewed_once_for_concurrent_calls() {
    let fake = Fake::start(1, 3).await;
    let client = key_client(&fake).await;
    for (code, logins) in [("E_UNAUTHENTICATED", 2), ("E_TOKEN_REVOKED", 3)] {
        fake.world.refuse("whoami", Kind::Denied, code);
        fake.world.refuse("list users", Kind::Denied, code);
        tokio::try_join!(client.users().whoami(), client.users().list()).unwrap();
        assert_eq!(fake.world.count("key login"), logins);
    }
    client.login("me", "secret").await.unwrap();
    fake.world.refuse("whoami", Kind::Denied, "E_TOKEN_REVOKED");
    assert_eq!(
        client.users().whoami().await.unwrap_err().code(),
        "E_TOKEN_REVOKED",
        "a password login replaces the key"
    );
}

#[tokio::test]
async fn upload_with_a_revoked_key_fails_definitely_unless_a_seal_was_sent() {
    for (call, is_definite) in [("plan chunks", true), ("seal", false)] {
        let fake = Fake::start(1, 3).await;
        let client = key_client(&fake).await;
        for _ in 0..2 {
            fake.world.refuse(call, Kind::Denied, "E_TICKET_REVOKED");
        }
        fake.world.refuse("abort upload", Kind::Denied, "E_TOKEN_REVOKED");
        fake.world.refuse("key login", Kind::Denied, "E_LOGIN");
        let error = client.upload(Source::bytes(vec![1]), &path("/me/f"), UploadOptions::default()).await.unwrap_err();
        assert_eq!(matches!(error, Error::UploadFailed { .. }), is_definite, "{error:?}");
    }
}

#[tokio::test]
async fn key_in_the_environment_overrides_the_profile_and_needs_none() {
    let user = User::new().await;
    let id = (ACCESS_KEY_ID, "id");
    let secret = (SECRET_ACCESS_KEY, SECRET);
    user.dbfs_in(user.environment_with(&[id]), &["whoami"]).await.fails(2, "E_USAGE");
    user.dbfs_in(user.environment_with(&[secret]), &["whoami"]).await.fails(2, "E_USAGE");
    user.dbfs_in(user.environment_with(&[id, (SECRET_ACCESS_KEY, "wrong")]), &["whoami"]).await.fails(4, "E_LOGIN");
    assert_eq!(user.fake.world.count("whoami"), 0);
    let settings = user.fake.settings();
    let ca = user.write("ca.pem", settings.ca_pem.as_bytes());
    let whoami = ["whoami", "--endpoints", &settings.supernodes[0], "--ca", &ca];
    assert_eq!(user.dbfs_in(Environment::of([id, secret]), &whoami).await.succeeds(), "me  access key id\n");
}

#[tokio::test]
async fn commands_look_nothing_up_without_the_list_or_read_right() {
    let user = User::new().await;
    let file = user.write("f", b"x");
    user.fake.world.state().rights = Some(Rights::WRITE.union(Rights::DELETE));
    user.dbfs(&["upload", &file, "/team/in/"]).await.succeeds();
    user.dbfs(&["mkdir", "/team/in/d"]).await.succeeds();
    user.dbfs(&["delete", "-r", "/team/in/d"]).await.fails(2, "E_USAGE");
    assert_eq!(user.dbfs(&["delete", "/team/in/f"]).await.succeeds(), "/team/in/f  deleted\n");
    assert_eq!(user.fake.world.count("stat"), 0);
}

#[tokio::test]
async fn trash_empty_without_a_path_skips_buckets_of_other_owners() {
    let user = User::new().await;
    user.fake.world.state().create_user(CreateUserRequest { name: "ada".to_owned(), ..Default::default() }).unwrap();
    let emptied = user.dbfs(&["trash", "empty", "--yes", "--json"]).await.json_objects();
    assert!(emptied.len() == 1 && emptied[0]["path"] == "/me", "{emptied:?}");
}

#[tokio::test]
async fn refused_call_stops_apply_and_bucket_deletion_before_anything_changes() {
    let user = User::new().await;
    let file = user.write("i.yaml", b"users: [{name: me, quota: 5}]\ngroups: [{name: team}]\n");
    user.dbfs(&["upload", &file, "/me/"]).await.succeeds();
    user.dbfs(&["apply", "-f", &file]).await.fails(2, "E_FEATURE_LEVEL");
    user.dbfs(&["bucket", "delete", "me", "--force", "--yes"]).await.fails(2, "E_FEATURE_LEVEL");
    assert_eq!(user.fake.world.count("set quota") + user.fake.world.count("delete"), 0);
}

#[tokio::test]
async fn shares_new_settings_and_the_order_by_mtime_are_refused_until_the_level_has_risen() {
    let (fake, client) = Fake::start_with_client(2).await;
    let bucket = path("/me");
    let mut by_mtime = BrowseOptions::default();
    by_mtime.order = Some(ListOrder::Mtime);
    let list = |further| client.files().browse(&bucket, ListOptions::default(), further).all();
    let ada = Grantee::User("ada".to_owned());
    let shared = client.grants().change_of_kind(GrantKind::Share, &bucket, &ada, Rights::READ, Rights::NONE).await;
    let set = client.machines().change_shared_setting("supernode.placement.rebalance_percent", Some("90")).await;
    for error in [shared.unwrap_err(), set.unwrap_err(), list(by_mtime).await.unwrap_err()] {
        assert!(error.code() == "E_FEATURE_LEVEL" && common::error::chain(&error).contains("level 22"), "{error:?}");
    }
    list(BrowseOptions::default()).await.unwrap();
    fake.world.state().feature_level += 1;
    list(by_mtime).await.unwrap();
}

#[tokio::test]
async fn audit_continues_after_an_empty_page_and_a_lost_answer() {
    let user = User::new().await;
    user.fake.world.inject("read audit", Fault::LoseAnswer);
    let records = user.dbfs(&["audit", "--json"]).await.json_objects();
    assert_eq!(records.iter().map(|record| record["sequence"].clone()).collect::<Vec<_>>(), [1, 3]);
}
