//! Files and directories with their inodes, as visible to `Stat` and `List`.

use common::ids::DirectoryId;
use common::path::RemotePath;
use common::time::ClusterTime;
use proto::error::ErrorCode;
use proto::mounts::v1 as wire;
use proto::mounts::v1::{Inode, LockMode, Node, Place};
use proto::rights::Rights;
use raft_server::row::unreadable;
use rusqlite::Connection;

use crate::context::convert;
use crate::core::node::NameIn;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::files::read::list::{Listing, flat, named};
use crate::model::access::rules;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::buckets::restrictions;
use crate::model::delegations::queries::{Extent, check_read_by_mount};
use crate::model::error::ApplyError;
use crate::model::fields::parse_path;
use crate::model::mounts::path_lock::{self, Claim};
use crate::model::mounts::place::{self, Directory};
use crate::model::mounts::{follow, lease, lock, read_lock};
use crate::model::names::change_time::OTHER_MOUNT;
use crate::model::names::entry::{self, Entry};
use crate::model::names::file_name::{self, LinkCounter};
use crate::model::names::inode::{self, ShownInode};
use crate::model::names::tree::{self, PathLookup};
use crate::model::names::walk::Budget;
use crate::model::schema::ROOT;
use crate::model::snapshots::snapshot::View;
use crate::model::versions::locate::Reading;
use crate::model::versions::resolve::{Resolved, locate};

/// The patches that a lookup returns. Many programs open a file only to write it, or to read its end.
const FIRST_WINDOW_BYTES: u32 = 16 << 10;

/// A page ends once this many hard links have been counted for it (P10).
const PAGE_LINKS_MAX: usize = 50_000;

/// The most names that one request may ask for.
const NAMES_MAX: usize = 1000;

/// `parent` is the directory that holds `entry`. If `name` is empty, it is the entry itself. `viewer` is the mount that
/// asks.
fn node(
    tables: &Connection,
    caller: Caller,
    (mut view, parent, name): (View, DirectoryId, &str),
    entry: Entry,
    viewer: u64,
) -> rusqlite::Result<Node> {
    let ShownInode { inode, stable_number } = match &entry.file {
        Some(file) => inode::show_file(view, file, entry.modified_wall_millis, viewer),
        None => {
            let path: RemotePath = entry.path.parse().map_err(unreadable)?;
            let mut id = if name.is_empty() { Some(parent) } else { view.child(tables, parent, name)? };
            // `/` does not list snapshots, but they can be looked up there.
            if id.is_none()
                && let Some(snapshot) = bucket::resolve(tables, &path)?
            {
                (view, id) = (snapshot.view, Some(snapshot.directory));
            }
            let id = id.ok_or_else(|| unreadable("a directory has no row"))?;
            let mut shown = inode::show_directory(tables, view, id, viewer)?;
            // The times of a directory that only leads to a visible one would reveal hidden changes (P9).
            let is_open = path.is_root() || rules::rules(tables, caller, &path)?.1.may_see_entry(caller);
            if !is_open {
                let created = proto::mounts::nanos(entry.modified_wall_millis);
                shown.inode = Inode { changed_nanos: created, modified_nanos: created, ..shown.inode };
            }
            shown
        }
    };
    let entry = proto::names::v1::Entry { clusters: Vec::new(), ..convert::entry(entry) };
    Ok(Node { entry: Some(entry), inode: Some(inode), stable_number, ..Default::default() })
}

/// Adds the hard links of the entry at `place` to its node. Without `counter`, each name appears as a separate file.
fn add_links(
    tables: &Connection,
    node: &mut Node,
    place: NameIn<'_>,
    counter: Option<&mut LinkCounter>,
) -> rusqlite::Result<()> {
    let inode = node.inode.get_or_insert_default();
    // A file in a snapshot has another number than the live file of its name.
    let Some(name) = file_name::at(tables, place)?.filter(|name| name.number == inode.number) else { return Ok(()) };
    let Some(counter) = counter else {
        inode.number = name.own_number;
        return Ok(());
    };
    let count = counter.count(tables, &name)?;
    inode.changed_nanos = inode.changed_nanos.max(count.changed_nanos);
    node.other_names = count.names.saturating_sub(1);
    Ok(())
}

/// The place that `request` asks for. Returns `None` for a path that does not exist or is hidden.
fn find_place(tables: &Connection, caller: Caller, request: &wire::LookupRequest) -> Result<Option<Place>, ApplyError> {
    let place = match request.in_place && !request.path.is_empty() {
        true => {
            let path = parse_path(&request.path)?;
            check_read_by_mount(tables, caller, request.mount_id, &path, Extent::Lookup)?;
            place_of_path(tables, caller, &path)?
        }
        false => Some(place::require(request.place.as_ref())?.clone()),
    };
    match place {
        Some(last) if request.in_place && request.number != 0 => {
            Ok(follow::find_moved(tables, caller, &last, request.number)?.or(Some(last)))
        }
        place => Ok(place),
    }
}

fn place_of_path(tables: &Connection, caller: Caller, path: &RemotePath) -> rusqlite::Result<Option<Place>> {
    let name = path.name().unwrap_or_default().to_owned();
    let Some(parent) = path.parent().filter(|parent| !parent.is_root()) else {
        return Ok(Some(Place { directory: proto::mounts::ROOT_NUMBER, name }));
    };
    if rules::has_any_below(tables, caller, &parent, Rights::ALL)?
        && let Some(bucket) = bucket::resolve(tables, &parent)?
        && let PathLookup::Directory(id) = tree::lookup(tables, &bucket, &parent)?
    {
        return Ok(Some(Place { directory: inode::of_directory_in(tables, bucket.view, id)?.number, name }));
    }
    Ok(None)
}

/// Returns the reply without its `content`, and the content if it was asked for.
pub(crate) fn lookup(
    tables: &Connection,
    caller: Caller,
    request: &wire::LookupRequest,
    now: ClusterTime,
) -> Result<(wire::LookupReply, Option<Resolved>), ApplyError> {
    let Some(place) = find_place(tables, caller, request)? else { return Ok((wire::LookupReply::default(), None)) };
    let directory = Directory::find(tables, caller, place.directory)?;
    let path = directory.join(&place.name)?;
    check_read_by_mount(tables, caller, request.mount_id, &path, Extent::Lookup)?;
    let find = |bucket: &Bucket| match directory.path.is_root() {
        true => Ok(PathLookup::Directory(bucket.directory)),
        false => directory.lookup(tables, &place.name),
    };
    let entry = match entry::stat_with(tables, caller, &path, find) {
        Err(ApplyError::Refused(_)) => return Ok((wire::LookupReply::default(), None)),
        entry => entry?,
    };
    let to_read = request.with_content.then(|| entry.clone());
    let mut node = node(tables, caller, (directory.view, directory.id, &place.name), entry, request.mount_id)?;
    let number = node.inode.unwrap_or_default().number;
    if request.in_place && ![0, number].contains(&request.number) {
        return Ok((wire::LookupReply::default(), None));
    }
    let name = NameIn { directory: directory.id, name: &place.name };
    add_links(tables, &mut node, name, request.in_place.then_some(&mut LinkCounter::for_mount(request.mount_id)))?;
    let content = to_read.map_or(Ok(None), |entry| first_content(tables, caller, &path, &entry, request.in_place))?;
    let mut lock = LockMode::None;
    if request.locks_except_mount != 0 && directory.view.is_live() {
        for path in file_name::other_paths(tables, name)?.iter().chain([&path]) {
            check_read_by_mount(tables, caller, request.mount_id, path, Extent::Locks)?;
            lock = lock.max(strongest_lock(tables, path, number, request, now)?);
        }
    }
    let place = Some(place).filter(|_| request.number != 0 || !request.path.is_empty());
    Ok((wire::LookupReply { node: Some(node), lock: lock.into(), place, ..Default::default() }, content))
}

/// The start of the content of `entry`. Returns `None` for a directory, or if the caller must wait for a fold.
fn first_content(
    tables: &Connection,
    caller: Caller,
    path: &RemotePath,
    entry: &Entry,
    in_place: bool,
) -> Result<Option<Resolved>, ApplyError> {
    let Some(file) = &entry.file else { return Ok(None) };
    let permit = rules::authorize(tables, caller, path, Rights::READ)?;
    let row = permit.bucket.view.version(tables, file.version)?;
    let patch_bytes_max = if in_place { FIRST_WINDOW_BYTES } else { 0 };
    let reading = Reading { offset: Some(0), patch_bytes_max, awaited: None };
    let found = locate(tables, caller, &permit, path, &row, Some(entry), reading)?;
    Ok(found.content.unfolded().is_none().then_some(found))
}

fn strongest_lock(
    tables: &Connection,
    path: &RemotePath,
    number: u64,
    request: &wire::LookupRequest,
    now: ClusterTime,
) -> rusqlite::Result<LockMode> {
    let own = request.locks_except_mount;
    if lease::above(tables, path.as_str())?.is_some_and(|mount| mount.id != own && mount.is_live(now)) {
        return Ok(if read_lock::is_admitted(tables, request.in_place)? {
            LockMode::Shared
        } else {
            LockMode::Exclusive
        });
    }
    for (is_shared, mode) in [(true, LockMode::Exclusive), (false, LockMode::Shared)] {
        if !path_lock::conflicting(tables, Claim { path, is_deep: false, is_shared }, now, 1)?.is_empty() {
            return Ok(mode);
        }
    }
    if let Some(bucket) = bucket::by_name(tables, path.bucket().unwrap_or_default())? {
        // An exclusive lock is the only lock on its file.
        for lock in lock::of_file(tables, bucket.id, number)? {
            if lock.mount != own && lock.holder(tables)?.is_live(now) {
                return Ok(if lock.is_exclusive { LockMode::Exclusive } else { LockMode::Shared });
            }
        }
    }
    Ok(LockMode::None)
}

pub(crate) fn read_directory(
    tables: &Connection,
    caller: Caller,
    request: &wire::ReadDirectoryRequest,
    limit: usize,
    budget: Budget,
) -> Result<wire::ReadDirectoryReply, ApplyError> {
    let names = &request.names;
    if names.len() > NAMES_MAX {
        let message = format!("a request may have {NAMES_MAX} names, not {}", names.len());
        return Err(Refusal::invalid(ErrorCode::Invalid, message).into());
    }
    let Directory { id, view, path } = Directory::find(tables, caller, request.directory)?;
    let check = |path: &RemotePath, extent| check_read_by_mount(tables, caller, request.mount_id, path, extent);
    match check(&path, Extent::Children) {
        // Single names may be readable without a recall even if the whole listing is not.
        Err(ApplyError::Refused(_)) if !names.is_empty() => {
            names.iter().filter_map(|name| path.join(name).ok()).try_for_each(|named| check(&named, Extent::Lookup))?;
        }
        outcome => outcome?,
    }
    let position = Some(request.after.as_str()).filter(|after| !after.is_empty());
    let asked = Listing { path: &path, prefix: "", directories: false, markers: false, position, limit, budget };
    let page = if names.is_empty() { flat(tables, caller, &asked) } else { named(tables, caller, &asked, names) };
    let mut page = match page {
        Err(ApplyError::Refused(why)) if why.denied_path().is_some() => {
            return Err(Refusal::needs_rights(path.as_str(), Rights::LIST).into());
        }
        page => page?,
    };
    entry::mark_lost(tables, &mut page.entries)?;
    let mut reply = wire::ReadDirectoryReply::default();
    let mut counter = LinkCounter::for_mount(request.mount_id);
    let has_links = file_name::exist_in(tables, id)?;
    let mut has_more = !page.token.is_empty();
    for entry in page.entries {
        if counter.rows_read >= PAGE_LINKS_MAX {
            has_more = true;
            break;
        }
        reply.next = entry.path.rsplit('/').next().unwrap_or_default().to_owned();
        let mut node = node(tables, caller, (view, id, &reply.next), entry, request.mount_id)?;
        if has_links {
            let name = NameIn { directory: id, name: &reply.next };
            add_links(tables, &mut node, name, request.in_place.then_some(&mut counter))?;
        }
        reply.nodes.push(node);
    }
    if !has_more || !names.is_empty() {
        reply.next.clear();
    }
    Ok(reply)
}

/// Describes the directory that a mount has registered.
pub(crate) fn root(tables: &Connection, caller: Caller, path: &RemotePath) -> Result<wire::RegisterReply, ApplyError> {
    let (entry, mut id, mut has_rules) = (entry::stat(tables, caller, path)?, DirectoryId::new(ROOT), false);
    let mut view = View::LIVE;
    if let Some(bucket) = bucket::resolve(tables, path)? {
        let PathLookup::Directory(found) = tree::lookup(tables, &bucket, path)? else {
            return Err(Refusal::not_a_directory(path.as_str()).into());
        };
        (view, id) = (bucket.view, found);
        has_rules = restrictions::has_rules(tables, bucket.id)?;
    }
    let root = node(tables, caller, (view, id, ""), entry, OTHER_MOUNT)?;
    Ok(wire::RegisterReply { root: Some(root), has_rules, ..Default::default() })
}
