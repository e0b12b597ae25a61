//! `[signing]`: presignature settings.

use serde::Deserialize;

/// The default covers a burst of several hundred signatures at one node, and uses at most 2 MiB.
const DEFAULT_PRESIGNATURES: u16 = 512;

/// `[signing]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Signing {
    /// The maximum number of presignatures that the node keeps ready for one key. The default is 512. With 0, the node
    /// computes none, either for itself or for other nodes.
    pub presignatures: u16,
}

impl Default for Signing {
    fn default() -> Self {
        Self { presignatures: DEFAULT_PRESIGNATURES }
    }
}
