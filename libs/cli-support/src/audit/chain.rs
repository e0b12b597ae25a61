//! Verifies the chain of signed bundles in exported logs, each against its predecessor.

use crate::bundle::read::LoadedBundle;
use std::collections::BTreeMap;
use tally_audit::verify::{BundleFacts, Bundles, ExportedLog, envelopes};
use tally_domain::activation::BundleName;
use tally_domain::{Digest, UnixMillis};
use tally_policy::{Bundle, SignedBundle, Trust, changes, is_restrictive, was_restrictive_in_0_1};

/// Returns two things: each bundle's roster, time lock and kind of change, which log verification needs; and the
/// verified successors of the first bundle. Both are empty if the first bundle is an unsigned directory.
pub fn verify_chain(first: &LoadedBundle, logs: &[ExportedLog]) -> (Bundles, Vec<Bundle>) {
    if first.signed.is_none() {
        return (Bundles::default(), Vec::new());
    }
    let found = logs.iter().flat_map(|log| envelopes(&log.entries));
    let mut unverified: BTreeMap<Vec<u8>, SignedBundle> =
        found.filter_map(|bytes| SignedBundle::from_bytes(&bytes).ok().map(|signed| (bytes, signed))).collect();
    let mut facts = vec![facts(&first.bundle, true)];
    let mut verified: BTreeMap<Digest, Bundle> = BTreeMap::new();
    // Each round verifies one bundle whose predecessor is already verified. Bundles with invalid signatures are
    // dropped.
    loop {
        let find = |digest: &Digest| match *digest == first.bundle.digest() {
            true => Some(&first.bundle),
            false => verified.get(digest),
        };
        let next = unverified.iter().find_map(|(bytes, signed)| {
            let before = find(&signed.header().previous?)?;
            let after = signed.verify(Trust::Voted(before), UnixMillis(0)).ok();
            Some((bytes.clone(), after.map(|after| (is_restrictive_change(before, &after), after))))
        });
        let Some((bytes, after)) = next else { break };
        unverified.remove(&bytes);
        if let Some((is_restrictive, after)) = after {
            facts.push(self::facts(&after, is_restrictive));
            verified.insert(after.digest(), after);
        }
    }
    (Bundles::from_pinned(first.bundle.digest(), facts), verified.into_values().collect())
}

/// Whether the change is restrictive under the current rules, or under those of version 0.1, which may have written the
/// log.
fn is_restrictive_change(before: &Bundle, after: &Bundle) -> bool {
    let changes = changes(before, after);
    is_restrictive(&changes) || was_restrictive_in_0_1(&changes)
}

fn facts(bundle: &Bundle, is_restrictive: bool) -> BundleFacts {
    BundleFacts {
        name: BundleName { version: bundle.version(), digest: bundle.digest() },
        roster: bundle.roster().clone(),
        time_lock_ms: bundle.header().time_lock_ms,
        restrictive: is_restrictive,
    }
}
