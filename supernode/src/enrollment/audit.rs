//! Describes the changes of machines for the audit log.

use proto::machines::invitation_id;
use proto::machines::v1::Setting;
use proto::names::v1::ServerKind;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_machines::Change;

use super::tables;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::add_caller;
use crate::model::audit::event::{Event, Topic};

pub(super) fn describe(at: ApplyContext<'_>, command: &log::ChangeMachines) -> rusqlite::Result<Option<Event>> {
    let setting = |action, target: &str, detail: &str| Topic::Settings.event(action, "", target, detail);
    let event = match &command.change {
        Some(Change::SetAuthority(it)) => setting("ca.upload", "", &format!("fingerprint={}", it.fingerprint)),
        Some(Change::Invite(it)) => {
            let roles = role_names(&it.roles).join(",");
            let detail = format!("roles={roles} cluster={} lifetime={}s", it.cluster, it.expires_in_millis / 1000);
            let detail = detail + &field("site", &it.site) + if it.founds_cluster { " founds" } else { "" };
            setting("machine.invite", &format!("invitation:{}", invitation_id(&it.secret_digest)), &detail)
        }
        Some(Change::Join(it)) => {
            let user = format!("machine:{}", tables::choose_name(at.tables, it)?);
            let detail = format!("invitation={} hosts={}", invitation_id(&it.invitation_digest), it.hosts.join(","));
            let detail = detail + &field("site", &it.site);
            // A machine needs an administrator's invitation.
            return Ok(Some(Topic::Administration.event("machine.join", "", &user, &detail).with_user(user)));
        }
        Some(Change::AddRoles(it)) => {
            let machine = tables::by_id(at.tables, it.proof.as_ref().map_or("", |proof| &proof.id))?;
            let user = format!("machine:{}", machine.map(|machine| machine.name).unwrap_or_default());
            let terms = tables::invitation(at.tables, &it.invitation_digest)?.map(|invitation| invitation.terms.0);
            let roles = role_names(&terms.unwrap_or_default().roles).join(",");
            let detail = format!("invitation={} roles={roles}", invitation_id(&it.invitation_digest));
            return Ok(Some(Topic::Administration.event("machine.roles", "", &user, &detail).with_user(user)));
        }
        Some(Change::SetMachine(it)) => {
            let site = it.site.as_deref().map_or("", |site| if site.is_empty() { "none" } else { site });
            let roles = role_names(&it.roles).join(",");
            let detail = [field("roles", &roles), field("cluster", &it.cluster), field("site", site)].concat();
            setting("machine.set", &format!("machine:{}", it.name), detail.trim_start())
        }
        Some(Change::Remove(name)) => setting("machine.remove", &format!("machine:{name}"), ""),
        Some(Change::Withdraw(id)) => setting("machine.withdraw", &format!("invitation:{id}"), ""),
        Some(Change::ChangeSetting(it)) => match &it.value {
            Some(value) => setting("config.set", &it.key, &Setting::without_secret(&it.key, value).value),
            None => setting("config.unset", &it.key, ""),
        },
        Some(Change::Update(_) | Change::RevokeKeys(_)) | None => return Ok(None),
    };
    command.caller.map(|caller| add_caller(at, caller, None, event)).transpose()
}

/// A further part of a record's detail; empty without a value.
fn field(name: &str, value: &str) -> String {
    if value.is_empty() { String::new() } else { format!(" {name}={value}") }
}

/// The names of the known roles among `roles`, each once.
pub(super) fn role_names(roles: &[i32]) -> Vec<&'static str> {
    let all =
        [(ServerKind::Supernode, "supernode"), (ServerKind::Node, "chunkserver"), (ServerKind::Gateway, "gateway")];
    all.into_iter().filter_map(|(kind, name)| roles.contains(&kind.into()).then_some(name)).collect()
}
