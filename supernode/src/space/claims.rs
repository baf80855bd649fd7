//! Finds the writers of the uploads that the clusters report, and the trash that each of them may purge.
//!
//! Invariant (P6): only a person's write has a claim. A fold counts as a write of whoever made the file's last patch.
//! Copies to other clusters, moves and repair have none.

use std::collections::BTreeMap;

use common::ids::UploadId;
use common::lifecycle::Session;
use common::path::RemotePath;
use common::time::ClusterTime;
use rusqlite::Connection;

use crate::context::memory::upload_reports::UploadReport;
use crate::core::pressure::Writers;
use crate::core::room::Redundancy;
use crate::model::access::user::{self, Opener};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::clusters::policy;
use crate::model::patches::{chain, fold, member};
use crate::model::trash::purger::Scope;
use crate::model::uploads::session;
use crate::model::versions::version;

/// The login that writes an upload, and the path of its file.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) opener: Opener,
    pub(crate) path: String,
    /// `None` while the write continues.
    pub(crate) ended: Option<ClusterTime>,
}

#[derive(Clone, Debug)]
pub(crate) struct Reported {
    pub(crate) upload: UploadId,
    pub(crate) report: UploadReport,
    /// Used if the upload's session has no row.
    pub(crate) origin: Option<Origin>,
}

/// The sum of the reports on writers who may purge the same trash.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) bucket: Bucket,
    pub(crate) scope: Scope,
    pub(crate) redundancy: Redundancy,
    pub(crate) report: UploadReport,
    /// When the last of the writes ended. `None` while one continues.
    pub(crate) ended: Option<ClusterTime>,
}

pub(crate) fn writers(bucket: &Bucket, scope: &Scope) -> Writers {
    Writers { bucket: bucket.id, scope: scope.path().map(str::to_owned) }
}

pub(crate) fn find(tables: &Connection, uploads: Vec<Reported>) -> rusqlite::Result<Vec<Claim>> {
    let mut claims: BTreeMap<Writers, Claim> = BTreeMap::new();
    for Reported { upload, report, origin } in uploads {
        let Some(origin) = find_origin(tables, upload)?.or(origin) else { continue };
        let Some((bucket, scope)) = find_scope(tables, &origin)? else { continue };
        let ended = origin.ended;
        if let Some(claim) = claims.get_mut(&writers(&bucket, &scope)) {
            claim.report.stored_bytes = claim.report.stored_bytes.saturating_add(report.stored_bytes);
            claim.report.is_refused |= report.is_refused;
            claim.ended = claim.ended.zip(ended).map(|(one, other)| one.max(other));
        } else {
            let redundancy = policy::redundancy(tables, &bucket)?;
            claims.insert(writers(&bucket, &scope), Claim { bucket, scope, redundancy, report, ended });
        }
    }
    Ok(claims.into_values().collect())
}

fn find_origin(tables: &Connection, upload: UploadId) -> rusqlite::Result<Option<Origin>> {
    if let Some(session) = session::by_id(tables, upload)?.filter(|session| !session.is_move()) {
        let ended = (session.state != Session::Open).then_some(session.ended);
        return Ok(Some(Origin { opener: session.opener(), path: session.path, ended }));
    }
    let Some(folded) = fold::position_of_blob(tables, upload.version())? else { return Ok(None) };
    let chain = chain::referenced(tables, folded.chain)?;
    let Some(last) = member::at(tables, chain.position())? else { return Ok(None) };
    let opener = version::by_id(tables, last.version)?
        .map(|row| Opener { user: row.user, login: row.metadata.0.patch_login_id });
    Ok(opener.map(|opener| Origin { opener, path: chain.path, ended: None }))
}

fn find_scope(tables: &Connection, origin: &Origin) -> rusqlite::Result<Option<(Bucket, Scope)>> {
    let Ok(path) = origin.path.parse::<RemotePath>() else { return Ok(None) };
    let writer = user::by_id(tables, origin.opener.user)?.filter(|user| user.enabled);
    let Some((bucket, writer)) = bucket::resolve(tables, &path)?.zip(writer) else { return Ok(None) };
    let scope = Scope::of_writer(tables, writer.caller(tables, origin.opener.login)?, &bucket, &path)?;
    Ok(Some((bucket, scope)))
}
