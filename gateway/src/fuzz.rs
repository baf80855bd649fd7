//! Fuzz targets for the headers of the REST API. `s3/fuzz.rs` has the targets of the S3 API.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::from_utf8;
use std::time::SystemTime;

use axum::http::{HeaderMap, HeaderValue};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use dbfs_tests::fuzz::{Target, run};

use crate::access_log::request::Summary;
use crate::exchange::client_address;
use crate::transfer::conditions::Validators;
use crate::transfer::dates::Dates;
use crate::transfer::{media_type, tus};

fn header(name: &'static str, value: &[u8]) -> Option<HeaderMap> {
    Some(HeaderMap::from_iter([(name.parse().ok()?, HeaderValue::from_bytes(value).ok()?)]))
}

#[test]
fn rest_headers_are_refused_or_round_trip() {
    let write_metadata = |fields: &BTreeMap<String, Vec<u8>>| {
        fields.iter().flat_map(|(key, it)| format!("{key} {},", BASE64_STANDARD.encode(it)).into_bytes()).collect()
    };
    let read_metadata = |bytes: &[u8]| {
        let fields =
            tus::parse_metadata(HeaderValue::from_bytes(bytes).ok()?.to_str().ok().and(from_utf8(bytes).ok())?)?;
        Some(fields.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    };
    let metadata = BTreeMap::from([("path".to_owned(), b"/me/f".to_vec()), ("empty".to_owned(), Vec::new())]);
    let read_range = |bytes: &[u8]| {
        let validators =
            Validators { tag: "\"1\"".parse().unwrap(), modified: SystemTime::UNIX_EPOCH, dates: Dates::new(0, None) };
        validators.range(&header("range", bytes)?, 100).filter(|range| !range.is_empty())
    };
    let read_address = |bytes: &[u8]| {
        let proxy = IpAddr::from([10, 0, 0, 1]);
        Some(client_address(proxy, &header("x-forwarded-for", bytes)?, &["10.0.0.0/8".parse().unwrap()]))
    };
    let read_type = |bytes: &[u8]| media_type::metadata(from_utf8(bytes).ok()).into_values().next();
    let read_cookie = |bytes: &[u8]| {
        let value = crate::auth::cookie(&header("cookie", bytes)?, "id")?.to_owned();
        (value.trim() == value).then_some(value)
    };
    let read_fragment = |bytes: &[u8]| {
        let fragment = crate::sso::fragment(from_utf8(bytes).ok()?);
        assert!(fragment.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';'));
        Some(fragment)
    };
    run(&[
        Target::new("tus metadata", [metadata], write_metadata, read_metadata),
        Target::new(
            "range",
            [5..50, 0..100],
            |it| format!("bytes={}-{}", it.start, it.end - 1).into_bytes(),
            read_range,
        )
        .with(b"bytes=-5"),
        Target::new(
            "forwarded address",
            [IpAddr::from([192, 0, 2, 1])],
            |it| it.to_string().into_bytes(),
            read_address,
        )
        .with(b"[2001:db8::1]:80, ::ffff:10.0.0.2,10.0.0.3:80"),
        Target::new("cookie", ["token".to_owned()], |it| format!("a=\u{e9}; id={it}").into_bytes(), read_cookie),
        Target::new("fragment", ["/files/a%20b?c".to_owned()], |it| it.clone().into_bytes(), read_fragment),
        Target::new("media type", ["text/plain; charset=utf-8".to_owned()], |it| it.clone().into_bytes(), read_type),
    ]);
}

#[test]
fn any_url_has_a_summary_for_the_access_log() {
    let routes = ["/dav/{*path}", "/api/v1/list", "/api/v1/buckets/{name}"];
    let examples = ["/dav/b/a%20b", "/api/v1/list?limit=1&path=%2Fb", "/api/v1/buckets/b"];
    run(&[Target::parser("access log", examples, move |bytes| {
        let Ok(request) = axum::http::Request::get(bytes).body(()) else { return false };
        routes.into_iter().for_each(|route| drop(Summary::of(&request, route)));
        true
    })]);
}
