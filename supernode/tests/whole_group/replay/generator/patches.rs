//! Patches, hard links and folds.

use proto::mounts::v1::{self as wire, change::Action};
use proto::names::v1::PatchRange;
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body;

use super::clusters;
use super::draw::Draw;
use super::mounts::{change_files, number, place};

pub fn edit(draw: &Draw) -> Body {
    change_files(draw, true, action)
}

fn action(draw: &Draw) -> Action {
    let path = &draw.file_in(draw.bucket()).unwrap_or_else(|| draw.path.clone());
    if draw.chance(30) {
        let to = place(draw, &draw.path_near(path));
        return Action::Link(wire::Link { from: place(draw, path), number: number(draw, path), to });
    }
    let digest =
        draw.row::<Vec<u8>>("SELECT digest FROM live JOIN versions USING (version_id) WHERE path = ?1", [path]);
    let target = Some(wire::Target {
        place: place(draw, path),
        inode: Some(wire::Inode { number: number(draw, path), ..Default::default() }),
        if_digest: digest.filter(|_| draw.chance(80)).map_or_else(|| draw.digest(), Into::into),
        growth: draw.one_of(0..3),
        ..Default::default()
    });
    if draw.chance(20) {
        // A blob waits for its patch outside the live files.
        let query = "SELECT version_id FROM versions WHERE version_id NOT IN (SELECT version_id FROM live)
                     ORDER BY version_id DESC LIMIT 3";
        let appended_blob = Some(wire::AppendedBlob { version: draw.id(query, []), digest: draw.digest() });
        return Action::Patch(wire::Patch { target, appended_blob, ..Default::default() });
    }
    if draw.chance(50) {
        return Action::Patch(wire::Patch { target, appended: draw.content(), ..Default::default() });
    }
    Action::Patch(wire::Patch {
        target,
        base_version: draw.version_at(path),
        truncated_to: draw.maybe(20, || draw.below(20)),
        ranges: vec![PatchRange { offset: draw.below(20), length: 10, content: draw.content() }],
        size: draw.one_of([30, 100, 100_000]),
        ..Default::default()
    })
}

pub fn fold(draw: &Draw) -> Body {
    if draw.chance(30) {
        return Body::TrimPatches(log::TrimPatches { is_urgent: draw.chance(50) });
    }
    let chain_id = draw.id("SELECT chain_id FROM patch_chains", []);
    Body::LeaseFolds(log::LeaseFolds {
        cluster_id: clusters::id(draw),
        running: Vec::from_iter(draw.maybe(70, || draw.id("SELECT upload_id FROM folds", []))),
        begun: vec![log::PatchPosition { chain_id, sequence: 0, is_postponed: draw.chance(10) }],
    })
}
