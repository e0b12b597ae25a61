//! Timeouts for the client's calls.

use crate::liveness::ProbeTimeouts;
use std::time::Duration;
use tally_domain::{Intent, WalletFormat};

/// The timeouts of a call: per attempt, in total, and for failing over from a hung node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    pub(crate) attempt: Duration,
    pub(crate) total: Duration,
    pub(crate) probe: ProbeTimeouts,
}

impl Timeouts {
    pub(crate) const fn new(attempt_s: u64, total_s: u64, probe: ProbeTimeouts) -> Self {
        Self { attempt: Duration::from_secs(attempt_s), total: Duration::from_secs(total_s), probe }
    }

    /// The timeouts for signing an intent. A PSBT needs a signature for each input, so its timeouts grow with its size.
    /// The liveness probe still detects a hung node early.
    pub(crate) fn for_signing(intent: &Intent) -> Self {
        let is_psbt = intent.wallet_format() == Some(WalletFormat::Psbt);
        let extra_s = if is_psbt { intent.content.len() as u64 / PSBT_BYTES_PER_SECOND } else { 0 };
        let extra = Duration::from_secs(extra_s.min(PSBT_EXTRA_MAX_S));
        Self { attempt: SIGN.attempt + extra, total: SIGN.total + 2 * extra, ..SIGN }
    }
}

/// Signing takes milliseconds, but if a signer hangs, the leader must wait for the signing session to time out.
pub(crate) const SIGN: Timeouts = Timeouts::new(20, 45, ProbeTimeouts::DEFAULT);

/// An input takes at least 120 bytes of a PSBT, so this allows a quarter of a second for each signature.
const PSBT_BYTES_PER_SECOND: u64 = 480;

/// With this much more, an attempt lasts as long as an intent's default validity.
const PSBT_EXTRA_MAX_S: u64 = 280;

/// Key generation is five rounds of heavy arithmetic at all nodes, and a disk write at each.
pub(crate) const CREATE_KEY: Timeouts = Timeouts::new(90, 120, ProbeTimeouts::LONG);

/// A freeze takes one disk write, and at most half a second to notify the other nodes.
pub(crate) const FREEZE: Timeouts = Timeouts::new(15, 45, ProbeTimeouts::URGENT);

/// To lift a freeze, or to change the policy, takes two calls to each node.
pub(crate) const QUORUM_CALL: Timeouts = Timeouts::new(15, 45, ProbeTimeouts::DEFAULT);

/// A read touches one node's own state.
pub(crate) const READ: Timeouts = Timeouts::new(5, 15, ProbeTimeouts::DEFAULT);
