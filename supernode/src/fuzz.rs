//! Fuzz targets for opaque values that clients send back.

use dbfs_tests::fuzz::{Target, run};

use crate::core::page;

#[test]
fn page_tokens_are_refused_or_have_one_meaning() {
    run(&[Target::new(
        "page token",
        ["a/b \u{e9}".to_owned()],
        |position| page::token(position).into_bytes(),
        |bytes| page::position(std::str::from_utf8(bytes).ok()?).ok()?,
    )]);
}
