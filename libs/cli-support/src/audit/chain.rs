//! Verifies the chain of signed bundles in exported logs, each against its predecessor.

use crate::bundle::read::{self, LoadedBundle};
use std::collections::BTreeMap;
use tally_audit::event::{BundleEvent, Event, EventBody};
use tally_audit::verify::{BundleFacts, Bundles, ExportedLog, envelopes};
use tally_domain::activation::{BundleName, BundleVote};
use tally_domain::{Digest, UnixMillis};
use tally_policy::{Bundle, SignedBundle, Trust, changes, is_restrictive, was_restrictive_in_0_1};

/// Finds the earliest predecessor of a trusted bundle in the logs, or `None` if they have no predecessor. Each bundle
/// contains the digest of the one before it, so trusting a later bundle means trusting all earlier ones.
///
/// # Errors
/// A finding if the trusted bundle was never active in these logs. They may be older, or belong to a forged branch.
pub fn earliest_predecessor(trusted: &LoadedBundle, logs: &[ExportedLog]) -> Result<Option<LoadedBundle>, String> {
    let Some(previous) = trusted.bundle.header().previous else { return Ok(None) };
    // The votes are verified later, with the rest of each log.
    let activated = |entry: &Vec<u8>| match Event::from_entry(entry).ok()?.body {
        EventBody::Bundle(BundleEvent::Pinned { envelope }) => Some(SignedBundle::from_bytes(&envelope).ok()?.digest()),
        EventBody::Bundle(BundleEvent::Activated { certificate, .. }) => {
            Some(BundleVote::from_bytes(certificate.votes.first()?.claimed()?.1).ok()?.bundle.digest)
        }
        _ => None,
    };
    if !logs.iter().flat_map(|log| &log.entries).any(|entry| activated(entry) == Some(trusted.bundle.digest())) {
        return Err(format!(
            "the given bundle, version {}, is never active in these logs; pass an earlier bundle, or export the logs \
             again",
            trusted.bundle.version()
        ));
    }
    let found = logs.iter().flat_map(|log| envelopes(&log.entries));
    let mut known = BTreeMap::new();
    known.extend(found.filter_map(|bytes| SignedBundle::from_bytes(&bytes).ok()).map(|one| (one.digest(), one)));
    let chain = std::iter::successors(known.get(&previous), |signed| known.get(&signed.header().previous?));
    let earliest = chain.last().map(|signed| read::from_bytes(&signed.to_bytes(), "the first bundle in the logs"));
    earliest.transpose().map_err(|error| error.to_string())
}

/// Returns two things: each bundle's roster, time lock and kind of change, which log verification needs; and the
/// verified successors of the first bundle. Both are empty if the first bundle is an unsigned directory.
pub fn verify_chain(first_bundle: &LoadedBundle, logs: &[ExportedLog]) -> (Bundles, Vec<Bundle>) {
    if first_bundle.signed.is_none() {
        return (Bundles::default(), Vec::new());
    }
    let found = logs.iter().flat_map(|log| envelopes(&log.entries));
    let mut unverified: BTreeMap<Vec<u8>, SignedBundle> =
        found.filter_map(|bytes| SignedBundle::from_bytes(&bytes).ok().map(|signed| (bytes, signed))).collect();
    let mut facts = vec![facts(&first_bundle.bundle, true)];
    let mut verified: BTreeMap<Digest, Bundle> = BTreeMap::new();
    // Each round verifies one bundle whose predecessor is already verified. Bundles with invalid signatures are
    // dropped.
    loop {
        let find = |digest: &Digest| match *digest == first_bundle.bundle.digest() {
            true => Some(&first_bundle.bundle),
            false => verified.get(digest),
        };
        let next = unverified.iter().find_map(|(bytes, signed)| {
            let predecessor = find(&signed.header().previous?)?;
            let successor = signed.verify(Trust::CertifiedSuccessorOf(predecessor), UnixMillis(0)).ok();
            Some((
                bytes.clone(),
                successor.map(|successor| (is_restrictive_change(predecessor, &successor), successor)),
            ))
        });
        let Some((bytes, successor)) = next else { break };
        unverified.remove(&bytes);
        if let Some((is_restrictive, successor)) = successor {
            facts.push(self::facts(&successor, is_restrictive));
            verified.insert(successor.digest(), successor);
        }
    }
    (Bundles::from_pinned(first_bundle.bundle.digest(), facts), verified.into_values().collect())
}

/// Whether the change is restrictive under the current rules, or under those of version 0.1, which may have written the
/// log.
fn is_restrictive_change(predecessor: &Bundle, successor: &Bundle) -> bool {
    let changes = changes(predecessor, successor);
    is_restrictive(&changes) || predecessor.edition() < tally_domain::Edition::Three && was_restrictive_in_0_1(&changes)
}

fn facts(bundle: &Bundle, is_restrictive: bool) -> BundleFacts {
    BundleFacts {
        name: BundleName { version: bundle.version(), digest: bundle.digest() },
        roster: bundle.roster().clone(),
        time_lock_ms: bundle.header().time_lock_ms,
        restrictive: is_restrictive,
        validity: bundle.header().validity.map(|validity| validity.not_before..validity.not_after),
        files_digest: tally_policy::renewal::is_supported(bundle).then(|| bundle.files_digest()),
    }
}
