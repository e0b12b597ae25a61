//! Shares loaded bundles among their users. A bundle with long lists takes about a second to load, and over 100 MB once
//! it decides requests.

use crate::clock::now;
use crate::features::bundle::{self, BundleContext};
use crate::telemetry::causes::tampered;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use tally_domain::{Digest, Reason, Refusal};
use tally_policy::{Bundle, SignedBundle, Trust};

/// The number of bundles that stay loaded although nothing uses them: enough to compare one with its predecessor.
pub(super) const RECENT_MAX: usize = 2;

#[derive(Default)]
pub(super) struct LoadedBundles {
    in_use: Mutex<Vec<(Digest, Weak<Bundle>)>>,
    recent: Mutex<VecDeque<Arc<Bundle>>>,
    /// Held while [`try_load`] loads a bundle.
    optional_load: Mutex<()>,
}

impl LoadedBundles {
    /// Shares a verified bundle for as long as something else keeps it in memory.
    pub(super) fn share(&self, bundle: &Arc<Bundle>) {
        let mut in_use = self.in_use.lock();
        in_use.retain(|(_, other)| other.strong_count() > 0);
        in_use.push((bundle.digest(), Arc::downgrade(bundle)));
    }

    fn get(&self, digest: &Digest) -> Option<Arc<Bundle>> {
        self.in_use.lock().iter().filter(|(other, _)| other == digest).find_map(|(_, bundle)| bundle.upgrade())
    }
}

/// As [`load_stored`], for a caller that can do without the bundle. Only one such load runs at a time, and
/// concurrent callers then share its result.
pub(super) fn try_load(ctx: &BundleContext, digest: &Digest) -> Option<Arc<Bundle>> {
    ctx.loaded.get(digest).or_else(|| {
        let _loading = crate::blocking::lock(&ctx.loaded.optional_load);
        load_stored(ctx, digest).ok()
    })
}

/// Loads a stored bundle. Skips the signature check, which was done when the bundle was received.
///
/// # Errors
/// `BUNDLE_NOT_FOUND`, `STORAGE`, `TAMPERED`.
pub fn load_stored(ctx: &BundleContext, digest: &Digest) -> Result<Arc<Bundle>, Refusal> {
    if let Some(loaded) =
        Some(ctx.bundle()).filter(|active| active.digest() == *digest).or_else(|| ctx.loaded.get(digest))
    {
        return Ok(loaded);
    }
    let bytes = bundle::bytes(ctx, digest)?;
    let load = || SignedBundle::from_bytes(&bytes)?.verify(Trust::PreviouslyVerified(*digest), now());
    let loaded = crate::blocking::run(load).map(Arc::new).map_err(tampered("a bundle"))?;
    if loaded.header().cluster != ctx.boot.cluster {
        return Err(Reason::Tampered.into());
    }
    ctx.loaded.share(&loaded);
    let mut recent = ctx.loaded.recent.lock();
    recent.push_front(loaded.clone());
    recent.truncate(RECENT_MAX);
    Ok(loaded)
}
