//! Version history and object lock, as users of the command and the client library see them (P6, P9).

use std::num::NonZeroU32;

use client::Client;
use dbfs_tests::{Installation, Shape, until};
use proto::objects::path_of_key;
use proto::objects::v1::change::Action;
use serde_json::Value;

use crate::cp::{change, upload_parts};
use crate::sharing::actor::Actor;

#[test]
fn buckets_keep_version_history() {
    let installation =
        Installation::start_with(Shape::SMALLEST, &[("DBFS__SUPERNODE__TIMINGS__LIFECYCLE_PERIOD", "200ms")]);
    let admin = Actor::admin(&installation);
    let [ada, bob] = ["ada", "bob"].map(|name| admin.add_user(&installation, name));
    for word in ["one", "two", "three"] {
        std::fs::write(installation.scratch().join(word), word).unwrap();
    }
    versions_are_listed_restored_and_deleted(&ada);
    grantees_have_only_their_rights(&ada, &bob);
    limits_move_versions_to_the_trash(&ada);
    suspended_versioning_keeps_the_history(&ada);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = crate::clients::connect(&installation).await;
        deleted_directory_stays_in_the_history(&admin, &client).await;
        key_with_an_alias_has_a_history(&admin, &client).await;
        locked_version_prevents_every_deletion(&admin, &client).await;
    });
}

fn upload(actor: &Actor, word: &str, path: &str) -> u64 {
    actor.rows(&format!("upload {word} {path}"))[0]["version"].as_u64().unwrap()
}

fn history(actor: &Actor, path: &str) -> Vec<u64> {
    actor.rows(&format!("versions list {path}")).iter().map(|row| row["version"].as_u64().unwrap()).collect()
}

fn bucket(actor: &Actor, name: &str) -> Value {
    actor.rows("bucket list").into_iter().find(|row| row["name"] == name).unwrap()
}

fn versions_are_listed_restored_and_deleted(ada: &Actor) {
    let one = upload(ada, "one", "/ada/f");
    assert!(ada.exits(3, "versions restore /ada/f").err.contains("--versioning on"));
    ada.ok("bucket set ada --versioning on -n");
    ada.exits(4, "bucket set ada --versioning on --copies 1");
    assert_eq!(bucket(ada, "ada")["versioning"], "off");
    ada.ok("bucket set ada --versioning on");
    let [two, three] = ["two", "three"].map(|word| upload(ada, word, "/ada/f"));
    assert_eq!(history(ada, "/ada/f"), [three, two, one]);
    assert_eq!(ada.ok("trash list"), "");
    assert_eq!(bucket(ada, "ada")["bucket_used_bytes"], 11);
    assert_eq!(ada.ok(&format!("download --version {one} /ada/f -")), "one");
    ada.ok(&format!("cp --version {one} /ada/f /ada/old"));
    assert_eq!(ada.ok("cat /ada/old"), "one");

    assert_eq!(ada.rows("versions restore -n /ada/f")[0]["version"], two);
    assert_eq!(ada.rows(&format!("versions restore /ada/f {three}"))[0]["changed"], false);
    for (choice, content) in [(String::new(), "two"), (format!("--version {one}"), "one"), (three.to_string(), "three")]
    {
        ada.ok(&format!("versions restore /ada/f {choice}"));
        assert_eq!(ada.ok("cat /ada/f"), content);
    }

    ada.ok("delete /ada/f");
    ada.exits(3, "stat /ada/f");
    assert_eq!(ada.ok(&format!("download --version {two} /ada/f -")), "two");
    let marker = ada.rows("versions list /ada/f").remove(0);
    assert!(marker["delete_marker"] == true && marker["latest"] == true, "{marker}");
    ada.exits(2, &format!("versions restore /ada/f {}", marker["version"]));
    ada.ok(&format!("versions delete /ada/f {}", marker["version"]));
    assert_eq!(ada.ok("cat /ada/f"), "three");
    ada.ok("delete /ada/f");
    ada.ok("versions restore /ada/f");
    assert_eq!(ada.ok("cat /ada/f"), "three");

    ada.ok(&format!("versions delete /ada/f {two}"));
    assert!(!history(ada, "/ada/f").contains(&two));
    assert_eq!(ada.rows("trash list")[0]["version"], two);
    for verb in ["delete", "restore"] {
        ada.exits(3, &format!("versions {verb} /ada/f {two}"));
        ada.exits(3, &format!("versions {verb} /ada/old {one}"));
    }
}

fn grantees_have_only_their_rights(ada: &Actor, bob: &Actor) {
    let [one, _] = ["one", "two"].map(|word| upload(ada, word, "/ada/team/f"));
    assert_ne!(bob.command("versions list /ada/team/f").output().unwrap().status.code(), Some(0));
    ada.ok("grant add /ada/team --user bob --rights list,read");
    assert_eq!(history(bob, "/ada/team/f"), history(ada, "/ada/team"));
    assert_eq!(bob.ok(&format!("download --version {one} /ada/team/f -")), "one");
    let visible = bob.command("versions list /ada").output().unwrap().stdout;
    assert!(!String::from_utf8(visible).unwrap().contains("/ada/f"));
    bob.exits(4, "versions restore /ada/team/f");
    bob.exits(4, &format!("versions delete /ada/team/f {one}"));
    bob.exits(4, "bucket set ada --keep-versions 0");
    ada.ok("grant add /ada/team --user bob --rights write");
    bob.ok("versions restore /ada/team/f");
    assert_eq!(ada.ok("cat /ada/team/f"), "one");
}

fn limits_move_versions_to_the_trash(ada: &Actor) {
    ada.ok("bucket create short --versioning on --keep-versions 1");
    let [one, two, three] = ["one", "two", "three"].map(|word| upload(ada, word, "/short/f"));
    until("the oldest version to leave the history", || history(ada, "/short/f") == [three, two]);
    assert_eq!(ada.rows("trash list /short")[0]["version"], one);
    let settings = ada.rows("bucket set short --keep-versions-for 1ms").remove(0);
    assert!(settings["keep_versions"] == 1 && settings["keep_versions_for_millis"] == 1, "{settings}");
    until("the earlier version to expire", || history(ada, "/short/f") == [three]);
    let settings = ada.rows("bucket set short --keep-versions all --keep-versions-for forever").remove(0);
    assert!(settings["keep_versions"].is_null() && settings["keep_versions_for_millis"].is_null(), "{settings}");
}

fn suspended_versioning_keeps_the_history(ada: &Actor) {
    let kept = history(ada, "/short/f")[0];
    assert!(ada.exits(0, "bucket set short --versioning off").err.contains("suspended"));
    assert_eq!(bucket(ada, "short")["versioning"], "suspended");
    let [_, last] = ["one", "two"].map(|word| upload(ada, word, "/short/f"));
    assert_eq!(history(ada, "/short/f"), [last, kept]);
}

async fn deleted_directory_stays_in_the_history(admin: &Actor, client: &Client) {
    admin.ok("bucket create past --versioning on");
    for path in ["/past/d/a", "/past/d/e/b", "/past/d2"] {
        upload(admin, "one", path);
    }
    admin.ok("mkdir /past/d/empty");
    let deleted = admin.rows("delete -r --yes /past/d").remove(0);
    assert!(deleted["files"] == 2 && deleted["bytes"] == 6, "{deleted}");
    assert_eq!(admin.column("path", "list /past"), ["/past/d2"]);
    let pages = client.versions().list_below(&"/past/d".parse().unwrap(), NonZeroU32::new(1));
    let listed: Vec<_> = pages.all().await.unwrap().into_iter().map(|row| (row.key, row.delete_marker)).collect();
    let expected = [("d/a", true), ("d/a", false), ("d/e/b", true), ("d/e/b", false)];
    assert_eq!(listed, expected.map(|(key, is_marker)| (key.to_owned(), is_marker)));
    admin.ok("versions restore /past/d/e/b");
    assert_eq!(admin.ok("cat /past/d/e/b"), "one");

    upload_parts(client, "past", "unfinished", &[b"part"]).await;
    admin.exits(6, "bucket delete --yes past");
    admin.ok("bucket delete --force --yes past");
    admin.ok("bucket create past");
    assert_eq!(admin.ok("versions list /past"), "");
}

async fn key_with_an_alias_has_a_history(admin: &Actor, client: &Client) {
    admin.ok("bucket create keys --versioning on");
    for (key, content) in [("a//b", "old"), ("a//b", "new"), ("a//bc", "other")] {
        let complete = upload_parts(client, "keys", key, &[content.as_bytes()]).await;
        change(client, "keys", key, complete).await;
    }
    let path = path_of_key("keys", "a//b").unwrap();
    assert_eq!(admin.column("key", &format!("versions list {path}")), ["a//b"; 2]);
    admin.ok(&format!("delete {path}"));
    let versions = history(admin, path.as_str());
    assert_eq!(versions.len(), 3);
    admin.ok(&format!("versions delete {path} {}", versions[1]));
    admin.ok(&format!("versions restore {path}"));
    assert_eq!(admin.ok(&format!("cat {path}")), "old");
    admin.ok("bucket delete --force --yes keys");
}

async fn locked_version_prevents_every_deletion(admin: &Actor, client: &Client) {
    admin.ok("bucket create vault --object-lock");
    admin.exits(6, "bucket set vault --versioning suspended");
    upload(admin, "one", "/vault/a");
    let held = upload(admin, "two", "/vault/held");
    change(client, "vault", "held", Action::SetLegalHold(true)).await;
    assert!(admin.ok("versions list /vault/held").contains("current,locked"));
    let before = history(admin, "/vault");
    for command in [
        "bucket delete --force --yes vault",
        "bucket delete --force -n vault",
        "delete --permanent --yes /vault/held",
        "mv /vault/held /admin/",
        &format!("versions delete /vault/held {held}"),
    ] {
        assert!(admin.exits(6, command).err.contains("E_LOCKED"), "{command}");
    }
    assert_eq!(history(admin, "/vault"), before);
    change(client, "vault", "held", Action::SetLegalHold(false)).await;
    admin.ok("bucket delete --force --yes vault");
}
