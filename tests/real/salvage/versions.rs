//! Salvage into an installation keeps versions, locks and versioning.

use client::access::{GrantKind, Grantee, Rights};
use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use common::ids::VersionId;
use dbfs_tests::until;
use proto::metadata::MODE;
use proto::objects::v1::change::Action;
use proto::objects::v1::{self as wire, Attributes, VersioningState};
use proto::objects::{etag, version_id};

use super::stopped::StoppedInstallation;
use super::store::Store;
use crate::history_fixture;
use crate::mount::driver::block_on;
use crate::rebuild::backups::{create, destroy_and_restore};

/// A version or delete marker.
#[derive(Clone, PartialEq, Debug)]
struct Seen {
    key: String,
    id: String,
    modified_millis: u64,
    is_latest: bool,
    /// The start of the content; `None` for a delete marker.
    text: Option<String>,
    /// The ETag, the tags, the metadata and the lock.
    details: String,
}

impl Store {
    /// Shares `path` with the group `staff`.
    fn share(&self, path: &str) {
        let path = path.parse().unwrap();
        let staff = Grantee::Group("staff".into());
        block_on(self.client.grants().change_of_kind(GrantKind::Share, &path, &staff, Rights::READ, Rights::NONE))
            .unwrap();
    }

    fn change(&self, bucket: &str, key: &str, action: Action) {
        let change =
            wire::Change { bucket: bucket.into(), key: key.into(), action: Some(action), ..Default::default() };
        block_on(self.client.objects().change(change)).unwrap();
    }

    fn set_versioning(&self, bucket: &str, state: VersioningState) {
        self.change(bucket, "", Action::SetVersioning(state.into()));
    }

    fn settings(&self, bucket: &str) -> (wire::BucketSettings, wire::BucketRules) {
        let request = wire::GetBucketSettingsRequest { bucket: bucket.into(), with_rules: true, ..Default::default() };
        let reply = block_on(self.client.objects().bucket_settings(request)).unwrap();
        (reply.settings.unwrap(), reply.rules.unwrap())
    }

    fn versions(&self, bucket: &str) -> Vec<Seen> {
        let request =
            wire::ListObjectsRequest { bucket: bucket.into(), limit: 1000, versions: true, ..Default::default() };
        let page = block_on(self.client.objects().list(request)).unwrap();
        assert!(!page.truncated);
        page.objects.into_iter().map(|listed| block_on(self.inspect(bucket, listed))).collect()
    }

    async fn inspect(&self, bucket: &str, listed: wire::Object) -> Seen {
        let entry = listed.entry.unwrap();
        let mut seen = Seen {
            key: listed.key.clone(),
            id: version_id(entry.version, listed.attributes.as_ref()),
            modified_millis: entry.modified_wall_millis,
            is_latest: listed.latest,
            text: None,
            details: String::new(),
        };
        if listed.delete_marker {
            return seen;
        }
        let version = Some(entry.version);
        let request = wire::GetObjectRequest { bucket: bucket.into(), key: listed.key, version, ..Default::default() };
        let object = self.client.objects().get(request).await.unwrap().object.unwrap();
        let attributes = object.attributes.unwrap_or_default();
        let retention = attributes.retention.map(|it| (it.compliance, it.until_wall_millis));
        let colour = object.entry.unwrap().metadata.remove("colour");
        let tag = etag(Some(&attributes), &entry.digest);
        seen.details = format!("{:?}", (tag, attributes.tags, colour, retention, attributes.legal_hold));
        let copy = self.installation.scratch().join("copy");
        std::fs::write(&copy, "").unwrap();
        if entry.size > 0 {
            let options = DownloadOptions { version: version.map(VersionId::new), ..DownloadOptions::default() };
            self.client.download(&entry.path.parse().unwrap(), Sink::file(&copy), options).await.unwrap();
        }
        Seen { text: Some(std::fs::read_to_string(copy).unwrap().chars().take(4).collect()), ..seen }
    }

    /// The texts of the versions of `key`, with `-` for a delete marker.
    fn texts(&self, bucket: &str, key: &str) -> Vec<String> {
        let of_key = self.versions(bucket).into_iter().filter(|seen| seen.key == key);
        of_key.map(|seen| seen.text.unwrap_or_else(|| "-".to_owned())).collect()
    }

    fn trash(&self, bucket: &str) -> Vec<String> {
        let mut paths = self.admin.column("path", &format!("trash list /{bucket}"));
        paths.sort_unstable();
        paths
    }
}

fn write_histories(source: &Store) {
    let delete = |bucket, key| source.change(bucket, key, Action::Delete(wire::Unit {}));
    source.admin.ok("bucket create docs");
    source.put("docs", "long", "null");
    source.set_versioning("docs", VersioningState::Enabled);
    // More than one page of a listing.
    (0..66).for_each(|number| source.put("docs", "long", &number.to_string()));
    for key in ["gone", "back", "a//b", "d/", "d"] {
        source.put("docs", key, if key == "d/" { "" } else { "old" });
        delete("docs", key);
        if key != "gone" {
            source.put("docs", key, if key == "d/" { "" } else { "new" });
        }
    }
    source.admin.ok("bucket set docs --keep-versions 100 --keep-versions-for 90d");
    let rule =
        wire::LifecycleRule { id: "tidy".into(), enabled: true, noncurrent_days: Some(30), ..Default::default() };
    source.change("docs", "", Action::SetLifecycle(wire::LifecycleRules { rules: vec![rule] }));
    source.admin.ok("grant add /docs --everyone --rights read");

    source.admin.ok("bucket create shared");
    source.admin.ok("group create staff");
    for name in ["kept", "gone"] {
        source.put("shared", &format!("{name}/file"), "one");
        source.share(&format!("/shared/{name}"));
    }
    source.admin.ok("delete -r --yes /shared/gone");
    source.put("shared", "gone/file", "private");

    source.admin.ok("bucket create paused");
    source.set_versioning("paused", VersioningState::Enabled);
    source.put("paused", "file", "one");
    source.put("paused", "gone", "one");
    source.set_versioning("paused", VersioningState::Suspended);
    source.put("paused", "file", "null");
    delete("paused", "gone");

    source.admin.ok("bucket create vault --object-lock");
    source.put_with("vault", "file", "held", Attributes { legal_hold: true, ..Default::default() });
    let default_retention = Some(wire::DefaultRetention { compliance: true, days: 7, years: 0 });
    source.put("vault", "file", "free");
    source.change("vault", "", Action::SetObjectLock(wire::ObjectLock { default_retention }));
    source.put("vault", "file", "kept");
    delete("vault", "file");
}

#[test]
fn versions_locks_and_versioning_are_carried_over_despite_a_crash() {
    const BUCKETS: [&str; 4] = ["docs", "paused", "vault", history_fixture::BUCKET];
    let describe = |store: &Store| {
        BUCKETS.map(|bucket| {
            let settings = store.settings(bucket).0;
            (store.versions(bucket), settings.versioning, settings.object_lock, store.trash(bucket))
        })
    };
    let source = Store::start();
    history_fixture::write(&source.installation);
    write_histories(&source);
    let expected = describe(&source);
    let source = source.stop();

    let target = Store::start();
    target.salvage(0, &source, "-n");
    assert_eq!(target.admin.column("name", "bucket list"), ["admin"]);
    let crashing =
        target.admin.with("DBFS_FAIL_POINTS", "salvage.imported=20").with("TMPDIR", target.installation.scratch());
    let line = format!("salvage {} --to /", source.path("data").display());
    assert_eq!(crashing.command(&line).output().unwrap().status.code(), None);
    for _ in 0..2 {
        let ran = target.salvage(0, &source, "");
        assert_eq!(describe(&target), expected);
        for text in ["bucket set docs --keep-versions 100 --keep-versions-for 90d", "\"tidy\"", "NoncurrentDays 30"] {
            assert!(ran.err.contains(text), "{text}: {}", ran.err);
        }
    }
    let (settings, rules) = target.settings("docs");
    assert_eq!((settings.history_limits.unwrap_or_default(), rules), Default::default());
    assert_eq!(target.admin.rows("grant list /docs").len(), 0);
    let share = serde_json::json!({"path": "/shared/kept", "group": "staff", "rights": ["read"], "share": true});
    assert_eq!(target.admin.rows("grant list /shared"), [share]);
}

#[test]
fn versions_join_those_of_the_target_and_remove_none() {
    let source = Store::start();
    for bucket in ["docs", "limited", "untrashed", "open"] {
        source.admin.ok(&format!("bucket create {bucket}"));
    }
    source.put("docs", "dir/inner", "one");
    source.admin.ok("delete -r --yes /docs/dir");
    source.put("untrashed", "file", "one");
    source.admin.ok("delete /untrashed/file");
    source.put("open", "secret", "one");
    source.admin.ok("snapshot create open first");
    source.admin.ok("delete --permanent --yes /open/secret");
    source.put("docs", "both", "null");
    source.set_versioning("docs", VersioningState::Enabled);
    source.set_versioning("limited", VersioningState::Enabled);
    for text in ["one", "two"] {
        ["both", "same", "damaged"].iter().for_each(|key| source.put("docs", key, text));
        source.put("limited", "file", text);
    }
    source.put("docs", "damaged", &"lost\n".repeat(4000));
    let source = source.stop();

    let target = Store::start();
    target.admin.ok("bucket create docs");
    target.put("docs", "same", "two");
    // It differs from the source's item only in its content.
    target.put("docs", "dir/inner", "own");
    target.admin.ok("delete /docs/dir/inner");
    target.put("docs", "both", "mine");
    target.set_versioning("docs", VersioningState::Enabled);
    // These get the numbers that the source's versions have as their ids.
    (0..12).for_each(|_| target.put("docs", "both", "mine"));
    target.admin.ok("bucket create limited --versioning on --keep-versions-for 1d");
    target.admin.ok("bucket create untrashed --trash off");
    target.admin.ok("bucket create open");
    target.admin.ok("grant add /open --everyone --rights read");

    source.damage("lost", [10, 10]);
    let ran = target.salvage(9, &source, "");
    for lost in ["/docs/damaged:", "/limited/file (version", "/untrashed/file (in the trash)", "/open/.dbfs-snapshots"]
    {
        assert!(ran.out.contains(&format!("not salvaged: {lost}")), "{lost}: {}", ran.out);
    }
    assert_eq!(ran.out.matches("not salvaged: ").count(), 4, "{}", ran.out);
    assert_eq!(target.texts("docs", "damaged"), ["-", "two", "one"], "no earlier version becomes current");

    source.damage("lost", [10, 10]);
    target.admin.ok("bucket set limited --keep-versions-for forever");
    target.admin.ok("bucket set untrashed --trash 1d");
    target.admin.ok("grant remove /open --everyone");
    for _ in 0..2 {
        let ran = target.salvage(0, &source, "");
        assert_eq!(
            target.texts("docs", "both"),
            [vec!["mine"; 13], vec!["two", "one", "null"]].concat(),
            "{}",
            ran.err
        );
        assert_eq!(target.texts("docs", "same"), ["two", "one"]);
        assert_eq!(target.texts("docs", "damaged"), ["lost", "two", "one"]);
        assert_eq!(target.texts("docs", "dir/inner"), [""; 0]);
        assert_eq!(target.texts("limited", "file"), ["two", "one"]);
        assert_eq!(target.trash("docs"), ["/docs/dir/inner"; 2]);
        assert_eq!(target.trash("untrashed"), ["/untrashed/file"]);
        assert_eq!(target.admin.ok("cat /open/.dbfs-snapshots/first/secret"), "one");
    }
}

#[test]
fn deleted_directory_of_the_target_does_not_stand_for_one_with_other_content() {
    let with_deleted_directory = |text: &str| {
        let store = Store::start();
        store.admin.ok("bucket create docs");
        store.put("docs", "dir/sub/inner", text);
        store.admin.ok("delete -r --yes /docs/dir");
        store
    };
    let source = with_deleted_directory("one").stop();
    let target = with_deleted_directory("own");
    for _ in 0..2 {
        target.salvage(0, &source, "");
        assert_eq!(target.trash("docs"), ["/docs/dir"; 2]);
    }
}

#[test]
fn deleted_directory_with_an_unreadable_file_is_added_once_and_reported_each_time() {
    let source = Store::start();
    source.admin.ok("bucket create docs");
    source.put("docs", "dir/intact", "one");
    source.put("docs", "dir/rotten", &"rotten\n".repeat(10_000));
    source.admin.ok("delete -r --yes /docs/dir");
    let source = source.stop();
    source.damage("rotten", [100, 100]);
    let target = Store::start();
    for _ in 0..2 {
        let ran = target.salvage(9, &source, "");
        assert_eq!(ran.out.matches("not salvaged: /docs/dir/rotten").count(), 1, "{}", ran.out);
        assert_eq!(target.trash("docs"), ["/docs/dir"]);
    }
}

#[test]
fn lost_copy_in_the_target_is_replaced_or_reported() {
    let text = "last".repeat(6000);
    let source = Store::start();
    for options in ["plain", "docs --versioning on", "vault --object-lock"] {
        source.admin.ok(&format!("bucket create {options}"));
    }
    for key in ["paper", "old-paper", "dir/sub/paper"] {
        source.put("plain", key, &text);
    }
    source.admin.ok("delete /plain/old-paper");
    source.admin.ok("delete -r --yes /plain/dir");
    source.put("docs", "paper", &"first".repeat(6000));
    source.put("docs", "paper", &text);
    source.put_with("vault", "paper", &text, Attributes { legal_hold: true, ..Default::default() });
    let source = source.stop();

    let mut target = Store::start();
    create(&target.installation);
    target.admin.ok("bucket create plain");
    let private = "/plain/paper".parse().unwrap();
    let options = UploadOptions { metadata: [(MODE.into(), "600".into())].into(), ..Default::default() };
    block_on(target.client.upload(Source::bytes(text.as_bytes().to_vec()), &private, options)).unwrap();
    target.salvage(0, &source, "");
    destroy_and_restore(&mut target.installation, "alpha");
    until("the loss", || {
        let listed = target.installation.try_run(["heal", "status", "--files"]);
        listed.is_some_and(|it| it.out.matches("paper").count() >= 6)
    });
    let probe = target.installation.scratch().join("probe");
    std::fs::write(&probe, &text).unwrap();
    until("a write", || target.installation.try_run(["upload", probe.to_str().unwrap(), "/admin/probe"]));

    for options in ["-n", "", ""] {
        let ran = target.salvage(9, &source, options);
        for lost in ["/docs/paper (version", "/vault/paper:"] {
            assert!(ran.out.contains(&format!("not salvaged: {lost}")), "{lost}: {}", ran.out);
        }
        assert_eq!(ran.out.matches("not salvaged: ").count(), 2, "{}", ran.out);
    }
    for path in ["/plain/paper", "/docs/paper"] {
        assert!(target.admin.ok(&format!("cat {path}")) == text, "{path}");
    }
    assert_eq!(block_on(target.client.stat(&private)).unwrap().metadata[MODE], "600");
    let expected = ["/plain/dir", "/plain/dir", "/plain/old-paper", "/plain/old-paper", "/plain/paper"];
    assert_eq!(target.trash("plain"), expected, "each lost item gets one intact copy");
}

#[test]
fn history_of_an_old_release_is_carried_over() {
    let source = StoppedInstallation::from_fixture("0.2.0.tar.gz");
    let target = Store::start();
    for _ in 0..2 {
        // The fixture's S3 server no longer exists, so its moved file is reported, with a store and a snapshot's lock.
        let ran = target.salvage(9, &source, "--no-tiers");
        assert_eq!(ran.out.matches("not salvaged: ").count(), 3, "{}", ran.out);
        assert_eq!(target.texts(history_fixture::BUCKET, "report"), ["fina", "draf"]);
        assert_eq!(target.texts(history_fixture::BUCKET, "old/deleted"), ["-", "dele"]);
    }
}

#[test]
fn share_is_not_bound_to_other_content_of_the_target() {
    let source = Store::start();
    source.admin.ok("group create staff");
    for bucket in ["plain", "versioned"] {
        source.admin.ok(&format!("bucket create {bucket}"));
        for key in ["file", "dir/file", "free"] {
            source.put(bucket, key, "shared");
        }
        for name in ["file", "dir", "free"] {
            source.share(&format!("/{bucket}/{name}"));
        }
    }
    let source = source.stop();

    let target = Store::start();
    target.admin.ok("bucket create plain");
    target.admin.ok("bucket create versioned --versioning on");
    for bucket in ["plain", "versioned"] {
        target.put(bucket, "file", "private");
        target.put(bucket, "dir/file", "private");
    }
    for _ in 0..2 {
        let ran = target.salvage(9, &source, "--merge /plain,/versioned");
        assert_eq!(ran.out.matches("which the share would open").count(), 4, "{}", ran.out);
        for bucket in ["plain", "versioned"] {
            assert_eq!(target.admin.column("path", &format!("grant list /{bucket}")), [format!("/{bucket}/free")]);
        }
    }
}

#[test]
fn required_encryption_is_reported_if_the_target_does_not_encrypt() {
    let source = Store::start();
    source.admin.ok("bucket create secret");
    source.change("secret", "", Action::SetRequiresEncryption(true));
    let source = source.stop();

    let target = Store::start();
    let ran = target.salvage(9, &source, "");
    assert!(ran.out.contains("not salvaged: required encryption of bucket secret"), "{}", ran.out);
    assert!(!target.settings("secret").0.requires_encryption);
}

#[test]
fn file_of_a_snapshot_stays_out_of_a_path_with_its_own_grant() {
    let source = Store::start();
    source.admin.ok("group create staff");
    for bucket in ["granted", "public"] {
        source.admin.ok(&format!("bucket create {bucket}"));
        source.put(bucket, "secret", "one");
        source.admin.ok(&format!("snapshot create {bucket} first"));
        source.admin.ok(&format!("delete --permanent --yes /{bucket}/secret"));
    }
    source.admin.ok("grant add /granted/.dbfs-snapshots --group staff --rights read");
    let source = source.stop();

    let target = Store::start();
    target.admin.ok("bucket create public");
    target.admin.ok("grant add /public/.dbfs-snapshots --everyone --rights read");
    let ran = target.salvage(9, &source, "");
    for bucket in ["granted", "public"] {
        let path = format!("/{bucket}/.dbfs-snapshots/first/secret");
        assert!(ran.out.contains(&format!("not salvaged: {path}")), "{}", ran.out);
        target.admin.exits(3, &format!("stat {path}"));
    }
}

#[test]
fn target_remembers_the_imports_that_the_source_has_deleted() {
    let origin =
        wire::Origin { source: "source".into(), modified_wall_millis: 5, etag: "etag".into(), ..Default::default() };
    let source = Store::start();
    let attributes = Attributes { origin: Some(Box::new(origin.clone())), ..Default::default() };
    source.put_with("admin", "deleted", "one", attributes);
    source.admin.ok("delete --permanent --yes /admin/deleted");
    let source = source.stop();

    let target = Store::start();
    target.salvage(0, &source, "");
    let was_imported = |key: &str| {
        let request = wire::FindImportRequest { bucket: "admin".into(), key: key.into(), origin: Some(origin.clone()) };
        block_on(target.client.objects().find_import(request)).unwrap().was_imported
    };
    assert!(was_imported("deleted") && !was_imported("other"));
}

#[test]
fn first_run_into_a_bucket_is_recognized_although_the_target_has_all_users() {
    let source = Store::start();
    source.admin.ok("group create staff");
    source.admin.ok("bucket create docs");
    for bucket in ["admin", "docs"] {
        source.put(bucket, "file", "shared");
        source.admin.ok(&format!("grant add /{bucket} --group staff --rights read"));
    }
    let source = source.stop();

    let target = Store::start();
    target.put("admin", "own", "");
    for _ in 0..2 {
        assert!(target.salvage(6, &source, "").err.contains("--merge /admin,"));
        target.salvage(0, &source, "-n --merge /admin");
    }
    target.salvage(0, &source, "--merge /admin");
    target.salvage(0, &source, "");

    target.admin.ok("bucket delete --force --yes docs");
    target.admin.ok("bucket create docs");
    target.put("docs", "own", "private");
    assert!(target.salvage(6, &source, "").err.contains("--merge /docs,"));
}
