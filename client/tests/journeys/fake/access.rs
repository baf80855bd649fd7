//! The access service of a fake supernode. It reports rights but does not enforce them.

use std::sync::Arc;

use common::error::Kind;
use proto::access::v1 as wire;
use proto::audit::v1::Record;
use proto::error::RpcError;
use proto::names::v1::{Bucket, LoginReply};
use tonic::{Request, Response, Status};

use super::world::{Answer, State, World, refused};

/// The secret of every access key.
pub(crate) const SECRET: &str = "0123abcd";
const AUDIT_RECORDS: u64 = 3;

pub(crate) struct Access(pub(crate) Arc<World>);

#[tonic::async_trait]
impl wire::access_server::Access for Access {
    async fn login_with_key(&self, request: Request<wire::LoginWithKeyRequest>) -> Answer<LoginReply> {
        self.0.answer("key login", |state| log_in(state, request.get_ref())).await
    }

    async fn explain(&self, _: Request<wire::ExplainRequest>) -> Answer<wire::ExplainReply> {
        let rights = self.0.state().rights.ok_or_else(|| Status::unimplemented(""))?;
        Ok(Response::new(wire::ExplainReply { rights: rights.bits(), ..Default::default() }))
    }

    async fn read_audit(&self, request: Request<wire::ReadAuditRequest>) -> Answer<wire::ReadAuditReply> {
        self.0.answer("read audit", |_| Ok(audit_page(request.get_ref().after))).await
    }

    refused! {
        create_bucket(wire::CreateBucketRequest) -> Bucket;
        delete_bucket(wire::DeleteBucketRequest) -> wire::Changed;
        remove_user(wire::RemoveUserRequest) -> wire::Changed;
        hand_over_user(wire::HandOverUserRequest) -> wire::Changed;
        set_user_defaults(wire::SetUserDefaultsRequest) -> wire::Changed;
        create_group(wire::CreateGroupRequest) -> wire::Changed;
        delete_group(wire::DeleteGroupRequest) -> wire::Changed;
        change_members(wire::ChangeMembersRequest) -> wire::Changed;
        list_groups(wire::ListGroupsRequest) -> wire::ListGroupsReply;
        change_grant(wire::ChangeGrantRequest) -> wire::Changed;
        list_grants(wire::ListGrantsRequest) -> wire::ListGrantsReply;
        create_key(wire::CreateKeyRequest) -> wire::CreateKeyReply;
        list_keys(wire::ListKeysRequest) -> wire::ListKeysReply;
        revoke_key(wire::RevokeKeyRequest) -> wire::Changed;
        create_share(wire::CreateShareRequest) -> wire::Share;
        list_shares(wire::ListSharesRequest) -> wire::ListSharesReply;
        list_shares_below(wire::ListSharesBelowRequest) -> wire::ListSharesBelowReply;
        revoke_share(wire::RevokeShareRequest) -> wire::Changed;
        open_share(wire::OpenShareRequest) -> wire::OpenShareReply;
        login_anonymously(wire::LoginAnonymouslyRequest) -> LoginReply;
        list_identities(wire::ListIdentitiesRequest) -> wire::ListIdentitiesReply;
        relink_user(wire::RelinkUserRequest) -> wire::Changed;
        describe_sso(wire::DescribeSsoRequest) -> wire::DescribeSsoReply;
        begin_sso(wire::BeginSsoRequest) -> wire::BeginSsoReply;
        finish_sso(wire::FinishSsoRequest) -> wire::FinishSsoReply;
        save_upload_progress(wire::SaveUploadProgressRequest) -> wire::Changed;
        load_upload_progress(wire::LoadUploadProgressRequest) -> wire::LoadUploadProgressReply;
    }
}

fn log_in(state: &mut State, asked: &wire::LoginWithKeyRequest) -> Result<LoginReply, RpcError> {
    if asked.secret_access_key != SECRET {
        return Err(RpcError::new(Kind::Denied, "E_LOGIN", "wrong access key"));
    }
    Ok(LoginReply { token: "sesame".to_owned(), expires_in_millis: 1_000, user: Some(state.account("")?.user.clone()) })
}

/// Each page covers one record. The second record does not match the filter.
fn audit_page(after: u64) -> wire::ReadAuditReply {
    let position = AUDIT_RECORDS.min(after + 1);
    let record = (position > after && position != 2).then(|| Record { sequence: position, ..Record::default() });
    wire::ReadAuditReply { records: record.into_iter().collect(), position, more: position < AUDIT_RECORDS }
}
