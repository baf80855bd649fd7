//! The installation's settings, and the differences between those of the supernodes.

use std::collections::BTreeMap;
use std::time::Duration;

use common::tls::Role;
use futures::future::join_all;
use proto::machines::v1 as wire;

use crate::error::Error;
use crate::handles::Machines;
use crate::model::{GroupState, Replication};

const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);
/// The shareable keys that release 0.4.0 lacks. Its machines cannot apply them, nor start with a stored copy (P12).
const NEW_KEYS: [&str; 3] =
    ["gateway.site", "supernode.placement.cluster_dead_after", "supernode.placement.rebalance_percent"];

impl Machines<'_> {
    /// Admin: the settings that all machines of `dbfs server` apply, without secrets, and each machine's progress.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn shared_settings(self) -> Result<wire::GetSettingsReply, Error> {
        self.0.ask_leader("read the settings", wire::GetSettingsRequest {}).await
    }

    /// Admin: stores a setting, or with `None` removes it. The machines then apply it one at a time. The value is not
    /// validated before that.
    ///
    /// # Errors
    /// The same as for [`Machines::shared_settings`]; `E_CONFIG` if `key` is local to each machine, or no machine runs
    /// `dbfs server`; `E_FEATURE_LEVEL` for a key that release 0.4.0 lacks, until the level has risen.
    pub async fn change_shared_setting(self, key: &str, value: Option<&str>) -> Result<(), Error> {
        if value.is_some() && NEW_KEYS.contains(&key) {
            self.0.0.require_new_level(&format!("shared values of {key}")).await?;
        }
        let request = wire::ChangeSettingRequest { key: key.to_owned(), value: value.map(str::to_owned) };
        self.0.change("change a setting", request).await.map(drop)
    }

    /// Returns a sentence for each setting on logins, retention and backups that differs between the supernodes.
    /// Supernodes that do not answer are left out, and they answer only administrators.
    pub async fn compare_supernode_settings(self, supernodes: &GroupState) -> Vec<String> {
        let members = &supernodes.members;
        let members = Vec::from_iter(members.iter().filter(|member| member.replication == Replication::UpToDate));
        if members.len() < 2 {
            return Vec::new();
        }
        let mut calls = Vec::new();
        for member in &members {
            let request = wire::GetOwnSettingsRequest {};
            calls.push(self.0.0.ask_server(Role::Supernode, &member.control, ANSWER_WAIT_MAX, request));
        }
        let mut holders: BTreeMap<String, BTreeMap<String, Vec<&str>>> = BTreeMap::new();
        for (member, reply) in members.iter().zip(join_all(calls).await) {
            for setting in reply.unwrap_or_default().settings {
                holders.entry(setting.key).or_default().entry(setting.value).or_default().push(&member.name);
            }
        }
        holders.iter().filter(|(_, values)| values.len() > 1).map(|(key, values)| describe(key, values)).collect()
    }
}

fn describe(key: &str, holders: &BTreeMap<String, Vec<&str>>) -> String {
    let shown =
        |value: &str| if value.is_empty() { "nothing".to_owned() } else { value.replace(char::is_control, " ") };
    let parts =
        Vec::from_iter(holders.iter().map(|(value, names)| format!("{} on {}", shown(value), names.join(", "))));
    format!("{key} depends on which supernode leads: {}", parts.join("; "))
}
