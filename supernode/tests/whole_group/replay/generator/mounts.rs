//! The changes, leases and locks of mounts, and WebDAV locks.

use proto::mounts::v1::{self as wire, change::Action};
use proto::mounts::{CHOSEN_NUMBER_MIN, nanos};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_mounts::Change;
use proto::names_log::v1::command::Body;

use super::draw::Draw;
use super::{files, uploads};
use crate::replay::member::decode;

/// Turns the number of a directory into its number in the first snapshot.
const IN_SNAPSHOT: u64 = 1 << 52;

/// The sender of a change, which need not be registered.
pub struct Mount {
    pub caller: Option<log::Caller>,
    pub id: u64,
    description: wire::MountDescription,
}

impl Mount {
    /// Prefers the holder of a lease on the subject.
    pub fn choose(draw: &Draw) -> Self {
        let query = "SELECT mount_id, user_id, description FROM mounts
                     ORDER BY ?1 GLOB coalesce(lease, '-') || '*' DESC, lock_count DESC, renewed_millis DESC LIMIT 2";
        match draw.row::<(u64, u64, Vec<u8>)>(query, [&draw.path]).filter(|_| draw.chance(70)) {
            Some((id, user, description)) => Self { caller: draw.login(user), id, description: decode(&description) },
            None => Self { caller: draw.caller(&draw.path), id: draw.below(40), description: Default::default() },
        }
    }

    pub fn write(&self, draw: &Draw) -> wire::MountWrite {
        let exclusive = self.description.exclusive || draw.fault();
        wire::MountWrite { mount_id: self.id, exclusive, target: target(draw), ..Default::default() }
    }
}

pub fn register(draw: &Draw) -> Body {
    let known = Mount::choose(draw);
    let mut caller = draw.caller(&draw.path);
    let change = match draw.below(16) {
        0 => Change::BreakLease(known.id),
        1 => Change::ForgetSilentMillis(draw.span_millis()),
        2..6 => {
            caller = known.caller;
            let step = draw.one_of([wire::Step::Renew, wire::Step::Renew, wire::Step::End]).into();
            Change::Register(wire::RegisterRequest {
                mount_id: known.id,
                step,
                mount: Some(known.description),
                closed_removals: Vec::from_iter(draw.maybe(15, || 1)),
            })
        }
        _ => Change::Register(wire::RegisterRequest {
            mount_id: draw.below(40),
            step: wire::Step::Begin.into(),
            mount: Some(description(draw)),
            ..Default::default()
        }),
    };
    Body::ChangeMounts(log::ChangeMounts {
        caller,
        lease_millis: draw.one_of([0, 1000, 4000, 8000]),
        change: Some(change),
    })
}

fn description(draw: &Draw) -> wire::MountDescription {
    let lock = draw.maybe(20, || wire::PathLock {
        shared: draw.chance(40),
        deep: draw.chance(50),
        owner: String::new(),
        lifetime_millis: draw.one_of([1000, 4000]),
    });
    wire::MountDescription {
        path: if lock.is_some() || draw.chance(15) { files::existing(draw) } else { draw.directory_in(draw.bucket()) },
        exclusive: if lock.is_some() { draw.fault() } else { draw.chance(60) },
        read_only: draw.chance(10),
        host: draw.unless_fault("host", "\n").to_owned(),
        unsaved: draw.maybe(5, Default::default),
        lock,
        lock_epoch: draw.chance(3).into(),
        quota_refusal: draw.maybe(3, || "cannot add 1 file".to_owned()).unwrap_or_default(),
        ..Default::default()
    }
}

pub fn directory_number(draw: &Draw, path: &str) -> Option<u64> {
    let query =
        "SELECT coalesce(number, 2 * directory_id + 1) FROM tree LEFT JOIN directory_inodes USING (directory_id)
                 WHERE path = ?1";
    draw.row(query, [path])
}

pub fn place(draw: &Draw, path: &str) -> Option<wire::Place> {
    let (parent, name) = path.rsplit_once('/')?;
    let number = directory_number(draw, parent).or_else(|| directory_number(draw, &draw.directory_in(draw.bucket())));
    let number = number.unwrap_or(1);
    let invalid = draw.one_of([number | IN_SNAPSHOT, 2 * draw.below(50) + 1]);
    Some(wire::Place { directory: draw.unless_fault(number, invalid), name: name.to_owned() })
}

/// Like [`place`], but addresses a directory by its own number.
fn own_place(draw: &Draw, path: &str) -> Option<wire::Place> {
    let own = directory_number(draw, path).map(|directory| wire::Place { directory, name: String::new() });
    own.or_else(|| place(draw, path))
}

fn new_number(draw: &Draw) -> u64 {
    draw.unless_fault(CHOSEN_NUMBER_MIN + draw.below(128), 3)
}

/// The inode number of the file at `path`, or a new number.
pub fn number(draw: &Draw, path: &str) -> u64 {
    let query = "SELECT version_id, metadata FROM live JOIN versions USING (version_id) WHERE path = ?1";
    match draw.row::<(u64, Vec<u8>)>(query, [path]).filter(|_| draw.chance(90)) {
        Some((id, metadata)) => decode::<log::MetadataList>(&metadata).inode.map_or(2 * id, |inode| inode.number),
        None => new_number(draw),
    }
}

fn pairs(draw: &Draw) -> Vec<wire::Pair> {
    draw.metadata().into_iter().map(|entry| wire::Pair { key: entry.key, value: entry.value }).collect()
}

pub fn seen(draw: &Draw) -> Option<wire::SeenMetadata> {
    draw.maybe(25, || wire::SeenMetadata { entries: pairs(draw) })
}

fn disposal(draw: &Draw, path: &str) -> Option<wire::Disposal> {
    draw.maybe(50, || wire::Disposal { discard_version: draw.version_at(path), is_open: draw.chance(30) })
}

fn expected(draw: &Draw, path: &str) -> Option<wire::ExpectedFile> {
    draw.maybe(15, || wire::ExpectedFile {
        number: number(draw, path),
        digest: draw.maybe(50, || draw.digest()).unwrap_or_default(),
    })
}

fn target(draw: &Draw) -> Option<wire::Target> {
    let path = &draw.path;
    (!draw.fault()).then(|| wire::Target {
        place: place(draw, path),
        inode: draw.maybe(90, || wire::Inode {
            number: number(draw, path),
            changed_nanos: draw.one_of([0, 7]),
            modified_nanos: 0,
            lineage: draw.below(2),
            is_incomplete: draw.chance(3),
            ..Default::default()
        }),
        if_absent: draw.chance(15),
        if_digest: draw.maybe(30, || draw.digest()).unwrap_or_default(),
        if_locked: draw.chance(12),
        conflict_path: draw.maybe(70, || draw.path_near(path)).unwrap_or_default(),
        replaced: disposal(draw, path),
        continued_version: draw.maybe(25, || draw.version_at(path)).unwrap_or_default(),
        lock_epoch: draw.chance(2).into(),
        seen: seen(draw),
        expected: expected(draw, path),
        ..Default::default()
    })
}

fn upload_of_mount(draw: &Draw) -> u64 {
    let mut open: Vec<(u64, Vec<u8>)> = draw.rows("SELECT upload_id, metadata FROM uploads WHERE state = 1", []);
    open.retain(|(_, metadata)| decode::<log::MetadataList>(metadata).write.is_some_and(|it| it.mount.is_some()));
    draw.choose(open).map_or_else(|| uploads::open_id(draw), |(id, _)| id)
}

/// Often asks for a file that is locked already.
fn lock(draw: &Draw, path: &str) -> wire::SetLock {
    let locked: Option<String> = draw.row("SELECT path FROM locks UNION SELECT path FROM path_locks", []);
    let path = locked.as_deref().filter(|_| draw.chance(50)).unwrap_or(path);
    wire::SetLock {
        place: own_place(draw, path),
        number: number(draw, path),
        mode: draw.one_of([0, 1, 1, 2, 2]),
        new_epoch: draw.chance(10).into(),
    }
}

fn action(draw: &Draw) -> Action {
    let path = &files::existing(draw);
    let number = number(draw, path);
    let metadata = pairs(draw);
    match draw.below(18) {
        0..5 => {
            Action::Put(wire::Put { target: target(draw), metadata, content: draw.content(), digest: draw.digest() })
        }
        5..7 => Action::MakeDirectory(wire::MakeDirectory {
            place: place(draw, &draw.path),
            number: new_number(draw),
            metadata,
        }),
        7..11 => {
            let to = &draw.path_near(path);
            Action::Rename(wire::Rename {
                from: place(draw, path),
                to: place(draw, to),
                if_absent: draw.chance(25),
                replaced: disposal(draw, to),
                expected: expected(draw, to),
                is_acknowledged: draw.chance(10),
            })
        }
        11..13 => Action::Remove(wire::Remove {
            place: place(draw, path),
            is_directory: draw.chance(40),
            disposal: disposal(draw, path),
            expected: expected(draw, path),
        }),
        13..15 => Action::SetAttributes(wire::SetAttributes {
            place: own_place(draw, path),
            number,
            set: metadata,
            remove: vec!["note".to_owned()],
            incomplete_digest: draw.maybe(10, || draw.digest()).unwrap_or_default(),
        }),
        15 => Action::SetTarget(wire::SetTarget { upload_id: upload_of_mount(draw), target: target(draw), metadata }),
        _ => Action::SetLock(lock(draw, path)),
    }
}

pub fn change(draw: &Draw) -> Body {
    change_files(draw, draw.member.level >= 20 && draw.chance(70), action)
}

pub fn change_files(draw: &Draw, in_place: bool, action: fn(&Draw) -> Action) -> Body {
    let mount = Mount::choose(draw);
    let exclusive = mount.description.exclusive || draw.fault();
    let changes = draw.batch(|| wire::Change {
        time_nanos: nanos(draw.wall_millis()) + 1,
        action: Some(action(draw)),
        lock_epoch: draw.chance(2).into(),
    });
    Body::ChangeFiles(log::ChangeFiles {
        caller: mount.caller,
        request: Some(wire::ChangeFilesRequest { mount_id: mount.id, exclusive, changes, in_place }),
        wall_millis: draw.wall_millis(),
        trash_keep_millis: draw.span_millis(),
        source: draw.source(),
        copies: draw.unless_fault(3, 1),
        inline_bytes_max: draw.unless_fault(1 << 20, 50),
        inline_file_bytes_max: draw.unless_fault(1000, 5),
        patch_bytes_max: if in_place { draw.unless_fault(1 << 20, 50) } else { 0 },
    })
}
