//! Replaces a machine: its servers lose all their data and join as new members, and the old members are retired.

use std::time::Duration;

use dbfs_tests::{Installation, until, within};
use serde_json::Value;

/// The old node must be declared dead, and its chunks and shards must be copied.
const PATIENCE: Duration = Duration::from_secs(180);

#[must_use]
pub(crate) struct Replacement {
    /// The old members, as `GROUP/NUMBER`.
    old: Vec<String>,
}

struct Member {
    name: String,
    /// `GROUP/NUMBER`.
    id: String,
}

impl Replacement {
    /// Finds the members to replace. The installation must be healthy, and have the one cluster `alpha`.
    pub(crate) fn plan(installation: &Installation, servers: &[&str]) -> Self {
        let old = until("the members to replace", || {
            let found = members(&installation.status()?)?.into_iter();
            let found = found.filter(|member| servers.contains(&member.name.as_str()));
            let old: Vec<String> = found.map(|member| member.id).collect();
            (old.len() == servers.len()).then_some(old)
        });
        Self { old }
    }

    /// Retires the old members, and waits until the installation is healthy.
    pub(crate) fn finish(self, installation: &mut Installation) {
        for id in &self.old {
            within(PATIENCE, &format!("{id} to be retired"), || {
                installation.start_missing();
                installation.try_run(["node", "decommission", "--force", "--yes", id.as_str()]);
                members(&installation.status()?)?.iter().all(|member| member.id != *id).then_some(())
            });
        }
        within(PATIENCE, "the new members to take over", || {
            installation.start_missing();
            let status = installation.status().unwrap_or_default();
            if status["health"] == "healthy" { Ok(()) } else { Err(status["problems"].to_string()) }
        });
    }
}

/// Restarts `servers` with empty data directories.
pub(crate) fn wipe(installation: &mut Installation, servers: &[&str]) {
    for server in servers {
        installation.wipe(server);
    }
    installation.start_missing();
}

/// The members of both groups; `None` while a group has no leader to list them.
fn members(status: &Value) -> Option<Vec<Member>> {
    let names = &status["names"];
    let cluster = &status["clusters"][0];
    if !names["leader"].is_string() || !cluster["leader"].is_string() {
        return None;
    }
    let mut members = Vec::new();
    for (group, list) in [("supernodes", &names["members"]), ("alpha", &cluster["nodes"])] {
        for member in list.as_array()? {
            let name = member["name"].as_str()?.to_owned();
            members.push(Member { name, id: format!("{group}/{}", member["node"]) });
        }
    }
    Some(members)
}
