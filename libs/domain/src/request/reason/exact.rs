//! Error codes that are more specific than [`Reason`], which cannot gain variants because programs match it
//! exhaustively.
//!
//! Each exact reason belongs to one `Reason`, its category. An error carries the category as its reason and the exact
//! code in its metadata, so a client or peer that does not know the code still retries and exits correctly.
//! `docs/reference/sdk-compatibility.md` has the steps for adding one.

use super::{Reason, Refusal};
use std::collections::BTreeMap;

/// Maximum length of an exact reason's code, which comes from the network and is printed on one line.
const CODE_MAX_BYTES: usize = 64;

/// A reason within a category. Each is a constant of this type, so that a new one breaks no program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExactReason(Code);

macro_rules! exact_reasons {
    ($($(#[$doc:meta])* $code:ident = $category:ident, $text:literal;)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[allow(non_camel_case_types, reason = "each variant is named after its error code")]
        enum Code { $($code),+ }

        impl ExactReason {
            $($(#[$doc])* pub const $code: Self = Self(Code::$code);)+

            /// Every exact reason that this version knows.
            pub const ALL: &'static [Self] = &[$(Self::$code),+];

            /// The stable error code.
            pub fn as_str(self) -> &'static str {
                match self.0 { $(Code::$code => stringify!($code)),+ }
            }

            /// The reason that decides the gRPC code, retries and the exit code.
            pub fn category(self) -> Reason {
                match self.0 { $(Code::$code => Reason::$category),+ }
            }

            /// The error message, which states the problem and the remedy.
            pub fn sentence(self) -> &'static str {
                match self.0 { $(Code::$code => $text),+ }
            }
        }
    };
}

exact_reasons! {
    /// A limit bucket accepts no reservation for a while. The metadata has `limit` and `blocked_until`.
    LIMIT_BLOCKED = ClockSkew, "A velocity limit is blocked, because it was used while the clocks ran ahead, or its \
         window was extended. Wait until the time shown, or have the admins give the limit a new ID; see \
         docs/runbooks/clock-errors.md.";
    /// The call needs audit log entries that only the node's archive has. The metadata has `archive`, which is
    /// `unavailable`, `missing` or `changed`.
    ARCHIVE_UNAVAILABLE = Storage, "The node cannot read the archived part of its audit log. Retry later or at another \
         node, and ask the node's operator to check the archive; see docs/operate/archive.md.";
    /// The node knows the request, but its log has no signature for it. The metadata has `detail`.
    NO_PROOF = RequestNotFound, "This node has no signature to prove: the request is unfinished, refused, not a \
         signing request, or signed by other nodes. Check its state with `tally request show`.";
    /// Too few log witnesses have cosigned a proof's checkpoint. The metadata has `cosignatures` and `required`.
    NOT_COSIGNED = Deadline, "The request is signed, but too few log witnesses have cosigned a checkpoint that covers \
         it. Ask for the proof again later, and check that the node has working sinks of kind `witness`.";
    /// Too few peers have accepted a heartbeat since the node started.
    LOG_UNCONFIRMED = Recovering, "This node signs no public checkpoint yet, and forwards no request that may predate \
         its start, because it has not reached a majority of nodes since it started. Retry when they are running.";
    /// The home node's store is older than its backup, or may be. The metadata has `node`.
    STORE_OUTDATED = Recovering, "The home node was restored from an older copy, and its backup is newer or cannot be \
         read. It uses no KEK, token domain or HSM key until its operator has followed docs/runbooks/restore.md.";
    /// A helper process of the node does not answer. The metadata has `detail`.
    HELPER_UNAVAILABLE = Storage, "This call needs a helper process of the node, which does not respond. The node \
         restarts it. Retry, or use another node; `tally node status` has the cause.";
    /// The route needs the card's CVV, and the home node does not hold it.
    CVV_MISSING = TokenExpired, "The node does not hold a CVV for this card: none was given, or it has been used, has \
         expired, or was lost in a restart or takeover. Nothing was sent. Collect the CVV again.";
    /// The route needs a detail that the card lacks. The metadata has `field`.
    CARD_INCOMPLETE = TokenExpired, "The route needs a detail that is not stored with this card, such as its expiry \
         date. Nothing was sent. Add it with `tally token update`.";
    /// An update named a revision that is not the card's current one. The metadata has `revision`.
    CARD_CHANGED = StaleEpoch, "The card was updated after the revision that the request names. Read it again with \
         `tally token show`, and send a new request.";
    /// An expiry date, holder name, transaction ID or CVV is invalid. The metadata has `field` and `detail`.
    CARD_DETAILS_INVALID = CardInvalid, "The expiry date, holder name, transaction ID or CVV is invalid, or the token \
         domain cannot keep it. Correct the field that the error names. This error does not repeat the value.";
    /// The request names another subject than the card's.
    SUBJECT_MISMATCH = TokenNotFound, "The card token does not belong to the subject that the request names. Check \
         that the token is this customer's.";
    /// The active bundle has no such route for the token domain. The metadata has `route`.
    ROUTE_NOT_FOUND = PolicyDenied, "The active bundle has no route of this name for this token domain. Check \
         routes.toml.";
    /// A caller's value does not fit the route. The metadata has `field` and `detail`.
    ROUTE_VALUE_INVALID = ParameterRange, "A value is missing, is not a parameter of the route, or does not fit its \
         parameter. Nothing was sent. Compare the values with the route in routes.toml.";
    /// The home node cannot call the route's processor. The metadata has `processor` and `detail`.
    PROCESSOR_NOT_CONFIGURED = KeyNotActive, "The home node's configuration has no processor with this name and the \
         route's host. Nothing was sent. Its operator must add a [[processor]] table to node.toml.";
    /// The home node could not connect to the processor. The metadata has `processor` and `detail`.
    NOT_SENT = Contention, "The node could not connect to the processor, and has sent nothing. Retry with the same \
         request ID.";
    /// The processor may have received the request, and the node has no readable response. The metadata has `detail`.
    FORWARD_IN_DOUBT = InDoubt, "The card may have been charged. The node has no readable response, and will never \
         send this request again. Look up the payment at the processor; see docs/runbooks/forward-in-doubt.md.";
    /// The active bundle has no such recipient for the token domain. The metadata has `recipient`.
    RECIPIENT_NOT_FOUND = PolicyDenied, "The active bundle has no export recipient of this name for this token domain, \
         or its key has expired. Check recipients.toml.";
    /// The request needs a later bundle edition. The metadata has `edition`.
    EDITION_TOO_OLD = BundleEdition, "This request needs a later edition of the policy bundle. Upgrade all nodes, and \
         raise `edition` in bundle.toml.";
    /// `ceremonies.toml` names the key, and its entry is open or is for another key. The metadata has `detail`.
    CEREMONY_OPEN = PolicyDenied, "The key signs only its trial message until its ceremony is closed. Do not fund it \
         yet. Close the ceremony, and have the admins add its transcript and the key's identity to ceremonies.toml.";
    /// A node does not have the one-time key for which an import was encrypted. The metadata has `holder`.
    ONE_TIME_KEY_GONE = Expired, "A node no longer has the one-time key of this import: the key has expired, been \
         used, or been lost in a restart. Run `tally key import-request` again, and split or wrap the key again.";
    /// The key to import is one of the cluster's keys, or is related to one. The metadata has `detail`.
    KEY_ALREADY_HELD = KeyExists, "The cluster already has this key, or a parent or child of it. A second name would \
         bypass its limits, freezes and retirement, so it cannot be imported. Use the existing key.";
    /// A split file or a wrapped key file fails a node's checks. The metadata has `detail`.
    IMPORT_INVALID = ParameterRange, "The file is inconsistent, or was made for another import. Nothing was imported. \
         Run `tally key import-request` again, and split or wrap the key again.";
    /// No node that answered knows the request, and others did not answer. Only clients produce this error. The
    /// metadata has `silent`.
    REQUEST_UNKNOWN = Participants, "It is unknown whether the request exists, because some nodes did not answer. It \
         may have been carried out. Ask again when those nodes are back.";
    /// The intent is no later than the node's expiry mark, and the node has no record of its ID.
    REQUEST_FORGOTTEN = AlreadySigned, "The call may have been carried out: the node no longer keeps the IDs of such \
         calls of this age. Sign a new intent only if doing it twice is harmless. If this intent is new, check the \
         clocks.";
}

impl ExactReason {
    /// The name of the metadata entry that holds the error code.
    pub const METADATA_KEY: &'static str = "exact_reason";

    /// The exact reason of an error, if it has one that this version knows.
    pub fn of(category: Reason, metadata: &BTreeMap<String, String>) -> Option<Self> {
        let code = Self::code_in(metadata)?;
        Self::ALL.iter().copied().find(|exact| exact.as_str() == code && exact.category() == category)
    }

    /// The exact code in an error's metadata, whether or not this version knows it. Malformed text is ignored.
    pub fn code_in(metadata: &BTreeMap<String, String>) -> Option<&str> {
        let code = metadata.get(Self::METADATA_KEY)?.as_str();
        let has_valid_chars = code.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_');
        (has_valid_chars && (1..=CODE_MAX_BYTES).contains(&code.len())).then_some(code)
    }
}

impl From<ExactReason> for Refusal {
    fn from(exact: ExactReason) -> Self {
        Self::new(exact.category()).with(ExactReason::METADATA_KEY, exact.as_str())
    }
}

impl Refusal {
    /// The exact reason, if the error has one that this version knows.
    pub fn exact(&self) -> Option<ExactReason> {
        ExactReason::of(self.reason, &self.metadata)
    }

    /// The message of the exact reason, or else that of the category. It is a constant, never a peer's text.
    pub fn sentence(&self) -> &'static str {
        Self::sentence_of(self.reason, &self.metadata)
    }

    /// As [`Refusal::sentence`]. It does not advise changing a request that may be signed, which could pay twice.
    pub fn sentence_of(reason: Reason, metadata: &BTreeMap<String, String>) -> &'static str {
        let message = ExactReason::of(reason, metadata).map_or(reason.sentence(), ExactReason::sentence);
        if metadata.contains_key(Self::MAY_BE_SIGNED_KEY) && advises_another_request(reason) {
            // The first sentence states the problem, and the others give advice.
            return message.split_inclusive(". ").next().map_or(message, str::trim_end);
        }
        message
    }
}

/// Whether the reason's message advises another request, and nodes can give it for one that they once accepted.
fn advises_another_request(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::PolicyDenied
            | Reason::StatementMissing
            | Reason::VelocityLimit
            | Reason::TxOpaque
            | Reason::TxUnsafe
            | Reason::FeeTooHigh
            | Reason::ChainMismatch
            | Reason::ValidityTooLong
            | Reason::KeyRetired
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_exact_reason_has_a_unique_code_and_round_trips() {
        for &exact in ExactReason::ALL {
            assert_eq!(Reason::parse(exact.as_str()), None, "{exact:?}");
            assert!(exact.sentence().ends_with('.'), "{exact:?}");
            let sent = Refusal::from(exact);
            let read = Refusal::from_metadata(sent.reason, sent.to_metadata());
            assert_eq!((read.reason, read.exact(), read.sentence()), (exact.category(), Some(exact), exact.sentence()));
        }
    }

    #[test]
    fn unknown_or_mismatched_code_falls_back_to_the_category() {
        for (category, code) in
            [(Reason::TokenExpired, "LATER"), (Reason::PolicyDenied, ExactReason::CVV_MISSING.as_str())]
        {
            let refusal = Refusal::new(category).with(ExactReason::METADATA_KEY, code);
            assert_eq!((refusal.exact(), refusal.sentence()), (None, category.sentence()));
            assert_eq!(ExactReason::code_in(&refusal.metadata), Some(code));
        }
    }

    #[test]
    fn malformed_codes_are_ignored() {
        for code in ["", "lower", "TWO WORDS", "LINE\n", &"A".repeat(CODE_MAX_BYTES + 1)] {
            let refusal = Refusal::new(Reason::TokenExpired).with(ExactReason::METADATA_KEY, code);
            assert_eq!(ExactReason::code_in(&refusal.metadata), None, "{code:?}");
        }
    }
}
