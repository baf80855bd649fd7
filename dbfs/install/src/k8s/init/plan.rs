//! Decides whether a release fits the objects in its namespace, and which secrets it lacks.
//!
//! Invariant: an accepted release gives a pod to every claim that the operator has not retired, and replaces no secret
//! that the stored data depends on. The claims are the evidence, because they outlive `helm uninstall`.

use std::collections::BTreeMap;

use cli::output::failure::Failure;
use common::units::ByteCount;
use proto::error::ErrorCode;
use serde_json::Value;

use super::release::{Group, Purpose, Release, Secret};
use crate::k8s::object::{is_terminating, list, name, text};

/// The ConfigMap with the name of the secret for each purpose that the stored data has needed.
pub(super) const RECORD: &str = "dbfs-secrets-in-use";

/// The objects of DBFS in a namespace.
#[derive(Default)]
pub(super) struct Namespace {
    pub(super) name: String,
    pub(super) claims: Vec<Value>,
    pub(super) sets: Vec<Value>,
    pub(super) secrets: Vec<Value>,
    /// The entries of [`RECORD`].
    pub(super) in_use: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) create: Vec<&'a Secret>,
    /// The new entries of [`RECORD`].
    pub(super) in_use: BTreeMap<String, String>,
}

impl Namespace {
    pub(super) fn plan<'a>(&self, release: &'a Release) -> Result<Plan<'a>, Failure> {
        self.check_claims(&release.groups)?;
        release.groups.iter().try_for_each(|group| self.check_templates(group))?;

        // The data of a release without servers is elsewhere.
        let has_data = release.groups.is_empty() || self.claims_with_data().next().is_some();
        let mut in_use = if has_data { self.in_use.clone() } else { BTreeMap::new() };
        let encrypts = release.secrets.iter().any(|secret| secret.purpose == Purpose::MasterKey);
        if !encrypts && !release.groups.is_empty() && in_use.contains_key(&Purpose::MasterKey.name()) {
            return Err(refusal("the stored data is encrypted, but these values turn encryption off")
                .hint("set encryption.enabled=true; the servers cannot start without their master key"));
        }

        let mut create = Vec::new();
        for secret in &release.secrets {
            let earlier = in_use.insert(secret.purpose.name(), secret.name.clone());
            if let Some(found) = self.secrets.iter().find(|found| name(found) == secret.name) {
                check_keys(secret, found)?;
            } else {
                self.check_creation(secret, earlier.as_deref(), has_data)?;
                create.push(secret);
            }
        }
        Ok(Plan { create, in_use })
    }

    fn claims_with_data(&self) -> impl Iterator<Item = &Value> {
        self.claims.iter().filter(|claim| !text(claim, "/spec/volumeName").is_empty() && !is_terminating(claim))
    }

    fn check_claims(&self, groups: &[Group]) -> Result<(), Failure> {
        let mut abandoned = Vec::new();
        let mut reused = Vec::new();
        for claim in self.claims_with_data() {
            let is_retired = text(claim, "/metadata/labels/dbfs-retired") == "true";
            match (groups.iter().any(|group| group.mounts(name(claim))), is_retired) {
                (false, false) => abandoned.push(name(claim)),
                // A stale label would disable this check for the new member.
                (true, true) => reused.push(name(claim)),
                (false, true) | (true, false) => {}
            }
        }
        let label = |claims: &[&str]| format!("kubectl -n {} label pvc {}", self.name, claims.join(" "));
        if !abandoned.is_empty() {
            let message = format!("these values leave no pod for the data in {}", abandoned.join(", "));
            return Err(refusal(message).hint(format!(
                "restore `replicas` or `clusters`. To shrink, first decommission the members or retire the cluster, \
                 then run `{} dbfs-retired=true`",
                label(&abandoned)
            )));
        }
        if !reused.is_empty() {
            return Err(refusal(format!("these values use the retired claims {}", reused.join(", ")))
                .hint(format!("delete the claims, or reuse them: `{} dbfs-retired-`", label(&reused))));
        }
        Ok(())
    }

    /// Kubernetes would refuse a changed claim template too, but only after Helm has applied the other objects.
    fn check_templates(&self, group: &Group) -> Result<(), Failure> {
        let bytes = |quantity: &str| format!("{quantity}B").parse::<ByteCount>().ok();
        let live = self.sets.iter().filter(|set| name(set) == group.name);
        for template in live.flat_map(|set| list(set, "/spec/volumeClaimTemplates")) {
            let Some(wanted) = group.claims.get(name(template)) else { continue };
            let size = text(template, "/spec/resources/requests/storage");
            let class = text(template, "/spec/storageClassName");
            if bytes(size) != bytes(&wanted.size) || class != wanted.storage_class {
                let message = format!(
                    "the {} claims of {} have size {size} and storageClass \"{class}\", which a StatefulSet cannot change",
                    name(template),
                    group.name
                );
                return Err(refusal(message).hint(format!(
                    "edit existing claims directly. To use the new values for future claims, run \
                     `kubectl -n {} delete statefulset {} --cascade=orphan` and upgrade again",
                    self.name, group.name
                )));
            }
        }
        Ok(())
    }

    /// `earlier` is the secret that has served the same purpose for the stored data.
    fn check_creation(&self, secret: &Secret, earlier: Option<&str>, has_data: bool) -> Result<(), Failure> {
        let missing = format!("the namespace {} has no secret {}", self.name, secret.name);
        if secret.existing {
            let hint = format!("create it with the keys {}, or correct existingSecrets", secret.keys.join(", "));
            return Err(Failure::of(ErrorCode::NotFound, missing).hint(hint));
        }
        let was_used = match secret.purpose {
            Purpose::Ca | Purpose::Admin => has_data,
            Purpose::MasterKey | Purpose::KeySeed | Purpose::Controller => earlier.is_some(),
            Purpose::Metrics => false,
        };
        if !was_used {
            return Ok(());
        }
        let hint = match earlier.filter(|earlier| *earlier != secret.name) {
            Some(earlier) => format!("name the secret {earlier} in existingSecrets again"),
            None => "restore the secret from your copy; docs/operate/kubernetes.md has the other options".to_owned(),
        };
        Err(refusal(format!("{missing}, and a new one would not match the stored data")).hint(hint))
    }
}

fn check_keys(secret: &Secret, found: &Value) -> Result<(), Failure> {
    match secret.keys.iter().find(|key| text(found, &format!("/data/{key}")).is_empty()) {
        Some(key) => Err(Failure::of(ErrorCode::NotFound, format!("the secret {} has no key {key}", secret.name))
            .hint("add the key; the chart never changes a secret")),
        None => Ok(()),
    }
}

fn refusal(message: impl Into<String>) -> Failure {
    Failure::of(ErrorCode::Config, message)
}
