//! The keys and amounts with which servers count the load of clients.

use std::net::{IpAddr, Ipv6Addr};
use std::ops::AddAssign;
use std::time::Duration;

use common::ids::UserId;

use crate::snapshots;

generated!(pub, "load");

pub use v1::{Amounts, LoadKey, UnixUser};

/// The period over which rates are averaged.
pub const WINDOW: Duration = Duration::from_secs(5);
/// The rates in messages are multiplied by this number.
pub const RATE_SCALE: u64 = 1000;
/// The most rows in one [`v1::GetLoadReply`].
pub const ROWS_MAX: u32 = 1000;
/// The most loads in one [`v1::ReportUnixUsersRequest`]. With the next two limits, it fits into 64 KiB.
pub const UNIX_LOADS_MAX: usize = 200;
/// The most names that one mount reports.
pub const UNIX_NAMES_MAX: usize = 500;
const UNIX_NAME_BYTES_MAX: usize = 64;

/// Whether `name` may be reported for a [`UnixUser`]. It is safe to print, and unambiguous in `LOGIN/NAME`.
pub fn is_unix_name(name: &str) -> bool {
    (1..=UNIX_NAME_BYTES_MAX).contains(&name.len())
        && !name.contains(|it: char| it.is_control() || it == '/')
        && name.parse::<u32>().is_err()
}

/// The value of [`LoadKey::bucket`] for a path or the name of a bucket; 0 for `/`. A snapshot counts for its bucket.
pub fn bucket_tag(path: &str) -> u64 {
    let first = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    let name = snapshots::split(first).or_else(|| snapshots::split_s3(first)).map_or(first, |(bucket, _)| bucket);
    if name.is_empty() {
        return 0;
    }
    blake3::hash(name.as_bytes()).as_bytes().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

impl LoadKey {
    /// A key with only the user.
    pub fn of_user(user: UserId) -> Self {
        Self { user_id: user.get(), ..Self::default() }
    }

    /// This key, for a client at `address`.
    #[must_use]
    pub fn with_address(self, address: Option<IpAddr>) -> Self {
        let bits = match address {
            Some(IpAddr::V4(address)) => address.to_ipv6_mapped().to_bits(),
            Some(IpAddr::V6(address)) => address.to_bits(),
            None => 0,
        };
        Self { address_high: (bits >> 64) as u64, address_low: bits as u64, ..self }
    }

    /// This key, for the bucket of `path`, which may also be the bucket's name.
    #[must_use]
    pub fn with_bucket(self, path: &str) -> Self {
        Self { bucket: bucket_tag(path), directory: 0, ..self }
    }

    /// The client's address, if it is known.
    pub fn address(&self) -> Option<IpAddr> {
        let bits = (u128::from(self.address_high) << 64) | u128::from(self.address_low);
        (bits != 0).then(|| Ipv6Addr::from_bits(bits).to_canonical())
    }
}

impl Amounts {
    /// One request without bytes.
    pub const REQUEST: Self = Self { requests: 1, read_bytes: 0, written_bytes: 0 };

    /// The bytes of both directions.
    pub const fn bytes(self) -> u64 {
        self.read_bytes.saturating_add(self.written_bytes)
    }

    /// These amounts, each multiplied by `factor`.
    #[must_use]
    pub const fn times(self, factor: u64) -> Self {
        Self {
            requests: self.requests.saturating_mul(factor),
            read_bytes: self.read_bytes.saturating_mul(factor),
            written_bytes: self.written_bytes.saturating_mul(factor),
        }
    }

    /// The amounts that remain without `part`.
    #[must_use]
    pub const fn without(self, part: Self) -> Self {
        Self {
            requests: self.requests.saturating_sub(part.requests),
            read_bytes: self.read_bytes.saturating_sub(part.read_bytes),
            written_bytes: self.written_bytes.saturating_sub(part.written_bytes),
        }
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, more: Self) {
        self.requests = self.requests.saturating_add(more.requests);
        self.read_bytes = self.read_bytes.saturating_add(more.read_bytes);
        self.written_bytes = self.written_bytes.saturating_add(more.written_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_snapshots_have_the_tag_of_their_bucket() {
        for text in ["/lab", "/lab/a/b", "lab@monday", "/lab@monday/a", "lab--at--monday"] {
            assert_eq!(bucket_tag(text), bucket_tag("lab"), "{text}");
        }
        assert_ne!(bucket_tag("lab"), bucket_tag("lab2"));
        assert_eq!([bucket_tag("/"), bucket_tag("")], [0, 0]);
    }

    #[test]
    fn unix_name_is_short_printable_and_no_id() {
        for name in ["ann", "LAB\\ann lee", "ann@example.org", "7of9"] {
            assert!(is_unix_name(name), "{name}");
        }
        for name in ["", "1001", "a/b", "a\tb", "\u{1b}[2J", "a".repeat(UNIX_NAME_BYTES_MAX + 1).as_str()] {
            assert!(!is_unix_name(name), "{name}");
        }
    }

    #[test]
    fn addresses_round_trip() {
        for address in [None, "192.0.2.7".parse().ok(), "2001:db8::7".parse().ok(), "::1".parse().ok()] {
            assert_eq!(LoadKey::default().with_address(address).address(), address);
        }
    }
}
