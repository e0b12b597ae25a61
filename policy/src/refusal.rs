//! Gives each fault of a bundle its error reason.

use crate::error::BundleVerifyError;
use tally_domain::{Reason, Refusal};

/// Maximum length of a bundle error description. It goes into error metadata, which gRPC limits to 8 KiB.
const DETAIL_MAX_CHARS: usize = 1_000;

/// The error for a bundle that fails to load or verify.
pub fn refusal(e: &BundleVerifyError) -> Refusal {
    let reason = match e {
        BundleVerifyError::Oversized { .. } | BundleVerifyError::TooLarge { .. } => Reason::Oversized,
        BundleVerifyError::Signature { .. }
        | BundleVerifyError::TooFewSignatures { .. }
        | BundleVerifyError::NoAdmins => Reason::BundleSignatures,
        BundleVerifyError::Expired { .. }
        | BundleVerifyError::NotYetValid { .. }
        | BundleVerifyError::NotSchedulable { .. }
        | BundleVerifyError::StartsAfterExpiry { .. } => Reason::BundleExpired,
        BundleVerifyError::Forked { .. } => Reason::BundleForked,
        BundleVerifyError::Downgraded { .. } => Reason::BundleDowngrade,
        BundleVerifyError::Nodes(_) | BundleVerifyError::MixedNodeChange { .. } => Reason::BundleRoster,
        BundleVerifyError::AlreadyActive => Reason::BundleSettled,
        BundleVerifyError::BrokenChain { .. }
        | BundleVerifyError::OtherCluster { .. }
        | BundleVerifyError::OtherDigest { .. } => Reason::BundleChain,
        _ => Reason::BundleInvalid,
    };
    Refusal::new(reason).with("detail", e.to_string().chars().take(DETAIL_MAX_CHARS).collect::<String>())
}
