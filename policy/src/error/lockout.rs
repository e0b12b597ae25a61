//! The ways in which a bundle can lock the admins out.

use tally_domain::Coded;

/// Why no bundle could follow a given one, so that the cluster would stop at its expiry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Lockout {
    #[error("the bundle would lock the admins out: it names none; add `[[admin]]` and `admins_needed` to roster.toml")]
    NoAdmins,
    /// Too few admins have key files, and passkeys cannot sign at enough consoles.
    #[error(
        "the bundle would lock the admins out: only {able} of the {needed} required admins could sign the next one, \
         because fewer than `pages_needed` of its nodes have a console; first activate a bundle that adds a console \
         to console.toml, or gives more admins a key file"
    )]
    TooFewConsoles {
        /// The number of admins who could sign.
        able: usize,
        needed: usize,
    },
    /// The bundle keeps passkeys under settings that their devices do not match.
    #[error(
        "the bundle would lock the admins out: only {able} of the {needed} required admins could sign the next one, \
         because a passkey stops working if `rp_id`, its `id` or its `synced` changes; undo that change in \
         console.toml, or give more admins a key file or a new passkey"
    )]
    AlteredPasskeys {
        /// The number of admins who could sign.
        able: usize,
        needed: usize,
    },
    /// The admins could sign, but nobody could send the result to a node.
    #[error(
        "the bundle would lock the admins out: no client has a TLS key and no admin can use a console, so nobody \
         could propose the next one; enrol a client without groups in the same bundle, and first stop a stolen one \
         with a `forbid`"
    )]
    NoProposer,
}
