//! Ensures that only one process acts as a given member. A process with a copied data directory is refused while the
//! original runs. A copy is refused permanently if it lacks entries that the original has stored.
//!
//! Two processes with one identity could vote twice in a term, and acknowledge entries that only one of them stores.
//! Every process therefore chooses a random incarnation id when it starts. Before a member takes part in the group, it
//! queries every address where another process with its identity could run. The leader makes the same check before it
//! accepts a member's new address. A process that has ended does not answer, so a restart costs one round of requests,
//! even at a new address.
//!
//! An old copy lacks entries that the original has acknowledged. As a voter, it could help to elect a leader that lacks
//! those entries. The leader therefore tells each starting member the last entry that this member is known to have
//! stored. A directory is also outdated if its member has since rejoined from another directory. Any member, not just
//! the leader, reports such a rejoin to the starting process (P1).
//!
//! An outsider cannot use this check to lock a member out. A process counts as a duplicate only if it has the member's
//! key, as a copy does. Reports that the directory is outdated count only if they come from members.

use std::collections::BTreeSet;
use std::time::Duration;

use common::error::Kind;
use common::ids::Digest;
use futures::future::join_all;
use proto::error::{ErrorCode, RpcError};
use tonic::Status;

use crate::engine::{self, LogId};
use crate::error::Error;
use crate::settings::Settings;
use crate::transport::{Claim, PeerDescription, Peers};

/// The timeout for one address. A process that does not respond in time is assumed not to take part in the group.
const ASK_MAX: Duration = Duration::from_secs(2);

/// Looks for another process with this member's identity, and checks whether this directory lacks log entries that the
/// member once stored. `own` is this member's key and `nonce` its join nonce. `known` holds the addresses of the
/// members as of the last run, and `last` is the last entry of the log.
///
/// Returns [`Error::Refused`] if the directory is an old copy, or if another process runs as this member. In the second
/// case, the message names the other process's address.
pub(crate) async fn check_startup(
    settings: &Settings,
    peers: &Peers,
    own: Digest,
    nonce: &[u8],
    known: &[String],
    last: Option<LogId>,
) -> Result<(), Error> {
    let identity = &peers.identity;
    let control = &settings.record.control;
    let claim = Claim { identity, node: identity.node.get(), incarnation: &identity.incarnation, nonce, control };
    let addresses: BTreeSet<&String> =
        known.iter().chain(&settings.join).filter(|address| **address != *control).collect();
    let found = ask_all(settings, peers, claim, &addresses).await;
    peers.keys.learn_members(&found.iter().map(|(_, said)| said).collect::<Vec<_>>());
    check_for_duplicate(peers, own, last, &found)?;
    let members = found.into_iter().flat_map(|(_, said)| said.reply.members);
    let ours = members.filter(|member| member.node == claim.node);
    // The addresses that other members have recorded for this member.
    let mut moved: BTreeSet<String> = ours.map(|member| member.control_address).collect();
    moved.retain(|address| !addresses.contains(address) && *address != *control);
    let found = ask_all(settings, peers, claim, &moved.iter().collect()).await;
    check_for_duplicate(peers, own, last, &found)
}

/// Decides from the replies in `found` whether this process may take part in the group.
fn check_for_duplicate(
    peers: &Peers,
    own: Digest,
    last: Option<LogId>,
    found: &[(String, PeerDescription)],
) -> Result<(), Error> {
    let node = peers.identity.node.get();
    let is_rival = |said: &PeerDescription| {
        (said.public_key == own || peers.keys.has_key(node, said.public_key))
            && said.reply.node == node
            && said.reply.incarnation.as_ref() != peers.identity.incarnation
    };
    if let Some((address, _)) = found.iter().find(|(_, said)| is_rival(said)) {
        return Err(Error::Refused { reason: duplicate_message(node, address) });
    }
    let lacks = |said: &PeerDescription| {
        let is_old = said.reply.superseded || said.reply.stored.map(engine::log_id) > last;
        is_old && peers.keys.has_key(said.reply.node, said.public_key)
    };
    match found.iter().any(|(_, said)| lacks(said)) {
        true => Err(Error::Refused { reason: old_copy_message(node) }),
        false => Ok(()),
    }
}

/// The error for a process whose member has since rejoined from another directory.
pub(crate) fn superseded_error(node: u64) -> Status {
    conflict(old_copy_message(node))
}

fn conflict(message: String) -> Status {
    RpcError::new(Kind::Conflict, ErrorCode::SecondIncarnation, message).into()
}

fn old_copy_message(node: u64) -> String {
    format!(
        "this data directory is an old copy or a backup: it lacks entries that node {node} has stored. Start the node from its original directory. If the original is lost, delete log.db in this directory, and the node fetches the missing data from the other members"
    )
}

/// Asks all `addresses` and returns the replies of members of this group.
async fn ask_all(
    settings: &Settings,
    peers: &Peers,
    claim: Claim<'_>,
    addresses: &BTreeSet<&String>,
) -> Vec<(String, PeerDescription)> {
    let asked = addresses.iter().map(|address| async move {
        let asking = peers.seed().describe_as(address, claim);
        let said = settings.clock.timeout(ASK_MAX, asking).await?.ok()?;
        claim.identity.is_peer(&said.reply).then(|| ((*address).clone(), said))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Checks the claim of process `incarnation` that member `node` has moved to the address `control`. Returns a conflict
/// error if another process with that identity answers at the recorded address.
pub(crate) async fn check_move(peers: &Peers, node: u64, incarnation: &[u8], control: &str) -> Result<(), Status> {
    let Some(address) = peers.recorded_address(node).filter(|address| address != control) else {
        return Ok(());
    };
    let claim = Claim { identity: &peers.identity, node, incarnation, nonce: &[], control };
    let Ok(said) = peers.seed().describe_as(&address, claim).await else {
        return Ok(());
    };
    let reply = said.reply;
    let lives = reply.node == node
        && peers.keys.has_key(node, said.public_key)
        && reply.cluster_id.as_ref() == peers.identity.cluster.bytes()
        && reply.incarnation.as_ref() != incarnation;
    if lives { Err(conflict(duplicate_message(node, &address))) } else { Ok(()) }
}

fn duplicate_message(node: u64, address: &str) -> String {
    format!(
        "node {node} of this group is already running at {address}, so this data directory is a copy of that node's; stop one of the two permanently. To add a node, start it with an empty data directory"
    )
}
