//! Returns one version of a key, or the settings of a bucket.

use futures::future::join_all;
use proto::error::RpcError;
use proto::mounts::WINDOW_BYTES_MAX;
use proto::objects::v1 as wire;
use proto::rights::Rights;
use rusqlite::Connection;

use super::to_wire;
use crate::context::call::Call;
use crate::context::content_reply::{self, Attempt};
use crate::context::encryption_status::all_servers_encrypt;
use crate::context::login_session::LoginSession;
use crate::context::{batch, convert};
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::files::api::resolve;
use crate::model::access::rules::{self, Permit};
use crate::model::access::{by_key, public, user};
use crate::model::buckets::settings;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::names::history::{self, SelectedVersion};
use crate::model::names::slot::Slot;
use crate::model::names::{arrival, real_key, version_id};
use crate::model::versions::locate::Reading;
use crate::model::versions::resolve::{Resolved, find_version, locate};
use crate::model::versions::version::Version;
use crate::model::write::incomplete;
use crate::objects::read::Object;

/// A version and the settings of its bucket. The other fields are set on request.
struct Found {
    object: Object,
    settings: wire::BucketSettings,
    content: Option<Resolved>,
    arrival: Option<wire::Arrival>,
}

pub(crate) async fn object(call: Call, request: wire::GetObjectRequest) -> Result<wire::GetObjectReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let attempt = Attempt::new(&call, request);
    let (found, attempt) =
        call.read(move |tables| Ok((find(tables, session.caller(tables)?, &attempt)?, attempt))).await?;
    content_reply::require_folded(&call, found.content.iter().map(|resolved| (&attempt, &resolved.content)))?;
    reply(&call, session, found).await
}

pub(crate) async fn batch(
    call: Call,
    request: wire::BatchGetObjectRequest,
) -> Result<wire::BatchGetObjectReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    batch::check_count(&request.items)?;
    let mut outcomes = Vec::new();
    let share = WINDOW_BYTES_MAX / request.items.len() as u32;
    let items = request.items.into_iter().map(|item| {
        Attempt::new(&call, wire::GetObjectRequest { patch_bytes_max: item.patch_bytes_max.min(share), ..item })
    });
    let all = call.read(session.query_each(items.collect(), find)).await?;
    let reads = all.iter().filter_map(|(item, found)| Some((item, &found.as_ref().ok()?.content.as_ref()?.content)));
    content_reply::require_folded(&call, reads)?;
    let call = &call;
    // The audit records of all items share one commit.
    let replies = all.into_iter().map(|(item, found)| async move {
        let call = call.of_item(&item.request.request_id);
        let found = found.map_err(|refusal| call.trail.refuse(refusal))?;
        reply(&call, session, found).await
    });
    for reply in join_all(replies).await {
        let (reply, refusal) = batch::split_outcome(reply)?;
        outcomes.push(wire::GetObjectOutcome { reply, refusal });
    }
    Ok(wire::BatchGetObjectReply { outcomes })
}

fn find(tables: &Connection, caller: Caller, attempt: &Attempt<wire::GetObjectRequest>) -> Result<Found, ApplyError> {
    let wire::GetObjectRequest { ref bucket, ref key, version, read_offset, ref path, patch_bytes_max, .. } =
        attempt.request;
    let reading = Reading { offset: read_offset, patch_bytes_max, awaited: attempt.awaited };
    let check_current =
        |path: &_| if version.is_none() { check_read(tables, caller, path, Extent::Entry) } else { Ok(()) };
    let check_source = |row: &Version, path: &str| {
        if attempt.request.for_copy { incomplete::check_copyable(row, path) } else { Ok(()) }
    };
    if !path.is_empty() {
        let path = convert::parse_path(path)?;
        let permit = rules::authorize(tables, caller, &path, Rights::READ)?;
        check_current(&path)?;
        let row = find_version(tables, caller, &permit, &path, version)?;
        check_source(&row, path.as_str())?;
        let key = real_key::of_version(tables, &permit.bucket, &path, &row)?;
        let latest = Slot::of_key(tables, &permit.bucket, &key)?.current == Some(row.id);
        let object = Object { latest, ..Object::current(tables, &permit.bucket, key, path.to_string(), row.id)? };
        let content = read_offset
            .map(|_| locate(tables, caller, &permit, &path, &row, Some(&object.entry), reading))
            .transpose()?;
        return complete(tables, &permit, &attempt.request, object, content);
    }
    let (path, key) = (by_key::key_path(bucket, key)?, key.clone());
    let permit = by_key::authorize(tables, caller, &path, Rights::READ)?;
    check_current(&path)?;
    let (bucket, slot) = (&permit.bucket, Slot::of_key(tables, &permit.bucket, &key)?);
    // Mounts know a file with an alias by that name.
    if slot.path() != path.as_str() {
        slot.path().parse().iter().try_for_each(check_current)?;
    }
    let version = version_id::resolve(tables, bucket, &slot, version, &attempt.request.version_id)?;
    let selected =
        by_key::select_version(tables, caller, &permit, &slot, version)?.ok_or_else(|| Refusal::no_path(&path))?;
    let object = match &selected {
        SelectedVersion::Current(row) => Object::current(tables, bucket, key, slot.path(), row.id)?,
        SelectedVersion::Earlier(row, _) | SelectedVersion::Marker(row) => {
            let newest = history::newest(tables, bucket.id, &key)?.filter(|_| slot.current.is_none());
            Object::from_history(tables, bucket, row.clone(), newest.is_some_and(|it| it.version == row.version))?
        }
    };
    let row = selected.into_version();
    row.as_ref().map(|row| check_source(row, path.as_str())).transpose()?;
    let content = match (row, read_offset) {
        (Some(row), Some(_)) => Some(locate(tables, caller, &permit, &path, &row, Some(&object.entry), reading)?),
        _ => None,
    };
    complete(tables, &permit, &attempt.request, object, content)
}

fn complete(
    tables: &Connection,
    permit: &Permit,
    request: &wire::GetObjectRequest,
    mut object: Object,
    content: Option<Resolved>,
) -> Result<Found, ApplyError> {
    // After a wait for a fold, the content may be that of an earlier version.
    if let Some(resolved) = content.as_ref().filter(|resolved| resolved.version != object.version) {
        object.version = resolved.version;
        object.entry = resolved.entry.clone();
        let attributes = resolved.entry.file.as_ref().and_then(|file| file.attributes.as_ref());
        object.attributes.patch_digest = attributes.map(|it| it.patch_digest.clone()).unwrap_or_default();
        object.attributes.origin = attributes.and_then(|it| it.origin.clone());
    }
    let wants_arrival = request.with_arrival && request.version.is_none();
    let arrival = if wants_arrival { arrival::of_key(tables, &permit.bucket, &object.key)? } else { None };
    if permit.is_public {
        let object = object.without_tags_and_locks();
        return Ok(Found { object, settings: wire::BucketSettings::default(), content, arrival });
    }
    Ok(Found { object, settings: settings::shown(tables, &permit.bucket)?, content, arrival })
}

async fn reply(call: &Call, session: LoginSession, found: Found) -> Result<wire::GetObjectReply, RpcError> {
    let Found { object, settings, content, arrival } = found;
    if let Some(found) = content.as_ref().filter(|found| found.content.is_gone) {
        return Err(Refusal::content_lost(&found.entry.path).into());
    }
    let content = match content {
        Some(found) => Some(resolve::reply(call, session, found, true).await?),
        None => None,
    };
    Ok(wire::GetObjectReply { object: Some(to_wire(session, object)), content, settings: Some(settings), arrival })
}

pub(crate) async fn bucket_settings(
    call: Call,
    request: wire::GetBucketSettingsRequest,
) -> Result<wire::GetBucketSettingsReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let wire::GetBucketSettingsRequest { bucket, with_rules, with_encryption, directory } = request;
    let query = move |tables: &Connection| {
        let (caller, path) = (session.caller(tables)?, by_key::bucket_path(&bucket)?);
        let bucket = match with_rules {
            true => by_key::authorize_manage(tables, caller, &bucket)?.bucket,
            false => by_key::authorize_in_bucket(tables, caller, &bucket, Rights::ALL)?.bucket,
        };
        // A grant to everyone reveals only that the bucket exists.
        if !with_rules && !rules::has_any_below(tables, caller.with_public(false), &path, Rights::ALL)? {
            return Ok(None);
        }
        let of_policy = if with_rules { public::of_policy(tables, &bucket.name)? } else { Vec::new() };
        let public_paths =
            of_policy.iter().map(|it| wire::PublicPath { path: it.path().into(), rights: it.rights.bits() });
        Ok(Some(wire::GetBucketSettingsReply {
            settings: Some(settings::shown(tables, &bucket)?),
            rules: with_rules.then(|| settings::configuration(tables, bucket.id)).transpose()?.map(|it| it.rules.0),
            owner: user::by_id(tables, bucket.owner)?.map(|owner| owner.name).unwrap_or_default(),
            encrypted: false,
            public_paths: public_paths.collect(),
            public_acl: !public::acl_rights(tables, &bucket.name)?.is_empty(),
            leads_to_writable: !directory.is_empty() && leads_to_writable(tables, caller, &directory)?,
        }))
    };
    let Some(mut reply) = call.read(query).await? else {
        return Ok(wire::GetBucketSettingsReply { settings: Some(Default::default()), ..Default::default() });
    };
    if with_encryption {
        call.context.require_leader()?;
        reply.encrypted = all_servers_encrypt(&call.context).await?;
    }
    Ok(reply)
}

fn leads_to_writable(tables: &Connection, caller: Caller, directory: &str) -> Result<bool, ApplyError> {
    let path = convert::parse_path(directory)?;
    Ok(!rules::rights(tables, caller, &path)?.contains(Rights::WRITE)
        && rules::has_any_below(tables, caller, &path, Rights::WRITE)?)
}
