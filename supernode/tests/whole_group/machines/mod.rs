//! Invitations, joining, certificates and the stored CA, through the RPCs.

mod certificates;
mod joining;
mod settings;

use std::fmt::Debug;
use std::sync::Arc;

use common::random::Random;
use common::time::Clock;
use common::tls::Authority;
use proto::control::{Rpc, send_encoded};
use proto::machines::v1 as wire;
use proto::names::v1::{MachineStatus, ServerKind, StatusRequest};
use tonic::transport::Channel;

use crate::support::{Client, Cluster, Installation, Outcome, Supernode, opened, small};

/// One supernode that has the CA, and the cluster `alpha` with three nodes.
struct Site {
    installation: Arc<Installation>,
    supernode: Supernode,
    channel: Channel,
    root: Client,
    cluster: Cluster,
}

impl Site {
    async fn start() -> Self {
        let (installation, supernode, root, cluster) = small().await;
        let site = Self { channel: installation.channel(&supernode.address), installation, supernode, root, cluster };
        let refusal = site.as_root(wire::GetAuthorityRequest::default()).await.unwrap_err();
        assert!(refusal.hint.contains("dbfs cert upload"), "{refusal:?}");
        site.upload(&site.authority()).await.unwrap();
        site
    }

    fn authority(&self) -> Authority {
        Authority::open(self.installation.root.path()).unwrap()
    }

    async fn send<Q: Rpc>(&self, request: tonic::Request<Q>) -> Outcome<Q::Reply> {
        let reply = send_encoded(self.channel.clone(), Q::PATH, request.map(|it| it.encode_request())).await;
        opened(reply).map(|reply| Q::decode_reply(reply).unwrap())
    }

    async fn as_root<Q: Rpc>(&self, request: Q) -> Outcome<Q::Reply> {
        self.send(self.root.request(request)).await
    }

    async fn as_machine<Q: Rpc>(&self, request: Q) -> Outcome<Q::Reply> {
        self.send(tonic::Request::new(request)).await
    }

    async fn upload(&self, authority: &Authority) -> Outcome<wire::SetAuthorityReply> {
        self.as_root(upload_of(authority)).await
    }

    /// Returns the request with which the machine `name` can join.
    async fn invite(&self, name: &str, role: ServerKind) -> wire::JoinMachineRequest {
        let secret = Random::system().bytes::<16>();
        wire::JoinMachineRequest {
            ca_pin: self.as_root(invitation(&secret, role)).await.unwrap().ca_pin,
            secret: secret.to_vec().into(),
            key: new_key(),
            name: name.to_owned(),
            address: "127.0.0.1".to_owned(),
            wall_millis: Clock::real().wall().as_millis(),
            ..Default::default()
        }
    }

    async fn machines(&self) -> Vec<MachineStatus> {
        self.as_root(StatusRequest {}).await.unwrap().machines
    }
}

pub fn upload_of(authority: &Authority) -> wire::SetAuthorityRequest {
    let ca_pem = authority.certificate_pem().to_owned();
    wire::SetAuthorityRequest { authority: Some(wire::Authority { ca_pem, keys_pem: authority.keys_pem() }) }
}

pub fn invitation(secret: &[u8], role: ServerKind) -> wire::InviteRequest {
    wire::InviteRequest {
        secret_digest: blake3::hash(secret).as_bytes().to_vec().into(),
        expires_in_millis: 3_600_000,
        roles: vec![role.into()],
        cluster: "alpha".to_owned(),
        ..Default::default()
    }
}

pub fn new_key() -> Option<wire::MachineKey> {
    let [id, secret] = [(); 2].map(|()| hex::encode(Random::system().bytes::<16>()));
    Some(wire::MachineKey { id, secret })
}

#[track_caller]
fn assert_refused(outcome: Outcome<impl Debug>, code: &str, cause: &str) {
    let error = outcome.unwrap_err();
    assert!(error.code == code && error.message.contains(cause), "{error:?}");
    assert!(!error.kind.is_passing() && !error.hint.is_empty(), "{error:?}");
}
