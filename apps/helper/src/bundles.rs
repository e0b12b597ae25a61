//! The node's policy bundles. One with long lists takes about a second to load, so loaded ones are kept.

use crate::blocking;
use crate::clock::now;
use crate::process::Process;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tally_channel::console::{BundleContent, GetActiveBundle, GetBundle, ListBundles};
use tally_channel::{Channel, Proto};
use tally_domain::{Digest, Reason, Refusal};
use tally_policy::{Bundle, SignedBundle, Trust};

/// The number of bundles that stay loaded beside the active one: enough to compare one with its predecessor.
const RECENT_MAX: usize = 2;

/// How often an idle console asks for the active bundle. An open page asks about as often.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(5);

/// Fetches bundles from the node, which has verified their signatures.
pub struct Bundles {
    node: Channel,
    /// Locked while the node is asked, so that anonymous visitors together take only one slot of the channel.
    active: tokio::sync::Mutex<Option<Arc<Bundle>>>,
    recent: parking_lot::Mutex<VecDeque<Arc<Bundle>>>,
}

impl Bundles {
    /// Loads nothing yet.
    pub fn new(process: &Process) -> Arc<Self> {
        Arc::new(Self {
            node: process.node.clone(),
            active: tokio::sync::Mutex::default(),
            recent: parking_lot::Mutex::default(),
        })
    }

    /// The active bundle. Each use asks the node which that is, so a removed user loses access immediately.
    pub async fn active(&self) -> Result<Arc<Bundle>, Refusal> {
        let mut active = self.active.lock().await;
        let digest = Digest(self.node.call(GetActiveBundle).await?.digest);
        match active.as_ref().filter(|loaded| loaded.digest() == digest) {
            Some(loaded) => Ok(loaded.clone()),
            None => Ok(active.insert(blocking::run(|| self.load_blocking(digest))?).clone()),
        }
    }

    /// Loads each new active bundle early, so that the console can still report a store that fails afterwards.
    pub async fn follow(self: Arc<Self>) {
        loop {
            drop(self.active().await);
            tokio::time::sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// Any bundle that the node has.
    pub fn load_blocking(&self, digest: Digest) -> Result<Arc<Bundle>, Refusal> {
        if let Some(loaded) = self.recent.lock().iter().find(|loaded| loaded.digest() == digest) {
            return Ok(loaded.clone());
        }
        let loaded = match self.node.call_blocking(GetBundle(digest.0))? {
            BundleContent::Signed(Proto(bytes)) => {
                parse(&bytes)?.verify(Trust::PreviouslyVerified(digest), now()).map_err(|_| Reason::Tampered)?
            }
            BundleContent::Directory(files) => {
                Bundle::load(&files).ok().filter(|loaded| loaded.digest() == digest).ok_or(Reason::BundleNotFound)?
            }
        };
        let loaded = Arc::new(loaded);
        let mut recent = self.recent.lock();
        recent.push_front(loaded.clone());
        recent.truncate(RECENT_MAX);
        Ok(loaded)
    }

    /// A bundle's envelope, which has its files. A bundle from a directory has none.
    pub fn signed_blocking(&self, digest: Digest) -> Result<SignedBundle, Refusal> {
        match self.node.call_blocking(GetBundle(digest.0))? {
            BundleContent::Signed(Proto(bytes)) => parse(&bytes),
            BundleContent::Directory(_) => Err(Refusal::new(Reason::BundleNotFound).with("digest", digest.to_string())),
        }
    }

    /// The lowest version number that is free at this node.
    pub fn next_version_blocking(&self, active: &Bundle) -> Result<u64, Refusal> {
        let known = self.node.call_blocking(ListBundles)?;
        Ok(tally_policy::versions::lowest_free(active.version(), known.iter().map(|known| known.version)))
    }
}

fn parse(stored: &[u8]) -> Result<SignedBundle, Refusal> {
    Ok(SignedBundle::from_bytes(stored).map_err(|_| Reason::Tampered)?)
}
