//! Fuzz targets for the parsers of user input and configuration values.

use std::str::from_utf8;

use dbfs_tests::fuzz::{Target, run};

use crate::address;
use crate::encryption::{DataKey, MasterKeys, WrappedKey};
use crate::glob::Pattern;
use crate::ids::{AttemptId, ClusterId, NodeId};
use crate::path::RemotePath;
use crate::units::{ByteCount, Span};

fn parse_address(bytes: &[u8]) -> Option<(String, u16)> {
    let (host, port) = address::parse(from_utf8(bytes).ok()?).ok()?;
    Some((host.to_owned(), port))
}

/// Patterns have no printed form, so the round trip returns the input text.
fn match_itself(bytes: &[u8]) -> Option<String> {
    let text = from_utf8(bytes).ok()?;
    Pattern::parse(text).ok()?.matches(text);
    Some(text.to_owned())
}

/// Master keys have no printed form, so the round trip returns the input text.
fn read_master_keys(bytes: &[u8]) -> Option<String> {
    MasterKeys::read(bytes).ok().and(from_utf8(bytes).ok()).map(str::to_owned)
}

fn parse_wrapped_key(bytes: &[u8]) -> Option<WrappedKey> {
    crate::encryption::key_file::decode(bytes).or_else(|_| String::from_utf8_lossy(bytes).parse()).ok()
}

#[test]
fn input_is_rejected_or_round_trips() {
    let key = "# key\nAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n";
    let wrapped = DataKey::generate().wrap(&MasterKeys::read(key.as_bytes()).unwrap());
    run(&[
        Target::text::<RemotePath>("remote path", &["/", "/me/a b/\u{e9}"]),
        Target::new("pattern", ["**/[!a-z]?*.rs".to_owned()], |text| text.clone().into_bytes(), match_itself),
        Target::new(
            "size",
            [ByteCount::mib(64), ByteCount::new(1_900_000_000)],
            |size| serde_json::to_vec(size).unwrap(),
            |bytes| serde_json::from_slice(bytes).ok(),
        ),
        Target::text::<Span>("span", &["200ms", "36h"]),
        Target::new(
            "address",
            [("host".to_owned(), 7001), ("[::1]".to_owned(), 9)],
            |(host, port)| format!("{host}:{port}").into_bytes(),
            parse_address,
        ),
        Target::text::<NodeId>("counter", &["7"]),
        Target::text::<ClusterId>("token", &["00ff00ff00ff00ff00ff00ff00ff00ff"]),
        Target::text::<AttemptId>("attempt", &["3-7"]),
        Target::new("master keys", [key.to_owned()], |text| text.clone().into_bytes(), read_master_keys),
        Target::new("wrapped key", [wrapped], |key| key.to_string().into_bytes(), parse_wrapped_key),
    ]);
}
