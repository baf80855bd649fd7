//! Translates the documents of the source's bucket into DBFS settings, with prefixes below the destination path.
//!
//! Invariant: every document is translated, has no effect at the source, or is named in an omission.

use std::collections::BTreeMap;

use bytes::Bytes;
use gateway::foreign_settings::{parse_cors, parse_object_lock, parse_public_access_block, parse_tags};
use proto::objects::v1::{CorsRule, LifecycleRule, ObjectLock, Pair, PublicAccessBlock, VersioningState};
use proto::rights::Rights;
use s3_client::source::Element;

use super::lifecycle;
use super::omission::Omission;
use super::public::{self, Grants};
use crate::mapping::Mapping;

/// The subresources that are read.
pub(super) const DOCUMENTS: [&str; 13] = [
    "versioning",
    "object-lock",
    "lifecycle",
    "cors",
    "tagging",
    "policy",
    "acl",
    "publicAccessBlock",
    "notification",
    "encryption",
    "replication",
    "website",
    "logging",
];

/// Each subresource that is set, or why it could not be read.
pub(super) type Documents = BTreeMap<&'static str, Result<Bytes, String>>;

#[derive(Default)]
pub(super) struct Wanted {
    pub(super) versioning: VersioningState,
    pub(super) object_lock: Option<ObjectLock>,
    /// Also set if the lock configuration is unreadable.
    pub(super) may_have_locks: bool,
    pub(super) lifecycle: Vec<LifecycleRule>,
    pub(super) cors: Vec<CorsRule>,
    pub(super) tags: Vec<Pair>,
    pub(super) public: Grants,
    pub(super) policy_text: String,
    pub(super) block: Option<PublicAccessBlock>,
    pub(super) has_notifications: bool,
    /// Not set for SSE-S3, which AWS turns on for every bucket. Encrypted objects cause a warning instead.
    pub(super) has_encryption: bool,
    pub(super) omissions: Vec<Omission>,
    policy_grants: Grants,
    acl_allows_listing: bool,
}

impl Wanted {
    pub(super) fn translate(documents: &Documents, mapping: &Mapping) -> Self {
        let mut wanted = Self::default();
        let mut may_be_restricted = false;
        for (&name, document) in documents {
            let Err(mut reason) = document.clone().and_then(|it| wanted.add(name, &it, mapping)) else { continue };
            wanted.may_have_locks |= name == "object-lock";
            if matches!(name, "policy" | "publicAccessBlock") {
                may_be_restricted = true;
                reason += "; nothing is made public";
            }
            wanted.omissions.push(Omission::new(name, reason));
        }
        if !may_be_restricted {
            wanted.public = wanted.effective_grants(mapping);
        }
        wanted
    }

    fn add(&mut self, name: &str, document: &[u8], mapping: &Mapping) -> Result<(), String> {
        if name == "policy" {
            self.policy_text = common::text::decode(document).map_err(|error| error.to_string())?;
            self.policy_grants = public::from_policy(&mapping.source_bucket, &self.policy_text, &mut self.omissions)?;
            return Ok(());
        }
        let root = Element::parse(document).map_err(|error| error.to_string())?;
        match name {
            _ if root.children.is_empty() => {}
            "versioning" => self.add_versioning(&root)?,
            "object-lock" if root.text_of("ObjectLockEnabled") != "Enabled" => {}
            "object-lock" => {
                self.may_have_locks = true;
                // The versions need object lock even if the default retention is invalid here.
                let lock = self.object_lock.insert(ObjectLock::default());
                *lock = parse_object_lock(document)?;
            }
            "lifecycle" => self.lifecycle = lifecycle::translate(&root, mapping, &mut self.omissions),
            "cors" => self.cors = parse_cors(document)?,
            "tagging" => self.tags = parse_tags(document)?,
            "acl" => self.acl_allows_listing = public::acl_allows_listing(&root, &mut self.omissions),
            "publicAccessBlock" => self.block = Some(parse_public_access_block(document)?),
            "notification" => self.has_notifications = true,
            "encryption" => self.has_encryption = !is_only_sse_s3(&root),
            "replication" => return Err("DBFS replicates between its clusters: `dbfs bucket set --clusters`".into()),
            "logging" => return Err("DBFS has an audit log instead: `dbfs bucket set --audit-reads`".into()),
            _ => return Err("DBFS has no such setting".into()),
        }
        Ok(())
    }

    fn add_versioning(&mut self, root: &Element) -> Result<(), String> {
        self.versioning = match root.text_of("Status") {
            "Enabled" => VersioningState::Enabled,
            "Suspended" => VersioningState::Suspended,
            "" | "Disabled" => VersioningState::Off,
            other => return Err(format!("the status {other:?} is unknown")),
        };
        let is_set = |option: &&Element| !option.children.is_empty() || matches!(&*option.text, "Enabled" | "true");
        let options = root.children.iter().filter(|child| child.name != "Status").filter(is_set);
        let mut names = Vec::from_iter(options.map(|option| option.name.as_str()));
        names.dedup();
        if names.is_empty() { Ok(()) } else { Err(format!("DBFS does not support {}", names.join(", "))) }
    }

    fn effective_grants(&self, mapping: &Mapping) -> Grants {
        let block = self.block.unwrap_or_default();
        let mut grants = Grants::new();
        for (directory, rights) in self.policy_grants.iter().filter(|_| !block.restrict_policy) {
            if let Some(directory) = mapping.map_prefix(directory) {
                public::add(&mut grants, directory, *rights);
            }
        }
        if self.acl_allows_listing && !block.ignore_acls {
            public::add(&mut grants, mapping.prefix.clone(), Rights::LIST);
        }
        grants
    }
}

fn is_only_sse_s3(root: &Element) -> bool {
    let mut defaults = root.all("Rule").flat_map(|rule| rule.all("ApplyServerSideEncryptionByDefault"));
    defaults.all(|default| default.text_of("SSEAlgorithm") == "AES256")
}
