//! The calls of administrators and of machines.

use std::time::Duration;

use common::tls::Authority;
use proto::machines::{uses_sites, v1 as wire};

use super::messages::{
    CheckIn, CheckedIn, Invitation, InvitationTerms, JoinRequest, MachineChange, MachineKey, Membership,
    OpenInvitation, PlannedCluster, ServerRole,
};
use super::token::JoinToken;
use crate::error::Error;
use crate::handles::Machines;
use crate::names::Login;
use crate::routing::CallSpec;

/// How long one attempt to join may take. It includes the test of the machine's ports.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(15);

impl Machines<'_> {
    /// Admin: gives the supernodes the contents of `ca.pem` and `ca.key`, so that they can issue certificates.
    ///
    /// # Errors
    /// `Denied`; `E_ROTATION` if this CA would lock out servers.
    pub async fn set_authority(self, ca_pem: &str, keys_pem: &str) -> Result<(), Error> {
        let authority = Some(wire::Authority { ca_pem: ca_pem.to_owned(), keys_pem: keys_pem.to_owned() });
        self.0.change("upload the CA", wire::SetAuthorityRequest { authority }).await.map(drop)
    }

    /// Admin: the supernodes' CA, with its private keys. The call is recorded in the audit log.
    ///
    /// # Errors
    /// `Denied`; `E_NO_CA` if they have none.
    pub async fn authority(self) -> Result<Authority, Error> {
        let reply = self.get_authority(true).await?;
        Ok(Authority::from_pem(&reply.ca_pem, &reply.keys_pem)?)
    }

    /// Admin: like [`Machines::authority`], but only the content of `ca.pem`.
    ///
    /// # Errors
    /// The same as for [`Machines::authority`].
    pub async fn authority_certificates(self) -> Result<String, Error> {
        Ok(self.get_authority(false).await?.ca_pem)
    }

    async fn get_authority(self, with_keys: bool) -> Result<wire::Authority, Error> {
        self.0.ask_leader("read the CA", wire::GetAuthorityRequest { with_keys }).await
    }

    /// Admin: allows one machine to join, or to gain roles.
    ///
    /// # Errors
    /// `Denied`, `Invalid`, `E_CLUSTER_NOT_FOUND`, `E_CLUSTER_RETIRED`, `E_FEATURE_LEVEL`; `E_CONFIG` if the cluster
    /// has another site; `E_NO_CA` before [`Machines::set_authority`].
    pub async fn invite(self, terms: &InvitationTerms) -> Result<Invitation, Error> {
        let InvitationTerms { expires_in, roles, cluster, site, founds_cluster } = terms.clone();
        let secret: [u8; 16] = self.0.0.settings.seams.random.bytes();
        let roles = ServerRole::sorted(&roles);
        let request = wire::InviteRequest {
            secret_digest: blake3::hash(&secret).as_bytes().to_vec().into(),
            expires_in_millis: u64::try_from(expires_in.as_millis()).unwrap_or(u64::MAX),
            roles: roles.iter().map(|role| role.to_wire()).collect(),
            cluster: cluster.clone(),
            site,
            founds_cluster,
        };
        if uses_sites(&request) {
            self.0.0.require_new_level("invitations with a site, a new cluster or no cluster").await?;
        }
        let reply = self.0.change("invite", request).await?;
        let ca_pin = <[u8; 16]>::try_from(&*reply.ca_pin).map_err(|_| Error::protocol("a malformed CA pin"))?;
        Ok(Invitation { token: JoinToken { ca_pin, secret }, expires_in, roles, cluster, site: reply.site })
    }

    /// Admin: the clusters that invitations have named, and that have not registered yet.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn planned_clusters(self) -> Result<Vec<PlannedCluster>, Error> {
        let reply = self.0.ask_leader("list invitations", wire::ListInvitationsRequest {}).await?;
        let convert = |wire::PlannedCluster { name, site, is_abandoned }| PlannedCluster { name, site, is_abandoned };
        Ok(reply.planned_clusters.into_iter().map(convert).collect())
    }

    /// Admin: the invitations that can still be used, the earliest expiry first.
    ///
    /// # Errors
    /// `Denied`.
    pub async fn open_invitations(self) -> Result<Vec<OpenInvitation>, Error> {
        let reply = self.0.ask_leader("list invitations", wire::ListInvitationsRequest {}).await?;
        Ok(reply.invitations.into_iter().map(OpenInvitation::from).collect())
    }

    /// Admin: makes the token of the invitation `id` unusable.
    ///
    /// # Errors
    /// `Denied`, `NotFound`; `E_JOIN_TOKEN` if a machine has used it.
    pub async fn withdraw_invitation(self, id: &str) -> Result<(), Error> {
        self.0.change("withdraw an invitation", wire::WithdrawInvitationRequest { id: id.to_owned() }).await.map(drop)
    }

    /// Uses `token`. Needs no login, and can be repeated with the same key.
    ///
    /// # Errors
    /// `E_JOIN_TOKEN`, `E_CLOCK`, `E_ADDRESS`, `E_LIMIT`, `E_PORT_CLOSED`, `E_MACHINE_RUNNING`; `E_CONFIG` for
    /// another site. None of them uses up the token.
    pub async fn join(self, token: &JoinToken, request: &JoinRequest) -> Result<Membership, Error> {
        if !request.site.is_empty() {
            self.0.0.require_new_level("the sites of machines").await?;
        }
        let request = wire::JoinMachineRequest {
            ca_pin: token.ca_pin.to_vec().into(),
            secret: token.secret.to_vec().into(),
            key: Some((&request.key).into()),
            name: request.name.clone(),
            address: request.address.clone(),
            hosts: request.hosts.clone(),
            disks: request.disks,
            check_only: request.check_only,
            ports: request.ports.iter().copied().map(u32::from).collect(),
            wall_millis: self.0.0.settings.seams.clock.wall().as_millis(),
            site: request.site.clone(),
            adds_roles: false,
            can_found: true,
        };
        Ok(self.0.0.ask(CallSpec::leader("join", self.0.0.supernodes()).within(JOIN_WAIT_MAX), request).await?.into())
    }

    /// Gives the roles of `token` to the machine that has joined with `key`. Needs no login, and can be repeated.
    /// A token that would add nothing stays unused.
    ///
    /// # Errors
    /// `E_JOIN_TOKEN`, `E_MACHINE_UNKNOWN`, `E_FEATURE_LEVEL`; `E_CONFIG` for a token of another cluster or site.
    pub async fn add_roles(self, token: &JoinToken, key: &MachineKey) -> Result<Membership, Error> {
        self.0.0.require_new_level("further roles of machines").await?;
        let request = wire::JoinMachineRequest {
            ca_pin: token.ca_pin.to_vec().into(),
            secret: token.secret.to_vec().into(),
            key: Some(key.into()),
            adds_roles: true,
            ..Default::default()
        };
        Ok(self.0.ask_leader("add roles", request).await?.into())
    }

    /// Admin: changes the machine `name`, which follows at its next check-in. With `dry_run`, only checks the request.
    ///
    /// # Errors
    /// `Denied`, `NotFound`, `E_CONFIG`, `E_FEATURE_LEVEL`; `E_NODE_NEEDED` if it would lose the role supernode before
    /// its supernodes are retired.
    pub async fn set(self, name: &str, change: &MachineChange, dry_run: bool) -> Result<(), Error> {
        self.0.0.require_new_level("changes of machines").await?;
        let request = wire::SetMachineRequest {
            name: name.to_owned(),
            roles: ServerRole::sorted(&change.roles).into_iter().map(ServerRole::to_wire).collect(),
            cluster: change.cluster.clone(),
            site: change.site.clone(),
            dry_run,
        };
        self.0.change("set machine", request).await.map(drop)
    }

    /// Reports a machine's state and its `configuration`, and renews its certificates. Needs no login.
    ///
    /// # Errors
    /// `E_MACHINE_UNKNOWN`, `E_MACHINE_RUNNING`; `Denied` for a role that the machine lacks.
    pub async fn check_in(
        self,
        report: &CheckIn,
        configuration: Option<wire::Configuration>,
    ) -> Result<CheckedIn, Error> {
        let reply = self.0.ask_leader("check in", wire::CheckInRequest { configuration, ..report.into() }).await?;
        let membership = reply.membership.filter(|_| reply.chains.len() == report.certificates.len());
        Ok(CheckedIn {
            membership: membership.ok_or_else(|| Error::protocol("an incomplete reply to a check-in"))?.into(),
            chains: reply.chains.into_iter().map(|chain| Some(chain).filter(|it| !it.is_empty())).collect(),
            refused_hosts: reply.refused_hosts,
            shared: reply.shared,
        })
    }

    /// Like [`crate::Client::login`], as the first enabled administrator.
    ///
    /// # Errors
    /// `E_MACHINE_UNKNOWN`; `Denied` unless the machine has the supernode role.
    pub async fn log_in(self, key: &MachineKey) -> Result<Login, Error> {
        let request = wire::LoginMachineRequest { key: Some(key.into()) };
        self.0.adopt_login(self.0.ask_leader("login", request).await?)
    }

    /// Admin: invalidates a machine's key and ends its login. Its members stay in their groups.
    ///
    /// # Errors
    /// `Denied`, `NotFound`.
    pub async fn remove(self, name: &str) -> Result<(), Error> {
        self.0.change("remove machine", wire::RemoveMachineRequest { name: name.to_owned() }).await.map(drop)
    }
}
