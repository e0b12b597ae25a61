//! Text formatting for times, amounts, and paths in commands that users copy.

use tally_domain::UnixMillis;
use tally_domain::facts::Amount;
pub use tally_domain::next_step::shell_quote;
use tally_domain::time::format_duration;

/// RFC 3339 in UTC, to the millisecond: `2026-11-21T22:01:00.000Z`.
pub fn utc(time: UnixMillis) -> String {
    time.to_string()
}

/// Formats a remaining duration. It is rounded up to a second, so that waiting that long is always enough.
pub fn remaining_time(ms: u64) -> String {
    format_duration(ms.div_ceil(1_000).saturating_mul(1_000))
}

/// Formats an integer amount of a velocity limit as an exact decimal: 1500000 with 6 decimals is `1.5`. `decimals` is
/// `None` for a limit on a count, which is printed unchanged.
pub fn units(decimals: Option<u8>, units: u128) -> String {
    Amount::from(units).format(decimals.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn base_units_are_formatted_as_exact_decimals() {
        let table = [
            (Some(6), 1_500_000, "1.5"),
            (Some(6), 1, "0.000001"),
            (Some(6), 0, "0"),
            (Some(6), 5_000_000_000, "5000"),
            (Some(0), 7, "7"),
            (None, 12, "12"),
        ];
        for (decimals, n, text) in table {
            assert_eq!(units(decimals, n), text);
        }
    }

    #[test]
    fn paths_with_shell_metacharacters_are_quoted() {
        for (path, expected) in [
            ("/tmp/tally-1.2/my_cluster", "/tmp/tally-1.2/my_cluster"),
            ("my cluster", "'my cluster'"),
            ("it's $HOME", r"'it'\''s $HOME'"),
            ("", "''"),
        ] {
            assert_eq!(shell_quote(Path::new(path)), expected);
        }
    }
}
