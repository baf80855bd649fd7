//! The fuzz target for the replies of `ReadFold`.

use dbfs_tests::fuzz::{Target, run};
use prost::Message;
use proto::names::v1::{PatchRange, PatchWindow, ResolveReply, ResolvedPart};

use super::window::Window;

const OFFSET: u64 = 10;

fn check_reply(input: &[u8]) -> bool {
    let Some(window) = ResolveReply::decode(input).ok().and_then(|reply| Window::parse(reply, OFFSET).ok()) else {
        return false;
    };
    let range = OFFSET..window.range.end.min(1000);
    // A patched byte is the same over any base.
    let [first, second] = [1, 2].map(|base| {
        let mut bytes = vec![base; (range.end - OFFSET) as usize];
        window.overlay(&mut bytes, OFFSET);
        bytes
    });
    let patched = first.iter().zip(&second).filter(|(first, second)| first == second).count();
    assert_eq!(window.patched_bytes(&range), patched as u64);
    let stored = window.within_part(&window.range);
    assert!(stored.end - stored.start <= window.part.size);
    true
}

#[test]
fn windows_are_refused_or_patch_the_bytes_that_they_count() {
    let written = PatchRange { offset: 11, length: 3, content: "abc".into() };
    let ranges = vec![written, PatchRange { offset: 20, length: 40, ..PatchRange::default() }];
    let digest = blake3::hash(b"base").as_bytes().to_vec().into();
    let stored = ResolveReply {
        patches: Some(PatchWindow { start: OFFSET, end: 100, ranges }),
        part: Some(ResolvedPart { version: 1, offset: 8, size: 4, digest }),
        ..ResolveReply::default()
    };
    let inline = ResolveReply { content: Some("base".into()), ..stored.clone() };
    run(&[Target::parser("fold window", [stored.encode_to_vec(), inline.encode_to_vec()], check_reply)]);
}
