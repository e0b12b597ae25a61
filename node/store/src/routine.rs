//! Classifies writes for the two places where the store remembers the answer to a read: [`crate::tables::Memo`] and
//! [`crate::read_cache`]. A new kind of write invalidates both until it is listed here.

use tally_domain::RequestId;
use tally_ports::store::tokens::VaultWrite;
use tally_ports::store::{ApprovalWrite, BundleWrite, FreezeWrite, KekWrite, Write};

/// The kinds of rows that a request can have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rows {
    Request,
    Attempts,
    /// A tombstone, an inherited request, a wait for approval, a verdict or a cancellation. No routine write adds one.
    Rare,
}

/// Whether a write changes no tombstone, expiry mark, freeze, retirement, bundle, KEK state, backup copy of a key or
/// progress of state sync, and adds no [`Rows`] other than its [`added_rows`].
pub fn is_routine(write: &Write) -> bool {
    added_rows(write).is_some()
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
                | Write::Sink(_)
                | Write::TreeHashes(_)
                | Write::Checkpoint { .. }
                | Write::Approval(ApprovalWrite::NotRejected { .. })
                | Write::Freeze(FreezeWrite::NotFrozen { .. })
                | Write::Bundle(BundleWrite::StillActive { .. })
                | Write::Kek(KekWrite::Use { .. })
                | Write::Vault(VaultWrite::PutTokens { .. } | VaultWrite::Use { .. })
        )
}

/// The rows that a routine write may add to a request.
pub fn added_rows(write: &Write) -> Option<(RequestId, Rows)> {
    match write {
        Write::ReserveId(id) => Some((id.request, Rows::Request)),
        Write::Vote { attempt, .. } | Write::Release { attempt, .. } | Write::Abandon { attempt, .. } => {
            Some((attempt.request, Rows::Attempts))
        }
        _ => None,
    }
}
