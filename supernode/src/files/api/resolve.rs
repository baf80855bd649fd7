//! Returns the clusters that hold a version, with a read ticket. For an inline file, returns the content instead.

use common::error::Kind;
use common::ids::VersionId;
use common::time::ClusterTime;
use proto::audit::v1::Record;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1 as wire;
use proto::ticket::{self, Purpose};
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::content_reply::{self, Attempt};
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::context::names_group::unexpected_reply;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::clusters::cache_rule::CacheRule;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::versions::locate::{ContentLocation, Reading};
use crate::model::versions::resolve::{Resolved, resolve, resolve_moved};

/// A ticket has a limited size, so further clusters of a place only relay its chunks.
const CACHING_CLUSTERS_MAX: usize = 64;

pub(crate) async fn handle(call: Call, request: wire::ResolveRequest) -> Result<wire::ResolveReply, RpcError> {
    let session = LoginSession::authenticate(&call).await?;
    let lookup = Lookup::new(&call, session, request);
    let (found, lookup) =
        call.read(move |tables| Ok((find(tables, session.caller(tables)?, &lookup)?, lookup))).await?;
    content_reply::require_folded(&call, std::iter::once((&lookup.attempt, &found.content)))?;
    reply(&call, session, found, lookup.attempt.request.takes_content).await
}

pub(crate) struct Lookup {
    pub(crate) attempt: Attempt<wire::ResolveRequest>,
    /// Whether an earlier ticket proves that the user has resolved the requested version at this path.
    is_proven: bool,
}

impl Lookup {
    pub(crate) fn new(call: &Call, session: LoginSession, request: wire::ResolveRequest) -> Self {
        // Verify the ticket at time zero, so that an expired ticket is accepted as proof.
        let verify = || call.context.keyring.verify(ClusterTime::default(), &request.earlier_ticket);
        let is_proven = request.may_have_moved
            && verify().is_ok_and(|ticket| {
                let Some(Purpose::Read(read)) = &ticket.purpose else { return false };
                let is_of_file =
                    Some(read.version) == request.version && read.path_digest == path_digest(&request.path, None);
                let is_of_part =
                    request.version.is_some() && read.path_digest == path_digest(&request.path, request.version);
                ticket.principal().user == session.user_id() && (is_of_file || is_of_part)
            });
        Self { attempt: Attempt::new(call, request), is_proven }
    }
}

/// Hashes `path` for a read ticket. The ticket for a part of a multipart file names only the part's id, so the digest
/// also covers `whole`, the id of the file's version.
fn path_digest(path: &str, whole: Option<u64>) -> Vec<u8> {
    let suffix = whole.map(|version| format!("\0{version}")).unwrap_or_default();
    blake3::Hasher::new().update(path.as_bytes()).update(suffix.as_bytes()).finalize().as_bytes().to_vec()
}

pub(super) fn find(
    tables: &Connection,
    caller: Caller,
    Lookup { attempt, is_proven }: &Lookup,
) -> Result<Resolved, ApplyError> {
    let request = &attempt.request;
    let reading =
        Reading { offset: request.part_offset, patch_bytes_max: request.patch_bytes_max, awaited: attempt.awaited };
    let wanted = request.version.map(convert::check_number).transpose()?.map(VersionId::new);
    let path = convert::parse_path(&request.path)?;
    // A reader that already has its version never waits, because it may be the holder itself.
    if wanted.is_none() && !request.may_have_moved {
        check_read(tables, caller, &path, Extent::Entry)?;
    }
    let mut found = match wanted {
        Some(id) if request.may_have_moved => resolve_moved(tables, caller, &path, id, *is_proven, reading)?,
        wanted => resolve(tables, caller, &path, wanted, reading)?,
    };
    if found.content.is_gone && !request.takes_gone {
        return Err(Refusal::content_lost(path.as_str()).into());
    }
    // One download gets one audit record, not one for each of its parts.
    found.audited &= !(*is_proven && found.content.part.is_some());
    Ok(found)
}

/// In a bucket that audits reads, returns only when the record of the read is committed.
pub(crate) async fn reply(
    call: &Call,
    session: LoginSession,
    found: Resolved,
    takes_content: bool,
) -> Result<wire::ResolveReply, RpcError> {
    let commit = found.audited.then(|| {
        let detail = format!("version={}", found.version);
        Box::pin(call.trail.commit(Record { path: found.entry.path.clone(), detail, ..Record::default() }))
    });
    let reply = to_wire(call, session, found, takes_content)?;
    if let Some(commit) = commit {
        commit.await?;
    }
    Ok(reply)
}

fn to_wire(
    call: &Call,
    session: LoginSession,
    found: Resolved,
    takes_content: bool,
) -> Result<wire::ResolveReply, RpcError> {
    let context = &call.context;
    let sources = match &found.content.holder {
        ContentLocation::Clusters(sources) => sources.as_slice(),
        ContentLocation::Unfolded(_) => return Err(unexpected_reply()),
        // The ticket is valid at no cluster, and only lets the reader ask for further windows after a rename.
        ContentLocation::Names(_) if found.content.patches.is_some() => &[],
        // Even a client that does not accept inline content can read an empty file: it needs only the entry.
        ContentLocation::Names(content) if takes_content || content.is_empty() => {
            let entry = Some(session.show(found.entry));
            return Ok(wire::ResolveReply {
                entry,
                lineage: found.lineage,
                ..content_reply::to_wire(context, found.content)
            });
        }
        ContentLocation::Names(_) => {
            let message = "this file is stored inline on the supernodes, which this client version does not support";
            let hint = "upgrade the client, or have an administrator set supernode.limits.inline_total_bytes_max to 0, \
                        which moves small files to the clusters";
            return Err(RpcError::new(Kind::Invalid, ErrorCode::ClientVersion, message).hint(hint));
        }
    };
    let lifetime = context.ticket_lifetime(context.config.timings.read_ticket_lifetime, found.delegated);
    let (version, size, digest) = match (found.content.part, &found.entry.file) {
        (Some(part), _) => (part.blob, part.size_bytes, part.digest),
        (None, Some(file)) => (found.version, file.size_bytes, file.digest),
        (None, None) => return Err(unexpected_reply()),
    };
    let read = ticket::v1::Read {
        digest: digest.bytes().to_vec().into(),
        size,
        bucket: convert::bucket_of(&found.entry.path),
        path_digest: path_digest(&found.entry.path, found.content.part.map(|_| found.version.get())).into(),
        replica: found.content.replica.clone(),
        ..convert::read_ticket(version.get(), sources)
    };
    let purpose = Purpose::Read(limit_caching(read, &found.cache_rule));
    let epoch = Some(context.group.applied_epoch());
    let load_key = Some(session.load_key.with_bucket(&found.entry.path));
    let ticket =
        context.keyring.sign_charged(epoch, context.now(), lifetime.get(), session.principal, purpose, load_key)?;
    Ok(wire::ResolveReply {
        entry: Some(session.show(found.entry)),
        ticket: ticket.into(),
        ticket_expires_in_millis: lifetime.as_millis(),
        lineage: found.lineage,
        ..content_reply::to_wire(context, found.content)
    })
}

fn limit_caching(mut read: ticket::v1::Read, rule: &CacheRule) -> ticket::v1::Read {
    read.place_revision = rule.revision;
    if !rule.allowed.place.is_anywhere() {
        let ids = rule.allowed.ids.values().take(CACHING_CLUSTERS_MAX);
        let cluster_ids = ids.map(|id| id.bytes().to_vec().into()).collect();
        read.place = Some(ticket::v1::Place { digest: std::mem::take(&mut read.digest), cluster_ids });
    }
    read
}
