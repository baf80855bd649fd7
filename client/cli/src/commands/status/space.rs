//! The section of `dbfs status` on the room for new files, and on what holds the space.

use client::names::{BucketTrash, SpaceStatus};
use common::units::ByteCount;

use crate::output::console::{Colour, Console};
use crate::output::human;

pub(super) fn lines(console: &Console, space: &SpaceStatus) -> Vec<String> {
    let [room, capacity] = [space.room_bytes, space.capacity_bytes].map(ByteCount::new);
    let mut lines =
        vec![format!("{}  room for {room} of new files, of {capacity}", console.paint_out(Colour::Bold, "space"))];
    if space.limited_by_quota {
        lines.push("  limited by your quota; `dbfs quota list PATH` shows the room at another path".to_owned());
    }
    if let Some(disk) = &space.limit {
        let free = ByteCount::new(disk.free_bytes);
        lines.push(format!("  limited by {} on {}, with {free} free", console.name(&disk.path), disk.node));
    }
    let parts = [
        ("files", space.file_bytes),
        ("earlier versions", space.history_bytes),
        ("trash", space.trash_bytes),
        ("snapshots", space.snapshot_bytes),
        ("unfinished uploads", space.part_bytes),
        ("redundancy", space.redundancy_bytes),
        ("being reclaimed", space.reclaiming_bytes),
        ("metadata", space.metadata_bytes),
    ];
    let row = |name: &str, sign: &str, bytes| vec![format!("  {name}"), format!("{sign}{}", ByteCount::new(bytes))];
    let mut rows =
        Vec::from_iter(parts.into_iter().filter(|(_, bytes)| *bytes > 0).map(|(name, bytes)| row(name, "", bytes)));
    rows.extend(
        (space.saved_bytes > 0).then(|| row("holes, shared, small and tiered content", "-", space.saved_bytes)),
    );
    rows.extend((rows.len() > 1).then(|| row("total", "", space.used_bytes)));
    lines.extend(human::table(&rows, &[false, true]));
    if !space.largest_trash.is_empty() {
        lines.push("  the largest trash; `dbfs trash list /BUCKET --by user` shows whose files it has:".to_owned());
        let rows = Vec::from_iter(space.largest_trash.iter().map(|trash| trash_row(console, trash)));
        lines.extend(human::table(&rows, &[false, false, true]));
    }
    lines
}

fn trash_row(console: &Console, trash: &BucketTrash) -> Vec<String> {
    vec![
        format!("    {}", console.name_out(&trash.bucket)),
        format!("owner {}", console.name_out(&trash.owner)),
        ByteCount::new(trash.trash_bytes).to_string(),
        console.name_out(&trash.empty_command),
    ]
}
