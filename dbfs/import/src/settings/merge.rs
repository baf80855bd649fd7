//! Decides which of the source's settings the DBFS bucket receives.
//!
//! Invariants: a setting of the bucket is never replaced or removed; a difference is named instead. No new rule or
//! grant applies to a file that does not come from the source.

use gateway::foreign_settings::parse_policy;
use proto::objects::v1::change::Action;
use proto::objects::v1::{
    BucketRules, BucketSettings, CorsRules, HistoryLimits, LifecycleRule, LifecycleRules, ObjectLock, PublicPath,
    SetPolicy, SetPublicAccessBlock, Tags, VersioningState,
};
use proto::rights::Rights;

use super::omission::Omission;
use super::public::{self, Grants};
use super::wanted::Wanted;
use crate::mapping::Mapping;

/// The DBFS bucket. The default describes a new one.
#[derive(Default)]
pub(super) struct Destination {
    pub(super) settings: BucketSettings,
    pub(super) rules: BucketRules,
    /// Without the grant of the ACL.
    pub(super) public: Grants,
    pub(super) has_public_acl: bool,
    pub(super) has_files: bool,
    /// A key below the destination path that does not come from the source.
    pub(super) other_key: Option<String>,
}

pub(super) struct Step {
    pub(super) setting: &'static str,
    pub(super) description: String,
    pub(super) action: Action,
}

#[derive(Default)]
pub(super) struct Merge {
    /// The steps before and after the copy.
    pub(super) before: Vec<Step>,
    pub(super) after: Vec<Step>,
    pub(super) omissions: Vec<Omission>,
    /// The state after the steps. A bucket with suspended versioning is versioned too.
    pub(super) is_versioned: bool,
    pub(super) has_object_lock: bool,
    /// Whether the result depends on [`Destination::other_key`], which is expensive to find.
    pub(super) affects_files: bool,
}

impl Merge {
    pub(super) fn of(wanted: &Wanted, bucket: &Destination, mapping: &Mapping) -> Self {
        let mut merger = Merger { wanted, bucket, mapping, merge: Self::default() };
        merger.merge_versioning();
        merger.merge_object_lock();
        merger.name_other_grants();
        merger.merge_grants();
        merger.merge_whole_bucket();
        merger.name_other_rules();
        merger.merge_lifecycle();
        if wanted.has_notifications && bucket.rules.notifications.is_empty() {
            merger.omit("notification", "add the targets with `dbfs webhook add`, and set the rules after the import");
        }
        if wanted.has_encryption && !bucket.settings.requires_encryption {
            merger.omit("encryption", "turn on encryption at rest, and require it with PutBucketEncryption");
        }
        merger.merge
    }
}

struct Merger<'a> {
    wanted: &'a Wanted,
    bucket: &'a Destination,
    mapping: &'a Mapping,
    merge: Merge,
}

impl Merger<'_> {
    fn omit(&mut self, setting: &'static str, reason: impl Into<String>) {
        self.merge.omissions.push(Omission::new(setting, reason));
    }

    fn merge_versioning(&mut self) {
        let name = |state| if state == VersioningState::Enabled { "enabled" } else { "suspended" };
        let wanted = if self.wanted.object_lock.is_some() { VersioningState::Enabled } else { self.wanted.versioning };
        self.merge.is_versioned = [wanted, self.bucket.settings.versioning()] != [VersioningState::Off; 2];
        match self.bucket.settings.versioning() {
            current if wanted == current || wanted == VersioningState::Off => {}
            VersioningState::Off => self.merge.before.push(Step {
                setting: "versioning",
                description: format!("versioning {}", name(wanted)),
                action: Action::SetVersioning(wanted.into()),
            }),
            current => self.omit("versioning", format!("it stays {} in the DBFS bucket", name(current))),
        }
    }

    fn merge_object_lock(&mut self) {
        let setting = "object-lock";
        self.merge.has_object_lock = self.bucket.settings.object_lock.is_some();
        if self.wanted.object_lock.is_none() || self.merge.has_object_lock {
            return;
        }
        let is_shared = self.bucket.has_files && !self.mapping.prefix.is_empty();
        if is_shared || self.bucket.settings.versioning() == VersioningState::Suspended {
            let command = format!("dbfs bucket set {} --object-lock", self.mapping.bucket);
            return self.omit(setting, format!("it changes the whole bucket permanently; turn it on with `{command}`"));
        }
        let action = Action::SetObjectLock(ObjectLock::default());
        self.merge.before.push(Step { setting, description: "object lock".to_owned(), action });
        self.merge.has_object_lock = true;
    }

    /// Merges the settings that cannot be limited to a path.
    fn merge_whole_bucket(&mut self) {
        let Wanted { object_lock, cors, tags, block, .. } = self.wanted;
        let Destination { settings, rules, .. } = self.bucket;
        let step = |setting, description: &str, action| Step { setting, description: description.to_owned(), action };
        if let Some(lock) = object_lock.filter(|_| self.merge.has_object_lock) {
            let current = settings.object_lock.unwrap_or_default();
            self.set_if_unset(&lock, &current, step("object-lock", "default retention", Action::SetObjectLock(lock)));
        }
        let action = Action::SetCors(CorsRules { rules: cors.clone() });
        self.set_if_unset(cors, &rules.cors, step("cors", "CORS rules", action));
        let action = Action::SetBucketTags(Tags { tags: tags.clone() });
        self.set_if_unset(tags, &rules.tags, step("tagging", "bucket tags", action));
        let action = Action::SetPublicAccessBlock(SetPublicAccessBlock { block: *block });
        let current = &settings.public_access_block;
        self.set_if_unset(block, current, step("publicAccessBlock", "public access block", action));
    }

    fn set_if_unset<T: Default + PartialEq>(&mut self, wanted: &T, current: &T, step: Step) {
        if wanted == current || *wanted == T::default() {
            return;
        }
        if *current != T::default() {
            self.omit(step.setting, format!("the DBFS bucket keeps its own {}", step.description));
        } else if !self.mapping.prefix.is_empty() {
            self.omit(step.setting, format!("the {} would also apply outside the destination path", step.description));
        } else {
            self.merge.after.push(step);
        }
    }

    /// Adds a step that expires or exposes the files below the destination path.
    fn add_for_files(&mut self, step: Step) {
        self.merge.affects_files = true;
        match &self.bucket.other_key {
            Some(key) => {
                let reason = format!("the destination has files that are not from this source, such as {key:?}");
                self.omit(step.setting, format!("{}: {reason}", step.description));
            }
            None => self.merge.after.push(step),
        }
    }

    /// The prefix of the keys that start with `prefix` and lie below the destination path.
    fn overlap(&self, prefix: &str) -> Option<String> {
        let path = self.mapping.prefix.as_str();
        (prefix.starts_with(path) || path.starts_with(prefix)).then(|| prefix.max(path).to_owned())
    }

    fn name_other_grants(&mut self) {
        let block = self.bucket.settings.public_access_block.unwrap_or_default();
        let mut grants = if block.restrict_policy { Grants::new() } else { self.bucket.public.clone() };
        if self.bucket.has_public_acl && !block.ignore_acls {
            public::add(&mut grants, String::new(), Rights::PUBLIC);
        }
        for (directory, rights) in grants {
            let Some(directory) = self.overlap(&directory) else { continue };
            let extra = rights.without(public::rights_at(&self.wanted.public, &directory));
            if !extra.is_empty() {
                let path = public::path_of(&self.mapping.bucket, &directory);
                self.omit("policy", format!("only DBFS grants {extra} at {path} to everyone"));
            }
        }
    }

    fn merge_grants(&mut self) {
        let name = &self.mapping.bucket;
        let mut grants = self.bucket.public.clone();
        let mut added = Vec::new();
        for (directory, rights) in &self.wanted.public {
            if !public::rights_at(&self.bucket.public, directory).contains(*rights) {
                public::add(&mut grants, directory.clone(), *rights);
                added.push(format!("{rights} at {}", public::path_of(name, directory)));
            }
        }
        if added.is_empty() {
            return;
        }
        if self.bucket.settings.public_access_block.is_some_and(|block| block.block_policy || block.restrict_policy) {
            return self.omit("policy", "the DBFS bucket forbids public access");
        }
        let paths =
            Vec::from_iter(grants.iter().map(|(directory, rights)| PublicPath {
                path: public::path_of(name, directory),
                rights: rights.bits(),
            }));
        // Without a text, the gateway generates one from the grants.
        let is_exact = parse_policy(name, &self.wanted.policy_text).is_ok_and(|exact| exact == paths);
        let policy = if is_exact { self.wanted.policy_text.clone() } else { String::new() };
        let description = format!("public {}", added.join(", "));
        self.add_for_files(Step {
            setting: "policy",
            description,
            action: Action::SetPolicy(SetPolicy { policy, paths }),
        });
    }

    fn name_other_rules(&mut self) {
        for rule in self.bucket.rules.lifecycle.iter().filter(|rule| rule.enabled) {
            let expires = rule.expire_days.or(rule.noncurrent_days).is_some() || rule.expire_wall_millis.is_some();
            let is_known = self.wanted.lifecycle.iter().any(|it| it.id == rule.id || has_same_effect(it, rule));
            if expires && !is_known && self.overlap(&rule.prefix).is_some() {
                self.omit(
                    "lifecycle",
                    format!("only DBFS has the rule {:?}, which expires imported versions", rule.id),
                );
            }
        }
        let has_limits = self.bucket.settings.history_limits.is_some_and(|limits| limits != HistoryLimits::default());
        if has_limits && self.wanted.versioning != VersioningState::Off {
            self.omit("versioning", "the bucket's --keep-versions or --keep-versions-for expires imported versions");
        }
    }

    fn merge_lifecycle(&mut self) {
        let current = &self.bucket.rules.lifecycle;
        let mut rules = current.clone();
        for rule in self.wanted.lifecycle.iter().filter(|rule| !current.iter().any(|it| has_same_effect(it, rule))) {
            if rules.iter().any(|it| it.id == rule.id) {
                self.omit("lifecycle", format!("the DBFS bucket keeps its own rule {:?}", rule.id));
            } else {
                rules.push(rule.clone());
            }
        }
        if rules.len() > current.len() {
            let description = common::human::count((rules.len() - current.len()) as u64, "lifecycle rule");
            let action = Action::SetLifecycle(LifecycleRules { rules });
            self.add_for_files(Step { setting: "lifecycle", description, action });
        }
    }
}

fn has_same_effect(left: &LifecycleRule, right: &LifecycleRule) -> bool {
    let effect =
        |rule: &LifecycleRule| LifecycleRule { id: String::new(), form: None, without_filter: false, ..rule.clone() };
    left.prefix == right.prefix && effect(left) == effect(right)
}
