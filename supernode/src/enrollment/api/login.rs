//! Logs a machine in as an administrator. This gives it nothing new, because its supernode can sign any token.
//!
//! All tokens of a machine share one login id, so that removing the machine ends them together.

use common::error::Kind;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::machines::v1::LoginMachineRequest;
use proto::names::v1::{LoginReply, ServerKind};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;
use raft_server::row;
use rusqlite::Connection;

use super::request::{command, proof_of};
use crate::context::call::Call;
use crate::context::login_session;
use crate::core::key_id::password_login;
use crate::core::refusal::Refusal;
use crate::enrollment::tables::{self, Machine};
use crate::model::access::revocation;
use crate::model::access::user::User;
use crate::model::error::ApplyError;

pub(crate) async fn handle(call: Call, request: LoginMachineRequest) -> Result<LoginReply, RpcError> {
    let context = &call.context;
    context.require_leader()?;
    let proof = proof_of(request.key.as_ref())?;
    let shown = proof.clone();
    let Account { machine, user, login } = context.read(move |db| find_account(db, &shown)).await?;
    let login_id = login.unwrap_or_else(|| password_login(context.random.number()));
    if login.is_none() {
        let login = Some(log::MachineLogin { user_id: user.id.get(), login_id });
        let update = log::UpdateMachine { proof: Some(proof), login, ..Default::default() };
        call.propose(command(context, None, Change::Update(update)), None).await?;
    }
    let reply = login_session::issue_for_login(context, &user, None, login_id)?;
    context.metrics.logins.with_label_values(&["ok"]).inc();
    call.trail.identify(&user.name, None);
    call.trail.record(Record { detail: format!("machine={}", machine.name), ..Record::default() });
    Ok(reply)
}

struct Account {
    machine: Machine,
    user: User,
    /// The machine's login as that user, unless it has ended.
    login: Option<u64>,
}

fn find_account(db: &Connection, proof: &log::MachineProof) -> Result<Account, ApplyError> {
    let machine = tables::authenticate(db, proof)?;
    if !machine.has_role(ServerKind::Supernode) {
        let message = format!("machine {} cannot log in, because it lacks the supernode role", machine.name);
        return Err(Refusal::new(Kind::Denied, ErrorCode::Denied, message).hint("log in with `dbfs login`").into());
    }
    let query = "SELECT * FROM users WHERE admin = 1 AND enabled = 1 ORDER BY user_id LIMIT 1";
    let user: User = row::first(db, query, [])?
        .ok_or_else(|| Refusal::new(Kind::Denied, ErrorCode::Denied, "no administrator is enabled"))?;
    let login = match machine.record.0.login.filter(|login| login.user_id == user.id.get()) {
        Some(login) if !revocation::has_ended(db, user.id, login.login_id)? => Some(login.login_id),
        _ => None,
    };
    Ok(Account { machine, user, login })
}
