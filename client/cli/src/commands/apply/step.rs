//! One step of the plan of `dbfs apply`, and its text and JSON forms.

use std::collections::BTreeSet;
use std::time::Duration;

use client::access::{Grantee, KeyCredentials, NewKey, Rights};
use client::buckets::BucketConfig;
use client::names::Role;
use common::path::RemotePath;
use common::units::ByteCount;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::commands::bucket::setting::Setting;
use crate::commands::quota::Quota;
use crate::output::human;
use crate::output::json::right_names;

/// An object that the input file names, and how its desired state differs from its current state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Step {
    #[serde(flatten)]
    pub(super) kind: Kind,
    /// The object's name, a grant's path or a key's id.
    pub(super) name: String,
    pub(super) action: Action,
    pub(super) changes: Vec<Change>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Kind {
    User,
    Bucket {
        /// The settings that differ.
        #[serde(skip)]
        config: Box<BucketConfig>,
        /// Whether an earlier step creates the bucket together with its user.
        #[serde(skip)]
        comes_with_user: bool,
    },
    Group,
    Grant(Grantee),
    Key {
        user: String,
        #[serde(skip)]
        key: KeySettings,
    },
}

/// The state of a key after its step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KeySettings {
    pub(super) name: String,
    pub(super) path: RemotePath,
    /// Empty if the key must not exist.
    pub(super) rights: Rights,
    pub(super) lifetime: Option<Duration>,
}

impl KeySettings {
    pub(super) fn to_new_key(&self, user: &str, credentials: KeyCredentials) -> NewKey {
        let mut new = NewKey::new(self.path.clone(), self.rights);
        (new.user, new.lifetime) = (Some(user.to_owned()), self.lifetime);
        (new.name, new.credentials) = (self.name.clone(), Some(credentials));
        new
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    /// The object does not exist yet. `changes` are relative to the defaults.
    Create,
    Change,
    Unchanged,
}

/// A setting that differs, with its value now and after the change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "field", rename_all = "snake_case")]
pub(super) enum Change {
    Role {
        from: Role,
        to: Role,
    },
    QuotaBytes {
        from: Option<u64>,
        to: Option<u64>,
    },
    Enabled {
        from: bool,
        to: bool,
    },
    Members {
        from: BTreeSet<String>,
        to: BTreeSet<String>,
    },
    Rights {
        #[serde(serialize_with = "as_names")]
        from: Rights,
        #[serde(serialize_with = "as_names")]
        to: Rights,
    },
    Name {
        from: String,
        to: String,
    },
    Path {
        from: String,
        to: String,
    },
    /// The secret of a key, whose values are shown as null.
    Secret {
        from: (),
        to: (),
    },
    /// A setting of a bucket. `from` is `None` if the setting had no value, like the mode of a bucket without a tier.
    #[serde(untagged, serialize_with = "as_field_change")]
    Setting {
        from: Option<Setting>,
        to: Setting,
    },
}

fn as_field_change<S: Serializer>(from: &Option<Setting>, to: &Setting, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct FieldChange<'a> {
        field: &'a str,
        from: Option<&'a Value>,
        to: &'a Value,
    }
    FieldChange { field: &to.field, from: from.as_ref().map(|from| &from.value), to: &to.value }.serialize(serializer)
}

fn as_names<S: Serializer>(rights: &Rights, serializer: S) -> Result<S::Ok, S::Error> {
    right_names(*rights).serialize(serializer)
}

impl Change {
    /// Formats the setting with its new value and, unless the object `is_new`, its old value.
    fn describe(&self, is_new: bool) -> String {
        let quota = |bytes: &Option<u64>| Quota(bytes.map(ByteCount::new)).to_string();
        let (field, from, to) = match self {
            Self::Role { from, to } => ("role", human::word(from), human::word(to)),
            Self::QuotaBytes { from, to } => ("quota", quota(from), quota(to)),
            Self::Enabled { from, to } => ("enabled", from.to_string(), to.to_string()),
            Self::Setting { from, to } => {
                (to.key, from.as_ref().map_or("none", |from| &from.text).to_owned(), to.text.clone())
            }
            Self::Rights { from, to } => ("rights", from.to_string(), to.to_string()),
            Self::Name { from, to } => ("name", format!("{from:?}"), format!("{to:?}")),
            Self::Path { from, to } => ("path", from.clone(), to.clone()),
            Self::Secret { .. } => return "secret".to_owned(),
            Self::Members { from, to } => {
                let added = to.difference(from).map(|name| format!(" +{name}"));
                let removed = from.difference(to).map(|name| format!(" -{name}"));
                return format!("members{}", added.chain(removed).collect::<String>());
            }
        };
        if is_new { format!("{field} {to}") } else { format!("{field} {from} -> {to}") }
    }
}

impl Step {
    pub(super) fn new(kind: Kind, name: &str, exists: bool, changes: impl IntoIterator<Item = Option<Change>>) -> Self {
        let changes: Vec<Change> = changes.into_iter().flatten().collect();
        let action = match (exists, changes.is_empty()) {
            (false, _) => Action::Create,
            (true, false) => Action::Change,
            (true, true) => Action::Unchanged,
        };
        Self { kind, name: name.to_owned(), action, changes }
    }

    /// Formats the kind and the name, for example `user ada`.
    pub(super) fn title(&self) -> String {
        let name = &self.name;
        match &self.kind {
            Kind::User => format!("user {name}"),
            Kind::Bucket { .. } => format!("bucket {name}"),
            Kind::Group => format!("group {name}"),
            Kind::Grant(grantee) => format!("grant {name} to {grantee}"),
            Kind::Key { user, .. } => format!("key {name} of {user}"),
        }
    }

    /// Formats one line of the plan, for example `change     user ada: quota 1 GiB -> 2 GiB`.
    pub(super) fn line(&self) -> String {
        let is_new = self.action == Action::Create;
        let changes: Vec<String> = self.changes.iter().map(|change| change.describe(is_new)).collect();
        let colon = if changes.is_empty() { "" } else { ": " };
        format!("{:<9}  {}{colon}{}", human::word(&self.action), self.title(), changes.join(", "))
    }
}
