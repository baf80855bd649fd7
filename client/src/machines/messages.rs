//! The requests and replies that concern machines, and their conversions.

use std::fmt;
use std::time::Duration;

use proto::machines::v1 as wire;
use proto::names::v1::{MachineProcess, MachineStatus, ServerKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::token::JoinToken;

/// A kind of server process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerRole {
    /// A member of the names group. Its machine can act as an administrator.
    Supernode,
    /// A node of a cluster.
    #[default]
    Chunkserver,
    /// A gateway.
    Gateway,
}

impl ServerRole {
    /// All roles.
    pub const ALL: [Self; 3] = [Self::Supernode, Self::Chunkserver, Self::Gateway];

    /// Each of `roles` once, in the order of [`ServerRole::ALL`].
    pub fn sorted(roles: &[Self]) -> Vec<Self> {
        Self::ALL.into_iter().filter(|role| roles.contains(role)).collect()
    }

    /// The names of `roles` as a value of `--roles`.
    pub fn join(roles: &[Self]) -> String {
        Vec::from_iter(Self::sorted(roles).iter().map(Self::to_string)).join(",")
    }

    pub(super) fn to_wire(self) -> i32 {
        match self {
            Self::Supernode => ServerKind::Supernode.into(),
            Self::Chunkserver => ServerKind::Node.into(),
            Self::Gateway => ServerKind::Gateway.into(),
        }
    }

    /// Returns `None` for a role of a newer build.
    fn from_wire(kind: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.to_wire() == kind)
    }
}

impl fmt::Display for ServerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Supernode => "supernode",
            Self::Chunkserver => "chunkserver",
            Self::Gateway => "gateway",
        })
    }
}

/// The roles, the cluster and the site that an invitation grants.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InvitationTerms {
    /// How long the token is valid: 1 second to 30 days.
    pub expires_in: Duration,
    /// The roles for which the machine gets certificates.
    pub roles: Vec<ServerRole>,
    /// The cluster of its nodes. Empty: none, for a machine without nodes.
    pub cluster: String,
    /// The site of the cluster, or of a machine without one. Empty: whichever the cluster has.
    pub site: String,
    /// Whether `cluster` may be a new name. The first machine with nodes then founds it.
    pub founds_cluster: bool,
}

/// The permission for one machine to join.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Invitation {
    /// The secret for that machine.
    pub token: JoinToken,
    /// How long the token is valid.
    pub expires_in: Duration,
    /// The roles for which the machine gets certificates.
    pub roles: Vec<ServerRole>,
    /// The cluster of its nodes; empty for none.
    pub cluster: String,
    /// The site that it will be in; empty for none.
    pub site: String,
}

/// A cluster that an invitation has named, and that has not registered yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannedCluster {
    /// Its name.
    pub name: String,
    /// Its site; empty for none.
    pub site: String,
    /// Whether it has neither a machine nor an open invitation.
    pub is_abandoned: bool,
}

/// A change of a machine that has joined.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MachineChange {
    /// All of its roles. Empty: unchanged.
    pub roles: Vec<ServerRole>,
    /// The cluster for a machine that belongs to none. Empty: unchanged.
    pub cluster: String,
    /// The site of a machine that belongs to no cluster; empty for none.
    pub site: Option<String>,
}

/// An invitation that no machine has used yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, ToSchema)]
#[non_exhaustive]
pub struct OpenInvitation {
    /// The id of its token.
    pub id: String,
    /// The roles that it grants.
    #[schema(value_type = Vec<String>)]
    pub roles: Vec<ServerRole>,
    /// The cluster for the machine's disks; empty for a machine without a cluster.
    pub cluster: String,
    /// The site that the machine will be in; empty if it has none.
    pub site: String,
    /// How long it remains valid.
    pub expires_in_millis: u64,
}

impl From<wire::OpenInvitation> for OpenInvitation {
    fn from(wire: wire::OpenInvitation) -> Self {
        let roles = wire.roles.into_iter().filter_map(ServerRole::from_wire).collect();
        Self { id: wire.id, roles, cluster: wire.cluster, site: wire.site, expires_in_millis: wire.expires_in_millis }
    }
}

/// The credentials that a machine has chosen. Both are 32 to 64 random hexadecimal digits.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MachineKey {
    /// With this id and a new token, a machine gets its name back.
    pub id: String,
    /// The supernodes store only its digest.
    pub secret: String,
}

impl fmt::Debug for MachineKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MachineKey").finish_non_exhaustive()
    }
}

/// Describes a machine that wants to join.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JoinRequest {
    /// Store it before the request, because only this key can repeat it.
    pub key: MachineKey,
    /// 1 to 63 letters, digits, dots, hyphens and underscores.
    pub name: String,
    /// The host name or IP address at which the other machines reach it.
    pub address: String,
    /// Further names for its certificates, at most 64.
    pub hosts: Vec<String>,
    /// The number of its disks. Each adds a node.
    pub disks: u32,
    /// Its site, which must agree with the invitation and the cluster. Empty: whichever they have.
    pub site: String,
    /// Validate the request, change nothing, and connect to `ports` at `address`.
    pub check_only: bool,
    /// The ports that other machines must reach, at most 300.
    pub ports: Vec<u16>,
}

/// A machine's place in the installation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Membership {
    /// The requested name, with a suffix such as `-2` if it was taken.
    pub name: String,
    /// The roles that administrators have granted.
    pub roles: Vec<ServerRole>,
    /// How often they have taken a role away.
    pub dismissals: Dismissals,
    /// The cluster of its nodes; empty for none.
    pub cluster: String,
    /// The site of `cluster`, or the machine's own; empty for none.
    pub site: String,
    /// Whether `cluster` has not registered yet.
    pub awaits_cluster: bool,
    /// The name of the only machine that may found `cluster`. Empty once the cluster has registered.
    pub founder: String,
    /// The certificates that its processes must trust.
    pub ca_pem: String,
    /// All supernodes and the nodes of `cluster`, including the machine's own. Live ones come first.
    pub peers: Vec<Peer>,
}

/// How often a machine has lost each role. Once a number rises, the machine deletes its processes of that role.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Dismissals {
    /// For the role supernode.
    pub supernodes: u32,
    /// For the role gateway.
    pub gateways: u32,
}

/// A member of the names group or of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Peer {
    /// Never a gateway.
    pub role: ServerRole,
    /// The name of the process.
    pub name: String,
    /// The name of its machine.
    pub host: String,
    /// Its control address, as `host:port`.
    pub control: String,
    /// Its data address. Empty for a supernode.
    pub data: String,
    /// Whether it answers its leader.
    pub live: bool,
}

/// A server process that a machine is meant to run.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct ProcessInfo {
    /// The name of the process.
    pub name: String,
    /// `supernode`, `chunkserver` or `gateway`.
    #[schema(value_type = String)]
    pub role: ServerRole,
    /// Its disk or the data directory. Only administrators see it.
    pub location: String,
    /// Equal for locations on one file system; 0 if unknown.
    pub device: u64,
    /// Why it cannot run; otherwise empty. Only administrators see it.
    pub problem: String,
}

/// Asks for a certificate, unless the current one is still good.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CertificateRequest {
    /// One of the machine's roles.
    pub role: ServerRole,
    /// The result of [`common::tls::ensure_key`].
    pub public_key: Vec<u8>,
    /// The current certificate in DER. Empty if there is none.
    pub certificate: Vec<u8>,
}

/// The periodic report of a machine.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CheckIn {
    /// The key with which it joined.
    pub key: MachineKey,
    /// Its current address.
    pub address: String,
    /// Further names for its certificates, at most 64.
    pub hosts: Vec<String>,
    /// The certificates that it trusts now.
    pub ca_pem: String,
    /// At most 128.
    pub processes: Vec<ProcessInfo>,
    /// At most 128.
    pub certificates: Vec<CertificateRequest>,
}

/// The reply to a [`CheckIn`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CheckedIn {
    /// The current state.
    pub membership: Membership,
    /// For each request, the new content of `node.pem`. `None` if the certificate is still good or its key is revoked.
    pub chains: Vec<Option<String>>,
    /// The names that are malformed or belong to another machine. The certificates omit them.
    pub refused_hosts: Vec<String>,
    /// The installation's settings for the roles of the machine.
    pub shared: Option<wire::SharedSettings>,
}

/// A machine, as of its last report.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, ToSchema)]
pub struct Machine {
    /// Its name, which is the `host` of its servers.
    pub name: String,
    /// The host name or IP address at which the other machines reach it.
    pub address: String,
    /// The roles that administrators have granted.
    #[schema(value_type = Vec<String>)]
    pub roles: Vec<ServerRole>,
    /// The cluster that its invitation has named. Empty if it has none, or the supernodes run release 0.4.0.
    #[serde(skip)]
    pub cluster: String,
    /// The servers that it is meant to run.
    pub processes: Vec<ProcessInfo>,
}

impl Machine {
    /// The name of its gateway, if it runs one.
    pub fn gateway_name(&self) -> String {
        format!("{}-gateway", self.name)
    }
}

impl From<&MachineKey> for wire::MachineKey {
    fn from(key: &MachineKey) -> Self {
        Self { id: key.id.clone(), secret: key.secret.clone() }
    }
}

impl From<&CheckIn> for wire::CheckInRequest {
    fn from(report: &CheckIn) -> Self {
        let CheckIn { key, address, hosts, ca_pem, processes, certificates } = report.clone();
        let process = |ProcessInfo { name, role, location, device, problem }| MachineProcess {
            name,
            role: role.to_wire(),
            location,
            device,
            problem,
        };
        let certificate = |request: CertificateRequest| wire::CertificateRequest {
            role: request.role.to_wire(),
            public_key: request.public_key.into(),
            certificate: request.certificate.into(),
        };
        Self {
            key: Some((&key).into()),
            address,
            hosts,
            ca_pem,
            processes: processes.into_iter().map(process).collect(),
            certificates: certificates.into_iter().map(certificate).collect(),
            configuration: None,
        }
    }
}

impl From<wire::Membership> for Membership {
    fn from(wire: wire::Membership) -> Self {
        let peer = |wire::Peer { role, name, host, control, data, live }| {
            Some(Peer { role: ServerRole::from_wire(role)?, name, host, control, data, live })
        };
        let wire::Dismissals { supernodes, gateways } = wire.dismissals.unwrap_or_default();
        Self {
            name: wire.name,
            roles: wire.roles.into_iter().filter_map(ServerRole::from_wire).collect(),
            dismissals: Dismissals { supernodes, gateways },
            cluster: wire.cluster,
            site: wire.site,
            awaits_cluster: wire.awaits_cluster,
            founder: wire.founder,
            ca_pem: wire.ca_pem,
            peers: wire.peers.into_iter().filter_map(peer).collect(),
        }
    }
}

impl From<MachineStatus> for Machine {
    fn from(wire: MachineStatus) -> Self {
        let process = |MachineProcess { name, role, location, device, problem }| {
            Some(ProcessInfo { name, role: ServerRole::from_wire(role)?, location, device, problem })
        };
        Self {
            name: wire.name,
            address: wire.address,
            cluster: wire.cluster,
            roles: wire.roles.into_iter().filter_map(ServerRole::from_wire).collect(),
            processes: wire.processes.into_iter().filter_map(process).collect(),
        }
    }
}
