//! Wall-clock time. Callers pass it in; nothing here reads a clock.

use time::{Date, Month};

/// Milliseconds since 1970-01-01T00:00:00Z.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct UnixMillis(pub u64);

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The Julian day number of 1970-01-01.
const UNIX_EPOCH_DAY: i32 = 2_440_588;

/// The Gregorian calendar repeats every 400 years.
const CYCLE_YEARS: u64 = 400;
const CYCLE_DAYS: u64 = 146_097;

/// How far two honest clocks may be apart (δ, S-2.2 step 5). NTP keeps hosts within a few milliseconds.
pub const CLOCK_TOLERANCE_MS: u64 = 1_000;

/// Maximum validity of an intent that needs no approval (S-2.2 step 4).
pub const INTENT_VALIDITY_MAX_MS: u64 = 10 * 60 * 1_000;

/// Maximum validity of an intent that needs approval (S-2.2 step 4), unless its rule sets a longer approval window.
/// No request can be signed for longer than this once it is fully approved.
pub const APPROVED_INTENT_VALIDITY_MAX_MS: u64 = 24 * 60 * 60 * 1_000;

/// The shortest time from an intent's `not_before` until its tombstone may expire: the day for which such an intent can
/// be valid, and a day for wrong clocks.
pub const TOMBSTONE_EXPIRY_MIN_MS: u64 = APPROVED_INTENT_VALIDITY_MAX_MS + DAY_MS;

impl UnixMillis {
    /// The beginning of a day in UTC, if the calendar has that day and it is in the years 1970 to 9999.
    pub fn of_day(year: u64, month: u64, day: u64) -> Option<Self> {
        let year = i32::try_from(year).ok().filter(|year| *year <= 9_999)?;
        let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
        let date = Date::from_calendar_date(year, month, u8::try_from(day).ok()?).ok()?;
        let days = u64::try_from(date.to_julian_day() - UNIX_EPOCH_DAY).ok()?;
        Some(Self(days * DAY_MS))
    }

    /// Parses a date (`2026-12-01`) or an RFC 3339 timestamp in UTC (`2026-12-01T08:00:00Z`) with up to nine fractional
    /// digits.
    pub fn parse_utc(text: &str) -> Option<Self> {
        let number = |digits: &str| digits.parse::<u64>().ok().filter(|_| !digits.starts_with('+'));
        let parse_three_fields = |text: &str, separator| {
            <[u64; 3]>::try_from(text.split(separator).map(number).collect::<Option<Vec<_>>>()?).ok()
        };
        let (date, time) = text.split_once('T').unwrap_or((text, "00:00:00Z"));
        let time = time.strip_suffix('Z')?;
        let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
        let [year, month, day] = parse_three_fields(date, '-')?;
        let [hour, minute, second] = parse_three_fields(time, ':')?;
        let ms = number(&format!("{fraction:0<9}")).filter(|_| (1..=9).contains(&fraction.len()))? / 1_000_000;
        let midnight = Self::of_day(year, month, day).filter(|_| hour < 24 && minute < 60 && second < 60)?;
        Some(midnight.plus(hour * HOUR_MS + minute * MINUTE_MS + second * SECOND_MS + ms))
    }

    /// Adds `ms`, saturating instead of wrapping.
    #[must_use]
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Subtracts `ms`, saturating at the Unix epoch.
    #[must_use]
    pub fn minus(self, ms: u64) -> Self {
        Self(self.0.saturating_sub(ms))
    }

    /// Hour of the UTC day, 0 to 23.
    pub fn hour_utc(self) -> u8 {
        ((self.0 / 3_600_000) % 24) as u8
    }

    /// Day of the week, 1 = Monday to 7 = Sunday (1970-01-01 was a Thursday).
    pub fn weekday_utc(self) -> u8 {
        ((self.0 / 86_400_000 + 3) % 7 + 1) as u8
    }
}

/// RFC 3339 in UTC, to the millisecond: `2026-11-21T22:01:00.000Z`.
impl std::fmt::Display for UnixMillis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let days = self.0 / DAY_MS;
        let ms = self.0 % DAY_MS;
        let (year, month, day) = calendar_date(days).ok_or(std::fmt::Error)?;
        let hour = ms / HOUR_MS;
        let minute = ms / MINUTE_MS % 60;
        let second = ms / SECOND_MS % 60;
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z", ms % SECOND_MS)
    }
}

/// Returns the year, month and day that is `days` after 1970-01-01. [`Date`] ends with the year 9999, so whole cycles
/// are counted separately. The remainder is always in range.
fn calendar_date(days: u64) -> Option<(u64, u8, u8)> {
    let day_of_cycle = i32::try_from(days % CYCLE_DAYS).ok()?;
    let (year, month, day) = Date::from_julian_day(UNIX_EPOCH_DAY + day_of_cycle).ok()?.to_calendar_date();
    Some((u64::try_from(year).ok()? + days / CYCLE_DAYS * CYCLE_YEARS, u8::from(month), day))
}

/// Formats a duration with its two largest units: `1 day 3 h`, `10 min`, `45 s`, `250 ms`.
pub fn format_duration(ms: u64) -> String {
    let days = ms / DAY_MS;
    let units = [
        (days, if days == 1 { "day" } else { "days" }),
        (ms % DAY_MS / HOUR_MS, "h"),
        (ms % HOUR_MS / MINUTE_MS, "min"),
        (ms % MINUTE_MS / SECOND_MS, "s"),
        (ms % SECOND_MS, "ms"),
    ];
    let Some(first) = units.iter().position(|(count, _)| *count > 0) else { return "0 s".into() };
    let largest_units = units.iter().skip(first).take(2).filter(|(count, _)| *count > 0);
    largest_units.map(|(count, unit)| format!("{count} {unit}")).collect::<Vec<_>>().join(" ")
}

/// Formats a clock offset, for example `7 ms ahead`.
pub fn format_offset(offset_ms: i64) -> String {
    let direction = if offset_ms < 0 { "behind" } else { "ahead" };
    format!("{} {direction}", format_duration(offset_ms.unsigned_abs()))
}

/// Describes the offset between two clocks in a sentence. `offset_ms` is the clock of `clock_name` minus that of
/// `reference`.
pub fn describe_offset(offset_ms: i64, clock_name: &str, reference: &str) -> String {
    let direction = if offset_ms < 0 { "behind" } else { "ahead of" };
    format!("{clock_name}'s clock is {} {direction} {reference}'s", format_duration(offset_ms.unsigned_abs()))
}

/// Returns the offset of the median of all clocks, including this node's, from this node's clock. With an even count,
/// the middle value nearer to this node's clock is used. The median is correct as long as a majority of clocks is.
pub fn median_offset(peer_offsets: impl Iterator<Item = i64>) -> i64 {
    let mut clocks: Vec<i64> = peer_offsets.chain([0]).collect();
    clocks.sort_unstable();
    let upper = clocks.len() / 2;
    let middle = [upper, (clocks.len() - 1) / 2].into_iter().filter_map(|i| clocks.get(i).copied());
    middle.min_by_key(|offset| offset.unsigned_abs()).unwrap_or_default()
}

/// Parses a duration such as `90s`, `15m`, `24h` or `7d` into seconds.
pub fn parse_duration(text: &str) -> Option<u32> {
    u32::try_from(parse_duration_ms(text)? / SECOND_MS).ok()
}

/// Parses the same forms as [`parse_duration`] into milliseconds.
pub fn parse_duration_ms(text: &str) -> Option<u64> {
    let units = [('s', SECOND_MS), ('m', MINUTE_MS), ('h', HOUR_MS), ('d', DAY_MS)];
    let (digits, unit_ms) = units.into_iter().find_map(|(suffix, ms)| Some((text.strip_suffix(suffix)?, ms)))?;
    digits.parse::<u64>().ok().filter(|_| !digits.starts_with('+'))?.checked_mul(unit_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_only_in_human_readable_form() {
        let good = [("0s", 0), ("90s", 90), ("15m", 900), ("24h", 86_400), ("7d", 604_800)];
        assert!(good.into_iter().all(|(text, seconds)| parse_duration(text) == Some(seconds)));
        let bad = ["", "s", "7", "-1s", "+1s", "1.5h", "1 d", "7D", "99999999999s", "4294967295d", "7é"];
        assert!(bad.into_iter().all(|text| parse_duration(text).is_none()));
    }

    /// The expected values come from `date --utc --rfc-3339`.
    #[test]
    fn timestamps_match_the_calendar() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (951_868_800_000, "2000-03-01T00:00:00.000Z"),
            (1_735_689_599_001, "2024-12-31T23:59:59.001Z"),
            (1_795_298_460_000, "2026-11-21T22:01:00.000Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (12_622_780_799_999, "2369-12-31T23:59:59.999Z"),
            (12_622_780_800_000, "2370-01-01T00:00:00.000Z"),
            (253_402_300_800_000, "10000-01-01T00:00:00.000Z"),
            (u64::MAX, "584556019-04-03T14:25:51.615Z"),
        ] {
            assert_eq!(UnixMillis(ms).to_string(), text);
        }
    }

    #[test]
    fn only_calendar_days_from_1970_to_9999_are_accepted() {
        assert_eq!(UnixMillis::of_day(1970, 1, 1), Some(UnixMillis(0)));
        assert_eq!(UnixMillis::of_day(9999, 12, 31), Some(UnixMillis(253_402_300_800_000 - DAY_MS)));
        for (year, month, day) in [(1969, 12, 31), (10_000, 1, 1), (2100, 2, 29), (2026, 0, 1), (2026, 1, 257)] {
            assert_eq!(UnixMillis::of_day(year, month, day), None, "{year}-{month}-{day}");
        }
    }

    #[test]
    fn durations_display_in_their_two_largest_units() {
        for (ms, expected) in [
            (0, "0 s"),
            (250, "250 ms"),
            (5_000, "5 s"),
            (5_250, "5 s 250 ms"),
            (600_000, "10 min"),
            (DAY_MS - 1, "23 h 59 min"),
            (DAY_MS, "1 day"),
            (DAY_MS + 3 * HOUR_MS + 59_000, "1 day 3 h"),
            (2 * DAY_MS + 59_000, "2 days"),
        ] {
            assert_eq!(format_duration(ms), expected);
        }
        assert_eq!((format_offset(-(DAY_MS as i64)), format_offset(7)), ("1 day behind".into(), "7 ms ahead".into()));
        assert!(format_offset(i64::MIN).ends_with("behind"));
        assert_eq!(
            describe_offset(-420_000, "this machine", "node-2"),
            "this machine's clock is 7 min behind node-2's"
        );
        assert_eq!(describe_offset(5_000, "node-1", "node-2"), "node-1's clock is 5 s ahead of node-2's");
    }

    #[test]
    fn clock_skew_is_attributed_to_the_clock_that_most_others_contradict() {
        let day = DAY_MS as i64;
        let table: [(&[i64], i64); 6] =
            [(&[], 0), (&[day], 0), (&[day, 3], 3), (&[-day, -day], -day), (&[day, day, 2, 0], 2), (&[day; 4], day)];
        for (others, offset) in table {
            assert_eq!(median_offset(others.iter().copied()), offset, "{others:?}");
        }
    }

    #[test]
    fn calendar_parts_match_a_known_moment() {
        let t = UnixMillis(1_795_298_460_000); // 2026-11-21T22:01:00Z, a Saturday
        assert_eq!((t.hour_utc(), t.weekday_utc()), (22, 6));
    }
}
