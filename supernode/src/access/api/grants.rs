//! Changes, lists and explains grants.

use common::ids::UserId;
use proto::access::v1 as wire;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::rights::Rights;
use rusqlite::Connection;

use super::keys;
use super::public::require_allowed;
use crate::access;
use crate::access::read::EntryListing;
use crate::context::access_change::commit;
use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::page;
use crate::core::refusal::Refusal;
use crate::model::access::entry_grant::{self, EntryGrant, Position};
use crate::model::access::grant::{self, Grant};
use crate::model::access::{access_key, group, public, rules, user};

const PAGE_GRANTS: usize = 1000;

pub(crate) async fn change(call: Call, request: wire::ChangeGrantRequest) -> Result<wire::Changed, RpcError> {
    let wire::ChangeGrantRequest { path, grantee, add, remove, kind } = request;
    let wire::Grantee { name, group, everyone } = grantee.unwrap_or_default();
    let session = LoginSession::authenticate(&call).await?;
    if everyone && add != 0 {
        require_allowed(&call, &path)?;
    }
    let change = log::ChangeGrant { path, grantee: name, to_group: group, add, remove, to_everyone: everyone, kind };
    Ok(wire::Changed { changed: commit(&call, session, Change::Grant(change)).await?.changed })
}

pub(crate) async fn list(call: Call, request: wire::ListGrantsRequest) -> Result<wire::ListGrantsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let position = page::position(&request.page_token)?;
    let query = move |tables: &Connection| {
        let start = parse_position(position.as_deref().unwrap_or("0 "))?;
        let after = (start.prefix.as_str(), start.grantee);
        let caller = session.caller(tables)?;
        let found = match (request.everyone, request.held) {
            (true, true) => return Err(Refusal::invalid(ErrorCode::Invalid, "choose `everyone` or `held`").into()),
            (true, false) => access::read::list_public(tables, caller, &path, after, PAGE_GRANTS)?,
            (false, true) => access::read::list_held(tables, caller, &path, after, PAGE_GRANTS)?,
            (false, false) => access::read::list(tables, caller.with_public(false), &path, after, PAGE_GRANTS)?,
        };
        let mut found: Vec<Listed> = found.into_iter().map(Listed::from).collect();
        if !request.everyone {
            let wire::ListGrantsRequest { held: is_held, with_paused, .. } = request;
            let asked = EntryListing { path: &path, after: &start, is_held, with_paused, limit: PAGE_GRANTS };
            let of_entries = access::read::list_of_entries(tables, caller.with_public(false), &asked)?;
            found.extend(of_entries.into_iter().map(Listed::from));
            found.sort_by(|one, other| (one.grant.position(), one.id).cmp(&(other.grant.position(), other.id)));
            found.truncate(PAGE_GRANTS);
        }
        let next_page_token = found.get(PAGE_GRANTS - 1).map(Listed::page_token).unwrap_or_default();
        if request.everyone {
            found = split_public(tables, found.into_iter().map(|listed| listed.grant))?;
        }
        Ok(wire::ListGrantsReply { grants: to_wire(tables, &found, session.public)?, next_page_token })
    };
    call.scan(query).await
}

/// A grant of either kind.
struct Listed {
    grant: Grant,
    kind: wire::GrantKind,
    /// See [`Position`].
    id: u64,
}

impl From<Grant> for Listed {
    fn from(grant: Grant) -> Self {
        Self { grant, kind: wire::GrantKind::Path, id: 0 }
    }
}

impl From<EntryGrant> for Listed {
    fn from(of_entry: EntryGrant) -> Self {
        let kind = if of_entry.is_paused { wire::GrantKind::PausedEntry } else { wire::GrantKind::Entry };
        Self { id: of_entry.id, grant: of_entry.into(), kind }
    }
}

impl Listed {
    /// An older supernode must be able to read the position of a grant for a path.
    fn page_token(&self) -> String {
        let id = if self.id == 0 { String::new() } else { format!(":{}", self.id) };
        page::token(&format!("{}{id} {}", self.grant.grantee.get(), self.grant.prefix))
    }
}

/// Takes apart the grants to everyone that [`public`] presents as one.
fn split_public(tables: &Connection, merged: impl IntoIterator<Item = Grant>) -> rusqlite::Result<Vec<Listed>> {
    let mut listed = Vec::new();
    for Grant { prefix, grantee, .. } in merged {
        listed.extend(grant::find(tables, &prefix, grantee)?.map(Listed::from));
        if grantee == public::EVERYONE {
            listed.extend(public::entry_grants_at(tables, &prefix)?.into_iter().map(Listed::from));
        }
    }
    Ok(listed)
}

fn parse_position(position: &str) -> Result<Position, Refusal> {
    let (numbers, prefix) = position.split_once(' ').ok_or_else(page::invalid_token)?;
    let (grantee, id) = numbers.split_once(':').unwrap_or((numbers, "0"));
    let parse = |text: &str| convert::check_number(text.parse().map_err(|_| page::invalid_token())?);
    Ok(Position { prefix: prefix.to_owned(), grantee: UserId::new(parse(grantee)?), id: parse(id)? })
}

pub(crate) async fn explain(call: Call, request: wire::ExplainRequest) -> Result<wire::ExplainReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let path = convert::parse_path(&request.path)?;
    let now = call.context.moment();
    let query = move |tables: &Connection| {
        let (mut user, mut subject) = session.user(tables)?;
        let of_everyone = access::read::public_at(tables, subject, &path)?;
        if !request.user.is_empty() && request.user != user.name {
            rules::authorize(tables, subject, &path, Rights::MANAGE)?;
            user = user::require_by_name(tables, &request.user)?;
            subject = user.unrestricted_caller().with_public(session.public);
        }
        let (bucket, rules) = rules::rules(tables, subject, &path)?;
        let key = subject.key.map(|id| access_key::by_id(tables, id)).transpose()?.flatten();
        // A caller with an access key learns nothing about the user's rights outside the key's path.
        let in_scope = !rules.key_allows.is_empty();
        let mut grants = Vec::new();
        if in_scope {
            grants.extend(grant::applicable_to(tables, user.id, &path)?.into_iter().map(Listed::from));
            grants.extend(split_public(tables, of_everyone)?);
        }
        let mut membership = None;
        if let Some(bucket) = bucket.filter(|_| in_scope) {
            if group::has_member(tables, bucket.owner, user.id)? {
                let prefix = format!("/{}/", bucket.name);
                let grant = Grant { prefix, grantee: bucket.owner, bucket: bucket.id, rights: Rights::OF_MEMBERS };
                membership = to_wire(tables, &[Listed::from(grant)], session.public)?.pop();
            }
            grants.extend(entry_grant::applicable_to(tables, subject, &bucket, &path)?.into_iter().map(Listed::from));
        }
        grants.sort_by_key(|listed| listed.grant.prefix.len());
        let owning_group = membership.as_ref().and_then(|it| it.grantee.as_ref()).map(|group| group.name.clone());
        Ok(wire::ExplainReply {
            rights: if user.enabled { rules.rights(subject) } else { Rights::NONE }.bits(),
            admin: in_scope && user.admin,
            owner: in_scope && rules.owner == Some(user.id),
            disabled: !user.enabled,
            owning_group: owning_group.unwrap_or_default(),
            grants: membership.into_iter().chain(to_wire(tables, &grants, session.public)?).collect(),
            key: key.map(|key| keys::to_wire(tables, &key, &user, now)).transpose()?,
            user: user.name,
        })
    };
    call.read(query).await
}

/// `allows_public` is the installation's setting. The ACL and another grant to everyone at the same bucket appear as
/// one grant, unless only one of them is suspended. So do entry grants of one grantee that a move has brought together.
fn to_wire(tables: &Connection, grants: &[Listed], allows_public: bool) -> rusqlite::Result<Vec<wire::Grant>> {
    let convert = |Listed { grant, kind, .. }: &Listed| {
        let everyone = public::is_everyone(grant.grantee);
        let grantee = match group::by_id(tables, grant.grantee)? {
            Some(group) => Some(wire::Grantee { name: group.name, group: true, everyone }),
            None if everyone => Some(wire::Grantee { name: "*".to_owned(), group: false, everyone }),
            None => {
                user::by_id(tables, grant.grantee)?.map(|it| wire::Grantee { name: it.name, group: false, everyone })
            }
        };
        let suspended = everyone && (!allows_public || public::is_blocked(tables, grant)?);
        Ok(wire::Grant {
            path: grant.path().to_owned(),
            grantee,
            rights: grant.rights.bits(),
            suspended,
            kind: (*kind).into(),
        })
    };
    let mut shown = grants.iter().map(convert).collect::<rusqlite::Result<Vec<_>>>()?;
    shown.dedup_by(|later, first| {
        let is_same = (&later.path, &later.grantee, later.suspended) == (&first.path, &first.grantee, first.suspended)
            && later.kind == first.kind;
        first.rights |= if is_same { later.rights } else { 0 };
        is_same
    });
    Ok(shown)
}
