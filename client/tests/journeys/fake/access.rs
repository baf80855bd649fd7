//! The access service of a fake supernode. It reports rights but does not enforce them.

use std::sync::Arc;

use common::error::Kind;
use proto::access::v1 as wire;
use proto::audit::v1::Record;
use proto::error::RpcError;
use proto::names::v1::{Bucket, LoginReply};
use tonic::{Request, Response, Status};

use super::world::{Answer, State, World};

/// The secret of every access key.
pub(crate) const SECRET: &str = "0123abcd";
const AUDIT_RECORDS: u64 = 3;

pub(crate) struct Access(pub(crate) Arc<World>);

/// Implements the service. The calls passed to the macro are refused.
macro_rules! service {
    ($($call:ident($request:ident) -> $reply:ty;)*) => {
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

            $(async fn $call(&self, _: Request<wire::$request>) -> Answer<$reply> {
                Err(Status::unimplemented(""))
            })*
        }
    };
}

service! {
    create_bucket(CreateBucketRequest) -> Bucket;
    delete_bucket(DeleteBucketRequest) -> wire::Changed;
    remove_user(RemoveUserRequest) -> wire::Changed;
    create_group(CreateGroupRequest) -> wire::Changed;
    delete_group(DeleteGroupRequest) -> wire::Changed;
    change_members(ChangeMembersRequest) -> wire::Changed;
    list_groups(ListGroupsRequest) -> wire::ListGroupsReply;
    change_grant(ChangeGrantRequest) -> wire::Changed;
    list_grants(ListGrantsRequest) -> wire::ListGrantsReply;
    create_key(CreateKeyRequest) -> wire::CreateKeyReply;
    list_keys(ListKeysRequest) -> wire::ListKeysReply;
    revoke_key(RevokeKeyRequest) -> wire::Changed;
    create_share(CreateShareRequest) -> wire::Share;
    list_shares(ListSharesRequest) -> wire::ListSharesReply;
    list_shares_below(ListSharesBelowRequest) -> wire::ListSharesBelowReply;
    revoke_share(RevokeShareRequest) -> wire::Changed;
    open_share(OpenShareRequest) -> wire::OpenShareReply;
    login_anonymously(LoginAnonymouslyRequest) -> LoginReply;
    list_identities(ListIdentitiesRequest) -> wire::ListIdentitiesReply;
    relink_user(RelinkUserRequest) -> wire::Changed;
    describe_sso(DescribeSsoRequest) -> wire::DescribeSsoReply;
    begin_sso(BeginSsoRequest) -> wire::BeginSsoReply;
    finish_sso(FinishSsoRequest) -> wire::FinishSsoReply;
    save_upload_progress(SaveUploadProgressRequest) -> wire::Changed;
    load_upload_progress(LoadUploadProgressRequest) -> wire::LoadUploadProgressReply;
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
