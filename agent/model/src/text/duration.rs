//! Parses the durations of command-line flags, such as `90s`, `15m`, `1h30m` and `30d`.

use std::time::Duration;

/// The longest duration. A longer one is a typing error, and adding it to a clock reading could overflow.
const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum DurationError {
    #[error("expected a number with a unit, such as 90s, 15m, 1h30m or 30d")]
    Malformed,
    #[error("the duration must not exceed 100 years")]
    TooLong,
    #[error("the duration must be at least {} and less than {}", humantime::format_duration(*.0), humantime::format_duration(*.1))]
    OutOfRange(Duration, Duration),
}

/// Parses a duration. Any number but 0 needs a unit.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    // humantime reads `15M` as 15 months, which an operator who means minutes would not notice.
    if text.contains('M') {
        return Err(DurationError::Malformed);
    }
    let duration = humantime::parse_duration(text).map_err(|_| DurationError::Malformed)?;
    if duration > MAX_DURATION { Err(DurationError::TooLong) } else { Ok(duration) }
}

/// Like [`parse`], but reads a bare number as seconds, for flags that were released without units.
pub fn parse_or_seconds(text: &str) -> Result<Duration, DurationError> {
    text.parse().map_or_else(|_| parse(text), |seconds| Ok(Duration::from_secs(seconds).min(MAX_DURATION)))
}

/// Like [`parse`], but refuses a duration outside `range`.
pub fn parse_within(text: &str, range: std::ops::Range<Duration>) -> Result<Duration, DurationError> {
    let duration = parse(text)?;
    if range.contains(&duration) {
        Ok(duration)
    } else {
        Err(DurationError::OutOfRange(range.start, range.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit() {
        for (text, seconds) in [("90s", 90), ("15m", 900), ("1h30m", 5400), ("30d", 2_592_000), ("0", 0)] {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["15", "", "m", "-5m", "15M", "15 bananas", "99999999999999999999s"] {
            assert_eq!(parse(text), Err(DurationError::Malformed), "{text}");
        }
        assert_eq!(parse("101y"), Err(DurationError::TooLong));
    }

    #[test]
    fn released_flags_read_a_bare_number_as_seconds() {
        assert_eq!(parse_or_seconds("600"), parse("10m"));
        assert_eq!(parse_or_seconds("10m"), parse("10m"));
        assert_eq!(parse_or_seconds(&u64::MAX.to_string()), Ok(MAX_DURATION));
    }
}
