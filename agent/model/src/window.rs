//! Hours of the week in which something may be done, in UTC: `22:00-04:00`, or `Sat,Sun 22:00-04:00` with the days on which they begin.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::role::types::InvalidValue;

const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
/// Minutes.
const DAY: u64 = 24 * 60;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Window {
    /// Days of [`DAYS`] on which it begins.
    days: [bool; 7],
    /// Minutes since midnight; an end that is not after the beginning is one of the next day.
    from: u64,
    until: u64,
}

impl Window {
    /// Whether this moment, in seconds since the epoch, is in it.
    pub fn has(&self, now: u64) -> bool {
        let (day, minute) = (now / 60 / DAY, now / 60 % DAY);
        // The epoch began on a Thursday.
        let begins = |day: u64| self.days[((day + 3) % 7) as usize];
        if self.from < self.until {
            return begins(day) && (self.from..self.until).contains(&minute);
        }
        (begins(day) && minute >= self.from) || (begins(day + 6) && minute < self.until)
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.days.contains(&false) {
            let days = DAYS.iter().zip(self.days).filter_map(|(name, has)| has.then_some(*name));
            write!(f, "{} ", days.collect::<Vec<_>>().join(","))?;
        }
        let time = |minutes: u64| format!("{:02}:{:02}", minutes / 60, minutes % 60);
        write!(f, "{}-{}", time(self.from), time(self.until))
    }
}

impl From<Window> for String {
    fn from(window: Window) -> Self {
        window.to_string()
    }
}

impl TryFrom<String> for Window {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<Self, InvalidValue> {
        text.parse()
    }
}

impl FromStr for Window {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        read(text).ok_or_else(|| {
            InvalidValue::new("expected a time range in UTC, such as `22:00-04:00` or `Sat,Sun 22:00-04:00`")
        })
    }
}

fn read(text: &str) -> Option<Window> {
    let (names, hours) = text.rsplit_once(' ').map_or((None, text), |(names, hours)| (Some(names), hours));
    let mut days = [names.is_none(); 7];
    for name in names.into_iter().flat_map(|names| names.split(',')) {
        days[DAYS.iter().position(|day| day.eq_ignore_ascii_case(name.trim()))?] = true;
    }
    let (from, until) = hours.split_once('-')?;
    Some(Window { days, from: minutes(from)?, until: minutes(until)? })
}

fn minutes(time: &str) -> Option<u64> {
    let (hours, minutes) = time.split_once(':')?;
    if [hours, minutes].iter().any(|part| part.len() != 2 || !part.bytes().all(|b| b.is_ascii_digit())) {
        return None;
    }
    let (hours, minutes): (u64, u64) = (hours.parse().ok()?, minutes.parse().ok()?);
    (hours < 24 && minutes < 60).then_some(hours * 60 + minutes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seconds since the epoch of a time on the given day of January 1970; the 1st was a Thursday.
    fn at(day: u64, hour: u64) -> u64 {
        ((day - 1) * 24 + hour) * 3600
    }

    #[test]
    fn hours_over_midnight_belong_to_the_day_on_which_they_begin() {
        let window: Window = "Sat,sun 22:00-04:00".parse().expect("a window");
        assert_eq!(window.to_string(), "Sat,Sun 22:00-04:00");
        // The 3rd was a Saturday.
        for (day, hour, is_open) in [
            (3, 3, false),
            (3, 21, false),
            (3, 22, true),
            (4, 3, true),
            (4, 4, false),
            (4, 23, true),
            (5, 3, true),
            (5, 23, false),
            (10, 22, true),
        ] {
            assert_eq!(window.has(at(day, hour)), is_open, "the {day}., {hour}:00");
        }
        let daily: Window = "08:00-10:30".parse().expect("a window");
        assert!(daily.has(at(6, 10)) && !daily.has(at(6, 11)) && daily.to_string() == "08:00-10:30");
        let always: Window = "00:00-00:00".parse().expect("a window");
        assert!((1..8).all(|day| always.has(at(day, 5))));
    }

    #[test]
    fn what_is_no_window_is_refused() {
        for text in [
            "",
            "22-04",
            "22:00",
            "Someday 22:00-04:00",
            "24:00-01:00",
            "1:00-02:00",
            "+1:00-02:00",
            " 22:00-04:00",
        ] {
            assert!(text.parse::<Window>().is_err(), "{text}");
        }
    }
}
