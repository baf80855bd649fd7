//! Changes by path, and the trash.

use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;

use super::draw::Draw;

pub fn make_directory(draw: &Draw) -> Body {
    Body::MakeDirectory(log::MakeDirectory {
        caller: draw.caller(&draw.path),
        path: draw.path.clone(),
        wall_millis: draw.wall_millis(),
        metadata: draw.metadata(),
        existing: draw.maybe(25, || draw.one_of(1..3)).unwrap_or_default(),
    })
}

/// A path that usually exists.
pub fn existing(draw: &Draw) -> String {
    let found = match draw.below(10) {
        0..5 => draw.file_in(draw.bucket()),
        5..9 => draw.row("SELECT path FROM tree WHERE path GLOB '/' || ?1 || '/*'", [draw.bucket()]),
        _ => None,
    };
    found.unwrap_or_else(|| draw.path.clone())
}

pub fn rename(draw: &Draw) -> Body {
    let from = existing(draw);
    Body::Rename(log::Rename {
        caller: draw.caller(&draw.path),
        to: draw.path_near(&from),
        from,
        replace: draw.chance(60),
        trash_keep_millis: draw.span_millis(),
        wall_millis: draw.wall_millis(),
    })
}

pub fn delete(draw: &Draw) -> Body {
    let path = existing(draw);
    Body::Delete(log::Delete {
        caller: draw.caller(&path),
        recursive: draw.chance(60),
        if_version: draw.maybe(15, || draw.version_at(&path)),
        trash_keep_millis: draw.span_millis(),
        wall_millis: draw.one_of([0, draw.wall_millis()]),
        permanent: draw.chance(20),
        part_of: draw.maybe(10, || draw.directory_in(draw.bucket())).unwrap_or_default(),
        path,
    })
}

pub fn delete_tree(draw: &Draw) -> Body {
    let query = "SELECT path FROM tree JOIN directories USING (directory_id) WHERE parent_id != 0 AND files_below > 1";
    let Some(path) = draw.row::<String>(query, []) else { return super::uploads::put(draw) };
    let caller = draw.caller(&path);
    Body::Delete(log::Delete { caller, path, recursive: true, trash_keep_millis: 100_000, ..Default::default() })
}

/// The id and the original path of an item. The id is 0 if there is none.
fn trash_item(draw: &Draw) -> (u64, String) {
    let query = "SELECT trash_id, path FROM trash WHERE path != '' AND due_millis >= ?2
                 ORDER BY kind * ?1 DESC, due_millis DESC LIMIT 3";
    draw.row(query, (draw.chance(65), draw.now as i64))
        .filter(|_| !draw.fault())
        .unwrap_or_else(|| (0, draw.path.clone()))
}

/// Usually the path of an entry in a deleted directory.
fn part_of(draw: &Draw, path: &str) -> String {
    let query = ", below (id, path) AS (
            SELECT target, path FROM trash WHERE kind = 2 AND path = ?1 UNION ALL
            SELECT directory_id, path || '/' || name FROM below JOIN directories ON parent_id = id)
        SELECT path FROM below UNION ALL SELECT path || '/' || name FROM below JOIN files ON directory_id = id";
    draw.row(query, [path]).filter(|_| !draw.fault()).unwrap_or_else(|| draw.child_of(path))
}

pub fn restore(draw: &Draw) -> Body {
    let (trash_id, path) = trash_item(draw);
    if trash_id == 0 && !draw.fault() {
        return delete(draw);
    }
    Body::RestoreTrash(log::RestoreTrash {
        caller: draw.caller(&path),
        trash_id,
        to: draw.maybe(35, || draw.path_near(&path)).unwrap_or_default(),
        wall_millis: draw.wall_millis(),
        part: draw.maybe(45, || part_of(draw, &path)).unwrap_or_default(),
    })
}

pub fn purge(draw: &Draw) -> Body {
    if draw.chance(50) {
        let purge = draw.maybe(40, || log::PurgeForDisks {
            bucket_id: draw.id("SELECT bucket_id FROM buckets WHERE name = ?1", [draw.bucket()]),
            bytes: draw.one_of([1, 1000]),
            scope: draw.maybe(30, || draw.directory_in(draw.bucket())).unwrap_or_default(),
            wall_millis: draw.wall_millis(),
        });
        let trash_keep_millis = draw.maybe(40, || draw.span_millis());
        return Body::ExpireTrash(log::ExpireTrash { limit: draw.one_of([2, 1000]), purge, trash_keep_millis });
    }
    let (id, path) = trash_item(draw);
    Body::EmptyTrash(log::EmptyTrash {
        caller: draw.caller(&path),
        path: draw.one_of([part_of(draw, &path), path, draw.directory_in(draw.bucket())]),
        trash_ids: vec![id, trash_item(draw).0],
        parts: draw.chance(60),
    })
}
