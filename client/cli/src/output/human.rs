//! Formats dates, rates and durations for people, and parses the sizes and ages that they type. All times are UTC.

use std::time::Duration;

use client::names::DiskInfo;
pub use common::human::{copies, count, span};
use common::telemetry::is_deceptive;
use common::time::WallTime;
use common::units::{ByteCount, Span};
use time::{Date, Month, Time, UtcDateTime};
use unicode_width::UnicodeWidthStr;

/// As in the bands of `dbfs du --by age`.
const YEAR_MILLIS: u64 = 365 * 24 * 60 * 60 * 1000;

use crate::output::failure::Failure;

/// Formats a time in UTC, for example `2026-11-21 02:11:28`.
pub fn date(time: WallTime) -> String {
    date_of_millis(i64::try_from(time.as_millis()).unwrap_or(i64::MAX))
}

/// Like [`date`], for milliseconds since 1970, which are negative before.
pub(crate) fn date_of_millis(millis: i64) -> String {
    let time = UtcDateTime::from_unix_timestamp(millis.div_euclid(1000)).unwrap_or(UtcDateTime::MAX);
    format!("{} {:02}:{:02}:{:02}", time.date(), time.hour(), time.minute(), time.second())
}

/// Parses `2026-11-21` as midnight UTC, in milliseconds since 1970. Returns `None` for a day that does not exist.
fn parse_date(text: &str) -> Option<i64> {
    // `21-11-26` is no day of the year 21.
    let (year, rest) = text.split_once('-').filter(|(year, _)| year.len() == 4)?;
    let (month, day) = rest.split_once('-')?;
    let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
    Some(date.midnight().as_utc().unix_timestamp() * 1000)
}

/// Like [`parse_date`], with an optional time of day in UTC: `2026-11-21 12:30:00` or `2026-11-21T12:30Z`.
fn parse_date_and_time(text: &str) -> Option<i64> {
    let (day, clock) = text.trim().trim_end_matches('Z').split_once([' ', 'T']).unwrap_or((text.trim(), "0"));
    let mut parts = clock.splitn(3, ':');
    let [hour, minute, second] = [(); 3].map(|()| parts.next().map_or(Some(0), |part| part.parse().ok()));
    let since_midnight = Time::from_hms(hour?, minute?, second?).ok()? - Time::MIDNIGHT;
    Some(parse_date(day)? + since_midnight.whole_seconds() * 1000)
}

/// Formats a transfer rate, for example `1.2 GiB/s`.
pub fn rate(bytes: u64, span: Duration) -> String {
    let seconds = span.as_secs_f64();
    if seconds <= 0.0 {
        return "- B/s".to_owned();
    }
    format!("{}/s", ByteCount::new((bytes as f64 / seconds) as u64))
}

/// The read, write and fsync latencies of a disk.
pub(crate) fn latencies(disk: &DiskInfo) -> [String; 3] {
    [disk.read_micros, disk.write_micros, disk.sync_micros].map(|micros| format!("{:.1}ms", micros as f64 / 1000.0))
}

/// The name of an enum variant without fields, in lower case.
pub fn word(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").to_ascii_lowercase()
}

/// Parses a size range: `+10M` (at least), `-10M` (at most), `10M` (exactly) or `1M..10M`. `None` means unbounded; 0 is
/// a valid bound.
pub fn size_range(text: &str) -> Result<(Option<ByteCount>, Option<ByteCount>), Failure> {
    let size = |part: &str| {
        part.parse::<ByteCount>()
            .map_err(|error| Failure::usage(error.to_string()).hint("use --size +10M, -10M, 10M or 1M..10M"))
    };
    if let Some((from, to)) = text.split_once("..") {
        let (from, to) = (size(from)?, size(to)?);
        if from > to {
            return Err(Failure::usage(format!("'{text}' is an empty range of sizes")));
        }
        return Ok((Some(from), Some(to)));
    }
    match text.split_at_checked(1) {
        Some(("+", rest)) => Ok((Some(size(rest)?), None)),
        Some(("-", rest)) => Ok((None, Some(size(rest)?))),
        _ => size(text).map(|exact| (Some(exact), Some(exact))),
    }
}

/// Parses a past time: an age (`1y`, `7d`, `36h`, `10m`) before `now`, or a date in UTC (`2026-11-21`,
/// `2026-11-21 12:30:00`).
pub fn time(text: &str, now: WallTime) -> Result<WallTime, Failure> {
    Ok(WallTime::from_millis(time_millis(text, now)?.max(0).cast_unsigned()))
}

/// Like [`time()`], in milliseconds since 1970, which are negative before.
pub(crate) fn time_millis(text: &str, now: WallTime) -> Result<i64, Failure> {
    let in_years = || text.trim().strip_suffix('y')?.parse::<u64>().ok()?.checked_mul(YEAR_MILLIS);
    if let Some(age_millis) = text.parse::<Span>().ok().map(Span::as_millis).or_else(in_years) {
        return Ok(now.as_millis().cast_signed().saturating_sub_unsigned(age_millis));
    }
    parse_date_and_time(text).ok_or_else(|| {
        Failure::usage(format!("'{text}' is neither an age nor a date"))
            .hint("use for example 36h, 7d, 1y, 2026-11-21 or '2026-11-21 12:30' (UTC)")
    })
}

/// Parses a future time: a duration (`30d`) after `now`, or a date in UTC (`2027-01-31`, `2027-01-31 12:00:00`).
pub(crate) fn future_time(text: &str, now: WallTime) -> Result<WallTime, Failure> {
    let from_date = || u64::try_from(parse_date_and_time(text)?).ok();
    let millis = text.parse::<Span>().ok().map(|span| now.as_millis().saturating_add(span.as_millis()));
    millis.or_else(from_date).map(WallTime::from_millis).filter(|time| *time > now).ok_or_else(|| {
        Failure::usage(format!("'{text}' is neither a duration nor a future date"))
            .hint("use for example 30d or 2030-01-31")
    })
}

/// Formats rows in aligned columns. `right` selects right-aligned columns. The last cell of a row is not padded,
/// because it may be a name that ends with a space.
pub fn table(rows: &[Vec<String>], right: &[bool]) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns)
        .map(|column| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| display_width(cell)).max().unwrap_or(0)
        })
        .collect();
    let line = |row: &Vec<String>| {
        let filled = row.iter().rposition(|cell| !cell.is_empty());
        let count = filled.map_or(0, |last| last + 1);
        let cells = row.iter().zip(&widths).take(count).enumerate();
        let cells = cells.map(|(column, (cell, width))| {
            let gap = " ".repeat(width.saturating_sub(display_width(cell)));
            match right.get(column) {
                Some(true) => format!("{gap}{cell}"),
                _ if column + 1 == count => cell.clone(),
                _ => format!("{cell}{gap}"),
            }
        });
        cells.collect::<Vec<_>>().join("  ")
    };
    rows.iter().map(line).collect()
}

/// The number of terminal columns that `text` takes. Colour sequences take none.
fn display_width(text: &str) -> usize {
    let mut parts = text.split('\u{1b}');
    let first = parts.next().map_or(0, str::width);
    first + parts.filter_map(|part| part.split_once('m')).map(|(_, shown)| shown.width()).sum::<usize>()
}

/// Escapes a name for a terminal or a single line. Escapes control characters and Unicode direction marks, so that a
/// name cannot control the terminal, look like two lines, or imitate another name.
pub fn plain(name: &str) -> String {
    let mut plain = String::with_capacity(name.len());
    name.chars().for_each(|c| push_escaped(&mut plain, c));
    plain
}

fn push_escaped(to: &mut String, c: char) {
    if is_deceptive(c) {
        to.extend(c.escape_default());
    } else {
        to.push(c);
    }
}

/// Escapes a message that may contain names. Like [`plain`], but keeps our own colour sequences and line breaks.
/// Continued lines are indented, so that no part of the text looks like a separate message.
pub fn for_screen(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let ours = OUR_COLOURS.iter().find(|colour| rest.starts_with(**colour));
        let length = match ours {
            Some(colour) => {
                shown.push_str(colour);
                colour.len()
            }
            None if c == '\n' => {
                let is_indented = rest.starts_with("\n  ");
                shown.push_str(if is_indented { "\n" } else { "\n  " });
                1
            }
            None => {
                push_escaped(&mut shown, c);
                c.len_utf8()
            }
        };
        rest = rest.get(length..).unwrap_or_default();
    }
    shown
}

/// Escapes the characters in JSON text that could control a terminal. The JSON value stays the same.
pub fn json_for_screen(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if c != '\n' && is_deceptive(c) {
            // These characters occur only within JSON strings, and none needs a surrogate pair.
            shown.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            shown.push(c);
        }
    }
    shown
}

/// The colour sequences that `Console::paint` writes.
const OUR_COLOURS: [&str; 6] = ["\u{1b}[1;31m", "\u{1b}[32m", "\u{1b}[33m", "\u{1b}[1m", "\u{1b}[2m", "\u{1b}[0m"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn future_time_is_a_duration_or_a_later_date() {
        let parse = |text| future_time(text, WallTime::from_millis(86_400_000)).ok().map(date);
        assert_eq!(parse("36h").unwrap(), "1970-01-03 12:00:00");
        for text in ["2030-01-31 12:30", "2030-01-31T12:30:00Z"] {
            assert_eq!(parse(text).unwrap(), "2030-01-31 12:30:00");
        }
        assert_eq!(parse("2030-01-31").unwrap(), "2030-01-31 00:00:00");
        for text in ["", "0s", "30", "1970-01-01", "2030-02-30", "2030-01-31 24:00", "2030-01-31T12:00:00+01:00"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn dates_format_and_parse_as_calendar_dates() {
        for (millis, text) in [
            (0, "1970-01-01 00:00:00"),
            (951_782_400_000, "2000-02-29 00:00:00"),
            (1_795_227_088_000, "2026-11-21 02:11:28"),
        ] {
            assert_eq!(date(WallTime::from_millis(millis)), text);
        }
        assert_eq!(date(WallTime::from_millis(u64::MAX)), "9999-12-31 23:59:59");
        assert_eq!(parse_date("2000-02-29"), Some(951_782_400_000));
        assert_eq!(parse_date("1969-12-31"), Some(-86_400_000));
        assert_eq!(date_of_millis(-1), "1969-12-31 23:59:59");
        for text in ["2026-02-29", "2026-13-01", "2026-00-01", "21-11-26", "10000-01-01", "2026-01-01-01"] {
            assert_eq!(parse_date(text), None, "{text}");
        }
    }

    #[test]
    fn ages_and_dates_parse_to_times() {
        let now = WallTime::from_millis(10 * 86_400_000);
        assert_eq!(time("7d", now).unwrap(), WallTime::from_millis(3 * 86_400_000));
        assert_eq!(time("1970-01-03", now).unwrap(), WallTime::from_millis(2 * 86_400_000));
        assert_eq!(time_millis("11d", now).unwrap(), -86_400_000);
        assert_eq!(time_millis("2y", now).unwrap(), time_millis("730d", now).unwrap());
        for millis in [-1000, 1_795_227_088_000] {
            assert_eq!(time_millis(&date_of_millis(millis), now).unwrap(), millis);
        }
        assert_eq!(time_millis("1970-01-01T00:01:00Z", now).unwrap(), 60_000);
        for text in ["yesterday", "2026-11-21 24:00", "y", "-1y", "1.5y", "18446744073709551615y"] {
            assert!(time(text, now).is_err(), "{text}");
        }
    }

    #[test]
    fn size_filters_parse_to_ranges() {
        let size = |bytes| Some(ByteCount::new(bytes));
        assert_eq!(size_range("+10M").unwrap(), (size(10 << 20), None));
        assert_eq!(size_range("-1K").unwrap(), (None, size(1024)));
        assert_eq!(size_range("5").unwrap(), (size(5), size(5)));
        assert_eq!(size_range("1K..2K").unwrap(), (size(1024), size(2048)));
        // Zero is a valid size: it selects empty files.
        assert_eq!(size_range("0").unwrap(), (size(0), size(0)));
        assert_eq!(size_range("-0").unwrap(), (None, size(0)));
        assert_eq!(size_range("0..0").unwrap(), (size(0), size(0)));
        assert_eq!(size_range("+0").unwrap(), (size(0), None));
        for text in ["", "+", "ten", "2K..1K"] {
            assert!(size_range(text).is_err(), "{text}");
        }
    }

    #[test]
    fn columns_line_up() {
        let rows = vec![
            vec!["a".to_owned(), "1".to_owned(), "x".to_owned()],
            vec!["bcd".to_owned(), "\u{1b}[31m200\u{1b}[0m".to_owned(), String::new()],
        ];
        let lines = table(&rows, &[false, true]);
        assert_eq!(lines, ["a      1  x", "bcd  \u{1b}[31m200\u{1b}[0m"]);
        let names = [vec!["f ".to_owned()], vec!["longer".to_owned()]];
        assert_eq!(table(&names, &[]), ["f ", "longer"]);
        let wide = ["\u{65e5}\u{672c}", "e\u{301}"].map(|name| vec![name.to_owned(), "x".to_owned()]);
        assert_eq!(table(&wide, &[]), ["\u{65e5}\u{672c}  x", "e\u{301}     x"]);
    }

    #[test]
    fn control_and_bidi_characters_in_names_are_escaped() {
        assert_eq!(plain("a\u{1b}[2Jb"), "a\\u{1b}[2Jb");
        assert_eq!(plain("\u{e9}"), "\u{e9}");
        assert_eq!(plain("a\r\n\u{9b}b"), "a\\r\\n\\u{9b}b");
        // Unescaped, this name is displayed as `exe.jpg`, although the file is a program.
        assert_eq!(plain("\u{202e}gpj.exe"), "\\u{202e}gpj.exe");
        assert_eq!(plain("\u{2066}a\u{200f}"), "\\u{2066}a\\u{200f}");
        // Letters and joined emoji of any script remain unchanged.
        for name in ["\u{5e9}\u{5dc}\u{5d5}\u{5dd}", "\u{1f469}\u{200d}\u{1f680}", "e\u{301}"] {
            assert_eq!(plain(name), name);
        }
    }

    #[test]
    fn own_colours_are_kept_and_foreign_escape_codes_are_escaped() {
        let ours = "\u{1b}[1;31merror\u{1b}[0m: a\n  b";
        assert_eq!(for_screen(ours), ours);
        let theirs = "no '\u{1b}]0;x\u{7}\u{1b}[2J\u{202e}'\nerror[E_X]: forged";
        let shown = for_screen(theirs);
        assert!(!shown.chars().any(|c| is_deceptive(c) && c != '\n'), "{shown:?}");
        assert!(shown.ends_with("\n  error[E_X]: forged"), "{shown:?}");
    }

    #[test]
    fn durations_and_rates_are_formatted_compactly() {
        assert_eq!(span(Duration::from_millis(850)), "850ms");
        assert_eq!(span(Duration::from_millis(1500)), "1.5s");
        assert_eq!(span(Duration::from_secs(200)), "3m 20s");
        assert_eq!(rate(2 << 30, Duration::from_secs(2)), "1 GiB/s");
        assert_eq!(rate(1, Duration::ZERO), "- B/s");
    }
}
