//! Adds to values that hold numbers.

use proto::kv::v1::Refusal;

/// The places of a decimal sum, as in Redis.
const PLACES: usize = 17;
const ONE: u128 = 10_u128.pow(PLACES as u32);

/// As in Redis, only the canonical form counts as an integer: `+1` and `01` do not. `None` stands for a value that is
/// no text.
pub(super) fn add_integer(value: Option<&str>, by: i64) -> Result<String, Refusal> {
    let number =
        value.and_then(|text| text.parse::<i64>().ok().filter(|number| number.to_string().len() == text.len()));
    Ok(number.ok_or(Refusal::NotAnInteger)?.checked_add(by).ok_or(Refusal::Overflow)?.to_string())
}

/// Adds in binary floating point or, if `is_decimal` and the numbers are below about 10^21, in decimal.
pub(super) fn add_float(value: Option<&str>, by: f64, is_decimal: bool) -> Result<String, Refusal> {
    let number = value
        .and_then(|text| text.parse::<f64>().ok())
        .filter(|number| number.is_finite())
        .ok_or(Refusal::NotAFloat)?;
    let decimal = || value.and_then(scale).or_else(|| scale(&number.to_string()))?.checked_add(scale(&by.to_string())?);
    if let Some(sum) = is_decimal.then(decimal).flatten() {
        let (sign, size) = (if sum < 0 { "-" } else { "" }, sum.unsigned_abs());
        let text = format!("{sign}{}.{:0PLACES$}", size / ONE, size % ONE);
        return Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned());
    }
    Some(number + by).filter(|sum| sum.is_finite()).map(|sum| sum.to_string()).ok_or(Refusal::Overflow)
}

/// A number without an exponent, in units of the last place.
fn scale(text: &str) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = format!("{fraction:0<width$}", width = PLACES + 1);
    let (kept, dropped) = digits.split_at_checked(PLACES).filter(|_| digits.bytes().all(|it| it.is_ascii_digit()))?;
    let rounding = i128::from(dropped >= "5") * if whole.starts_with('-') { -1 } else { 1 };
    format!("{whole}{kept}").parse::<i128>().ok()?.checked_add(rounding)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_decimal_within_their_range() {
        for (value, by, sum) in [
            ("0.1", 0.2, "0.3"),
            ("1000.1", 0.1, "1000.2"),
            ("5.0e3", 2.0e2, "5200"),
            ("-.5", 0.25, "-0.25"),
            ("1", -1.0, "0"),
            ("0", -6e-18, "-0.00000000000000001"),
            ("9007199254740993", 1.0, "9007199254740994"),
            ("1e22", 1e22, "20000000000000000000000"),
        ] {
            assert_eq!(add_float(Some(value), by, true).unwrap(), sum, "{value} + {by}");
        }
        assert_eq!(add_float(Some("0.1"), 0.2, false).unwrap(), "0.30000000000000004");
        assert_eq!(
            [add_float(Some("nan"), 1.0, true), add_float(Some("1e308"), 1e308, true)],
            [Err(Refusal::NotAFloat), Err(Refusal::Overflow)]
        );
    }
}
