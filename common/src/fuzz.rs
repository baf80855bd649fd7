//! Fuzz targets for the parsers of user input, configuration values, certificates and encrypted objects.

use std::io::Write;
use std::str::from_utf8;

use dbfs_tests::fuzz::{Target, run};

use crate::address;
use crate::encryption::object::{self, Sealer};
use crate::encryption::{DataKey, MasterKeys, WrappedKey};
use crate::glob::Pattern;
use crate::ids::{AttemptId, ClusterId, Digest, NodeId};
use crate::path::RemotePath;
use crate::text;
use crate::tls::{self, Authority, CertificateContent, Role};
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

fn read_text_file(bytes: &[u8]) -> bool {
    let Ok(decoded) = text::decode(bytes) else { return false };
    assert!(text::decode(&text::encode_like(bytes, &decoded)).is_ok(), "the rewritten file is unreadable");
    true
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
        Target::text::<Digest>("digest", &[&"5a".repeat(32)]),
        Target::parser("text file", [&b"\xef\xbb\xbfa\r\nb"[..], b"\xff\xfea\0=\xd8\0\xde"], read_text_file),
        Target::new("master keys", [key.to_owned()], |text| text.clone().into_bytes(), read_master_keys),
        Target::new("wrapped key", [wrapped], |key| key.to_string().into_bytes(), parse_wrapped_key),
    ]);
}

#[test]
fn mutated_encrypted_objects_are_refused() {
    let key = || DataKey::from_bytes([7; 32]);
    let seal = move |content: &Vec<u8>| {
        let mut sealer = Sealer::new(&key(), "name");
        [sealer.push(content), sealer.finish()].concat()
    };
    let open = move |bytes: &[u8]| {
        let mut content = Vec::new();
        object::open(&key(), "name", bytes, |frame| content.write_all(frame)).ok().map(|()| content)
    };
    // A tag cannot be recomputed for damaged ciphertext. The content has the targets of its own format.
    run(&[Target::protected("encrypted object", [Vec::new(), b"content".to_vec()], seal, open, <[u8]>::to_vec)]);
}

#[test]
fn mutated_certificates_state_at_most_one_role() {
    let directory = tempfile::tempdir().unwrap();
    let (own, role) = (directory.path().join("own"), Role::Chunkserver("alpha".to_owned()));
    let hosts = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    Authority::open_or_create(directory.path()).unwrap().issue(&role, &hosts, &own).unwrap();
    run(&[Target::parser("certificate", [tls::certificate_in(&own).unwrap()], move |bytes| {
        let shown = [bytes.into()];
        let _ = (tls::key_of(&shown[0]), tls::expiry_of(&shown[0]));
        let Some(content) = CertificateContent::read(&shown[0]) else { return false };
        for role in [&role, &Role::Supernode, &Role::Gateway] {
            assert_eq!(tls::peer_has_role(Some(&shown), role), content.role == *role);
        }
        true
    })]);
}

#[test]
fn mutated_public_keys_and_authorities_are_refused_or_usable() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::open_or_create(directory.path()).unwrap();
    let both = authority.keys_pem() + authority.certificate_pem();
    let content = CertificateContent::new(Role::Gateway, &[]);
    let key = tls::ensure_key(&directory.path().join("own")).unwrap();
    run(&[
        Target::parser("public key", [key], move |bytes| authority.sign(&content, bytes).is_ok()),
        Target::parser("authority", [both.into_bytes()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            Authority::from_pem(&text, &text).map(|parsed| tls::ca_pin(parsed.certificate_pem()).unwrap()).is_ok()
        }),
    ]);
}
