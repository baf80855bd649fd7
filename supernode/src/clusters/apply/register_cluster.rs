//! Registers a cluster at its first heartbeat, and stores later changes.

use std::collections::BTreeSet;
use std::time::Duration;

use common::error::Kind;
use common::ids::ClusterGeneration;
use common::time::ClusterTime;
use consensus::SpaceUse;
use prost::bytes::Bytes;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::names_log::v1::MemberKey;
use raft_server::row::{Encoded, TableRow};

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::clusters::cluster::{self, Cluster, ClusterNumber};
use crate::model::clusters::{founding, scan, site, site_change};
use crate::model::command::{ApplyResult, DONE, Declaration, Effects, LogCommand};
use crate::model::fields::parse_cluster_id;
use crate::model::{counter, levels};

/// Maximum number of members whose addresses are stored.
const MEMBERS_MAX: usize = 256;
/// Maximum number of stored member keys. Beyond it, the newest keys are dropped, so that a report with many keys cannot
/// displace the keys that are already stored.
const KEYS_MAX: usize = 1024;
const KEY_BYTES: usize = 32;
/// How long a key stays valid after a report omits it. The delay gives the cluster's leader time to correct the list in
/// its next report. A false list, sent for example with a stolen key, therefore cannot lock out the other members.
const FORMER_KEY_LIFETIME: Duration = Duration::from_secs(600);

impl LogCommand for log::RegisterCluster {
    fn declare(&self) -> Declaration<'_> {
        // The node ids of members are stored inside a message, not as numbers.
        let Self { cluster_id: _, name: _, generation, site: _, members: _ } = *self;
        let level = levels::needed_if(self.members.iter().any(|member| !member.host.is_empty()), levels::SITES);
        Declaration::without_record(level, SpaceUse::Frees, [generation], Effects::WATCHED)
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let id = parse_cluster_id(&self.cluster_id)?;
        let generation = ClusterGeneration::new(self.generation);
        let members: Vec<_> = self.members.iter().take(MEMBERS_MAX).cloned().collect();
        if let Some(known) = cluster::by_id(at.tables, id)? {
            check_known(&known, &self.name, generation)?;
            let site = site::after_report(at.tables, &known, &self.site)?;
            let Encoded(known_members) = known.members;
            let members = match members.is_empty() {
                true => known_members,
                false => log::MemberList { keys: merge_keys(&known_members.keys, &members, at.now), members },
            };
            cluster::update(at.tables, known.number, generation, &site, members)?;
            if site != known.site {
                site_change::mark_changed(at.tables, known.number, false)?;
            }
            return Ok(DONE);
        }
        if let Some(other) = cluster::by_name(at.tables, &self.name)? {
            return Err(name_taken(&other).into());
        }
        // Start the release numbers at the timeline number. The names group may have lost releases in a rebuild, and
        // the cluster may already have recorded their numbers.
        let releases = raft_server::recovery::end_of_lost_ids(at.tables)?;
        let invited_site = founding::by_name(at.tables, &self.name)?.map(|it| it.site).filter(|it| !it.is_empty());
        let row = Cluster {
            number: ClusterNumber::new(counter::CLUSTER.next(at.tables)?),
            id,
            name: self.name.clone(),
            generation,
            site: invited_site.as_ref().unwrap_or(&self.site).clone(),
            members: Encoded(log::MemberList { keys: merge_keys(&[], &members, at.now), members }),
            releases_made: releases,
            releases_recorded: releases,
            retired: false,
        };
        row.insert(at.tables)?;
        founding::delete(at.tables, &self.name)?;
        if !row.site.is_empty() {
            site::mark_assigned(at.tables, row.number, invited_site.is_some())?;
        }
        scan::restart_backlog(at.tables)?;
        Ok(DONE)
    }
}

/// The keys of `members`, and the keys in `known` that are still valid at `now`.
fn merge_keys(known: &[log::MemberKey], members: &[log::Member], now: ClusterTime) -> Vec<log::MemberKey> {
    let mut reported: BTreeSet<&Bytes> = members.iter().flat_map(|member| &member.public_keys).collect();
    reported.retain(|key| key.len() == KEY_BYTES);
    let until = (now + FORMER_KEY_LIFETIME).as_millis();
    let mut keys = Vec::new();
    for MemberKey { public_key, valid_until_millis } in known {
        let is_reported = reported.remove(public_key);
        let valid_until_millis = (!is_reported).then(|| valid_until_millis.unwrap_or(until));
        if valid_until_millis.is_none_or(|until| until > now.as_millis()) {
            keys.push(MemberKey { public_key: public_key.clone(), valid_until_millis });
        }
    }
    let new = |key: &Bytes| MemberKey { public_key: key.clone(), valid_until_millis: None };
    keys.extend(reported.into_iter().map(new));
    keys.truncate(KEYS_MAX);
    keys
}

fn check_known(known: &Cluster, name: &str, generation: ClusterGeneration) -> Result<(), Refusal> {
    if known.retired {
        return Err(Refusal::retired(&known.name));
    }
    if known.name != name {
        return Err(Refusal::new(
            Kind::Conflict,
            ErrorCode::ClusterName,
            format!("cluster {} is registered as '{}', not as '{name}'", known.id, known.name),
        ));
    }
    if generation < known.generation {
        return Err(Refusal::stale_generation(name, known.generation, generation));
    }
    Ok(())
}

fn name_taken(other: &Cluster) -> Refusal {
    Refusal::new(
        Kind::Conflict,
        ErrorCode::ClusterExists,
        format!("another cluster is registered as '{}': {}", other.name, other.id),
    )
    .hint("was the cluster founded twice? give the new one another name, or restore the old one's data")
}
