//! Restores a node's cluster membership after the loss of its `data_dir`. The disks record which node they belong to.
//! Without that identity, the next start would create a new node, which would refuse the disks.
//!
//! Does not modify the disks. Once the node has rejoined, inventories compare the disks with the cluster's log.

use chunkstore::disk_identity::{Identity as DiskOwner, owner_at};
use common::tls::Identity;
use consensus::rebuild::StoppedMember;
use consensus::{Restored, Settings, restore_member};
use futures::future::BoxFuture;
use raft_server::process::Error;
use server::config::Invalid;
use server::seams::Seams;

use super::settings;
use crate::cluster::ClusterMachine;
use crate::config::{Config, SECTION};

/// A node that can be started again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoredNode {
    /// The cluster and node that own its disks.
    pub owner: DiskOwner,
    /// Its restored membership in the cluster.
    pub member: Restored,
    /// Its empty data directories.
    pub empty: Vec<String>,
}

/// Prepares a stopped node to rejoin its cluster at the next start, under the identity recorded on the disks. With
/// `dry_run`, only checks whether that is possible.
///
/// Errors: [`Error::Config`] if the disks cannot be read, are in use, or do not belong to exactly one node.
/// [`Error::Group`] if [`restore_member`] fails.
pub fn restore<'a>(config: &'a Config, seams: &'a Seams, dry_run: bool) -> BoxFuture<'a, Result<RestoredNode, Error>> {
    Box::pin(restore_node(config, seams, dry_run))
}

async fn restore_node(config: &Config, seams: &Seams, dry_run: bool) -> Result<RestoredNode, Error> {
    config.validate()?;
    let (owner, empty) = owner_of_disks(config).await?;
    let reason = "all directories are empty, so there is nothing to restore; just start the node";
    let owner = owner.ok_or_else(|| SECTION.invalid("store.directories", reason.to_owned()))?;
    let settings = member_settings(config, seams)?;
    let restoring = restore_member(&settings, owner.cluster, owner.node, dry_run);
    let member = restoring.await.map_err(Error::Group)?;
    Ok(RestoredNode { owner, member, empty })
}

/// The settings of the node's member, for the commands that run beside it or in its place.
///
/// Errors: the identity or the addresses are unusable.
pub fn member_settings(config: &Config, seams: &Seams) -> Result<Settings, Error> {
    let bound = (config.listen.control.clone(), config.listen.data.clone());
    settings(config, seams, Identity::load(&config.identity_dir)?, bound)
}

/// Opens a stopped node, in order to rebuild its group. Errors: the same as [`restore`].
pub fn open_stopped<'a>(config: &'a Config, seams: &'a Seams) -> BoxFuture<'a, Result<StoppedMember, Error>> {
    Box::pin(async move {
        let member = StoppedMember::open::<ClusterMachine>(member_settings(config, seams)?).map_err(Error::Group)?;
        let mut existing = config.clone();
        existing.store.directories.retain(|directory| directory.path.exists());
        match owner_of_disks(&existing).await? {
            (Some(owner), _) => member.with_disks_of(owner.cluster, owner.node).map_err(Error::Group),
            (None, _) => Ok(member),
        }
    })
}

/// Returns the node that owns the disks, and the directories that have no owner.
async fn owner_of_disks(config: &Config) -> Result<(Option<DiskOwner>, Vec<String>), Invalid> {
    let refuse = |reason: String| SECTION.invalid("store.directories", reason);
    let mut found: Option<(DiskOwner, String)> = None;
    let mut empty = Vec::new();
    for directory in &config.store.directories {
        let path = directory.path.display().to_string();
        let owner = owner_at(&directory.path).await;
        let owner = owner
            .map_err(|error| refuse(format!("{error}; stop the node first, and remove lost disks from the list")))?;
        match (owner, &found) {
            (None, _) => empty.push(path),
            (Some(owner), None) => found = Some((owner, path)),
            (Some(owner), Some((first, of))) if owner != *first => {
                let reason = format!(
                    "{of} belongs to node {} of cluster {}, {path} to node {} of cluster {}; list only the disks of one node",
                    first.node, first.cluster, owner.node, owner.cluster
                );
                return Err(refuse(reason));
            }
            (Some(_), Some(_)) => {}
        }
    }
    Ok((found.map(|(owner, _)| owner), empty))
}
