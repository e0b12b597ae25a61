//! Classifies writes for the two places where the store remembers the answer to a read: [`crate::tables::Memo`] and
//! [`crate::read_cache`]. A new kind of write invalidates both until it is listed here.

use tally_domain::RequestId;
use tally_ports::store::tokens::VaultWrite;
use tally_ports::store::{ApprovalWrite, BundleWrite, FreezeWrite, KekWrite, Write};

/// Whether a write changes no tombstone, verdict, cancellation, freeze, retirement, bundle, KEK state, backup
/// copy of a key or progress of state sync, and stores a first row for no request other than its [`added_request`].
pub fn is_routine(write: &Write) -> bool {
    added_request(write).is_some()
        || matches!(
            write,
            Write::Refuse { .. }
                | Write::Complete { .. }
                | Write::Finalize { .. }
                | Write::ReserveBudget { .. }
                | Write::SpendPresignature(_)
                | Write::NameBucket(_)
                | Write::CheckPending { .. }
                | Write::CheckDone { .. }
                | Write::PeerHead { .. }
                | Write::PeerState { .. }
                | Write::TreeHashes(_)
                | Write::Checkpoint { .. }
                | Write::Approval(ApprovalWrite::NotRejected { .. })
                | Write::Freeze(FreezeWrite::NotFrozen { .. })
                | Write::Bundle(BundleWrite::StillActive { .. })
                | Write::Kek(KekWrite::Use { .. })
                | Write::Vault(VaultWrite::PutTokens { .. } | VaultWrite::Use { .. })
        )
}

/// The request for which a routine write may store a first row.
pub fn added_request(write: &Write) -> Option<RequestId> {
    match write {
        Write::ReserveId(id) => Some(id.request),
        Write::Vote { attempt, .. } | Write::Release { attempt, .. } | Write::Abandon { attempt, .. } => {
            Some(attempt.request)
        }
        _ => None,
    }
}
