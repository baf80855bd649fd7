//! Reads the parts of the installation that the input file of `dbfs apply` refers to.

use std::collections::{BTreeMap, BTreeSet};

use client::Client;
use client::access::{AccessKey, Grantee, Rights};
use client::buckets::BucketDetails;
use client::names::{User, UserDefaults};
use common::path::RemotePath;

use super::desired::DesiredState;
use crate::commands::grant::is_file_grant;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::destination;

#[derive(Debug, Default)]
pub(super) struct CurrentState {
    pub(super) users: BTreeMap<String, User>,
    /// Read only if the input file lists users.
    pub(super) defaults: UserDefaults,
    pub(super) buckets: BTreeMap<String, BucketDetails>,
    /// The members of each group. Empty unless [`DesiredState::uses_shared_access`] is true.
    pub(super) groups: BTreeMap<String, BTreeSet<String>>,
    /// All existing grants for paths in the buckets for which the input file lists a grant.
    pub(super) grants: BTreeMap<(RemotePath, Grantee), Rights>,
    /// The shares in these buckets, which the input file cannot change.
    pub(super) shares: BTreeMap<(RemotePath, Grantee), Rights>,
    /// The grant paths that lie below a file, or name one for everyone. Only grants that would add rights are checked.
    pub(super) files: BTreeSet<RemotePath>,
    /// The access keys of the users for whom the input file lists a key, by id in lower case.
    pub(super) keys: BTreeMap<String, AccessKey>,
    /// The lower-case ids of the keys whose secret differs from the desired one.
    pub(super) other_secrets: BTreeSet<String>,
    /// The number of clusters that are not draining. 0 if the input file sets no `clusters`.
    pub(super) clusters: usize,
}

impl CurrentState {
    pub(super) async fn read(client: &Client, desired: &DesiredState, file: &str) -> Result<Self, Failure> {
        let users = client.users().list().await?;
        let buckets = client.buckets().list().await?;
        let mut current = Self {
            users: users.into_iter().map(|user| (user.name.clone(), user)).collect(),
            buckets: buckets.into_iter().map(|details| (details.name.clone(), details)).collect(),
            ..Self::default()
        };
        if !desired.users.is_empty() {
            current.defaults = client.users().defaults().await?;
        }
        if desired.uses_shared_access() {
            let groups = client.groups().list(None).all().await?;
            current.groups = groups.into_iter().map(|group| (group.name, BTreeSet::from_iter(group.members))).collect();
        }
        for user in current.users.keys().filter(|user| desired.keys.iter().any(|key| key.user == **user)) {
            current.keys.extend(
                client.keys().list(Some(user)).await?.into_iter().map(|key| (key.id.to_ascii_lowercase(), key)),
            );
        }
        if desired.buckets.iter().any(|bucket| bucket.config().clusters.is_some()) {
            let (replication, clusters) =
                (client.replication().status().await?, client.monitoring().status().await?.clusters);
            current.clusters = clusters.iter().filter(|cluster| !replication.is_draining(&cluster.name)).count();
        }
        let (mut listed, mut checked) = (BTreeSet::new(), BTreeSet::new());
        for grant in &desired.grants {
            let key = grant.key(file)?;
            let path = &key.0;
            let Some(bucket) = path.bucket().filter(|bucket| current.buckets.contains_key(*bucket)) else { continue };
            if listed.insert(bucket.to_owned()) {
                // A bucket's public ACL may be listed separately from another grant to everyone.
                for grant in client.grants().list(&RemotePath::root().join(bucket)?).all().await? {
                    let kind = if grant.share { &mut current.shares } else { &mut current.grants };
                    let rights = kind.entry((grant.path, grant.grantee)).or_default();
                    *rights = rights.union(grant.rights);
                }
            }
            if !current.grants.get(&key).copied().unwrap_or_default().contains(grant.rights)
                && checked.insert((path.clone(), key.1 == Grantee::Everyone))
                && let Some(file) = destination::find_nearest(client, path).await?.filter(|entry| entry.is_file())
                && !is_file_grant(&file.path, path, &key.1)
            {
                current.files.insert(path.clone());
            }
        }
        Ok(current)
    }

    /// Warns about each share that gives more than the input file lists for its path and grantee.
    pub(super) fn warn_about_shares(
        &self,
        console: &Console,
        desired: &DesiredState,
        file: &str,
    ) -> Result<(), Failure> {
        for grant in &desired.grants {
            let key = grant.key(file)?;
            let more = self.shares.get(&key).copied().unwrap_or_default().without(grant.rights);
            let (path, grantee) = key;
            if !more.is_empty() {
                let text = format!("{grantee} keeps {more} on {path} through a share; `dbfs grant remove` ends it");
                console.warn(&console.name(&text));
            }
        }
        Ok(())
    }
}
