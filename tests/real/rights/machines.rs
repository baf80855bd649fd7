//! The requests of `machines.proto`. No caller has a token or a machine's secret, so no certificate or login may
//! replace one.

use proto::error::RpcError;
use proto::machines::v1 as wire;
use proto::machines::v1::machines_client::MachinesClient;
use tonic::Status;
use tonic::transport::Channel;

use super::callers::Caller;

pub(crate) async fn call(caller: &Caller, to: Channel, method: &str) -> Result<(), Status> {
    macro_rules! ask {
        ($call:ident($message:expr)) => {
            MachinesClient::new(to).$call(caller.request($message)).await.map(drop)
        };
    }
    let key = Some(wire::MachineKey { id: "1".repeat(32), secret: "2".repeat(32) });
    let address = "127.0.0.1".to_owned();
    let outcome = match method {
        "SetAuthority" => ask!(set_authority(wire::SetAuthorityRequest::default())),
        "GetAuthority" => ask!(get_authority(wire::GetAuthorityRequest { with_keys: true })),
        "Invite" => ask!(invite(wire::InviteRequest::default())),
        "RemoveMachine" => ask!(remove_machine(wire::RemoveMachineRequest::default())),
        "SetMachine" => ask!(set_machine(wire::SetMachineRequest::default())),
        "ListInvitations" => ask!(list_invitations(wire::ListInvitationsRequest {})),
        "WithdrawInvitation" => ask!(withdraw_invitation(wire::WithdrawInvitationRequest { id: "0".repeat(8) })),
        "GetSettings" => ask!(get_settings(wire::GetSettingsRequest {})),
        "ChangeSetting" => ask!(change_setting(wire::ChangeSettingRequest { key: "log.filter".into(), value: None })),
        "GetOwnSettings" => ask!(get_own_settings(wire::GetOwnSettingsRequest {})),
        "JoinMachine" => {
            ask!(join_machine(wire::JoinMachineRequest { key, address, name: "host".into(), ..Default::default() }))
        }
        "CheckIn" => ask!(check_in(wire::CheckInRequest { key, address, ..Default::default() })),
        "LoginMachine" => ask!(login_machine(wire::LoginMachineRequest { key })),
        other => panic!("no request for {other}"),
    };
    // These errors come after the permission check.
    outcome.or_else(|status| match RpcError::from(status.clone()).code.as_str() {
        "E_NO_CA" | "E_NOT_FOUND" => Ok(()),
        _ => Err(status),
    })
}
