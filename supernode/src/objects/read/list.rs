//! Lists the keys of a bucket, their versions, and unfinished multipart uploads.

use common::ids::VersionId;
use common::path::RemotePath;
use proto::error::ErrorCode;
use proto::objects::v1::{ListMultipartUploadsRequest, ListObjectsRequest};
use proto::objects::{NULL_VERSION, PAGE_ITEMS_MAX, key_of_path, path_of_key};
use proto::rights::Rights;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;

use super::Object;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::core::tense::{Series, Tense};
use crate::model::access::past::PastRights;
use crate::model::access::{by_key, rules};
use crate::model::buckets::bucket::Bucket;
use crate::model::delegations::queries::{Extent, check_read};
use crate::model::error::ApplyError;
use crate::model::names::history::Record;
use crate::model::names::keys::Keys;
use crate::model::names::slot::Slot;
use crate::model::names::{history, imported, real_key, tree, version_id};
use crate::model::versions::multipart::{self, Multipart};
use crate::model::versions::version;
use crate::objects::core::key_pager::{KeyPager, KeyRanges};

/// Which versions a listing shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Current,
    All,
    /// All versions of the keys that have a history.
    KeysWithHistory,
}

pub(crate) fn objects(
    tables: &Connection,
    caller: Caller,
    request: &ListObjectsRequest,
) -> Result<(Vec<Object>, KeyPager), ApplyError> {
    let ListObjectsRequest { delimiter, after_key, limit, .. } = request;
    let caller = caller.with_public(caller.public && !request.versions);
    let past = if request.versions { PastRights::of(tables, caller)? } else { PastRights::UNLIMITED };
    let admitted = if past.is_limited() { caller.in_tense(Tense::Ever) } else { caller };
    let ((bucket, ranges), prefix) = match request.path.is_empty() {
        true => (visible_keys(tables, admitted, &request.bucket, Rights::LIST)?, request.prefix.as_str()),
        false => (keys_at_path(tables, admitted, &request.path)?, ""),
    };
    check_read(tables, caller, &listed_path(request)?, Extent::Tree)?;
    let resume = if request.versions { resumed_version(tables, &bucket, request)? } else { None };
    let mut pager = KeyPager::new(ranges, prefix, delimiter, PAGE_ITEMS_MAX.min(*limit), after_key, resume.is_some());
    let scope = if request.versions && bucket.view.is_live() { Scope::All } else { Scope::Current };
    Ok((page(tables, &bucket, scope, past, &mut pager, resume.map(|id| (after_key.as_str(), id)))?, pager))
}

/// The number of the version at which the previous page ended. That version may have been deleted since.
fn resumed_version(
    tables: &Connection,
    bucket: &Bucket,
    request: &ListObjectsRequest,
) -> rusqlite::Result<Option<u64>> {
    let ListObjectsRequest { after_key, after_version, after_version_id, .. } = request;
    if after_version_id.is_empty() {
        return Ok(*after_version);
    }
    let slot = Slot::of_key(tables, bucket, after_key)?;
    let number = version_id::resolve(tables, bucket, &slot, *after_version, after_version_id)?;
    if !bucket.view.is_live() || history::select(tables, bucket.id, &slot, number)?.is_some() {
        return Ok(number);
    }
    let id = if number == Some(NULL_VERSION) { "" } else { after_version_id };
    Ok(imported::last_known(tables, bucket.id, after_key, id)?.map(VersionId::get).or(number))
}

/// A path that contains all keys of the listing.
fn listed_path(request: &ListObjectsRequest) -> Result<RemotePath, Refusal> {
    if !request.path.is_empty() {
        return request.path.parse().map_err(|error| Refusal::invalid(ErrorCode::Path, error));
    }
    let directory = by_key::key_path(&request.bucket, &request.prefix).ok().and_then(|path| path.parent());
    directory.map_or_else(|| by_key::bucket_path(&request.bucket), Ok)
}

fn visible_keys(
    tables: &Connection,
    caller: Caller,
    bucket: &str,
    right: Rights,
) -> Result<(Bucket, KeyRanges), ApplyError> {
    let permit = by_key::authorize_in_bucket(tables, caller, bucket, right)?;
    let visible = rules::visible(tables, caller, &by_key::bucket_path(bucket)?, right)?;
    Ok((permit.bucket, KeyRanges::from_visible(&visible)))
}

fn keys_at_path(tables: &Connection, caller: Caller, path: &str) -> Result<(Bucket, KeyRanges), ApplyError> {
    let path: RemotePath = path.parse().map_err(|error| Refusal::invalid(ErrorCode::Path, error))?;
    let bucket = rules::authorize(tables, caller, &path, Rights::LIST)?.bucket;
    let key = match Slot::of_path_in(tables, bucket.view, &path, tree::lookup(tables, &bucket, &path)?)? {
        Some(slot) if slot.current.is_none() && history::newest(tables, bucket.id, &slot.key)?.is_none() => {
            real_key::of_former_alias(tables, caller, &path, Rights::LIST)?.unwrap_or(slot.key)
        }
        Some(slot) => slot.key,
        None => key_of_path(&path),
    };
    Ok((bucket, KeyRanges::only(&key)))
}

/// Fills one page. `resume` is the key and the version at which the previous page ended.
pub(crate) fn page(
    tables: &Connection,
    bucket: &Bucket,
    scope: Scope,
    past: PastRights,
    pager: &mut KeyPager,
    resume: Option<(&str, u64)>,
) -> rusqlite::Result<Vec<Object>> {
    let (mut keys, mut objects) = (Keys::new(tables, bucket), Vec::new());
    while let Some(mut from) = pager.position() {
        let earlier = if scope == Scope::Current { None } else { history::first_key(tables, bucket.id, &from)? };
        if scope == Scope::KeysWithHistory {
            let Some(key) = &earlier else { break };
            from.clone_from(key);
        }
        let file = keys.seek(&from)?;
        let Some(key) = file.map(|file| &file.key).into_iter().chain(&earlier).min().cloned() else { break };
        let shown = ShownVersions { tables, bucket, past, key: &key };
        let mut file = file.filter(|file| file.key == key);
        if past.is_limited() {
            file = if shown.includes(Tense::Present)? { file } else { None };
            if file.is_none() && shown.before(NUMBER_MAX)?.is_none() {
                pager.skip(&key);
                continue;
            }
        }
        if !pager.visit(&key) {
            continue;
        }
        let current = file.map(|file| file.version);
        let after = resume.filter(|(last, _)| *last == key).map(|(_, id)| id);
        let Remaining { with_current, mut sequence, id_max } = Remaining::find(tables, bucket, &key, current, after)?;
        if let Some(file) = file.filter(|_| with_current)
            && pager.admit(&key, Some(file.version.get()))
        {
            let path = format!("/{}/{}", bucket.name, file.path);
            objects.push(Object::current(tables, bucket, key.clone(), path, file.version)?);
        }
        while earlier.as_ref() == Some(&key)
            && let Some(row) = shown.before(sequence)?
        {
            let is_newest = current.is_none() && sequence == NUMBER_MAX;
            sequence = row.sequence;
            if row.version.get() > id_max && imported::by_version(tables, row.version)?.is_none() {
                continue;
            }
            if !pager.admit(&key, Some(row.version.get())) {
                break;
            }
            objects.push(Object::from_history(tables, bucket, row, is_newest)?);
        }
    }
    Ok(objects)
}

/// The versions of a key that the caller may list.
struct ShownVersions<'a> {
    tables: &'a Connection,
    bucket: &'a Bucket,
    past: PastRights,
    key: &'a str,
}

impl ShownVersions<'_> {
    fn includes(&self, tense: Tense) -> rusqlite::Result<bool> {
        if !self.past.is_limited() {
            return Ok(true);
        }
        let Ok(path) = path_of_key(&self.bucket.name, self.key) else { return Ok(false) };
        self.past.allows(self.tables, &path, tense, Rights::LIST)
    }

    /// Like [`history::before`].
    fn before(&self, mut sequence: u64) -> rusqlite::Result<Option<Record>> {
        while let Some(row) = history::before(self.tables, self.bucket.id, self.key, sequence)? {
            if self.includes(Tense::At(Series::History.at(row.sequence)))? {
                return Ok(Some(row));
            }
            sequence = row.sequence;
        }
        Ok(None)
    }
}

/// The versions of a key that earlier pages have not listed.
struct Remaining {
    with_current: bool,
    /// A history row remains to be listed if its sequence number is below `sequence`, and it is imported or its id is
    /// at most `id_max`.
    sequence: u64,
    id_max: u64,
}

impl Remaining {
    fn find(
        tables: &Connection,
        bucket: &Bucket,
        key: &str,
        current: Option<VersionId>,
        after: Option<u64>,
    ) -> rusqlite::Result<Self> {
        let all = Self { with_current: true, sequence: NUMBER_MAX, id_max: u64::MAX };
        let Some(after) = after else { return Ok(all) };
        if let Some(id) = current
            && (id.get() == after || (after == NULL_VERSION && !version::referenced(tables, id)?.is_versioned()))
        {
            return Ok(Self { with_current: false, ..all });
        }
        if let Some(row) = history::find(tables, bucket.id, key, after)? {
            return Ok(Self { with_current: false, sequence: row.sequence, ..all });
        }
        // The version has been deleted, as happens when a client deletes the versions on each page it lists.
        let last_sequence = |id| -> rusqlite::Result<Option<u64>> {
            let row = imported::by_version(tables, id)?.filter(|row| row.bucket == bucket.id && row.key == key);
            Ok(row.map(|row| row.sequence))
        };
        let current = current.map(|id| bucket.view.version(tables, id)).transpose()?;
        let Some(sequence) = last_sequence(VersionId::new(after.min(NUMBER_MAX)))? else {
            // Except in imports, ids are nearly in the order of publication, so continue with lower ids.
            let with_current = current.is_some_and(|row| row.id.get() < after || row.origin().is_some());
            return Ok(Self { with_current, id_max: after, ..all });
        };
        let with_current = match current {
            Some(row) if row.origin().is_some() => last_sequence(row.id)?.is_some_and(|it| it < sequence),
            other => other.is_some_and(|row| row.id.get() < after),
        };
        Ok(Self { with_current, sequence, ..all })
    }
}

pub(crate) fn multipart_uploads(
    tables: &Connection,
    caller: Caller,
    request: &ListMultipartUploadsRequest,
) -> Result<(Vec<Multipart>, KeyPager), ApplyError> {
    let ListMultipartUploadsRequest { bucket, prefix, delimiter, after_key, after_id, limit } = request;
    let (bucket, listable) = visible_keys(tables, caller, bucket, Rights::LIST)?;
    let limit = PAGE_ITEMS_MAX.min(*limit);
    let mut pager = KeyPager::new(listable, prefix, delimiter, limit, after_key, after_id.is_some());
    let mut uploads = Vec::new();
    while let Some(from) = pager.position().filter(|_| bucket.view.is_live())
        && let Some(Multipart { key, .. }) = multipart::next(tables, bucket.id, &from, 0)?
    {
        let mut after = after_id.filter(|_| key == *after_key).unwrap_or(0);
        let is_listed = pager.visit(&key);
        while is_listed
            && let Some(upload) = multipart::next(tables, bucket.id, &key, after)?.filter(|upload| upload.key == key)
            && pager.admit(&key, Some(upload.id.get()))
        {
            after = upload.id.get();
            uploads.push(upload);
        }
    }
    Ok((uploads, pager))
}
