//! Decides If-Modified-Since and If-Unmodified-Since for all interfaces.
//!
//! `Last-Modified` is the time of the write, which moves and restores keep (P13). A date therefore describes a file
//! only if it is that time, or is later than the file's arrival at its path. Even that time may also describe other
//! content that the path has had.

use proto::objects::v1::Arrival;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

/// The layout of a date in HTTP.
pub(crate) const HTTP: &[BorrowedFormatItem<'_>] =
    format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");

/// The times of a file. All dates are seconds since 1970.
#[derive(Clone, Copy)]
pub(crate) struct Dates {
    written: u64,
    arrival: Arrival,
}

impl Dates {
    pub(crate) fn new(modified_wall_millis: u64, arrival: Option<Arrival>) -> Self {
        Self { written: modified_wall_millis / 1000, arrival: arrival.unwrap_or_default() }
    }

    /// Always accepts the file's own date, or a client that repeats `Last-Modified` could never write.
    pub(crate) fn is_unmodified_since(self, date: u64) -> bool {
        date == self.written || date > self.written.max(self.arrival.wall_seconds)
    }

    /// Whether a client whose copy has this date has the file's content.
    pub(crate) fn is_cached_at(self, date: u64) -> bool {
        self.is_unmodified_since(date) && !self.is_ambiguous(date)
    }

    /// Whether `date` is the file's own, and may also be that of an earlier file at its path.
    pub(crate) fn is_ambiguous(self, date: u64) -> bool {
        date == self.written && (self.arrival.shares_second || self.arrival.wall_seconds >= self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(arrival: Arrival, accepts: fn(Dates, u64) -> bool) -> Vec<u64> {
        (9..=13).filter(|date| accepts(Dates::new(10_500, Some(arrival)), *date)).collect()
    }

    #[test]
    fn dates_between_the_write_and_the_arrival_describe_other_content() {
        for accepts in [Dates::is_cached_at, Dates::is_unmodified_since] {
            assert_eq!(accepted(Arrival::default(), accepts), [10, 11, 12, 13]);
        }
        let late = Arrival { wall_seconds: 12, shares_second: false };
        assert_eq!(accepted(late, Dates::is_cached_at), [13]);
        assert_eq!(accepted(late, Dates::is_unmodified_since), [10, 13]);
    }

    #[test]
    fn second_with_two_versions_validates_no_copy_but_allows_a_write() {
        let below_moved_directory = Arrival { wall_seconds: 10, shares_second: false };
        for arrival in [Arrival { wall_seconds: 0, shares_second: true }, below_moved_directory] {
            assert_eq!(accepted(arrival, Dates::is_cached_at), [11, 12, 13]);
            assert_eq!(accepted(arrival, Dates::is_unmodified_since), [10, 11, 12, 13]);
        }
    }
}
