//! Computes the differences between the input file of `dbfs apply` and the installation. Performs no I/O.
//!
//! Invariant: each step is checked against the state that the earlier steps leave, including the servers' fixed limits.

use std::collections::{BTreeMap, BTreeSet};

use client::access::Grantee;
use client::buckets::{BucketConfig, Extensions, Limit, Place, difference};
use client::names::Role;
use client::versions::Versioning;
use common::units::ByteCount;
use proto::COPIES_DEFAULT;
use proto::account::owning_group;
use proto::rights::{GRANTS_PER_BUCKET_MAX, GROUPS_MAX, GROUPS_PER_USER_MAX, KEYS_PER_USER_MAX};

use super::current::CurrentState;
use super::desired::{DesiredGrant, DesiredGroup, DesiredKey, DesiredState, DesiredUser, invalid_entry};
use super::step::{Action, Change, Kind, Step};
use crate::commands::bucket::options::{BucketOptions, list_settings};
use crate::commands::quota::Quota;
use crate::output::failure::Failure;

/// Compares `desired` with the installation. `caller` is the administrator who applies the file. Fails if the file
/// requests an impossible change.
pub(super) fn plan(
    desired: &DesiredState,
    file: &str,
    current: &CurrentState,
    caller: &str,
) -> Result<Vec<Step>, Failure> {
    let mut planner = Planner::new(current);
    let mut steps = Vec::new();
    for user in &desired.users {
        steps.push(planner.plan_user(user, caller).map_err(|reason| invalid_entry(file, &user.name, reason))?);
    }
    // A group must exist before it gets a bucket, and must have its members by then (P9).
    let owners = desired.owning_groups();
    let is_owner = |group: &&DesiredGroup| owners.contains(&group.name.value);
    for group in desired.groups.iter().filter(is_owner) {
        steps.push(planner.plan_group(group).map_err(|reason| invalid_entry(file, &group.name, &reason))?);
    }
    for bucket in &desired.buckets {
        steps.push(planner.plan_bucket(bucket).map_err(|reason| invalid_entry(file, &bucket.name, &reason))?);
    }
    for group in desired.groups.iter().filter(|group| !is_owner(group)) {
        steps.push(planner.plan_group(group).map_err(|reason| invalid_entry(file, &group.name, &reason))?);
    }
    for grant in &desired.grants {
        steps.push(planner.plan_grant(grant, file)?);
    }
    for key in &desired.keys {
        steps.push(planner.plan_key(key).map_err(|reason| invalid_entry(file, &key.id, &reason))?);
    }
    Ok(steps)
}

/// The state after the steps that are planned so far.
struct Planner<'a> {
    current: &'a CurrentState,
    accounts: BTreeMap<String, Account>,
    /// Every bucket, with its number of grants.
    buckets: BTreeMap<String, u64>,
    /// The buckets that forbid grants to everyone.
    private_buckets: BTreeSet<String>,
    groups: BTreeSet<String>,
}

/// A user's quota and usage, for checks against the limits.
#[derive(Default)]
struct Account {
    quota: Option<ByteCount>,
    used_bytes: u64,
    groups: u64,
    keys: u64,
}

impl<'a> Planner<'a> {
    fn new(current: &'a CurrentState) -> Self {
        let mut accounts = BTreeMap::new();
        for (name, user) in &current.users {
            accounts
                .insert(name.clone(), Account { quota: user.quota, used_bytes: user.used.get(), ..Account::default() });
        }
        for key in current.keys.values() {
            accounts.entry(key.user.clone()).or_default().keys += 1;
        }
        for member in current.groups.values().flatten() {
            accounts.entry(member.clone()).or_default().groups += 1;
        }
        let mut buckets: BTreeMap<String, u64> = current.buckets.keys().map(|name| (name.clone(), 0)).collect();
        for bucket in current.grants.keys().filter_map(|(path, _)| path.bucket()) {
            *buckets.entry(bucket.to_owned()).or_default() += 1;
        }
        let private = current.buckets.iter().filter(|(_, details)| details.public == Some(false));
        let private_buckets = private.map(|(name, _)| name.clone()).collect();
        Self { current, accounts, buckets, private_buckets, groups: current.groups.keys().cloned().collect() }
    }

    fn account(&mut self, name: &str) -> Result<&mut Account, String> {
        self.accounts.get_mut(name).ok_or_else(|| format!("there is no user {name:?}"))
    }

    fn plan_user(&mut self, user: &DesiredUser, caller: &str) -> Result<Step, &'static str> {
        let name = &user.name.value;
        let known = self.current.users.get(name);
        // Such a user may have chosen the name, and would get everything that the file gives to it.
        if user.password_file.is_some() && known.is_some_and(|known| known.single_sign_on) {
            return Err(
                "a user of single sign-on has this name; choose another, or omit password_file if you mean them",
            );
        }
        if user.enabled == Some(false) && name == caller {
            return Err("you are logged in as this user, who would be disabled");
        }
        if user.role == Some(Role::User) && name == caller {
            return Err("you are logged in as this user, who would no longer be an administrator");
        }
        if known.is_none() && user.password_file.is_none() {
            return Err("the user does not exist yet, and needs a password_file");
        }
        if known.is_none() && self.buckets.insert(name.clone(), 0).is_some() {
            return Err("a new user gets a bucket of the same name, but that bucket already exists; \
                 if it is that of a removed user, delete this entry, or first run `dbfs user add`");
        }
        let (role, enabled) = known.map_or((Role::User, true), |known| (known.role, known.enabled));
        let new = Account { quota: self.current.defaults.quota, ..Account::default() };
        let account = self.accounts.entry(name.clone()).or_insert(new);
        let changes = [
            user.role.filter(|to| *to != role).map(|to| Change::Role { from: role, to }),
            quota_change(account.quota, user.quota),
            user.enabled.filter(|to| *to != enabled).map(|to| Change::Enabled { from: enabled, to }),
        ];
        account.quota = user.quota.map_or(account.quota, |quota| quota.0);
        Ok(Step::new(Kind::User, name, known.is_some(), changes))
    }

    fn plan_bucket(&mut self, bucket: &BucketOptions) -> Result<Step, String> {
        let name = &bucket.name.value;
        let known = self.current.buckets.get(name);
        let comes_with_user = known.is_none() && self.buckets.contains_key(name);
        let initial = || initial_config(comes_with_user.then(|| name.clone()));
        let current = known.map_or_else(initial, |details| details.config.clone());
        let config = difference(&bucket.config(), &current);
        match (&current.owner, &config.owner) {
            (from, Some(to)) => self.assign_bucket(from.as_ref(), to, known.map_or(0, |details| details.used.get()))?,
            (None, None) => return Err("there is no such bucket, and a new one needs an owner".to_owned()),
            (Some(_), None) => {}
        }
        self.buckets.entry(name.clone()).or_default();
        if config.public == Some(false) {
            self.private_buckets.insert(name.clone());
        } else if config.public == Some(true) {
            self.private_buckets.remove(name);
        }
        let available = self.current.clusters;
        if config.clusters.is_some_and(|to| !(1..=available).contains(&(to as usize))) {
            return Err(format!("clusters must be 1 to {available}, the number of clusters that are not draining"));
        }
        let before = list_settings(&current);
        let changes = list_settings(&config)
            .into_iter()
            .map(|to| Some(Change::Setting { from: before.iter().find(|from| from.key == to.key).cloned(), to }));
        Ok(Step::new(Kind::Bucket { config: Box::new(config), comes_with_user }, name, known.is_some(), changes))
    }

    /// Charges a bucket of `bytes` to the owner `to` instead of `from`. Groups have no quota.
    fn assign_bucket(&mut self, from: Option<&String>, to: &str, bytes: u64) -> Result<(), String> {
        if let Some(group) = owning_group(to) {
            if !self.groups.contains(group) {
                return Err(format!("there is no group {group:?}"));
            }
        } else {
            let new = self.account(to)?;
            new.used_bytes = new.used_bytes.saturating_add(bytes);
            if bytes > 0 && new.quota.is_some_and(|quota| new.used_bytes > quota.get()) {
                return Err(format!("the bucket does not fit into the quota of {to}"));
            }
        }
        if let Some(from) = from.filter(|from| owning_group(from).is_none()) {
            let old = self.account(from)?;
            old.used_bytes = old.used_bytes.saturating_sub(bytes);
        }
        Ok(())
    }

    fn plan_group(&mut self, group: &DesiredGroup) -> Result<Step, String> {
        let name = &group.name.value;
        let is_new = self.groups.insert(name.clone());
        if is_new && self.groups.len() as u64 > GROUPS_MAX {
            return Err(format!("there would be more than {GROUPS_MAX} groups"));
        }
        let from = self.current.groups.get(name).cloned().unwrap_or_default();
        let to = group.members.clone().unwrap_or_else(|| from.clone());
        for member in from.difference(&to) {
            self.account(member)?.groups -= 1;
        }
        for member in to.difference(&from) {
            let account = self.account(member)?;
            account.groups += 1;
            if account.groups > GROUPS_PER_USER_MAX {
                return Err(format!("{member} would be in more than {GROUPS_PER_USER_MAX} groups"));
            }
        }
        Ok(Step::new(Kind::Group, name, !is_new, [(from != to).then_some(Change::Members { from, to })]))
    }

    fn plan_grant(&mut self, grant: &DesiredGrant, file: &str) -> Result<Step, Failure> {
        let refuse = |reason: &str| Err(invalid_entry(file, &grant.path, reason));
        let key = grant.key(file)?;
        let (from, to) = (self.current.grants.get(&key).copied().unwrap_or_default(), grant.rights);
        let (path, grantee) = key;
        let is_known = match &grantee {
            Grantee::User(name) => self.accounts.contains_key(name),
            Grantee::Group(name) => self.groups.contains(name),
            _ => true,
        };
        if !is_known {
            return refuse(&format!("there is no {grantee}"));
        }
        let Some(count) = path.bucket().and_then(|bucket| self.buckets.get_mut(bucket)) else {
            return refuse("there is no such bucket");
        };
        if !from.contains(to) && self.current.files.contains(&path) {
            return refuse("this grant needs a bucket or a directory, not a file");
        }
        let is_private = path.bucket().is_some_and(|bucket| self.private_buckets.contains(bucket));
        if grantee == Grantee::Everyone && !from.contains(to) && is_private {
            return refuse("the bucket forbids grants to everyone; give it public: on");
        }
        *count = *count + u64::from(!to.is_empty()) - u64::from(!from.is_empty());
        if *count > GRANTS_PER_BUCKET_MAX {
            return refuse(&format!("the bucket would have more than {GRANTS_PER_BUCKET_MAX} grants"));
        }
        let is_new = from.is_empty() && !to.is_empty();
        Ok(Step::new(
            Kind::Grant(grantee),
            path.as_str(),
            !is_new,
            [(from != to).then_some(Change::Rights { from, to })],
        ))
    }

    fn plan_key(&mut self, desired: &DesiredKey) -> Result<Step, String> {
        let (id, user) = (&desired.folded_id(), &desired.user);
        let known = self.current.keys.get(id);
        let is_new = |bucket: &str| self.buckets.contains_key(bucket) && !self.current.buckets.contains_key(bucket);
        // The creation of the bucket would revoke the key that this step takes as given.
        if known.and_then(|known| known.path.bucket()).is_some_and(is_new) {
            return Err("the key is for a deleted bucket; revoke it first".to_owned());
        }
        let step = desired.plan(known, self.current.other_secrets.contains(id))?;
        let Kind::Key { key, .. } = &step.kind else { return Ok(step) };
        let lacks_bucket = key.path.bucket().is_some_and(|bucket| !self.buckets.contains_key(bucket));
        let account = self.account(user)?;
        match step.action {
            Action::Unchanged => {}
            _ if key.rights.is_empty() => account.keys -= 1,
            _ if lacks_bucket => return Err("there is no such bucket".to_owned()),
            Action::Create if account.keys >= KEYS_PER_USER_MAX => {
                return Err(format!("{user} would have more than {KEYS_PER_USER_MAX} access keys"));
            }
            Action::Create => account.keys += 1,
            Action::Change => {}
        }
        Ok(step)
    }
}

/// The settings of a new bucket that a plan omits if the input file repeats them.
fn initial_config(owner: Option<String>) -> BucketConfig {
    BucketConfig {
        owner,
        quota_bytes: Some(Limit::default()),
        audit_reads: Some(false),
        max_file_bytes: Some(Limit::default()),
        allowed_extensions: Some(Extensions::default()),
        copies: Some(COPIES_DEFAULT),
        clusters: Some(1),
        cluster_sync: Some(false),
        place: Some(Place::default()),
        tier: Some(String::new()),
        versioning: Some(Versioning::Off.to_wire()),
        keep_versions: Some(Limit::default()),
        keep_versions_millis: Some(Limit::default()),
        object_lock: Some(false),
        ..BucketConfig::default()
    }
}

fn quota_change(from: Option<ByteCount>, desired: Option<Quota>) -> Option<Change> {
    let Quota(to) = desired.filter(|desired| desired.0 != from)?;
    Some(Change::QuotaBytes { from: from.map(ByteCount::get), to: to.map(ByteCount::get) })
}

#[cfg(test)]
mod tests {
    use client::access::Rights;
    use proto::buckets::v1::{Bucket, Usage};
    use proto::names::v1 as wire;
    use serde_json::json;

    use super::*;

    /// Plans against an installation with the users `ada` and `bob`, the 5-byte bucket `docs`, and the group `team`,
    /// which may read `docs`. `ada` has the key `app`, the key `old` with an outdated secret, and the key `left` for
    /// the deleted bucket `gone`. The default quota is 4 bytes.
    fn plan_text(text: &str) -> Result<Vec<Step>, Failure> {
        let user = |name: &str| {
            let user = wire::User { name: name.to_owned(), single_sign_on: name == "bob", ..Default::default() };
            (name.to_owned(), user.try_into().unwrap())
        };
        let config = initial_config(Some("ada".to_owned()));
        let usage = Usage { used_bytes: 5, ..Usage::default() };
        let docs = Bucket { config: Some(config), usage: Some(usage), ..Bucket::default() };
        let key = |id: &str, path: &str| {
            let key = proto::access::v1::AccessKey {
                access_key_id: id.to_owned(),
                user: "ada".to_owned(),
                path: path.to_owned(),
                rights: 2,
                ..Default::default()
            };
            (id.to_owned(), key.try_into().unwrap())
        };
        let current = CurrentState {
            keys: [key("app", "/docs"), key("old", "/docs"), key("left", "/gone")].into(),
            other_secrets: ["old".to_owned()].into(),
            users: [user("ada"), user("bob")].into(),
            defaults: client::names::UserDefaults { quota: Some(ByteCount::new(4)) },
            buckets: [("docs".to_owned(), docs.into())].into(),
            groups: [("team".to_owned(), ["ada".to_owned()].into())].into(),
            grants: [(("/docs".parse().unwrap(), Grantee::Group("team".to_owned())), Rights::READ)].into(),
            shares: BTreeMap::new(),
            files: ["/docs/file".parse().unwrap()].into(),
            clusters: 2,
        };
        plan(&DesiredState::parse(text, "f")?, "f", &current, "ada")
    }

    #[test]
    fn members_and_rights_are_exact_and_may_refer_to_new_objects() {
        let text = "\
grants:
- {path: /new/a/, group: all, rights: 'list, read'}
- {path: /docs, group: team, rights: []}
groups: [{name: team, members: [eve]}, {name: all}]
buckets: [{name: new, owner: eve, quota: 9, audit_reads: true}, {name: docs, owner: bob, cluster_ack: sync}]
users: [{name: eve, password_file: p}]";
        let steps = plan_text(text).unwrap();
        let expected = [
            "create     user eve",
            "create     bucket new: owner eve, quota 9 B, audit_reads true",
            "change     bucket docs: owner ada -> bob, cluster_ack async -> sync",
            "change     group team: members +eve -ada",
            "create     group all",
            "create     grant /new/a to group all: rights list,read",
            "change     grant /docs to group team: rights read -> none",
        ];
        assert_eq!(steps.iter().map(Step::line).collect::<Vec<_>>(), expected);
        let changes = json!([
            { "field": "owner", "from": "ada", "to": "bob" },
            { "field": "cluster_ack", "from": "async", "to": "sync" },
        ]);
        assert_eq!(
            json!(steps[2]),
            json!({ "kind": "bucket", "name": "docs", "action": "change", "changes": changes })
        );
        let changes = json!([{ "field": "rights", "from": ["read"], "to": [] }]);
        let last = json!({ "kind": "grant", "name": "/docs", "group": "team", "action": "change", "changes": changes });
        assert_eq!(json!(steps[6]), last);
    }

    #[test]
    fn new_user_has_the_default_quota_unless_the_file_gives_one() {
        let changes = |quota: &str| {
            plan_text(&format!("users: [{{name: eve, password_file: p{quota}}}]")).unwrap().remove(0).changes
        };
        assert!(changes("").is_empty());
        assert_eq!(changes(", quota: none"), [Change::QuotaBytes { from: Some(4), to: None }]);
        let text = "users: [{name: eve, password_file: p}]\nbuckets: [{name: docs, owner: eve}]";
        assert!(plan_text(text).unwrap_err().message.contains("quota of eve"));
    }

    #[test]
    fn group_comes_before_the_bucket_that_it_owns() {
        let text = "\
buckets: [{name: new, owner: 'group:lab'}, {name: docs, owner: 'group:team'}]
groups: [{name: other}, {name: lab}]";
        let expected = [
            "create     group lab",
            "create     bucket new: owner group:lab",
            "change     bucket docs: owner ada -> group:team",
            "create     group other",
        ];
        assert_eq!(Vec::from_iter(plan_text(text).unwrap().iter().map(Step::line)), expected);
    }

    #[test]
    fn keys_are_created_replaced_and_revoked() {
        for (key, line) in [
            (
                "id: new, name: CI, secret_env: S",
                "create     key new of ada: name \"CI\", rights list,read,write,delete",
            ),
            ("id: app, secret_env: S", "unchanged  key app of ada"),
            ("id: app, path: /docs/a/, secret_env: S", "change     key app of ada: path /docs -> /docs/a"),
            ("id: old, secret_file: s", "change     key old of ada: secret"),
            ("id: app, name: CI, rights: []", "change     key app of ada: rights read -> none"),
            ("id: new, rights: []", "unchanged  key new of ada"),
        ] {
            assert_eq!(plan_text(&format!("keys: [{{user: ada, {key}}}]")).unwrap()[0].line(), line);
        }
    }

    #[test]
    fn matching_or_omitted_settings_are_unchanged() {
        let text = "\
buckets: [{name: docs, owner: ada, quota: none, audit_reads: false, tier: none, versioning: off}]
groups: [{name: team}]
grants: [{path: /docs, group: team, rights: [read]}, {path: /docs, user: bob, rights: []}]";
        assert!(plan_text(text).unwrap().iter().all(|step| step.line().starts_with("unchanged")));
    }

    #[test]
    fn impossible_changes_are_refused() {
        let many = |kind: &str, count, rest: &str| {
            (0..count).fold(format!("{kind}:"), |text, at| format!("{text}\n- {{name: n{at}, {rest}}}"))
        };
        for (text, said) in [
            ("users: [{name: docs, password_file: p}]", "that bucket already exists"),
            ("users: [{name: bob, password_file: p}]", "single sign-on"),
            ("users: [{name: bob}]\nbuckets: [{name: bob}]", "needs an owner"),
            ("users: [{name: bob, quota: 4}]\nbuckets: [{name: docs, owner: bob}]", "quota of bob"),
            ("buckets: [{name: new, owner: eve}]", "no user"),
            ("buckets: [{name: new, owner: 'group:ada'}]", "no group"),
            ("buckets: [{name: docs, clusters: 3}]", "clusters must be 1 to 2"),
            ("groups: [{name: team, members: [eve]}]", "no user"),
            ("grants: [{path: /docs, user: team, rights: read}]", "no user team"),
            ("grants: [{path: /docs, group: ada, rights: read}]", "no group ada"),
            ("grants: [{path: /none, user: bob, rights: read}]", "no such bucket"),
            ("grants: [{path: /docs/file, user: bob, rights: read}]", "not a file"),
            ("buckets: [{name: docs, public: off}]\ngrants: [{path: /docs, everyone: true, rights: read}]", "forbids"),
            ("keys: [{id: app, user: bob, secret_env: S}]", "a key of ada has this id"),
            ("keys: [{id: new, user: eve, secret_env: S}]", "no user"),
            ("keys: [{id: new, user: ada, path: /none, secret_env: S}]", "no such bucket"),
            ("buckets: [{name: gone, owner: ada}]\nkeys: [{id: left, user: ada, secret_env: S}]", "deleted bucket"),
            (&many("groups", GROUPS_PER_USER_MAX, "members: [ada]"), "ada would be in more"),
        ] {
            let failure = plan_text(text).unwrap_err();
            assert!(failure.message.contains(said), "{failure}");
        }
    }
}
