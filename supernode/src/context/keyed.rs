//! The requests whose whole reply is stored under their idempotency key, and the bytes that identify each.

use prost::bytes::Bytes;
use proto::access::v1 as access;
use proto::control::Rpc;
use proto::kv::v1 as kv;
use proto::names::v1 as names;
use proto::replication::v1 as replication;
use proto::tier::v1 as tier;
use proto::trash::v1 as trash;
use proto::webhooks::v1 as webhooks;
use zeroize::Zeroize;

use crate::core::fingerprint::encode_in_order;

pub(crate) trait Keyed: Rpc {
    /// An encoding that is the same in each attempt. It omits secrets, which its stored digest would help to guess.
    fn identity(&self) -> Bytes {
        self.encode_request()
    }

    /// Nothing is stored for a dry run.
    fn is_dry_run(&self) -> bool {
        false
    }
}

/// Implements [`Keyed`]. `without` lists the secret fields, and `unless` names the field that asks for a dry run.
macro_rules! keyed {
    ($($request:ty $(, without $($secret:ident)+)? $(, unless $dry_run:ident)?;)+) => {
        $(impl Keyed for $request {
            $(fn identity(&self) -> Bytes {
                let mut request = self.clone();
                $(mask(&mut request.$secret);)+
                request.encode_request()
            })?

            $(fn is_dry_run(&self) -> bool {
                self.$dry_run
            })?
        })+
    };
}

keyed! {
    names::CreateUserRequest, without password password_hash;
    names::SetPasswordRequest, without password;
    names::SetUserEnabledRequest;
    names::SetRoleRequest;
    names::SetQuotaRequest;
    names::LogoutRequest;
    names::SetBucketRequest;
    names::RenameRequest;
    names::DeleteRequest;
    names::RetireClusterRequest;
    names::SetRepairRequest;
    names::OrderNodeRequest, unless dry_run;
    trash::RestoreRequest;
    trash::EmptyRequest;
    access::CreateBucketRequest;
    access::CreateKeyRequest, without secret_access_key;
    access::CreateShareRequest, without password;
    access::OpenShareRequest, without secret password unlock;
    kv::CreateStoreRequest;
    kv::UpdateStoreRequest;
    kv::RestoreStoreRequest;
    kv::RecoverStoreRequest;
    replication::DrainClusterRequest, unless dry_run;
    replication::LimitReplicationRequest;
    replication::LinkClustersRequest, unless dry_run;
    proto::backup::v1::ConfirmRecoveryRequest;
    proto::buckets::v1::ConfigureBucketRequest, unless dry_run;
    proto::loss::v1::WriteOffRequest;
    proto::machines::v1::InviteRequest;
    proto::machines::v1::RemoveMachineRequest;
    proto::machines::v1::WithdrawInvitationRequest;
    // The table of settings has the value itself.
    proto::machines::v1::ChangeSettingRequest;
    // A private key cannot be guessed from its digest.
    proto::machines::v1::SetAuthorityRequest;
    proto::mounts::v1::RegisterRequest;
}

impl Keyed for names::MakeDirectoryRequest {
    fn identity(&self) -> Bytes {
        encode_in_order(self.clone(), |request| &mut request.metadata)
    }
}

impl Keyed for webhooks::ChangeWebhookRequest {
    fn identity(&self) -> Bytes {
        let mut request = self.clone();
        if let Some(webhooks::Change { action: Some(webhooks::change::Action::Add(add)), .. }) = &mut request.change
            && let Some(target) = &mut add.target
        {
            mask(&mut target.secret);
            mask(&mut target.auth_token);
        }
        request.encode_request()
    }

    fn is_dry_run(&self) -> bool {
        self.dry_run
    }
}

impl Keyed for tier::ChangeTiersRequest {
    fn identity(&self) -> Bytes {
        let mut request = self.clone();
        if let Some(tier::Change { change: Some(tier::change::Change::Add(add)) }) = &mut request.change
            && let Some(location) = &mut add.location
        {
            location
                .primary
                .iter_mut()
                .chain(&mut location.replica)
                .for_each(|bucket| mask(&mut bucket.secret_access_key));
        }
        request.encode_request()
    }

    fn is_dry_run(&self) -> bool {
        self.dry_run
    }
}

/// Keeps only whether there is a secret.
fn mask(secret: &mut String) {
    if !secret.is_empty() {
        secret.zeroize();
        secret.push('*');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_tells_only_whether_there_is_a_password() {
        let of =
            |password: &str| access::CreateShareRequest { password: password.into(), ..Default::default() }.identity();
        assert_eq!(of("one"), of("another"));
        assert_ne!(of("one"), of(""));
    }
}
