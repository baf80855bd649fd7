//! Fuzz targets for opaque values that clients send back.

use dbfs_tests::fuzz::{Target, run};
use proto::names::v1::ListOrder;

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
