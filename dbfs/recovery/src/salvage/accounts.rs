//! Carries users, buckets, groups, grants and quotas over to a running installation. Objects are matched by name,
//! once `namesakes.rs` has found that each name means the same people on both sides.
//!
//! Invariants:
//! - An existing user keeps their password, role and quota, so the administrator's own login keeps working.
//! - Files never go into a bucket that belongs to another user in the target (P9).
//! - No file is copied while a bucket has neither its place from the source nor one that was chosen in the target.
//! - Quotas and restrictions are set after the files are copied, because older files may violate them.

use cli::output::failure::Failure;
use client::access::{GrantKind, Grantee, Rights};
use client::buckets::{BucketConfig, BucketDetails, ConfigureMode, Extensions, Place};
use client::names::{Role, User, UserDefaults};
use common::path::RemotePath;
use common::units::ByteCount;
use proto::account::owning_group;
use proto::erasure::Code;
use proto::error::ErrorCode;
use proto::objects::v1::{BucketRules, BucketSettings, PublicAccessBlock};
use raft_server::row::{Encoded, FromRow};

use super::grants::GrantedPaths;
use super::installation::Installation;
use super::mark::Mark;
use super::names::Names;
use super::namesakes::{self, UserRow};
use super::report::{Report, damaged};
use super::shares::SharedPaths;

/// The start of a join with the users. Their table also has a row for each group.
const USERS: &str = "users ON name NOT GLOB 'group:*' AND user_id";

pub(super) struct Accounts<'a> {
    names: &'a Names,
    target: &'a Installation,
    report: &'a Report,
    /// The target's users and buckets before the salvage.
    users: Vec<User>,
    buckets: Vec<BucketDetails>,
    /// The source's key-value stores. Their buckets are left out, so that the stores can be created in the target.
    stores: Vec<String>,
}

/// A bucket whose place names a cluster or site that the target lacks.
struct Unplaced {
    /// Its name and that place.
    bucket: String,
    /// The arguments of `dbfs bucket` that `--place` completes.
    command: String,
}

fn require_all_placed(unplaced: &[Unplaced]) -> Result<(), Failure> {
    if unplaced.is_empty() {
        return Ok(());
    }
    let buckets = Vec::from_iter(unplaced.iter().map(|it| it.bucket.as_str())).join(", ");
    let commands = Vec::from_iter(unplaced.iter().map(|it| format!("`dbfs bucket {} --place LIST`", it.command)));
    let message = format!("the target lacks a cluster or site in the place of: {buckets}");
    Err(Failure::of(ErrorCode::ClusterNotFound, message).hint(format!(
        "a run without -n creates the users, and copies no file; then choose each place with {}, and run again; \
         LIST may be `any`, except for a user's own bucket",
        commands.join(" and ")
    )))
}

impl<'a> Accounts<'a> {
    pub(super) fn read(names: &'a Names, target: &'a Installation, report: &'a Report) -> Result<Self, Failure> {
        let (users, buckets) =
            (target.wait(target.client.users().list())?, target.wait(target.client.buckets().list())?);
        Ok(Self { names, target, report, users, buckets, stores: names.stores() })
    }

    /// Creates the users and buckets. `merged` has the names of `--merge`.
    pub(super) fn create(&self, granted: &GrantedPaths, merged: &[String]) -> Result<(), Failure> {
        let client = &self.target.client;
        let query =
            "SELECT name, password_hash, admin, enabled FROM users WHERE name NOT GLOB 'group:*' ORDER BY user_id";
        let (users, has_all_users) = self.checked_rows::<UserRow>("users", query)?;
        let copies = self.names.column_or("buckets", "copies", "2");
        let query = format!(
            "SELECT b.name, u.name, {copies} FROM buckets b JOIN users u ON user_id = owner ORDER BY bucket_id"
        );
        let (mut buckets, has_all_buckets) = self.checked_rows::<(String, String, u32)>("buckets", &query)?;
        buckets.retain(|(name, ..)| !self.is_store(name));
        buckets.iter().try_for_each(|(name, owner, _)| self.check_owner(name, owner, &users))?;
        let mut different = namesakes::of_users(&users, self.target)?;
        different.extend(namesakes::of_groups(self.names, self.target)?);
        // An unreadable row may have any name.
        if !has_all_users {
            different.extend(self.users_beyond(&users));
        }
        if !has_all_buckets {
            different.extend(self.buckets_beyond(&buckets));
        }
        namesakes::require_merged(different, merged)?;
        let mark = Mark::of(self.names, self.target)?;
        let is_affected = |name: &str| granted.may_be_in(name) || buckets.iter().any(|(other, ..)| other == name);
        let unconfirmed = self.unconfirmed_buckets(is_affected, mark.as_ref(), merged)?;
        namesakes::require_no_grants(&unconfirmed, granted)?;
        for UserRow { name, password_hash, admin, enabled } in &users {
            let subject = format!("user {name}");
            if self.user(name).is_some() {
                self.report.console.note(&format!("{subject} exists in the target, and keeps its password and role"));
            } else {
                self.apply_change(
                    &subject,
                    client.users().import(name, password_hash, if *admin { Role::Admin } else { Role::User }),
                )?;
            }
            if !enabled && *name != self.target.user {
                self.apply_change(&subject, client.users().set_enabled(name, false))?;
            }
        }
        // A single sign-on may have taken a name meanwhile.
        namesakes::require_merged(namesakes::of_users(&users, self.target)?, merged)?;
        let mut unplaced = Vec::new();
        for (name, owner, copies) in &buckets {
            self.create_owning_group(owner)?;
            let came_with_user = self.user(name).is_none() && users.iter().any(|user| user.name == *name);
            let is_missing = self.bucket(name).is_none() && !came_with_user;
            match self.place_for(name)? {
                Some(place) if !self.has_locations(&place.names)? => {
                    let command =
                        if is_missing { format!("create {name} --owner {owner}") } else { format!("set {name}") };
                    unplaced.push(Unplaced { bucket: format!("{name} ({})", place.names.join(",")), command });
                    continue;
                }
                place => self.create_bucket(name, owner, place, is_missing)?,
            }
            if self.bucket(name).is_none_or(|found| found.used.get() == 0 && found.copies != *copies) {
                self.update_bucket(name, |change| change.copies = Some(*copies))?;
            }
            self.set_trash_and_links(name)?;
            if let Some(mark) = mark.as_ref().filter(|_| !unconfirmed.contains(name)) {
                self.apply_change(&format!("bucket {name}"), client.objects().change(mark.change(name)))?;
            }
        }
        require_all_placed(&unplaced)
    }

    /// Creates the group if `owner` is one. It gets its members after the files are copied.
    fn create_owning_group(&self, owner: &str) -> Result<(), Failure> {
        let Some(group) = owning_group(owner) else { return Ok(()) };
        self.apply_change(&format!("group {group}"), self.target.client.groups().create(group))
    }

    /// Gives a bucket its owner and place, and creates it if it `is_missing`. One request does all that, because the
    /// next run would take a bucket without a place for the operator's choice. Fails if a place is refused.
    fn create_bucket(&self, name: &str, owner: &str, place: Option<Place>, is_missing: bool) -> Result<(), Failure> {
        let has_owner = !is_missing && self.bucket(name).map_or(name, |found| found.owner.as_str()) == owner;
        let config = BucketConfig { owner: (!has_owner).then(|| owner.to_owned()), place, ..BucketConfig::default() };
        if config.is_empty() {
            return Ok(());
        }
        let mode = if is_missing { ConfigureMode::Create } else { ConfigureMode::Change };
        let request = self.target.client.buckets().configure(name, &config, mode);
        if config.place.is_some() && !self.report.is_dry_run {
            self.target.wait(request).map(drop)
        } else {
            self.apply_change(&format!("bucket {name}"), request)
        }
    }

    /// The affected buckets in which the target has entries of its own, unless `merged` has `/BUCKET`.
    fn unconfirmed_buckets(
        &self,
        is_affected: impl Fn(&str) -> bool,
        mark: Option<&Mark>,
        merged: &[String],
    ) -> Result<Vec<String>, Failure> {
        let mut unconfirmed = Vec::new();
        for details in &self.buckets {
            let name = &details.name;
            let needs_check = is_affected(name.as_str()) && !merged.contains(&format!("/{name}"));
            if needs_check && namesakes::has_own_entries(details, mark, self.target)? {
                unconfirmed.push(name.clone());
            }
        }
        Ok(unconfirmed)
    }

    /// The target's users that `users` lacks, apart from the administrator who runs the salvage.
    fn users_beyond(&self, users: &[UserRow]) -> Vec<String> {
        let names = self.users.iter().map(|user| user.name.clone());
        names.filter(|name| *name != self.target.user && users.iter().all(|user| user.name != *name)).collect()
    }

    /// The target's buckets that `buckets` lacks, as `/BUCKET`, apart from those of that administrator.
    fn buckets_beyond(&self, buckets: &[(String, String, u32)]) -> Vec<String> {
        let of_others = self.buckets.iter().filter(|it| it.owner != self.target.user);
        let beyond = of_others.filter(|it| buckets.iter().all(|(name, ..)| *name != it.name));
        beyond.map(|it| format!("/{}", it.name)).collect()
    }

    /// A bucket without a row of settings predates them, so its trash is strict. A bucket of the target keeps its
    /// tighter rules, and keeps its trash period unless it is empty.
    fn set_trash_and_links(&self, name: &str) -> Result<(), Failure> {
        let query = "SELECT settings FROM bucket_settings JOIN buckets USING (bucket_id) WHERE name = ?1";
        let settings = match self.names.all_rows::<Encoded<BucketSettings>>(query, [name]) {
            Some(mut rows) => rows.pop().unwrap_or_default().0,
            None => {
                let text = format!("the settings of bucket {name} are unreadable, so it gets --links off --public off");
                self.report.console.warn(&text);
                let public_access_block = Some(PublicAccessBlock { block_policy: true, ..Default::default() });
                BucketSettings { forbids_links: true, public_access_block, ..BucketSettings::default() }
            }
        };
        let existing = self.bucket(name);
        let is_empty = existing.is_none_or(|found| found.used.get() == 0);
        let own_limit = existing.and_then(|found| found.config.link_millis_max?.max);
        let tighter_limit = settings.link_millis_max.filter(|limit| own_limit.is_none_or(|own| *limit < own));
        let change = BucketConfig {
            trash_strict: (!settings.purges_trash).then_some(true),
            trash_millis: settings.trash_millis.filter(|_| is_empty),
            links: settings.forbids_links.then_some(false),
            public: settings.public_access_block.filter(|block| *block != Default::default()).map(|_| false),
            link_millis_max: tighter_limit.map(|limit| Some(limit).into()),
            ..BucketConfig::default()
        };
        if change.is_empty() { Ok(()) } else { self.update_bucket(name, |empty| *empty = change) }
    }

    /// The source's place of a bucket, unless the target's wins. That includes `any`, except in an empty bucket that
    /// has a user's name: it came with the user, so nobody has chosen its place.
    fn place_for(&self, name: &str) -> Result<Option<Place>, Failure> {
        let existing = self.bucket(name);
        if existing.and_then(|found| found.place.as_ref()).is_some_and(|own| !own.is_empty()) {
            return Ok(None);
        }
        let is_chosen = existing.is_some_and(|found| found.used.get() > 0 || self.user(name).is_none());
        let query = "SELECT p.name FROM buckets b JOIN bucket_places p USING (bucket_id) WHERE b.name = ?1";
        match self.names.all_rows::<String>(query, [name]) {
            Some(names) if names.is_empty() => {}
            Some(names) if is_chosen => {
                let text = format!("bucket {name} keeps the target's place `any`, instead of {}", names.join(","));
                self.report.console.warn(&text);
            }
            Some(names) => return Ok(Some(Place { names })),
            None if is_chosen => {}
            None => self.report.record_loss(&format!("bucket {name}"), damaged("its place is unreadable"))?,
        }
        Ok(None)
    }

    /// Whether each of `names` is a cluster or a site of the target.
    fn has_locations(&self, names: &[String]) -> Result<bool, Failure> {
        let clusters = self.target.wait(self.target.client.monitoring().status())?.clusters;
        Ok(names.iter().all(|name| clusters.iter().any(|cluster| cluster.name == *name || cluster.site == *name)))
    }

    /// Fails if the bucket exists in the target with a different owner. The exception is an empty target bucket that is
    /// named after its owner, if that user also exists in the source.
    fn check_owner(&self, name: &str, owner: &str, users: &[UserRow]) -> Result<(), Failure> {
        let Some(bucket) = self.bucket(name) else {
            return Ok(());
        };
        if bucket.owner == owner
            || (bucket.owner == name && bucket.used.get() == 0 && users.iter().any(|user| user.name == name))
        {
            return Ok(());
        }
        let message = format!("bucket {name} belongs to {owner} in the source, but to {} in the target", bucket.owner);
        Err(Failure::of(ErrorCode::BucketExists, message)
            .hint("change the bucket's owner in the target, or salvage to a local directory"))
    }

    /// Sets the quotas, and creates the groups and grants.
    pub(super) fn finish(&self, shared: &SharedPaths) -> Result<(), Failure> {
        let client = &self.target.client;
        // Pre-release tables, which have the column `files`, use 0 for "no limit".
        let marker = self.names.column_or("users", "files", "NULL");
        let query =
            format!("SELECT name, quota_bytes FROM users WHERE quota_bytes >= ({marker} IS NOT NULL) ORDER BY user_id");
        for (name, quota) in self.rows::<(String, u64)>("users", &query)? {
            if self.user(&name).is_none_or(|user| user.quota.is_none()) {
                self.apply_change(
                    &format!("user {name}"),
                    client.users().set_quota(&name, Some(ByteCount::new(quota))),
                )?;
            }
        }
        let query = "SELECT name, quota_bytes, audit_reads FROM bucket_details JOIN buckets USING (bucket_id)
            WHERE quota_bytes IS NOT NULL OR audit_reads ORDER BY bucket_id";
        for (name, quota, audit_reads) in self.rows::<(String, Option<u64>, bool)>("bucket_details", query)? {
            let quota = self.bucket(&name).and_then(|found| found.quota).map(ByteCount::get).or(quota);
            self.update_bucket(&name, |change| {
                change.quota_bytes = Some(quota.into());
                change.audit_reads = audit_reads.then_some(true);
            })?;
        }
        if !self.rows::<bool>("access_keys", "SELECT 1 FROM access_keys ORDER BY key_id")?.is_empty() {
            self.report.console.warn("access keys are not carried over; create new ones with `dbfs key create`");
        }
        let query = "SELECT name, clusters FROM bucket_policies JOIN buckets USING (bucket_id) WHERE clusters > 1 ORDER BY bucket_id";
        for (name, clusters) in self.rows::<(String, u32)>("bucket_policies", query)? {
            let command = format!("dbfs bucket set {name} --clusters {clusters}");
            self.report
                .console
                .warn(&format!("bucket {name} had copies in several clusters; restore them with `{command}`"));
        }
        if !self
            .rows::<bool>("snapshots", "SELECT 1 FROM snapshots WHERE name IS NOT NULL ORDER BY snapshot_id")?
            .is_empty()
        {
            self.report.console.warn("snapshots and their schedules are not carried over");
        }
        if !self.rows::<bool>("shares", "SELECT 1 FROM shares ORDER BY key_id")?.is_empty() {
            self.report.console.warn("share links are not carried over; create new ones with `dbfs share`");
        }
        let query =
            "SELECT name, settings, rules FROM bucket_settings JOIN buckets USING (bucket_id) ORDER BY bucket_id";
        for (name, Encoded(settings), Encoded(rules)) in
            self.rows::<(String, Encoded<BucketSettings>, Encoded<BucketRules>)>("bucket_settings", query)?
        {
            if (BucketRules { lifecycle: Vec::new(), ..rules }) != BucketRules::default() {
                self.report.console.warn(&format!("the S3 rules of bucket {name} are not carried over"));
            }
            // The target may have too few nodes for the code.
            if let Some(code) = settings.erasure.and_then(|policy| Code::try_from(policy.code?).ok()) {
                let command = format!("dbfs bucket set {name} --erasure {code}");
                self.report.console.warn(&format!("bucket {name} was erasure-coded; code it again with `{command}`"));
            }
        }
        self.set_default_quota()?;
        self.limit_directories()?;
        self.restrict()?;
        self.create_groups_and_grants()?;
        self.create_shares(shared)
    }

    /// Sets the default quota, unless the target has one.
    fn set_default_quota(&self) -> Result<(), Failure> {
        let users = || self.target.client.users();
        let query = "SELECT quota_bytes FROM user_defaults WHERE quota_bytes IS NOT NULL ORDER BY id";
        let quota = self.rows::<u64>("user_defaults", query)?.pop().map(ByteCount::new);
        if quota.is_none() || self.target.wait(users().defaults())?.quota.is_some() {
            return Ok(());
        }
        self.apply_change("the default quota", users().set_defaults(UserDefaults { quota }))
    }

    /// Sets the quotas of directories outside the trash, except the limits that the target already has.
    fn limit_directories(&self) -> Result<(), Failure> {
        // The bound on the length ends a cycle in damaged rows.
        let query = "WITH RECURSIVE up (id, parent_id, path, limit_bytes, limit_files) AS (
                SELECT directory_id, parent_id, '/' || name, limit_bytes, limit_files
                FROM directory_quotas JOIN directories USING (directory_id)
                UNION ALL SELECT id, d.parent_id, '/' || name || path, limit_bytes, limit_files
                FROM up JOIN directories d ON d.directory_id = up.parent_id WHERE length(path) < 10000
            ) SELECT path, limit_bytes, limit_files FROM up WHERE parent_id = 0 ORDER BY id";
        for (path, bytes, files) in self.rows::<(String, Option<u64>, Option<u64>)>("directory_quotas", query)? {
            let path: RemotePath = path.parse()?;
            self.apply_change(&format!("quota of {path}"), self.target.client.quotas().adopt(&path, bytes, files))?;
        }
        Ok(())
    }

    /// Sets the restrictions of buckets, except those that the target already has.
    fn restrict(&self) -> Result<(), Failure> {
        let query = "SELECT name, max_file_bytes, allowed_extensions FROM bucket_restrictions
            JOIN buckets USING (bucket_id) ORDER BY bucket_id";
        for (name, max_bytes, list) in self.rows::<(String, Option<u64>, String)>("bucket_restrictions", query)? {
            let existing = self.bucket(&name);
            self.update_bucket(&name, |change| {
                change.max_file_bytes = Some(existing.and_then(|found| found.max_file_bytes).or(max_bytes).into());
                if existing.is_none_or(|found| found.allowed_extensions.is_empty()) {
                    let extensions = list.split_terminator(',').map(str::to_owned).collect();
                    change.allowed_extensions = Some(Extensions { extensions });
                }
            })?;
        }
        Ok(())
    }

    fn create_groups_and_grants(&self) -> Result<(), Failure> {
        let client = &self.target.client;
        for group in self.rows::<String>("user_groups", "SELECT name FROM user_groups ORDER BY group_id")? {
            self.apply_change(&format!("group {group}"), client.groups().create(&group))?;
        }
        // The next single sign-on restores the provider's memberships. If they were added here, they would never end.
        let claimed = "WHERE (user_id, group_id) NOT IN (SELECT user_id, group_id FROM claimed_members)";
        let filter = if self.names.has_table("claimed_members") { claimed } else { "" };
        let query = format!(
            "SELECT g.name, u.name FROM group_members JOIN user_groups g USING (group_id) JOIN users u USING (user_id)
            {filter} ORDER BY user_id"
        );
        for (group, user) in self.rows::<(String, String)>("group_members", &query)? {
            self.apply_change(&format!("group {group}"), client.groups().change_members(&group, &[user], &[]))?;
        }
        // A grant to everyone may have been suspended, so restoring it could publish private files.
        let public_paths = |table: &str| {
            let query = format!(
                "SELECT DISTINCT rtrim(prefix, '/') FROM {table} WHERE grantee NOT IN
                (SELECT user_id FROM users UNION SELECT group_id FROM user_groups) ORDER BY prefix"
            );
            self.names.readable_rows::<String>(&query, ()).0
        };
        for path in ["grants", "entry_grants"].into_iter().flat_map(public_paths) {
            let remedy = "`dbfs grant add --everyone` makes it public again";
            self.report.console.warn(&format!("public access to {path} is not carried over; {remedy}"));
        }
        let to_user: fn(String) -> Grantee = Grantee::User;
        for (grantees, grantee) in [(USERS, to_user), ("user_groups ON group_id", Grantee::Group)] {
            let query = format!(
                "SELECT rtrim(prefix, '/'), name, rights FROM grants JOIN {grantees} = grantee ORDER BY prefix"
            );
            for (path, name, rights) in self.rows::<(String, String, Rights)>("grants", &query)? {
                if path.split('/').find(|part| !part.is_empty()).is_some_and(|bucket| self.is_store(bucket)) {
                    continue;
                }
                let subject = format!("grant on {path}");
                self.apply_change(
                    &subject,
                    client.grants().change(&path.parse()?, &grantee(name), rights, Rights::NONE),
                )?;
            }
        }
        Ok(())
    }

    /// A share needs its entry, so the files must already be copied.
    fn create_shares(&self, shared: &SharedPaths) -> Result<(), Failure> {
        let to_user: fn(String) -> Grantee = Grantee::User;
        for (grantees, grantee) in [(USERS, to_user), ("user_groups ON group_id", Grantee::Group)] {
            let query = format!(
                "SELECT rtrim(prefix, '/'), name, rights FROM entry_grants JOIN {grantees} = grantee
                WHERE is_paused = 0 ORDER BY prefix"
            );
            for (path, name, rights) in self.rows::<(String, String, Rights)>("entry_grants", &query)? {
                let subject = format!("share of {path}");
                let path = path.parse()?;
                if !shared.may_share(&path) {
                    let reason = "the target may have other content there, which the share would open";
                    self.report.record_loss(&subject, Failure::of(ErrorCode::Exists, reason))?;
                    continue;
                }
                let grantee = grantee(name);
                let change =
                    self.target.client.grants().change_of_kind(GrantKind::Share, &path, &grantee, rights, Rights::NONE);
                self.apply_change(&subject, change)?;
            }
        }
        let paused = "SELECT 1 FROM entry_grants WHERE is_paused = 1 ORDER BY grant_id";
        if !self.rows::<bool>("entry_grants", paused)?.is_empty() {
            self.report.console.warn("the shares of deleted files and directories are not carried over");
        }
        Ok(())
    }

    fn is_store(&self, bucket: &str) -> bool {
        self.stores.iter().any(|store| store == bucket)
    }

    fn user(&self, name: &str) -> Option<&User> {
        self.users.iter().find(|user| user.name == name)
    }

    fn bucket(&self, name: &str) -> Option<&BucketDetails> {
        self.buckets.iter().find(|details| details.name == name)
    }

    /// Runs `query` if the source has `table`, and reports unreadable rows.
    fn rows<R: FromRow>(&self, table: &str, query: &str) -> Result<Vec<R>, Failure> {
        Ok(self.checked_rows::<R>(table, query)?.0)
    }

    /// Like [`Accounts::rows`], and tells whether every row was readable.
    fn checked_rows<R: FromRow>(&self, table: &str, query: &str) -> Result<(Vec<R>, bool), Failure> {
        let (rows, is_complete) = self.names.optional_rows(table, query, ());
        if !is_complete {
            self.report.record_loss(&format!("table {table}"), damaged("some rows are unreadable"))?;
        }
        Ok((rows, is_complete))
    }

    fn update_bucket(&self, name: &str, fill: impl FnOnce(&mut BucketConfig)) -> Result<(), Failure> {
        if self.is_store(name) {
            return Ok(());
        }
        let mut change = BucketConfig::default();
        fill(&mut change);
        self.apply_change(&format!("bucket {name}"), self.target.client.buckets().update(name, change))
    }

    /// Sends a request unless this is a dry run, and reports a refusal.
    fn apply_change<T>(
        &self,
        subject: &str,
        request: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<(), Failure> {
        self.report.check_interrupt()?;
        match (!self.report.is_dry_run).then(|| self.target.wait(request)) {
            Some(Err(failure)) if failure.code != ErrorCode::GroupExists => self.report.record_loss(subject, failure),
            _ => Ok(()),
        }
    }
}
