//! The description of a Helm release, which `k8s/chart/templates/hooks/_release.tpl` derives from the values.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Unknown fields are ignored, because the chart may be newer than the image.
#[derive(Debug, Deserialize)]
pub struct Release {
    pub secrets: Vec<Secret>,
    /// Empty if the release has only the CSI driver.
    #[serde(default)]
    pub groups: Vec<Group>,
}

#[derive(Debug, Deserialize)]
pub struct Secret {
    pub name: String,
    pub(super) purpose: Purpose,
    /// The entries that the pods need. For the CA, the first is its certificate.
    pub(super) keys: Vec<String>,
    /// Whether the operator provides the secret.
    #[serde(default)]
    pub(super) existing: bool,
}

/// The names are stored in Kubernetes, as the keys of a ConfigMap.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Purpose {
    Ca,
    Admin,
    MasterKey,
    Metrics,
    KeySeed,
    Controller,
}

impl Purpose {
    pub(super) fn name(self) -> String {
        serde_json::json!(self).as_str().expect("a unit variant is a string").to_owned()
    }
}

/// The StatefulSet of a Raft group.
#[derive(Debug, Deserialize)]
pub struct Group {
    pub(super) name: String,
    pub(super) replicas: u32,
    pub(super) claims: BTreeMap<String, Storage>,
}

impl Group {
    /// Whether a pod of this group mounts `claim`, whose name is `TEMPLATE-SET-ORDINAL`.
    pub(super) fn mounts(&self, claim: &str) -> bool {
        let ordinal = |template| claim.strip_prefix(&format!("{template}-{}-", self.name))?.parse::<u32>().ok();
        self.claims.keys().filter_map(ordinal).any(|ordinal| ordinal < self.replicas)
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Storage {
    pub(super) size: String,
    #[serde(default)]
    pub(super) storage_class: String,
}
