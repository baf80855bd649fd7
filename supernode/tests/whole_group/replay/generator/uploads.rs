//! Uploads through every interface, and the upkeep of their sessions.

use proto::names::v1::{ByteRanges, KeptContent};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;
use proto::objects::v1::{ByPath, Write};
use proto::objects::{PART_BYTES_MIN, path_of_key};

use super::draw::{Draw, bucket_of, key_of};
use super::{clusters, mounts, objects};

fn size(draw: &Draw) -> u64 {
    draw.unless_fault(draw.one_of([0, 10, 10, 100, 100, 300, PART_BYTES_MIN]), 1 << 60)
}

fn upload(draw: &Draw) -> log::OpenUpload {
    let mut path = draw.path.clone();
    let mut caller = draw.caller(&path);
    let plain = Write { attributes: objects::attributes(draw), ..Write::default() };
    let write = match draw.below(13) {
        0..3 => {
            Some(Write { key: objects::key(draw), assumes_versioning: draw.maybe(15, || draw.chance(50)), ..plain })
        }
        3..5 => objects::multipart(draw).map(|(id, target)| {
            path = target;
            caller = draw.caller(&path);
            let part_number = draw.unless_fault(draw.one_of([1, 1, 1, 2]), 0);
            Write { key: key_of(&path).to_owned(), multipart_id: Some(id), part_number, ..plain }
        }),
        5 => {
            let digest = draw.maybe(40, || draw.digest()).unwrap_or_default();
            Some(Write { by_path: Some(ByPath { update: draw.chance(70), digest, seen: mounts::seen(draw) }), ..plain })
        }
        6..8 => {
            let mount = mounts::Mount::choose(draw);
            caller = mount.caller;
            Some(Write { mount: Some(mount.write(draw)), ..Write::default() })
        }
        8 => Some(Write { for_append: true, ..Write::default() }),
        _ => None,
    };
    if let Some(write) = write.as_ref().filter(|write| !write.key.is_empty() && !draw.fault()) {
        path = path_of_key(bucket_of(&path), &write.key).map_or(path, |of_key| of_key.to_string());
    }
    log::OpenUpload {
        caller,
        idempotency_key: draw.idempotency_key(),
        key_born_millis: draw.key_born_millis(),
        size_hint: draw.maybe(50, || size(draw)),
        condition: draw.condition(&path),
        metadata: draw.metadata(),
        cluster_id: clusters::id(draw),
        open_per_user_max: draw.unless_fault(100, 1),
        command_digest: draw.digest(),
        failed_per_user_max: draw.fault().then_some(3),
        source: draw.source(),
        path,
        write,
    }
}

pub fn open(draw: &Draw) -> Body {
    Body::OpenUpload(upload(draw))
}

pub fn put(draw: &Draw) -> Body {
    Body::PutFile(log::PutFile {
        upload: Some(log::OpenUpload { cluster_id: Default::default(), ..upload(draw) }),
        content: draw.content(),
        digest: draw.digest(),
        modified_wall_millis: draw.wall_millis(),
        trash_keep_millis: draw.span_millis(),
        copies: draw.unless_fault(3, 1),
        inline_bytes_max: draw.unless_fault(1 << 20, 50),
    })
}

/// A session in the leader's memory, if a reserved id is left.
fn opening(draw: &Draw) -> Option<log::Opening> {
    let upload_id = draw.reserved_uploads.borrow_mut().next()?;
    Some(log::Opening { upload_id, upload: Some(upload(draw)), generation: draw.unless_fault(1, 0) })
}

pub fn open_id(draw: &Draw) -> u64 {
    draw.id("SELECT upload_id FROM uploads WHERE state = 1", [])
}

pub fn publish(draw: &Draw) -> Body {
    if draw.reserved_uploads.borrow().is_empty() {
        return Body::ReserveUploads(log::ReserveUploads { count: 20, closed_up_to: 0 });
    }
    let cluster_id = clusters::id(draw);
    let query = "SELECT upload_id FROM uploads JOIN clusters USING (cluster) WHERE state = 1 AND cluster_id = ?1";
    let mut open: Vec<u64> = draw.rows(query, [cluster_id.as_ref()]);
    let item = || {
        let recorded = draw.maybe(50, || open.pop()).flatten().or_else(|| draw.maybe(5, || draw.below(100)));
        let opening = if recorded.is_none() { opening(draw) } else { None };
        let upload_id = opening.as_ref().map(|opening| opening.upload_id).or(recorded).unwrap_or(1);
        // A move or a copy succeeds only with the content of its file.
        let joins = ["moves JOIN versions", "backlog JOIN versions", "backlog JOIN held_uploads"];
        let original = joins.iter().find_map(|join| {
            let query = format!("SELECT v.size_bytes, digest FROM {join} v USING (version_id) WHERE upload_id = ?1");
            draw.row::<(u64, Vec<u8>)>(&query, [upload_id as i64])
        });
        let folded_size = draw.row::<u64>("SELECT size_bytes FROM folds WHERE upload_id = ?1", [upload_id as i64]);
        let new_content = || (folded_size.unwrap_or_else(|| size(draw)), draw.digest().to_vec());
        let (size, digest) = original.filter(|_| !draw.fault()).unwrap_or_else(new_content);
        log::PublishItem {
            upload_id,
            size,
            digest: digest.into(),
            modified_wall_millis: draw.wall_millis(),
            opening,
            replica: None,
            kept: draw.maybe(if draw.member.level >= 21 { 30 } else { 0 }, || KeptContent {
                base: draw.version_at(&draw.path),
                ranges: Some(ByteRanges { bounds: vec![0, draw.one_of([5, 10, 100])] }),
                chunk_bytes: if draw.member.level >= 22 { 4 } else { 0 },
            }),
        }
    };
    Body::Publish(log::Publish {
        cluster_id,
        generation: draw.unless_fault(1, 2),
        items: draw.batch(item),
        outcomes_recorded: vec![draw.id("SELECT upload_id FROM uploads WHERE state != 1 AND NOT recorded", [])],
        trash_keep_millis: draw.span_millis(),
    })
}

pub fn maintain(draw: &Draw) -> Body {
    let cluster_id = clusters::id(draw);
    let upload_id = open_id(draw);
    let opener: Option<u64> = draw.row("SELECT user_id FROM uploads WHERE upload_id = ?1", [upload_id as i64]);
    let caller = opener.filter(|_| draw.chance(70)).map_or_else(|| draw.caller(&draw.path), |user| draw.login(user));
    match draw.below(12) {
        0..2 => {
            let opening = draw.maybe(30, || opening(draw)).flatten();
            let upload_id = opening.as_ref().map_or(upload_id, |opening| opening.upload_id);
            Body::AbortUpload(log::AbortUpload { caller, upload_id, opening })
        }
        2 => Body::AbandonedUploads(log::AbandonedUploads { cluster_id, upload_ids: vec![upload_id] }),
        3 => Body::ExpireSessions(log::ExpireSessions { idle_millis: 5000, limit: 2, reserving_millis: Some(1000) }),
        4..6 => Body::Forget(log::Forget {
            keys_refused_before_millis: draw.now.saturating_sub(2000),
            upload_ids: draw.rows("SELECT upload_id FROM uploads WHERE recorded LIMIT 20", []),
            keys_limit: 20,
            closed_up_to: draw.reserved_uploads.borrow().start.saturating_sub(1),
        }),
        6 if draw.chance(30) => Body::CloseUploads(log::CloseUploads {}),
        6..8 => Body::RecordUploads(log::RecordUploads { openings: Vec::from_iter(opening(draw)) }),
        8 => Body::SaveProgress(log::SaveProgress { caller, upload_id, to_offset: 5, ..Default::default() }),
        _ => Body::BeginMoves(log::BeginMoves { cluster_id, kept_bytes_max: draw.below(500), lease_millis: 3000 }),
    }
}
