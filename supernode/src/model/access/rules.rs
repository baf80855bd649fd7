//! Reads the ownership, memberships, grants and access key that apply to a path, for [`permission`] to decide on.
//!
//! Nothing is cached, so a revocation affects the next request. Requests of owners and administrators read no grants.

use common::path::RemotePath;
use consensus::level_of_tables;
use proto::objects::is_name;
use proto::rights::Rights;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::core::permission::{Action, Caller, Rules, check};
use crate::core::refusal::Refusal;
use crate::core::visible::Visible;
use crate::model::access::{access_key, entry_grant, grant, group, public};
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::error::ApplyError;
use crate::model::names::tree::{self, PathLookup};
use crate::model::upgrade::old_levels;

/// The most grants that one filtered listing may depend on (P10).
pub(crate) const LISTING_GRANTS_MAX: usize = 50_000;

/// The rights that anyone can have in a snapshot.
const SNAPSHOT_RIGHTS: Rights = Rights::LIST.union(Rights::READ);

/// The result of a successful permission check at a path.
#[derive(Clone, Debug)]
pub(crate) struct Permit {
    pub(crate) bucket: Bucket,
    /// All rights that the caller has at the path.
    pub(crate) rights: Rights,
    /// Whether the caller may see the entry at the path.
    pub(crate) sees_entry: bool,
    /// Whether the access depends on a grant, a membership or an access key.
    pub(crate) delegated: bool,
    /// Whether the access depends on a grant to everyone, which covers only current versions, without their tags.
    pub(crate) is_public: bool,
}

impl Permit {
    /// Refuses a snapshot, for changes that need only the right to read.
    pub(crate) fn require_live(self, path: &RemotePath) -> Result<Self, Refusal> {
        if self.bucket.view.is_live() { Ok(self) } else { Err(Refusal::read_only(path)) }
    }
}

/// Checks that the bucket of `path` exists, and that `caller` has all of the rights `needs` at the path.
pub(crate) fn authorize(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    needs: Rights,
) -> Result<Permit, ApplyError> {
    let (bucket, rules) = rules(tables, caller, path)?;
    if bucket.as_ref().is_some_and(|it| !it.view.is_live())
        && !SNAPSHOT_RIGHTS.contains(needs)
        && rules.may_see_entry(caller)
    {
        return Err(Refusal::read_only(path).into());
    }
    if let Err(refusal) = check(caller, Action::Path { path, rules, needs }) {
        // A refused change must not claim that a public path does not exist.
        if refusal.denied_path().is_some()
            && !Rights::PUBLIC.contains(needs)
            && self::rules(tables, caller.with_public(true), path)?.1.may_see_entry(caller)
        {
            return Err(Refusal::needs_rights(path.as_str(), needs.without(rules.rights(caller))).into());
        }
        return Err(refusal.into());
    }
    let bucket = bucket.ok_or_else(|| Refusal::no_path(path))?;
    Ok(Permit {
        rights: rules.rights(caller),
        sees_entry: rules.may_see_entry(caller),
        delegated: !caller.controls(bucket.owner),
        is_public: !rules.own_rights(caller).contains(needs),
        bucket,
    })
}

/// The effective rights of `caller` at `path`.
pub(crate) fn rights(tables: &Connection, caller: Caller, path: &RemotePath) -> rusqlite::Result<Rights> {
    Ok(rules(tables, caller, path)?.1.rights(caller))
}

/// The bucket of `path`, and the rules for `caller` at the path. A snapshot has the rules of its whole bucket (P9).
pub(crate) fn rules(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
) -> rusqlite::Result<(Option<Bucket>, Rules)> {
    let bucket = bucket::resolve(tables, path)?;
    if let Some(snapshot) = bucket.as_ref().filter(|bucket| !bucket.view.is_live()) {
        let live = RemotePath::root()
            .join(bucket::split_snapshot(&snapshot.name).unwrap_or_default().0)
            .map_err(unreadable)?;
        let of_live = rules(tables, caller.with_public(false), &live)?.1;
        return Ok((bucket, Rules { key_allows: of_live.key_allows.intersection(SNAPSHOT_RIGHTS), ..of_live }));
    }
    let owner = bucket.as_ref().map(|bucket| bucket.owner);
    let (mut granted, mut of_everyone) = (Rights::NONE, Rights::NONE);
    if !caller.admin && owner != Some(caller.id) && level_of_tables(tables)? >= old_levels::SHARING {
        if !caller.is_anonymous() {
            let mut grants = grant::applicable_to(tables, caller.id, path)?;
            if let Some(of_key) = bucket.as_ref().map_or(Ok(None), |bucket| path_of_own_key(tables, bucket, path))? {
                grants.extend(grant::applicable_to(tables, caller.id, &of_key)?);
            }
            granted = grants.iter().map(|grant| grant.rights).fold(granted, Rights::union);
            if let Some(bucket) = &bucket {
                if group::has_member(tables, bucket.owner, caller.id)? {
                    granted = granted.union(Rights::OF_MEMBERS);
                }
                let of_entries = entry_grant::applicable_to(tables, caller, bucket, path)?;
                granted = of_entries.iter().map(|grant| grant.rights).fold(granted, Rights::union);
            }
        }
        if let Some(bucket) = bucket.as_ref().filter(|_| caller.public && !granted.contains(Rights::PUBLIC)) {
            of_everyone = public_rights(tables, bucket, path)?;
        }
    }
    let (scope, key_rights) = key_scope(tables, caller)?;
    let key_allows = if scope.contains(path) { key_rights } else { Rights::NONE };
    Ok((bucket, Rules { owner, granted, public: of_everyone, key_allows }))
}

/// The former path of a file that has an alias because a directory has taken its name. The grants at that path still
/// cover the file, as they do in S3.
fn path_of_own_key(tables: &Connection, bucket: &Bucket, path: &RemotePath) -> rusqlite::Result<Option<RemotePath>> {
    let name = path.name().unwrap_or_default();
    if !name.contains('~') || level_of_tables(tables)? < old_levels::SAFEGUARDS {
        return Ok(None);
    }
    let PathLookup::File { directory, .. } = tree::lookup(tables, bucket, path)? else { return Ok(None) };
    let own_name = bucket.view.key_of_alias(tables, directory, name)?.filter(|rest| is_name(rest));
    Ok(own_name.and_then(|name| path.parent()?.join(&name).ok()))
}

/// A grant to everyone names a directory, as does `docs/*` in a policy. It does not cover a file of that name.
fn public_rights(tables: &Connection, bucket: &Bucket, path: &RemotePath) -> rusqlite::Result<Rights> {
    let mut rights = Rights::NONE;
    for grant in public::in_force(tables, public::applicable_at(tables, path)?)? {
        if grant.path() != path.as_str() || !is_file(tables, bucket, path)? {
            rights = rights.union(grant.rights);
        }
    }
    Ok(rights)
}

/// The path and the rights to which the caller's access key is limited.
pub(crate) fn key_scope(tables: &Connection, caller: Caller) -> rusqlite::Result<(RemotePath, Rights)> {
    let Some(id) = caller.key else {
        return Ok((RemotePath::root(), Rights::ALL));
    };
    access_key::by_id(tables, id)?.map_or(Ok((RemotePath::root(), Rights::NONE)), |key| Ok((key.scope()?, key.rights)))
}

/// The parts of the tree at `path` in which `caller` has one of the rights `wanted`.
/// Errors: the result depends on more than [`LISTING_GRANTS_MAX`] grants.
pub(crate) fn visible(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    wanted: Rights,
) -> Result<Visible, ApplyError> {
    let found = subtrees(tables, caller, path, wanted, LISTING_GRANTS_MAX + 1)?;
    check_listing_size(path, found.len())?;
    let base = grant::prefix_of(path);
    Ok(found.iter().filter_map(|prefix| prefix.strip_prefix(&base)).map(str::to_owned).collect())
}

pub(crate) fn check_listing_size(path: &RemotePath, grants: usize) -> Result<(), Refusal> {
    if grants <= LISTING_GRANTS_MAX {
        return Ok(());
    }
    let message = format!("you hold more than {LISTING_GRANTS_MAX} grants below {path}");
    Err(Refusal::access_limit(message).hint("name a single bucket"))
}

/// Whether `caller` has one of the rights `wanted` anywhere at or below `path`.
pub(crate) fn has_any_below(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    wanted: Rights,
) -> rusqlite::Result<bool> {
    Ok(!subtrees(tables, caller, path, wanted, 1)?.is_empty())
}

/// The prefixes at or below `path` at which `caller` has one of the rights `wanted`. Reads at most `limit` grants.
fn subtrees(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    wanted: Rights,
    limit: usize,
) -> rusqlite::Result<Vec<String>> {
    if path.bucket().and_then(bucket::split_snapshot).is_some()
        && let (Some(bucket), rules) = rules(tables, caller, path)?
        && !bucket.view.is_live()
    {
        let is_granted = !rules.rights(caller).intersection(wanted).is_empty();
        return Ok(Vec::from_iter(is_granted.then(|| grant::prefix_of(path))));
    }
    let (scope, key_rights) = key_scope(tables, caller)?;
    let wanted = wanted.intersection(key_rights);
    // The public buckets of others do not appear in `/`.
    let caller = caller.with_public(caller.public && !path.is_root());
    let path = if path.contains(&scope) { &scope } else { path };
    if wanted.is_empty() || !scope.contains(path) {
        return Ok(Vec::new());
    }
    let prefix = grant::prefix_of(path);
    if !rights(tables, caller, path)?.intersection(wanted).is_empty() {
        return Ok(vec![prefix]);
    }
    let mut found = Vec::new();
    if path.is_root() {
        found.extend(bucket::of_owner(tables, caller.id)?.iter().map(|bucket| format!("/{}/", bucket.name)));
    }
    if level_of_tables(tables)? >= old_levels::SHARING {
        if path.is_root() && !wanted.intersection(Rights::OF_MEMBERS).is_empty() {
            found.extend(group::bucket_names(tables, caller.id, limit)?.iter().map(|name| format!("/{name}/")));
        }
        found.extend(
            grant::held_below(tables, caller.id, &prefix, wanted, limit)?.into_iter().map(|grant| grant.prefix),
        );
        let of_entries = entry_grant::held_below(tables, caller, &prefix, wanted, limit)?;
        found.extend(of_entries.into_iter().map(|grant| grant.prefix));
    }
    if caller.public && level_of_tables(tables)? >= old_levels::PUBLIC_READ {
        found.extend(public_subtrees(tables, path, wanted, limit)?);
    }
    Ok(found)
}

/// Up to `limit` prefixes strictly below `path` at which everyone has one of the rights `wanted`.
fn public_subtrees(
    tables: &Connection,
    path: &RemotePath,
    wanted: Rights,
    limit: usize,
) -> rusqlite::Result<Vec<String>> {
    let (prefix, mut found) = (grant::prefix_of(path), Vec::new());
    let Some(bucket) = bucket::by_name(tables, path.bucket().unwrap_or_default())? else { return Ok(found) };
    let mut after = prefix.clone();
    while found.len() < limit {
        // None of these grants comes from the ACL, so the bucket suspends either all of them or none.
        let page = public::below(tables, &prefix, wanted, (&after, public::EVERYONE), limit - found.len())?;
        let page = public::in_force(tables, page)?;
        let Some(last) = page.last() else { break };
        after.clone_from(&last.prefix);
        for grant in page {
            if !is_file(tables, &bucket, &grant.path().parse().map_err(unreadable)?)? {
                found.push(grant.prefix);
            }
        }
    }
    Ok(found)
}

fn is_file(tables: &Connection, bucket: &Bucket, path: &RemotePath) -> rusqlite::Result<bool> {
    Ok(matches!(tree::lookup(tables, bucket, path)?, PathLookup::File { .. }))
}

/// Returns the buckets that are at least partly visible, in order of name, or `None` if all buckets are visible.
/// `visible` must be relative to `/`.
pub(crate) fn buckets_in(tables: &Connection, visible: &Visible) -> rusqlite::Result<Option<Vec<Bucket>>> {
    let find = |mut names: Vec<&str>| {
        names.sort_unstable();
        names.into_iter().filter_map(|name| bucket::by_name(tables, name).transpose()).collect()
    };
    visible.names_in("").map(find).transpose()
}
