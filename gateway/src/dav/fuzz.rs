//! Fuzz targets for the URLs, the If header and the XML bodies of WebDAV.

use std::str::from_utf8;

use common::path::RemotePath;
use dbfs_tests::fuzz::{Target, run};

use super::if_header::{self, List, State};
use super::{dead_properties, url, xml};

fn write_lists(lists: &[List]) -> Vec<u8> {
    let mut text = String::new();
    for list in lists {
        text.extend(list.resource.iter().map(|url| format!("<{url}> ")));
        text.push('(');
        for condition in &list.conditions {
            text.push_str(if condition.is_negated { "Not " } else { "" });
            text.push_str(&match &condition.state {
                State::Token(token) => format!("<{token}>"),
                State::ETag(tag) => format!("[{tag}]"),
            });
        }
        text.push(')');
    }
    text.into_bytes()
}

fn windows_update(date: &str) -> Vec<u8> {
    let time = format!("<Z:Win32LastModifiedTime>{date}</Z:Win32LastModifiedTime>");
    let namespaces = r#"xmlns="DAV:" xmlns:Z="urn:schemas-microsoft-com:""#;
    format!("<propertyupdate {namespaces}><set><prop>{time}</prop></set></propertyupdate>").into_bytes()
}

#[test]
fn webdav_input_is_refused_or_round_trips() {
    let paths = ["/", "/b/50% #1+?/ü\u{ffff}"].map(|path| path.parse::<RemotePath>().unwrap());
    let read_url = |bytes: &[u8]| url::parse(from_utf8(bytes).ok()?).ok()?;
    let lists = ["(<a:b> [\"1\"]) (not<DAV:no-lock>)", "<http://h/dav/b> ([W/\"x\"])(<c:d>)"];
    let read_lists = |bytes: &[u8]| if_header::parse(from_utf8(bytes).ok()?);
    let write_time = |nanos: &i64| {
        let time = time::OffsetDateTime::from_unix_timestamp_nanos((*nanos).into()).unwrap();
        windows_update(&time.format(crate::transfer::dates::HTTP).unwrap())
    };
    let read_time = |bytes: &[u8]| dead_properties::windows_time(&xml::parse(bytes).ok()?);
    run(&[
        Target::new("WebDAV URL", paths, |it| url::format(it).into_bytes(), read_url).with(b"https://u@h:1/dav//a/?q"),
        Target::new("If header", lists.map(|it| if_header::parse(it).unwrap()), |it| write_lists(it), read_lists),
        Target::new("PROPPATCH", [1_700_000_000_000_000_000, -1_000_000_000], write_time, read_time),
    ]);
}

#[test]
fn xml_beyond_the_limits_is_refused() {
    let nested = |depth| "<a>".repeat(depth) + &"</a>".repeat(depth);
    assert!(xml::parse(nested(16).as_bytes()).is_ok());
    for document in [
        nested(17),
        format!("<a>{}</a>", "<b/>".repeat(256)),
        format!("<a xmlns='{}'/>", "u".repeat(3000)),
        "<!DOCTYPE a [<!ENTITY e 'text'>]><a>&e;</a>".to_owned(),
        "<!-- only a comment -->".to_owned(),
    ] {
        assert!(xml::parse(document.as_bytes()).is_err(), "{document:.60}");
    }
}
