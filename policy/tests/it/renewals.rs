//! The maximum validity of a bundle, and renewals.

use crate::common::bundle::*;
use crate::common::treasury::*;
use tally_policy::renewal::check_start;
use tally_policy::{Bundle, BundleVerifyError, SignedBundle, Trust, Validity, changes, is_restrictive};
use tally_policy_tools::renewal;

fn with_settings(settings: &str) -> Files {
    let mut files = treasury();
    files.insert("bundle.toml".into(), format!("version = 9\n{settings}\n").into_bytes());
    files
}

fn with_max(days: u64) -> Files {
    with_settings(&format!("edition = 3\nmax_validity = \"{days}d\""))
}

#[test]
fn max_validity_bounds_the_bundle_that_sets_it_and_raising_it_is_permissive() {
    let default = with_settings("edition = 3");
    for (files, days) in [(default.clone(), 30), (with_max(7), 7), (with_max(400), 400)] {
        let longest = Validity::longest(&files, EVENING);
        let most_ms = days * DAY_MS;
        let packed = SignedBundle::pack(&files, None, longest).unwrap();
        let loaded = packed.verify(Trust::PreviouslyVerified(packed.digest()), EVENING).unwrap();
        let longer = SignedBundle::pack(&files, None, Validity { not_after: longest.not_after.plus(1), ..longest });
        assert_eq!(longer, Err(BundleVerifyError::Validity { ms: most_ms + 1, most_ms }));
        assert_eq!(is_restrictive(&changes(&Bundle::load(&default).unwrap(), &loaded)), days <= 30);
    }
}

#[test]
fn invalid_settings_are_explained() {
    for (settings, part) in [
        ("edition = 2\nmax_validity = \"30d\"", "`max_validity` requires bundle edition 3"),
        ("time_lock = \"2h\"", "`time_lock` requires bundle edition 3"),
        ("edition = 3\nmax_validity = \"401d\"", "1d to 400d"),
        ("edition = 3\nmax_validity = \"7d\"\ntime_lock = \"7d\"", "longer than the time lock"),
        ("edition = 3\nmax_validity = \"400d\"\ntime_lock = \"31d\"", "1h to 30d"),
        ("edition = 3\ntime_lock = \"2h\"\nloosening_delay = \"2h\"", "only one of"),
    ] {
        let error = Bundle::load(&with_settings(settings)).err().unwrap().to_string();
        assert!(error.contains(part), "{error}");
    }
    let bundle = Bundle::load(&with_settings("edition = 3\ntime_lock = \"2d\"")).unwrap();
    assert_eq!(bundle.header().time_lock_ms, 2 * DAY_MS);
}

#[test]
fn only_an_unchanged_bundle_of_edition_three_can_start_later_and_without_a_gap() {
    let check = |edition: u32, edit: fn(Files) -> Files, day: u64| {
        let files = with_settings(&format!("edition = {edition}"));
        let first = signed(&files, None, &[ERIN, FRANK]);
        let active = first.verify(Trust::Pinned(first.digest()), EVENING).unwrap();
        let validity = Validity::longest(&files, EVENING.plus(day * DAY_MS));
        check_start(&active, &SignedBundle::pack(&edit(files), Some(&active), validity).unwrap(), EVENING)
    };
    let renew: fn(Files) -> Files = |files| renewal::files(files, 10).unwrap();
    assert_eq!(check(2, renew, 0), Ok(None));
    assert_eq!(check(3, renew, 29), Ok(Some(EVENING.plus(29 * DAY_MS))));
    assert!(matches!(check(3, renew, 30), Err(BundleVerifyError::StartsAfterExpiry { .. })));
    for refused in [check(2, renew, 1), check(3, |files| renewal::superseding_files(files, 10).unwrap(), 1)] {
        assert!(matches!(refused, Err(BundleVerifyError::NotSchedulable { .. })));
    }
}
