//! The bytes that identify a request under its idempotency key, where a row's list of secret fields is not enough.
//!
//! Their digest is stored, and a retry may go through a supernode of another release, so they never change (P4).

use prost::bytes::Bytes;
use proto::control::Rpc;
use proto::names::v1 as names;
use proto::tier::v1 as tier;
use proto::webhooks::v1 as webhooks;
use zeroize::Zeroize;

use crate::core::fingerprint::encode_in_order;

pub(super) fn of_new_directory(request: &names::MakeDirectoryRequest) -> Bytes {
    encode_in_order(request.clone(), |request| &mut request.metadata)
}

pub(super) fn of_webhook_change(request: &webhooks::ChangeWebhookRequest) -> Bytes {
    let mut request = request.clone();
    if let Some(webhooks::Change { action: Some(webhooks::change::Action::Add(add)), .. }) = &mut request.change
        && let Some(target) = &mut add.target
    {
        mask(&mut target.secret);
        mask(&mut target.auth_token);
    }
    request.encode_request()
}

pub(super) fn of_tier_change(request: &tier::ChangeTiersRequest) -> Bytes {
    let mut request = request.clone();
    if let Some(tier::Change { change: Some(tier::change::Change::Add(add)) }) = &mut request.change
        && let Some(location) = &mut add.location
    {
        location.primary.iter_mut().chain(&mut location.replica).for_each(|bucket| mask(&mut bucket.secret_access_key));
    }
    request.encode_request()
}

/// Keeps only whether there is a secret.
pub(super) fn mask(secret: &mut String) {
    if !secret.is_empty() {
        secret.zeroize();
        secret.push('*');
    }
}

#[cfg(test)]
mod tests {
    use proto::access::v1 as access;

    use super::*;
    use crate::context::retries::Keyed;
    use crate::core::fingerprint::of_rpc;

    fn digest<Q: Keyed>(request: Q) -> String {
        hex::encode(of_rpc(Q::PATH, &request.identity()))
    }

    #[test]
    fn identity_tells_only_whether_there_is_a_password() {
        let of =
            |password: &str| access::CreateShareRequest { password: password.into(), ..Default::default() }.identity();
        assert_eq!(of("one"), of("another"));
        assert_ne!(of("one"), of(""));
    }

    #[test]
    fn requests_with_secrets_keep_their_released_digests() {
        let secret = || "secret".to_owned();
        let user = names::CreateUserRequest {
            name: "ada".into(),
            password: secret(),
            password_hash: secret(),
            ..Default::default()
        };
        assert_eq!(digest(user), "fdebf201d4508b0b09464985ee09e501d9738d6dae15f5b7bd245e67ea606225");
        let password = names::SetPasswordRequest { user: "ada".into(), password: secret() };
        assert_eq!(digest(password), "ef0003c3d9ddab3058d8f5ba68b013759f6cc2c2811e4771ec9af6418dfea182");
        let key =
            access::CreateKeyRequest { access_key_id: "id".into(), secret_access_key: secret(), ..Default::default() };
        assert_eq!(digest(key), "0ea7d548cfeb98d5aa9ae73d8a8b7976ba13ddd4ecaacd9b7ee592067d892663");
        let share = access::CreateShareRequest { path: "/ada/a".into(), password: secret(), ..Default::default() };
        assert_eq!(digest(share), "1f87688b4d3912d505e56bcc1c8c38548a33500134017340ee520f731c8d613f");
        let opening = access::OpenShareRequest {
            id: "id".into(),
            secret: secret(),
            password: secret(),
            unlock: secret(),
            ..Default::default()
        };
        assert_eq!(digest(opening), "3b37e7fd1ffedc8d320e9b154944cab26e8436216c2049250575c9d112e8ae5d");

        let target =
            webhooks::Target { url: "url".into(), secret: secret(), auth_token: secret(), ..Default::default() };
        let action = webhooks::change::Action::Add(webhooks::Add { target: Some(target), ..Default::default() });
        let change = webhooks::Change { name: "hook".into(), action: Some(action) };
        let webhook = webhooks::ChangeWebhookRequest { change: Some(change), dry_run: false };
        assert_eq!(digest(webhook), "cc33d84801dd84788ab35d9017a94f296ae8dc2afcaecef447af9317048fc513");

        let bucket = tier::S3Bucket { access_key_id: "id".into(), secret_access_key: secret(), ..Default::default() };
        let location = tier::Location { primary: Some(bucket.clone()), replica: Some(bucket), ..Default::default() };
        let add = tier::AddTier { name: "cold".into(), location: Some(location), ..Default::default() };
        let change = tier::Change { change: Some(tier::change::Change::Add(add)) };
        let tiers = tier::ChangeTiersRequest { change: Some(change), dry_run: false };
        assert_eq!(digest(tiers), "173dc730db1a3dd0ee0b951e85faf993ae76ab8b35b65918c8f742297e468f9b");
    }

    #[test]
    fn request_with_a_map_keeps_its_released_digest() {
        let metadata = ["a", "b", "c", "d"].map(|key| (key.to_owned(), "v".to_owned())).into();
        let request = names::MakeDirectoryRequest { path: "/ada/d".into(), metadata, ..Default::default() };
        assert_eq!(digest(request), "87707a0d861598c715fd391f23d66438b83c38a69cb1235d7309d86e3013de83");
    }
}
