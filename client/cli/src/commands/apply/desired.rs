//! The input file of `dbfs apply`: the desired users, buckets, groups, grants and access keys.
//!
//! This file checks everything that does not depend on the installation; `plan.rs` checks the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use client::access::{Grantee, Rights};
use client::names::Role;
use common::config;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::COPIES_MAX;
use proto::account::{QUOTA_BYTES_MAX, check_name, check_name_of, owning_group};
use proto::error::ErrorCode;
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use crate::commands::bucket::options::BucketOptions;
use crate::commands::grant::{check_path, check_rights};
use crate::commands::key::check_chosen;
use crate::commands::quota::Quota;
use crate::output::failure::Failure;
use crate::transfer::remote::Remote;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct DesiredState {
    pub(super) users: Vec<DesiredUser>,
    pub(super) buckets: Vec<BucketOptions>,
    pub(super) groups: Vec<DesiredGroup>,
    pub(super) grants: Vec<DesiredGrant>,
    pub(super) keys: Vec<DesiredKey>,
}

/// A desired user. Fields that are `None` are left unchanged.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DesiredUser {
    pub(super) name: Spanned<String>,
    pub(super) role: Option<Role>,
    pub(super) quota: Option<Quota>,
    pub(super) enabled: Option<bool>,
    /// The file with the initial password. An existing user's password is not changed.
    pub(super) password_file: Option<PathBuf>,
    /// Whether to generate a password and write it to `password_file` if that file does not exist.
    #[serde(default)]
    pub(super) generate_password: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DesiredGroup {
    pub(super) name: Spanned<String>,
    /// The complete set of members; `None` leaves the members unchanged.
    pub(super) members: Option<BTreeSet<String>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DesiredGrant {
    pub(super) path: Spanned<String>,
    user: Option<String>,
    group: Option<String>,
    #[serde(default)]
    everyone: bool,
    /// The complete set of rights. An empty set removes the grant.
    #[serde(deserialize_with = "list_or_text")]
    pub(super) rights: Rights,
}

impl DesiredGrant {
    /// Validates the path and the grantee, which together identify the grant.
    pub(super) fn key(&self, file: &str) -> Result<(RemotePath, Grantee), Failure> {
        let refuse = |reason: &str| invalid_entry(file, &self.path, reason);
        let path = parse_path(&self.path.value).map_err(|reason| refuse(&reason))?;
        check_path(&path).map_err(|reason| refuse(&reason))?;
        let grantee = match (self.user.clone(), self.group.clone(), self.everyone) {
            (Some(user), None, false) => Grantee::User(user),
            (None, Some(group), false) => Grantee::Group(group),
            (None, None, true) => Grantee::Everyone,
            _ => return Err(refuse("a grant needs either a user or a group, or everyone: true")),
        };
        check_rights(&grantee, self.rights).map_err(refuse)?;
        Ok((path, grantee))
    }
}

/// A desired access key. Fields that are `None` are left unchanged.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DesiredKey {
    pub(super) id: Spanned<String>,
    pub(super) user: String,
    pub(super) name: Option<String>,
    path: Option<String>,
    /// An empty set revokes the key.
    #[serde(default, deserialize_with = "some_rights")]
    pub(super) rights: Option<Rights>,
    pub(super) secret_file: Option<PathBuf>,
    /// The name of an environment variable.
    pub(super) secret_env: Option<String>,
}

fn some_rights<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Rights>, D::Error> {
    list_or_text(deserializer).map(Some)
}

impl DesiredKey {
    /// Checks everything that does not depend on the installation.
    fn check(&self) -> Result<(), String> {
        let id = (!self.is_revoked()).then_some(self.id.value.as_str());
        check_chosen(self.name.as_deref().unwrap_or_default(), id, None)?;
        if !self.is_revoked() && self.secret_file.is_some() == self.secret_env.is_some() {
            return Err("a key needs either secret_file or secret_env".to_owned());
        }
        self.path().map(drop)
    }

    pub(super) fn path(&self) -> Result<Option<RemotePath>, String> {
        self.path.as_deref().map(parse_path).transpose()
    }

    /// Ids are unique in any letter case.
    pub(super) fn folded_id(&self) -> String {
        self.id.value.to_ascii_lowercase()
    }

    pub(super) fn is_revoked(&self) -> bool {
        self.rights == Some(Rights::NONE)
    }
}

fn parse_path(text: &str) -> Result<RemotePath, String> {
    match text.parse::<Remote>().map_err(|failure| failure.message.clone())? {
        Remote { profile: None, path, .. } => Ok(path),
        _ => Err("the path cannot name a profile".to_owned()),
    }
}

/// Reads `[list, read]` or `list,read`.
fn list_or_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Rights, D::Error> {
    struct RightsVisitor;

    impl<'de> Visitor<'de> for RightsVisitor {
        type Value = Rights;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a list of rights, such as [list, read]")
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Rights, E> {
            text.parse().map_err(E::custom)
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut names: A) -> Result<Rights, A::Error> {
            let mut rights = Rights::NONE;
            while let Some(name) = names.next_element::<String>()? {
                rights = rights.union(name.parse().map_err(de::Error::custom)?);
            }
            Ok(rights)
        }
    }

    deserializer.deserialize_any(RightsVisitor)
}

impl DesiredState {
    /// Parses `text`. `file` is the file name used in messages.
    /// Errors: `E_CONFIG` with the line number, for invalid YAML, unknown keys, invalid values and contradictions.
    pub(super) fn parse(text: &str, file: &str) -> Result<Self, Failure> {
        let desired: Self = config::parse(text).map_err(|reason| invalid(format!("{file}: {reason}")))?;
        check_distinct("user", file, desired.users.iter().map(|user| &user.name))?;
        check_distinct("bucket", file, desired.buckets.iter().map(|bucket| &bucket.name))?;
        check_distinct("group", file, desired.groups.iter().map(|group| &group.name))?;
        check_distinct("key", file, desired.keys.iter().map(|key| &key.id))?;
        for key in &desired.keys {
            key.check().map_err(|reason| invalid_entry(file, &key.id, &reason))?;
        }
        for user in &desired.users {
            check_name(&user.name.value).map_err(|reason| invalid_entry(file, &user.name, &reason))?;
            check_quota(file, &user.name, user.quota)?;
            if user.generate_password && user.password_file.is_none() {
                let reason = "generate_password needs password_file, which receives the password";
                return Err(invalid_entry(file, &user.name, reason));
            }
        }
        for bucket in &desired.buckets {
            check_name_of("bucket", &bucket.name.value).map_err(|reason| invalid_entry(file, &bucket.name, &reason))?;
            let config = bucket.config();
            check_quota(file, &bucket.name, config.quota_bytes.map(|limit| Quota(limit.max.map(ByteCount::new))))?;
            if bucket.has_empty_tier() {
                return Err(invalid_entry(file, &bucket.name, "the tier is empty; write none for no tier"));
            }
            if config.copies.is_some_and(|copies| !(1..=COPIES_MAX).contains(&copies)) {
                return Err(invalid_entry(file, &bucket.name, &format!("copies must be 1 to {COPIES_MAX}")));
            }
        }
        for group in &desired.groups {
            check_name_of("group", &group.name.value).map_err(|reason| invalid_entry(file, &group.name, &reason))?;
        }
        let mut lines = BTreeMap::new();
        for grant in &desired.grants {
            if let Some(first) = lines.insert(grant.key(file)?, grant.path.referenced.line()) {
                return Err(invalid_entry(
                    file,
                    &grant.path,
                    &format!("the grant is listed at line {first} and again"),
                ));
            }
        }
        Ok(desired)
    }

    /// Whether the file has groups or grants.
    pub(super) fn uses_shared_access(&self) -> bool {
        !self.groups.is_empty() || !self.grants.is_empty() || !self.owning_groups().is_empty()
    }

    /// The groups that the file names as the owners of buckets.
    pub(super) fn owning_groups(&self) -> BTreeSet<String> {
        let owners = self.buckets.iter().filter_map(|bucket| bucket.config().owner);
        owners.filter_map(|owner| owning_group(&owner).map(str::to_owned)).collect()
    }
}

fn check_quota(file: &str, name: &Spanned<String>, quota: Option<Quota>) -> Result<(), Failure> {
    if quota.and_then(|quota| quota.0).is_some_and(|quota| quota.get() > QUOTA_BYTES_MAX) {
        return Err(invalid_entry(file, name, "the quota is too large; write none for no limit"));
    }
    Ok(())
}

fn invalid(message: String) -> Failure {
    Failure::of(ErrorCode::Config, message).hint("`dbfs apply --help` shows an example with every key")
}

pub(super) fn invalid_entry(file: &str, name: &Spanned<String>, reason: &str) -> Failure {
    invalid(format!("{file}: {}: {reason} at line {}", name.value, name.referenced.line()))
}

fn check_distinct<'a>(kind: &str, file: &str, names: impl Iterator<Item = &'a Spanned<String>>) -> Result<(), Failure> {
    let mut lines = BTreeMap::new();
    for name in names {
        if let Some(first) = lines.insert(name.value.to_ascii_lowercase(), name.referenced.line()) {
            return Err(invalid_entry(file, name, &format!("the {kind} is listed at line {first} and again")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_errors_are_one_line_with_file_and_line_number() {
        for (text, said) in [
            ("users:\n- {name: ada, roel: admin}", "roel"),
            ("users:\n- {name: ada, role: king}", "king"),
            ("users:\n- {name: ada, password: secret}", "password"),
            ("users:\n- {name: ada, quota: much}", "much"),
            ("users:\n- {role: admin}", "name"),
            ("\nusers: [{name: ada}, {name: ada}]", "ada: the user is listed at line 2 and again"),
            ("\nbuckets: [{name: ada}, {name: ada}]", "ada: the bucket is listed at line 2 and again"),
            ("users:\n- {name: ada, generate_password: true}", "ada: generate_password needs password_file"),
            ("buckets:\n- {name: ada, copies: 6}", "ada: copies must be 1 to 5"),
            ("users:\n- 7", ""),
            ("groups:\n- {name: Team}", "cannot be a group name"),
            ("grants:\n- {path: /a, user: b, rights: [reed]}", "reed"),
            ("grants:\n- {path: /a, user: b, rights: }", "rights"),
            ("grants:\n- {path: /a, user: b}", "rights"),
            ("grants:\n- {path: /, user: b, rights: read}", "not /"),
            ("grants:\n- {path: /a, user: b, group: c, rights: read}", "either a user or a group"),
            ("grants:\n- {path: /a, user: b, everyone: true, rights: read}", "either a user or a group"),
            ("grants:\n- {path: /a, everyone: false, rights: read}", "everyone: true"),
            ("grants:\n- {path: /a, everyone: true, rights: [read, write]}", "only read and list"),
            ("keys:\n- {id: a/b, user: b, secret_env: S}", "3 to 128 letters"),
            ("keys:\n- {id: app, user: b}", "either secret_file or secret_env"),
            ("keys:\n- {id: app, user: b, secret: in-the-file}", "secret"),
            ("\nkeys: [{id: app, user: b, rights: []}, {id: APP, user: c, rights: []}]", "and again"),
            ("\ngrants: [{path: /a, user: b, rights: []}, {path: /a/, user: b, rights: read}]", "and again"),
        ] {
            let failure = DesiredState::parse(text, "i.yaml").unwrap_err();
            let message = &failure.message;
            assert_eq!((failure.code.as_str(), failure.exit.number()), ("E_CONFIG", 2), "{message}");
            assert!(message.starts_with("i.yaml: ") && message.contains(said), "{message}");
            assert!(message.contains("line 2") && !message.contains('\n'), "{message}");
        }
        let nothing = DesiredState::parse("# nothing\n", "i.yaml").unwrap();
        assert!(nothing.users.is_empty() && nothing.buckets.is_empty());
    }

    /// The help and the documentation have the same example.
    #[test]
    fn the_example_can_be_applied() {
        let page = include_str!("../../../../../docs/using.md");
        let (_, example) = page.split_once("cat > installation.yaml <<'EOF'\n").unwrap();
        let (example, _) = example.split_once("EOF\n").unwrap();
        let desired = DesiredState::parse(example, "example").unwrap();
        assert!(!desired.users.is_empty() && !desired.buckets.is_empty());
    }

    #[test]
    fn damaged_files_are_refused_or_read() {
        let example = "users:\n  - {name: ann, quota: 1GiB}\nbuckets:\n  - {name: ann, copies: 3}\n\
                       groups: [{name: g, members: [ann]}]\ngrants: [{path: /ann, group: g, rights: [read]}]\n"
            .to_owned();
        let read = |bytes: &[u8]| {
            let text = std::str::from_utf8(bytes).ok()?;
            DesiredState::parse(text, "file").ok().map(|_| text.to_owned())
        };
        let target =
            dbfs_tests::fuzz::Target::new("users and buckets", [example], |text| text.clone().into_bytes(), read);
        dbfs_tests::fuzz::run(&[target]);
    }
}
