//! S3's two time formats. All times are wall times in milliseconds, and times before 1970 are parsed as 0.

use time::format_description::BorrowedFormatItem;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

use crate::transfer::dates::HTTP;

const ISO: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

pub(super) fn format_iso(millis: u64) -> String {
    format(millis, ISO)
}

pub(super) fn format_http(millis: u64) -> String {
    format(millis, HTTP)
}

pub(super) fn parse_iso(text: &str) -> Option<u64> {
    OffsetDateTime::parse(text, &Rfc3339).ok().map(to_millis)
}

pub(super) fn parse_http(text: &str) -> Option<u64> {
    PrimitiveDateTime::parse(text, HTTP).ok().map(|time| to_millis(time.assume_utc()))
}

fn format(millis: u64, layout: &[BorrowedFormatItem<'_>]) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * 1_000_000);
    time.unwrap_or(OffsetDateTime::UNIX_EPOCH).format(layout).unwrap_or_default()
}

fn to_millis(time: OffsetDateTime) -> u64 {
    u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
}
