//! Gives a node its place in the group back whose data directory was lost
//! (`docs/internals/decisions.md#rejoining-after-damage`).
//!
//! Invariant (P1): nobody knows any more what the member has voted for and acknowledged. So the identity that is
//! written here has no nonce, and with such a one `start.rs` has the group remove the member from the Raft
//! configuration before it takes part.

use common::ids::{ClusterId, NodeId};
use futures::future::join_all;
use prost::bytes::Bytes;
use proto::raft::v1 as pb;

use crate::error::Error;
use crate::member::data_dir::{DataDir, refusal};
use crate::member::founding::others;
use crate::member::own_key;
use crate::schema::{IDENTITY_FORMAT, Identity, Stage, public_keys};
use crate::settings::Settings;
use crate::transport::Seed;

/// What a restored member is to its group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Restored {
    /// The name under which the group knows it; `None` if it was away for so long that the group has forgotten it, or
    /// if it was retired. Its next start learns which.
    pub name: Option<String>,
    /// Another member of the group, as which the directory was used. It does not come back.
    pub replaced: Option<NodeId>,
}

/// Makes the directory that `settings` name that of member `node` of the group `cluster`, which has lost its own. With
/// `dry_run` it only checks whether it can. The next start joins again under the old id, and fetches what the group has
/// stored.
///
/// # Errors
/// [`Error::Retry`] if too few other members answer: without them nothing can be fetched. [`Error::Directory`]
/// if a process uses the directory, or it belongs to another group. [`Error::Order`] if the group knows the member by
/// another key. [`Error::Refused`] if the member runs elsewhere, or `join` leads to another group.
pub async fn restore_member(
    settings: &Settings,
    cluster: ClusterId,
    node: NodeId,
    dry_run: bool,
) -> Result<Restored, Error> {
    let is_there = settings.directory.exists();
    let directory = (is_there || !dry_run).then(|| DataDir::lock(&settings.directory)).transpose()?;
    let before = directory.as_ref().map_or(Ok(None), |directory| directory.readable_identity(&settings.label))?;
    let described = ask_group(settings, cluster).await?;
    let known = described.members.iter().find(|member| member.node == node.get());
    let own = settings.identity.public_key();
    let saved = own_key::saved(&settings.directory, &settings.identity);
    if let Some(known) = known {
        check_stopped(settings, known).await?;
        let keys = public_keys(&known.public_keys);
        if ![Some(own), saved].into_iter().flatten().any(|key| keys.contains(&key)) {
            return Err(Error::Order {
                code: "E_NODE_KEY",
                reason: format!(
                    "the group knows {} (node {node}) by another key than the one in its identity, {own}",
                    known.name
                ),
                hint: "if the old key is lost, have an administrator accept this one: `dbfs node accept-key NODE KEY`",
            });
        }
    }
    let is_another = |before: &Identity| before.node != 0 && before.node != node.get();
    let restored = Restored {
        name: known.map(|known| known.name.clone()),
        replaced: before.filter(is_another).map(|before| NodeId::new(before.node)),
    };
    if let Some(directory) = directory.filter(|_| !dry_run) {
        if known.is_some_and(|known| public_keys(&known.public_keys).contains(&own)) {
            // Otherwise the member would start with the key in the file, which may be another one.
            own_key::forget(directory.path()).map_err(|error| refusal(directory.path(), error))?;
        }
        directory.save(&Identity {
            format: IDENTITY_FORMAT,
            group: settings.label.clone(),
            stage: Stage::Member.into(),
            cluster: Bytes::copy_from_slice(cluster.bytes()),
            node: node.get(),
            ..Identity::default()
        })?;
    }
    Ok(restored)
}

/// Asks the other members for the state of the group. Returns the newest of those that know a leader.
async fn ask_group(settings: &Settings, cluster: ClusterId) -> Result<pb::DescribeReply, Error> {
    let addresses: Vec<&String> = others(settings).collect();
    let seed = Seed::new(settings, &settings.identity)?;
    let replies = join_all(addresses.iter().map(|address| seed.describe(address))).await;
    let replies: Vec<_> = replies.into_iter().flatten().map(|said| said.reply).collect();
    let is_ours = |reply: &pb::DescribeReply| reply.cluster_id.as_ref() == cluster.bytes();
    if let Some(stranger) = replies.iter().find(|reply| !is_ours(reply)) {
        let found = ClusterId::try_from(stranger.cluster_id.as_ref()).map(|id| id.to_string()).unwrap_or_default();
        return Err(Error::Refused {
            reason: format!("the members in `join` belong to group {found}, what this node stores to group {cluster}"),
        });
    }
    let leading = replies.into_iter().filter(|reply| reply.leader.is_some());
    leading.max_by_key(|reply| reply.applied).ok_or_else(|| {
        let asked = match addresses.is_empty() {
            true => "`join` names none".to_owned(),
            false => addresses.into_iter().map(String::as_str).collect::<Vec<_>>().join(", "),
        };
        Error::retry(format!(
            "no other member knows a leader ({asked}); a majority of the group has to run first. If the others are lost for good, \
             so is the group's database, and this member alone cannot found the group again"
        ))
    })
}

/// Fails if a process answers as this member.
async fn check_stopped(settings: &Settings, member: &pb::Member) -> Result<(), Error> {
    let seed = Seed::new(settings, &settings.identity)?;
    match seed.describe(&member.control_address).await {
        Ok(said) if said.reply.node == member.node => Err(Error::Refused {
            reason: format!("node {} runs at {}: stop it first", member.node, member.control_address),
        }),
        Ok(_) | Err(_) => Ok(()),
    }
}
