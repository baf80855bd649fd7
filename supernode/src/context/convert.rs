//! Converts rows of the names group into wire messages, and checks the values that clients send.

use common::ids::ClusterId;
use common::path::RemotePath;
use consensus::GroupStatus;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::names_log::v1 as log;
use proto::ticket::v1 as ticket;
use raft_server::row::NUMBER_MAX;

use crate::context::memory::cluster_reports::ClusterReports;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::{ANONYMOUS, ANONYMOUS_NAME};
use crate::core::refusal::Refusal;
use crate::model::access::user::User;
use crate::model::clusters::cluster::Cluster;
use crate::model::clusters::overview::Source;
use crate::model::names::entry::{Entry, Kind};

/// Parses a path that a client sent.
/// Errors: `Invalid`, with the reason.
pub(crate) fn parse_path(text: &str) -> Result<RemotePath, Refusal> {
    text.parse().map_err(|error| Refusal::invalid(ErrorCode::Path, error))
}

/// Parses the id that a calling cluster sent.
/// Errors: `Invalid`, with the reason.
pub(crate) fn parse_cluster_id(bytes: &[u8]) -> Result<ClusterId, RpcError> {
    Ok(ClusterId::try_from(bytes).map_err(|error| Refusal::invalid(ErrorCode::ClusterId, error))?)
}

/// Checks a number that a client sent.
/// Errors: `Invalid`: larger than any number that the tables can hold.
pub(crate) fn check_number(number: u64) -> Result<u64, Refusal> {
    match number <= NUMBER_MAX {
        true => Ok(number),
        false => Err(Refusal::number_too_large(number)),
    }
}

/// Converts a user, omitting the password hash.
pub(crate) fn user(user: &User) -> wire::User {
    let role = if user.admin { wire::UserRole::Admin } else { wire::UserRole::User };
    wire::User {
        user_id: user.id.get(),
        name: user.name.clone(),
        role: role.into(),
        enabled: user.enabled,
        quota_bytes: user.quota_bytes,
        used_bytes: user.used_bytes,
        created_wall_millis: user.created_wall_millis,
        entries: user.entries,
        single_sign_on: user.uses_sso(),
    }
}

/// Converts the caller's own account. A caller with an access key sees only the user's identity (P9).
pub(crate) fn own_user(own: &User, key: Option<AccessKeyId>) -> wire::User {
    match key {
        Some(_) => {
            wire::User { role: wire::UserRole::User.into(), quota_bytes: None, used_bytes: 0, entries: 0, ..user(own) }
        }
        None => user(own),
    }
}

pub(crate) fn anonymous_user() -> wire::User {
    let (user_id, name, role) = (ANONYMOUS.get(), ANONYMOUS_NAME.to_owned(), wire::UserRole::User.into());
    wire::User { user_id, name, role, enabled: true, ..wire::User::default() }
}

pub(crate) fn entry(entry: Entry) -> wire::Entry {
    let kind = match entry.kind {
        Kind::File => wire::EntryKind::File,
        Kind::Directory => wire::EntryKind::Directory,
        Kind::Bucket => wire::EntryKind::Bucket,
    };
    let mut shown = wire::Entry {
        kind: kind.into(),
        path: entry.path,
        modified_wall_millis: entry.modified_wall_millis,
        directory_modified_nanos: entry.directory_modified_nanos,
        owner: entry.owner,
        metadata: entry.metadata.into_iter().map(|one| (one.key, one.value)).collect(),
        details: entry.details.map(|details| *details),
        ..wire::Entry::default()
    };
    if let Some(file) = entry.file {
        shown.version = file.version.get();
        shown.size = file.size_bytes;
        shown.digest = file.digest.bytes().to_vec().into();
        shown.patch_digest = file.attributes.map(|attributes| attributes.patch_digest).unwrap_or_default();
        shown.clusters = file.cluster.into_iter().chain(file.other_clusters).collect();
    }
    shown
}

/// The addresses of a cluster's members. The leader is marked according to the cluster's last report to this supernode.
pub(crate) fn cluster(cluster: &Cluster, reports: &ClusterReports) -> wire::ClusterLocation {
    let leader = reports.leader_of(cluster.id);
    let endpoint = |member: &log::Member| wire::Endpoint {
        node_id: member.node_id,
        control: member.control.clone(),
        data: member.data.clone(),
        leader: leader.is_some_and(|leader| leader.get() == member.node_id),
    };
    wire::ClusterLocation {
        cluster_id: cluster.id.bytes().to_vec().into(),
        name: cluster.name.clone(),
        generation: cluster.generation.get(),
        members: cluster.members.0.members.iter().map(endpoint).collect(),
        ..wire::ClusterLocation::default()
    }
}

/// The addresses of the active supernodes.
pub(crate) fn supernodes(status: &GroupStatus) -> Vec<wire::Endpoint> {
    let leader = status.leader.as_ref().map(|leader| leader.node_id);
    let active = status.members.iter().filter(|member| member.active);
    let endpoints = active.map(|member| wire::Endpoint {
        node_id: member.node_id.get(),
        control: member.control.clone(),
        data: member.data.clone(),
        leader: leader == Some(member.node_id),
    });
    endpoints.collect()
}

/// The content of a ticket that is valid at all `sources`.
pub(crate) fn read_ticket(version: u64, sources: &[Source]) -> ticket::Read {
    let mut locations = sources.iter().map(|source| ticket::Location {
        cluster_id: source.cluster.id.bytes().to_vec().into(),
        stored_as: source.stored_as.get(),
    });
    let ticket::Location { cluster_id, stored_as } = locations.next().unwrap_or_default();
    let stored_as = (stored_as != version).then_some(stored_as);
    ticket::Read { version, cluster_id, stored_as, others: locations.collect(), ..ticket::Read::default() }
}

/// The bucket name in a stored path.
pub(crate) fn bucket_of(path: &str) -> String {
    path.split('/').nth(1).unwrap_or_default().to_owned()
}
