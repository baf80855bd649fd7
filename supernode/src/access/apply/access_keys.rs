//! Creates and revokes access keys.

use common::error::Kind;
use common::ids::UserId;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::names_log::v1 as log;
use proto::rights::{KEYS_PER_USER_MAX, Rights};
use raft_server::row::{self, TableRow};
use zeroize::Zeroizing;

use super::grants::{check_scope, parse_rights, parse_scope_path};
use crate::core::key_id::AccessKeyId;
use crate::core::permission::{Action, Caller, check};
use crate::core::refusal::Refusal;
use crate::model::access::access_key::{self, AccessKey};
use crate::model::access::expiry;
use crate::model::access::key::Secret;
use crate::model::access::key_details::{self, KeyDetails, SecretText};
use crate::model::access::revoke_keys::{REVOCATION_KEPT, revoke_share_key};
use crate::model::access::{revocation, rules, share, user};
use crate::model::apply_context::ApplyContext;
use crate::model::error::ApplyError;

/// Returns the key, and whether it is new.
pub(crate) fn create(
    at: ApplyContext<'_>,
    caller: Caller,
    command: &log::CreateKey,
    wall_millis: u64,
) -> Result<(AccessKeyId, bool), ApplyError> {
    let user = user::account(at.tables, caller, &command.user)?;
    let (path, rights) = (parse_scope_path(&command.path)?, parse_rights(command.rights)?);
    if command.lifetime_millis == Some(0) {
        return Err(Refusal::invalid(ErrorCode::Invalid, "the lifetime of an access key must be above zero").into());
    }
    let invalid = |rule| Refusal::invalid(ErrorCode::Invalid, rule);
    proto::account::check_key_name(&command.name).map_err(invalid)?;
    let is_chosen = !command.chosen_id.is_empty() || !command.chosen_secret.is_empty();
    if is_chosen {
        check(caller, Action::Administer("choose the id and the secret of an access key"))?;
        proto::account::check_key_credentials(&command.chosen_id, &command.chosen_secret).map_err(invalid)?;
        let id = key_details::resolve_id(at.tables, &command.chosen_id)?;
        if let Some(key) = id.map(|id| access_key::by_id(at.tables, id)).transpose()?.flatten() {
            return check_identical(at, &key, user.id, command, wall_millis).map(|()| (key.id, false));
        }
    }
    if !path.is_root() {
        // A key that could not be used anywhere is probably a mistake.
        let holder = user.unrestricted_caller().with_public(true);
        let needs = if rules::has_any_below(at.tables, holder, &path, Rights::ALL)? { Rights::NONE } else { rights };
        check_scope(at, &rules::authorize(at.tables, holder, &path, needs)?.require_live(&path)?.bucket, &path)?;
    }
    if access_key::of_user(at.tables, user.id)?.len() as u64 >= KEYS_PER_USER_MAX {
        let message = format!("user '{}' already has {KEYS_PER_USER_MAX} access keys", user.name);
        return Err(Refusal::access_limit(message)
            .hint("revoke unused and expired keys with `dbfs key revoke`")
            .into());
    }
    let id = insert(at, user.id, command, wall_millis)?;
    if is_chosen || !command.name.is_empty() {
        let (name, chosen_id) = (command.name.clone(), is_chosen.then(|| command.chosen_id.clone()));
        KeyDetails { id, name, chosen_id, chosen_secret: SecretText::new(command.chosen_secret.clone()) }
            .insert(at.tables)?;
    }
    Ok((id, true))
}

/// Checks that `key`, which has the chosen id of `command`, is the key that the command asks for.
fn check_identical(
    at: ApplyContext<'_>,
    key: &AccessKey,
    user: UserId,
    command: &log::CreateKey,
    wall_millis: u64,
) -> Result<(), ApplyError> {
    let details = key_details::of_key(at.tables, key.id)?;
    let differences = [
        (key.user != user, "belongs to another user"),
        (!details.chosen_secret.matches(&command.chosen_secret), "has another secret"),
        (key.scope()? != parse_scope_path(&command.path)?, "has another path"),
        (key.rights.bits() != command.rights, "has other rights"),
        (!command.name.is_empty() && details.name != command.name, "has another name"),
        (!expiry::is_usable(at, key.id, wall_millis)?, "has expired"),
        (key.expires.is_some() != command.lifetime_millis.is_some(), "has another lifetime"),
    ];
    let Some((_, difference)) = differences.into_iter().find(|(differs, _)| *differs) else { return Ok(()) };
    let id = details.shown_id();
    let refusal =
        Refusal::new(Kind::Conflict, ErrorCode::Exists, format!("access key '{id}' exists, and {difference}"));
    Err(refusal.hint(format!("choose another id, or first run `dbfs key revoke {id}`")).into())
}

/// Inserts a key for `user`. The caller has checked permissions and limits.
pub(super) fn insert(
    at: ApplyContext<'_>,
    user: UserId,
    command: &log::CreateKey,
    wall_millis: u64,
) -> Result<AccessKeyId, ApplyError> {
    let (path, rights) = (parse_scope_path(&command.path)?, parse_rights(command.rights)?);
    let unusable =
        || Refusal::new(Kind::Conflict, ErrorCode::Exists, "the generated key is unusable").hint("try again");
    let id = AccessKeyId::of_login(command.key_id).ok_or_else(unusable)?;
    let secret = Secret(Zeroizing::new(command.secret.as_ref().try_into().map_err(|_| unusable())?));
    if access_key::by_id(at.tables, id)?.is_some() || revocation::has_ended(at.tables, user, id.login())? {
        return Err(unusable().into());
    }
    let expiry = |lifetime| ClusterTime::from_millis(at.now.as_millis().saturating_add(lifetime).min(row::NUMBER_MAX));
    let (path, expires) = (path.to_string(), command.lifetime_millis.map(expiry));
    AccessKey { id, user, secret, path, rights, created_wall_millis: wall_millis, expires }.insert(at.tables)?;
    if expires.is_some() {
        expiry::record_creation(at.tables, id, at.now)?;
    }
    Ok(id)
}

pub(crate) fn revoke(at: ApplyContext<'_>, caller: Caller, id: u64) -> Result<(), ApplyError> {
    let found = access_key::of_login(at.tables, id)?;
    let missing = Refusal::no_access_key();
    check(caller, Action::Own { owner: found.as_ref().map(|key| key.user), missing: &missing })?;
    let key = found.ok_or(missing)?;
    for link in share::of_user(at.tables, key.user)?.iter().filter(|link| link.row.parent == Some(key.id)) {
        revoke_share_key(at, &link.key)?;
    }
    access_key::remove(at.tables, key.id)?;
    Ok(revocation::end_login(at.tables, key.user, id, at.now + REVOCATION_KEPT, at.now)?)
}
