//! Fuzz targets for opaque values that clients send back, and for patches.

use dbfs_tests::fuzz::{Target, run};
use prost::Message;
use proto::mounts::v1::Patch;
use proto::names::v1::{ListOrder, PatchRange};
use proto::patches::overlay;

use crate::changes::core::cursor::{Cursor, CursorKey};
use crate::core::edit::{Edit, TRUNCATION_END};
use crate::core::page;
use crate::files::read::sorted::Order;

#[test]
fn page_tokens_are_refused_or_have_one_meaning() {
    run(&[Target::new(
        "page token",
        ["a/b \u{e9}".to_owned()],
        |position| page::token(position).into_bytes(),
        |bytes| page::position(std::str::from_utf8(bytes).ok()?).ok()?,
    )]);
}

#[test]
fn positions_of_sorted_listings_are_refused_or_have_one_meaning() {
    let order = Order { by: ListOrder::Size, descending: true };
    run(&[Target::new(
        "sorted position",
        [order.parse_position("/2/true/false/17/IMG_007 \u{e9}").unwrap()],
        move |place| order.position(place).into_bytes(),
        move |bytes| order.parse_position(std::str::from_utf8(bytes).ok()?),
    )]);
}

#[test]
fn patches_are_refused_or_fit_the_tables_and_append_only_if_they_say_so() {
    let read = |bytes: &[u8]| {
        let patch = Patch::decode(bytes).ok()?;
        let mut content = [1; 50];
        let edit = Edit::new(&patch, 50).ok()?;
        assert!(edit.ranges.iter().all(|range| range.length > 0 && range.offset + range.length <= TRUNCATION_END));
        overlay(&mut content, 0, &edit.ranges);
        assert!(!edit.only_appends || (content == [1; 50] && edit.size_bytes >= 50));
        Some(patch)
    };
    let written = PatchRange { offset: 7, length: 2, content: "ab".into() };
    let ranges = vec![written, PatchRange { offset: 60, length: 20, ..PatchRange::default() }];
    let examples = [
        Patch { truncated_to: Some(30), ranges, size: 90, ..Patch::default() },
        Patch { appended: "line".into(), ..Patch::default() },
    ];
    run(&[Target::new("patch", examples, Patch::encode_to_vec, read)]);
}

#[test]
fn cursors_are_refused_or_open_to_their_sealed_position() {
    let read = |bytes: &[u8]| {
        let cursor = Cursor::parse(std::str::from_utf8(bytes).ok()?)?;
        assert!(CursorKey::new(&[1; 32]).open(cursor).is_none_or(|position| position == 7));
        Some(cursor)
    };
    let example = CursorKey::new(&[1; 32]).seal(7, [2; 12]);
    run(&[Target::new("cursor", [example], |cursor| cursor.to_text().into_bytes(), read)]);
}
