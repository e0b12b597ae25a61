//! `[signing]`: presignature settings.

use anyhow::ensure;
use serde::Deserialize;
use std::collections::BTreeSet;
use tally_domain::KeyName;
use tally_signer::presign::KEPT_READY;

/// The default covers a burst of several hundred signatures at one node, and uses at most 2 MiB.
const DEFAULT_PRESIGNATURES: u16 = 512;

/// Each such key needs a session every ten seconds, and between distant nodes a session takes half a second.
const KEEP_READY_MAX: usize = 16;

/// `[signing]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Signing {
    /// The maximum number of presignatures that the node keeps ready for one key. The default is 512. With 0, the node
    /// computes none, either for itself or for other nodes.
    pub presignatures: u16,
    /// Up to 16 threshold keys for which the node keeps two presignatures even without demand. The default is none.
    pub keep_ready: BTreeSet<KeyName>,
}

impl Default for Signing {
    fn default() -> Self {
        Self { presignatures: DEFAULT_PRESIGNATURES, keep_ready: BTreeSet::new() }
    }
}

impl Signing {
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let count = self.keep_ready.len();
        ensure!(
            count <= KEEP_READY_MAX,
            "[signing] `keep_ready` has {count} keys, but at most {KEEP_READY_MAX} are allowed"
        );
        ensure!(
            count == 0 || usize::from(self.presignatures) >= KEPT_READY,
            "[signing] `keep_ready` needs `presignatures` of at least {KEPT_READY}"
        );
        Ok(())
    }
}
