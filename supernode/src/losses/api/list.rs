//! Returns a page of the names that refer to selected blobs. Only administrators may ask, because the reply names the
//! files of all users (P9).

use std::collections::BTreeSet;

use common::ids::VersionId;
use common::time::ClusterTime;
use proto::error::{ErrorCode, RpcError};
use proto::loss::v1 as wire;
use proto::loss::v1::Position;
use proto::loss::v1::list_references_request::Selection;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::convert;
use crate::context::login_session::LoginSession;
use crate::core::attributes;
use crate::core::refusal::Refusal;
use crate::losses::verify::verify;
use crate::losses::{background, status};
use crate::model::buckets::tier_table;
use crate::model::clusters::backlog;
use crate::model::clusters::cluster::{self, ClusterNumber};
use crate::model::clusters::condition;
use crate::model::clusters::reconcile::StoredFile;
use crate::model::versions::loss::{self, Cause};
use crate::model::versions::references::{self, Holder};
use crate::model::versions::version;

/// Limit on the blobs that a request may name.
const BLOBS_MAX: usize = 10_000;
/// Limit on the clusters that a request may name.
const CLUSTERS_MAX: usize = 1000;
/// A page ends once its references take this many bytes.
const REPLY_BYTES_MAX: usize = 512 << 10;

#[derive(Clone)]
enum Filter {
    Recorded,
    OnlyIn {
        named: Vec<ClusterNumber>,
        /// The other clusters that are not retired.
        others: Vec<ClusterNumber>,
    },
    Behind {
        with_lost: bool,
    },
    Blobs(BTreeSet<u64>),
}

pub(crate) async fn handle(
    call: Call,
    request: wire::ListReferencesRequest,
) -> Result<wire::ListReferencesReply, RpcError> {
    let context = &call.context;
    LoginSession::authenticate(&call).await?.require_admin(context, "list the files of stored content").await?;
    let (is_first, after) = (request.after.is_none(), request.after.unwrap_or_default());
    convert::check_number(after.number)?;
    let (filter, incomplete_because) = match request.selection {
        Some(Selection::Unreadable(true)) => (Filter::Recorded, verify_page(&call, after.clone()).await?),
        Some(Selection::Unreadable(false)) if is_first => {
            background::record_reported(context, context.require_leader()?).await?;
            // Read the reasons first: a check that ends in between has recorded its findings by then.
            let incomplete_because = status::incomplete_because(context).await?;
            if !call.read(|tables| Ok(loss::exists(tables)?)).await? {
                return Ok(wire::ListReferencesReply { incomplete_because, ..wire::ListReferencesReply::default() });
            }
            (Filter::Recorded, incomplete_because)
        }
        Some(Selection::Unreadable(false)) => (Filter::Recorded, Vec::new()),
        Some(Selection::OnlyIn(name)) => (only_in(&call, vec![name]).await?, Vec::new()),
        Some(Selection::OnlyAmong(clusters)) if clusters.names.len() <= CLUSTERS_MAX => {
            (only_in(&call, clusters.names).await?, Vec::new())
        }
        Some(Selection::Behind(with_lost)) => (Filter::Behind { with_lost }, Vec::new()),
        Some(Selection::Blobs(blobs)) if blobs.ids.len() <= BLOBS_MAX => {
            (Filter::Blobs(blobs.ids.into_iter().collect()), Vec::new())
        }
        Some(Selection::Blobs(_) | Selection::OnlyAmong(_)) | None => {
            return Err(Refusal::invalid(ErrorCode::Invalid, "the selection is unknown or too large").into());
        }
    };
    let now = context.now();
    let reply = call.scan(move |tables| Ok(list(tables, &filter, &after, now)?)).await?;
    Ok(wire::ListReferencesReply { incomplete_because, ..reply })
}

async fn only_in(call: &Call, names: Vec<String>) -> Result<Filter, RpcError> {
    let find = move |tables: &Connection| {
        let mut named = Vec::new();
        for name in &names {
            named.push(cluster::by_name(tables, name)?.ok_or_else(|| Refusal::no_cluster(name))?.number);
        }
        let active = condition::all(tables)?.into_iter().map(|one| one.number);
        let others = active.filter(|number| !named.contains(number)).collect();
        Ok(Filter::OnlyIn { named, others })
    };
    call.read(find).await
}

/// Asks the clusters about the blobs of the page, and records their answers. Returns why those may be incomplete.
async fn verify_page(call: &Call, after: Position) -> Result<Vec<String>, RpcError> {
    let (holders, _) = call.scan(move |tables| Ok(references::page(tables, &after)?)).await?;
    let blobs = holders.into_iter().flat_map(|holder| holder.blobs).collect();
    let verdicts = verify(&call.context, blobs, None).await?.require_answers()?;
    let reason = (verdicts.unknown > 0).then(|| "some files have only copies that are still being examined".to_owned());
    Ok(Vec::from_iter(reason))
}

impl Filter {
    fn selects(&self, tables: &Connection, blob: VersionId) -> rusqlite::Result<bool> {
        Ok(match self {
            Self::Recorded => loss::of_blob(tables, blob)?.is_some(),
            Self::OnlyIn { named, others } => StoredFile::find(tables, blob)?.is_some_and(|file| {
                file.locations.iter().any(|location| named.contains(&location.cluster))
                    && file.locations.iter().all(|location| location.damaged || !others.contains(&location.cluster))
            }),
            Self::Behind { with_lost } => {
                backlog::find(tables, blob)?.is_some_and(|task| task.need.lacks_copy())
                    || (*with_lost && loss::of_blob(tables, blob)?.is_some_and(Cause::is_loss))
            }
            Self::Blobs(ids) => ids.contains(&blob.get()),
        })
    }
}

fn list(
    tables: &Connection,
    filter: &Filter,
    after: &Position,
    now: ClusterTime,
) -> rusqlite::Result<wire::ListReferencesReply> {
    let ((holders, mut next), mut found, mut bytes) = (references::page(tables, after)?, Vec::new(), 0);
    for holder in holders {
        let Some(reference) = describe(tables, filter, &holder, now)? else { continue };
        bytes += prost::Message::encoded_len(&reference);
        found.push(reference);
        if bytes >= REPLY_BYTES_MAX {
            next = Some(holder.position);
            break;
        }
    }
    Ok(wire::ListReferencesReply { references: found, next, incomplete_because: Vec::new() })
}

/// Returns `None` if `holder` refers to no selected blob.
fn describe(
    tables: &Connection,
    filter: &Filter,
    holder: &Holder,
    now: ClusterTime,
) -> rusqlite::Result<Option<wire::Reference>> {
    let mut selected = Vec::new();
    for blob in holder.blobs.iter().copied() {
        if filter.selects(tables, blob)?
            && let Some(row) = version::by_id(tables, blob)?
        {
            selected.push((loss::of_blob(tables, blob)?, blob, row.cluster, row.size_bytes));
        }
    }
    let Some(&(cause, _, stored_in, _)) = selected.iter().min_by_key(|(cause, ..)| (cause.is_none(), *cause)) else {
        return Ok(None);
    };
    let Some(name) = references::name_of(tables, &holder.id, now)? else { return Ok(None) };
    let row = version::by_id(tables, VersionId::new(holder.id.version))?;
    let is_locked = |row: &version::Version| attributes::check_unlocked("", &row.attributes(), now, false).is_err();
    Ok(Some(wire::Reference {
        holder: Some(holder.id.clone()),
        kind: name.kind.into(),
        path: name.path,
        size: row.as_ref().map_or_else(|| selected.iter().map(|(.., size)| size).sum(), |row| row.size_bytes),
        blobs: selected.iter().map(|(_, blob, ..)| blob.get()).collect(),
        cause: Cause::to_wire(cause).into(),
        cluster: cluster::by_number(tables, stored_in)?.map(|cluster| cluster.name).unwrap_or_default(),
        locked: row.as_ref().is_some_and(is_locked),
        tier: tier_table::named_policy(tables, name.bucket)?.map(|policy| policy.tier).unwrap_or_default(),
    }))
}

#[cfg(test)]
pub(in crate::losses) fn list_recorded(tables: &Connection, now: ClusterTime) -> Vec<wire::Reference> {
    let (mut next, mut all) = (Some(Position::default()), Vec::new());
    while let Some(after) = next {
        let page = list(tables, &Filter::Recorded, &after, now).unwrap();
        all.extend(page.references);
        next = page.next;
    }
    all
}
