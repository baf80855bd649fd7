//! Restores the group membership of a node that has lost its data directory
//! (`docs/internals/decisions.md#rejoining-after-damage`).
//!
//! Invariant (P1): the member's votes and acknowledgements are lost. The identity written here therefore has no join
//! nonce. When `start.rs` finds such an identity, it asks the group to remove the member from the Raft configuration
//! before the member participates again.
//!
//! `dbfs node reset --keep-chunks` reads the node id from the chunk disks. This step is manual, because a process that
//! took its id from any disk could impersonate that disk's node. Keys are never stored on chunk disks.

use common::ids::{ClusterId, NodeId};
use futures::future::join_all;
use prost::bytes::Bytes;
use proto::error::ErrorCode;
use proto::raft::v1 as pb;

use crate::error::Error;
use crate::member::data_dir::{DataDir, refusal};
use crate::member::founding::peer_addresses;
use crate::member::own_key;
use crate::schema::{Identity, Stage, public_keys};
use crate::settings::Settings;
use crate::transport::SeedClient;

/// The result of [`restore_member`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restored {
    /// The member's name in the group. `None` if the group has forgotten the member after a long absence, or has
    /// retired it. The next start finds out which case applies.
    pub name: Option<String>,
    /// The directory's previous owner, if different from the restored member. The previous owner will not rejoin.
    pub replaced: Option<NodeId>,
}

/// Assigns the directory in `settings` to member `node` of the group `cluster`, after that member has lost its own
/// directory. With `dry_run`, only checks that this is possible. The next start rejoins under the old id and fetches
/// the group's data.
///
/// # Errors
/// [`Error::Retry`] if too few other members respond, because the data cannot be fetched without them.
/// [`Error::Directory`] if a process uses the directory, or the directory belongs to another group. [`Error::Order`] if
/// the group has committed a different key for the member. [`Error::Refused`] if the member runs elsewhere, or `join`
/// points to another group.
pub async fn restore_member(
    settings: &Settings,
    cluster: ClusterId,
    node: NodeId,
    dry_run: bool,
) -> Result<Restored, Error> {
    let is_there = settings.directory.exists();
    let directory =
        (is_there || !dry_run).then(|| DataDir::lock(&settings.directory, settings.keys.as_ref())).transpose()?;
    let before = directory.as_ref().map_or(Ok(None), |directory| directory.readable_identity(&settings.label))?;
    let described = ask_group(settings, cluster).await?;
    let known = described.members.iter().find(|member| member.node == node.get());
    let own = settings.identity.public_key();
    let saved = own_key::saved_key(&settings.directory, &settings.identity);
    if let Some(known) = known {
        check_stopped(settings, known).await?;
        let keys = public_keys(&known.public_keys);
        if ![Some(own), saved].into_iter().flatten().any(|key| keys.contains(&key)) {
            return Err(Error::Order {
                code: ErrorCode::NodeKey,
                reason: format!("the group has not committed the key {own} for {} (node {node})", known.name),
                hint: "if the old key is lost, have an administrator accept this one: `dbfs node accept-key NODE KEY`",
            });
        }
    }
    let diverged_at = before.as_ref().map_or(0, |before| before.diverged_at);
    let is_another = |before: &Identity| before.node != 0 && before.node != node.get();
    let restored = Restored {
        name: known.map(|known| known.name.clone()),
        replaced: before.filter(is_another).map(|before| NodeId::new(before.node)),
    };
    if let Some(directory) = directory.filter(|_| !dry_run) {
        if known.is_some_and(|known| public_keys(&known.public_keys).contains(&own)) {
            // The group knows the configured key. Remove the saved key, which may differ and would take precedence.
            own_key::remove_saved_key(directory.path()).map_err(|error| refusal(directory.path(), error))?;
        }
        directory.save(&Identity {
            cluster: Bytes::copy_from_slice(cluster.bytes()),
            node: node.get(),
            timeline: described.timeline,
            diverged_at,
            ..settings.blank_identity(Stage::Member)
        })?;
    }
    Ok(restored)
}

/// Asks the other members for the state of the group. Returns the most recent reply that names a leader.
async fn ask_group(settings: &Settings, cluster: ClusterId) -> Result<pb::DescribeReply, Error> {
    let addresses: Vec<&String> = peer_addresses(settings).collect();
    let seed = SeedClient::new(settings, &settings.identity)?;
    let replies = join_all(addresses.iter().map(|address| seed.describe(address))).await;
    let replies: Vec<_> = replies.into_iter().flatten().map(|said| said.reply).collect();
    let is_ours = |reply: &pb::DescribeReply| reply.cluster_id.as_ref() == cluster.bytes();
    if let Some(foreign) = replies.iter().find(|reply| !is_ours(reply)) {
        let found = ClusterId::try_from(foreign.cluster_id.as_ref()).map(|id| id.to_string()).unwrap_or_default();
        return Err(Error::Refused {
            reason: format!(
                "the members in `join` belong to group {found}, but this node's data belongs to group {cluster}"
            ),
        });
    }
    let leading = replies.into_iter().filter(|reply| reply.leader.is_some());
    leading.max_by_key(|reply| reply.applied).ok_or_else(|| {
        let asked = match addresses.is_empty() {
            true => "`join` names none".to_owned(),
            false => addresses.into_iter().map(String::as_str).collect::<Vec<_>>().join(", "),
        };
        Error::retry(format!(
            "no other member knows a leader ({asked}); start a majority of the group first. If the majority is permanently lost, this member cannot rebuild it alone: use `dbfs node recover` or `dbfs backup restore`"
        ))
    })
}

/// Fails if a process answers as this member.
async fn check_stopped(settings: &Settings, member: &pb::Member) -> Result<(), Error> {
    let seed = SeedClient::new(settings, &settings.identity)?;
    match seed.describe(&member.control_address).await {
        Ok(said) if said.reply.node == member.node => Err(Error::Refused {
            reason: format!("node {} is running at {}: stop it first", member.node, member.control_address),
        }),
        Ok(_) | Err(_) => Ok(()),
    }
}
