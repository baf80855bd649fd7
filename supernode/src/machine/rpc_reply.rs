//! Builds the reply to a caller's request in the transaction of its command, so that it can be stored for retries (P4).
//!
//! Invariants: the reply has no secret, and all members store the same bytes. A map is therefore encoded in key order,
//! and a new field of one of these replies needs a feature level.

use common::ids::UserId;
use prost::Message;
use prost::bytes::Bytes;
use proto::buckets::v1::ConfigureBucketReply;
use proto::loss::v1::WriteOffReply;
use proto::mounts::v1::{RegisterReply, RegisterRequest, Step};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::names_log::v1::{change_mounts, change_replication};

use crate::access::api::{keys, shares};
use crate::context::convert;
use crate::core::fingerprint::encode_in_order;
use crate::files::api::make_directory::visible_entry;
use crate::model::access::expiry::DualTime;
use crate::model::access::{rules, user};
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::config;
use crate::model::error::ApplyError;
use crate::model::fields::{caller, parse_path};
use crate::mounts::read::nodes;
use crate::{buckets, stores};

/// An encoded reply. With `None`, the handler builds the reply at each attempt.
type Built = Result<Option<Bytes>, ApplyError>;

/// Adds the RPC's reply to the `reply` of `command`, which has just been applied. `known` comes from the proposer.
pub(super) fn attach(
    at: ApplyContext<'_>,
    command: &Command,
    known: Option<Bytes>,
    reply: log::Reply,
) -> rusqlite::Result<log::Reply> {
    let Some(body) = &reply.body else { return Ok(reply) };
    match build(at, command, body, known) {
        Err(ApplyError::Sql(error @ rusqlite::Error::SqliteFailure(..))) => Err(error),
        // Any other error follows from the rows, so stopping for it would stop every member.
        built => Ok(log::Reply { rpc_reply: built.unwrap_or_default(), ..reply }),
    }
}

fn build(at: ApplyContext<'_>, command: &Command, reply: &Reply, known: Option<Bytes>) -> Built {
    match (command, reply) {
        (Command::CreateUser(_), Reply::UserMade(log::UserMade { user_id: Some(user_id) }))
        | (
            Command::SetPassword(log::SetPassword { user_id, .. })
            | Command::SetRole(log::SetRole { user_id, .. })
            | Command::SetUserEnabled(log::SetUserEnabled { user_id, .. })
            | Command::SetQuota(log::SetQuota { user_id, .. })
            | Command::Logout(log::Logout { user_id, .. }),
            _,
        ) => Ok(user::by_id(at.tables, UserId::new(*user_id))?.map(|user| encode(&convert::user(&user)))),
        (Command::MakeDirectory(command), _) => of_entry(at, command.caller, &command.path),
        (Command::Rename(command), Reply::Renamed(renamed)) => of_entry(at, command.caller, &renamed.path),
        (Command::Rename(command), _) => of_entry(at, command.caller, &command.to),
        (Command::RestoreTrash(_), Reply::Restored(restored)) if restored.unfinished || restored.incomplete => Ok(None),
        (Command::RestoreTrash(command), Reply::Restored(restored)) => of_entry(at, command.caller, &restored.path),
        (Command::SetBucket(command), _) => of_bucket(at, command.caller, &command.name),
        (Command::ConfigureBucket(command), _) => {
            let found = config::find(at.tables, caller(at, command.caller)?, &command.name)?;
            Ok(found.map(|bucket| encode(&ConfigureBucketReply { bucket: Some(bucket) })))
        }
        (Command::ChangeReplication(command), _) => match &command.change {
            Some(change_replication::Change::Policy(policy)) => of_bucket(at, command.caller, &policy.bucket),
            _ => Ok(known),
        },
        (Command::ChangeMounts(command), _) => match &command.change {
            Some(change_mounts::Change::Register(request)) => of_registration(at, command, request),
            _ => Ok(known),
        },
        (Command::ChangeAccess(command), Reply::AccessChanged(changed)) => of_access(at, command, *changed, known),
        (_, Reply::WebhookChanged(changed)) => Ok(Some(encode(changed))),
        (Command::WriteOff(_), Reply::Worked(worked)) => Ok(Some(encode(&WriteOffReply { written_off: worked.count }))),
        _ => Ok(known),
    }
}

fn of_access(
    at: ApplyContext<'_>,
    command: &log::ChangeAccess,
    changed: log::AccessChanged,
    known: Option<Bytes>,
) -> Built {
    let now = DualTime::of_command(at, command.wall_millis)?;
    let of_share = |id| Ok(Some(encode(&shares::describe(at.tables, id, now)?)));
    match &command.change {
        Some(
            Change::CreateBucket(log::CreateBucket { name, .. }) | Change::UpdateBucket(log::UpdateBucket { name, .. }),
        ) => of_bucket(at, command.caller, name),
        Some(Change::CreateKey(_)) => Ok(Some(encode(&keys::describe_created(at.tables, changed, now)?))),
        Some(Change::CreateShare(_)) => of_share(changed.key_id.unwrap_or_default()),
        Some(Change::CountDownload(id)) => of_share(*id),
        Some(
            Change::CreateStore(log::CreateStore { name, .. })
            | Change::UpdateStore(log::UpdateStore { name, .. })
            | Change::RestoreStore(log::RestoreStore { new_name: name, .. }),
        ) => {
            // Protobuf merges concatenated messages. Decoding `known` would drop the fields of a newer proposer.
            let store = encode(&stores::api::list::describe_by_name(at.tables, name)?);
            Ok(Some([known.unwrap_or_default(), store].concat().into()))
        }
        _ => Ok(known),
    }
}

fn of_entry(at: ApplyContext<'_>, claimed: Option<log::Caller>, path: &str) -> Built {
    let entry = visible_entry(at.tables, caller(at, claimed)?, &parse_path(path)?)?;
    Ok(Some(encode_in_order(entry, |entry| &mut entry.metadata)))
}

fn of_bucket(at: ApplyContext<'_>, claimed: Option<log::Caller>, name: &str) -> Built {
    Ok(Some(encode(&buckets::api::compat::describe(at.tables, caller(at, claimed)?, name)?)))
}

fn of_registration(at: ApplyContext<'_>, command: &log::ChangeMounts, request: &RegisterRequest) -> Built {
    let Some(mount) = request.mount.as_ref().filter(|mount| request.step() == Step::Begin && mount.lock.is_none())
    else {
        return Ok(None);
    };
    let caller = caller(at, command.caller)?.with_public(false);
    let path = parse_path(&mount.path)?;
    // Only the handler knows whether grants to everyone count (P9).
    if !path.is_root() && !rules::rules(at.tables, caller, &path)?.1.may_see_entry(caller) {
        return Ok(None);
    }
    let reply = RegisterReply { lease_millis: command.lease_millis, ..nodes::root(at.tables, caller, &path)? };
    Ok(Some(encode_in_order(reply, |reply| {
        &mut reply.root.get_or_insert_default().entry.get_or_insert_default().metadata
    })))
}

fn encode(reply: &impl Message) -> Bytes {
    reply.encode_to_vec().into()
}
