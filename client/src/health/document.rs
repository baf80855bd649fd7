//! The JSON document of `dbfs status`, which gateways serve too.

use serde_json::{Value, json};

use crate::names::{ClusterState, Report};

impl Report {
    /// The JSON form of the installation with its health. `more` lists additional problems that the caller found.
    pub fn to_json(&self, more: &[String]) -> Value {
        let (health, mut problems) = self.assess();
        problems.extend_from_slice(more);
        let with_safety = |cluster: &ClusterState| {
            let safety = self.safety_of(&cluster.name);
            let extra = json!({
                "misplaced_chunks": safety.misplaced_chunks,
                "unreadable_unknown_because": safety.unreadable_unknown_because,
            });
            merge(json!(cluster), extra)
        };
        let clusters: Vec<Value> = self.installation.clusters.iter().map(with_safety).collect();
        let tolerance = self.fault_tolerance();
        let extra = json!({
            "health": health,
            "may_fail": tolerance.may_fail,
            "may_fail_text": tolerance.to_string(),
            "problems": problems,
            "clusters": clusters,
            "access": self.access,
            "backup": self.backup,
            "divergences": self.divergences,
            "losses": self.losses,
            "snapshots": self.snapshots,
            "patches": self.patches,
            "space": self.space,
            "replication": self.replication,
            "broken_links": self.broken_links,
            "gateways": self.gateways,
            "stores": self.stores,
            "overlay": self.overlay,
            "tiers": self.tiers,
            "webhooks": self.webhooks,
            "erasure": self.erasure,
            "machines": self.machines,
        });
        merge(json!(self.installation), extra)
    }
}

/// Sets the fields of `extra` in `object`. Both are JSON objects.
fn merge(mut object: Value, extra: Value) -> Value {
    if let (Value::Object(fields), Value::Object(extra)) = (&mut object, extra) {
        fields.extend(extra);
    }
    object
}
