//! Verifies the chain of signed bundles in exported logs, each against its predecessor.

use crate::policy::Read;
use std::collections::BTreeMap;
use tally_audit::verify::{BundleFacts, Bundles, ExportedLog, envelopes};
use tally_domain::activation::BundleName;
use tally_domain::{Digest, UnixMillis};
use tally_policy::{Bundle, SignedBundle, Trust, changes, tightened_for_0_1, tightens_only};

/// Returns the facts that log verification needs and the successors of the first bundle. Both are empty if the first
/// bundle is an unsigned directory.
pub fn of(first: &Read, logs: &[ExportedLog]) -> (Bundles, Vec<Bundle>) {
    if first.signed.is_none() {
        return (Bundles::default(), Vec::new());
    }
    let found = logs.iter().flat_map(|log| envelopes(&log.entries));
    let mut unopened: BTreeMap<Vec<u8>, SignedBundle> =
        found.filter_map(|bytes| SignedBundle::from_bytes(&bytes).ok().map(|signed| (bytes, signed))).collect();
    let mut facts = vec![facts(&first.bundle, true)];
    let mut opened: BTreeMap<Digest, Bundle> = BTreeMap::new();
    // Each round verifies one bundle whose predecessor is already verified. Bundles with invalid signatures are
    // dropped.
    loop {
        let find = |digest: &Digest| match *digest == first.bundle.digest() {
            true => Some(&first.bundle),
            false => opened.get(digest),
        };
        let next = unopened.iter().find_map(|(bytes, signed)| {
            let before = find(&signed.header().previous?)?;
            let after = signed.open(Trust::Voted(before), UnixMillis(0)).ok();
            Some((bytes.clone(), after.map(|after| (tightened(before, &after), after))))
        });
        let Some((bytes, after)) = next else { break };
        unopened.remove(&bytes);
        if let Some((tightens, after)) = after {
            facts.push(self::facts(&after, tightens));
            opened.insert(after.digest(), after);
        }
    }
    (Bundles::after(first.bundle.digest(), facts), opened.into_values().collect())
}

/// Whether the change is restrictive under the current rules, or under those of the release that wrote older logs.
fn tightened(before: &Bundle, after: &Bundle) -> bool {
    let changes = changes(before, after);
    tightens_only(&changes) || tightened_for_0_1(&changes)
}

fn facts(bundle: &Bundle, tightens: bool) -> BundleFacts {
    BundleFacts {
        name: BundleName { version: bundle.version(), digest: bundle.digest() },
        roster: bundle.roster().clone(),
        loosening_delay_ms: bundle.header().loosening_delay_ms,
        tightens,
    }
}
