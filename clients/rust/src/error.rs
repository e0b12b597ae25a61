//! SDK errors, classified by where the fix lies: the caller, the policy, the nodes or this software.

use crate::profile::ProfileError;
use std::collections::BTreeMap;
use std::time::Duration;
use tally_domain::UnixMillis;
use tally_domain::reason::{Class, ERROR_DOMAIN, ExactReason, Reason, Refusal};
use tonic::Code;
use tonic_types::StatusExt as _;

/// The metadata entry of `REQUEST_NOT_FOUND` that lists the endpoints, if all of them have given that answer.
pub(crate) const ANSWERED_KEY: &str = "answered";

/// The exit codes of the `tally` command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Done.
    Done,
    /// Anything that has no exit code of its own.
    Other,
    /// The command or profile is wrong.
    Usage,
    /// The policy or an access check denied the request.
    Denied,
    /// The request is pending approval.
    NeedsApproval,
    /// A dependency is unreachable or busy. The same request may succeed later.
    Unavailable,
}

impl Exit {
    /// The process's exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Other => 1,
            Self::Usage => 2,
            Self::Denied => 3,
            Self::NeedsApproval => 4,
            Self::Unavailable => 5,
        }
    }

    /// Maps a node's error to its exit code.
    pub fn of_refused(refused: &Refused) -> Self {
        // A script that ran the command again would charge the card again.
        let is_final = refused.exact_reason() == ExactReason::FORWARD_IN_DOUBT.as_str();
        if is_final { Self::Other } else { Self::of(refused.reason) }
    }

    /// Maps an error reason to its exit code.
    pub fn of(reason: Reason) -> Self {
        match reason.class() {
            _ if reason == Reason::ApprovalsRequired => Self::NeedsApproval,
            _ if is_denial(reason) => Self::Denied,
            _ if is_temporary(reason) => Self::Unavailable,
            // This is a mistake in the request, like a wrong scheme, and not a policy denial.
            _ if reason == Reason::KeyPurpose => Self::Other,
            Class::PermissionDenied | Class::Unauthenticated => Self::Denied,
            Class::Unavailable | Class::DeadlineExceeded | Class::Aborted | Class::ResourceExhausted => {
                Self::Unavailable
            }
            Class::InvalidArgument
            | Class::FailedPrecondition
            | Class::NotFound
            | Class::AlreadyExists
            | Class::DataLoss
            | Class::Internal => Self::Other,
        }
    }
}

/// Whether the reason is a denial, possibly a temporary one, although its gRPC code does not say so.
fn is_denial(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::VelocityLimit
            | Reason::EnumerationGuard
            | Reason::TokensExhausted
            | Reason::BundleForked
            | Reason::BundleVetoed
            | Reason::BundleDowngrade
            | Reason::BundleChain
            | Reason::BundleRoster
            | Reason::NodeNotAccepted
            | Reason::NodeAlive
            | Reason::NodeHoldsKeys
    )
}

/// Whether the request is valid and only has to wait for its start time, for a node or for the admins.
fn is_temporary(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::BundleEdition
            | Reason::BundleWaits
            | Reason::BundleExpired
            | Reason::BundleMismatch
            | Reason::StalePolicy
            | Reason::StaleIncarnation
            | Reason::RolledBack
            | Reason::KeyNotActive
            | Reason::TooEarly
    )
}

/// A denial or other error that a node returned with a reason code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The node that answered.
    pub endpoint: String,
    /// The reason code. For a newer code that has no [`Reason`] variant, this is a broader code, and
    /// [`Refused::exact_reason`] returns the specific one.
    pub reason: Reason,
    /// The gRPC code that came with it.
    pub code: Code,
    /// Error details, such as `rule`, `condition` and `node`.
    pub metadata: BTreeMap<String, String>,
    /// The retry delay that the node requested. If set, the node lacked capacity and has not started the call.
    pub retry_after: Option<Duration>,
}

impl Refused {
    /// Describes the problem and how to resolve it. It does not advise changing a request that may be signed.
    pub fn sentence(&self) -> &'static str {
        if self.reason == Reason::RequestNotFound && self.metadata.contains_key(ANSWERED_KEY) {
            return "Every node of the profile has answered, and none has a request with that ID for this tenant. Check \
                    the ID and the tenant.";
        }
        Refusal::sentence_of(self.reason, &self.metadata)
    }

    /// The reason code as text, even if [`Reason`] has no variant for it or this version does not know it.
    pub fn exact_reason(&self) -> &str {
        ExactReason::code_in(&self.metadata).unwrap_or(self.reason.as_str())
    }

    /// Whether the refusal comes from a limit that skips requests with [`crate::RequestParams::ask_approval`]. Rules and
    /// other limits may still deny such a request. Send it only after cancelling the refused one has succeeded.
    pub fn may_ask_approval(&self) -> bool {
        self.reason == Reason::VelocityLimit && self.metadata.contains_key(Refusal::UNLESS_APPROVAL_ASKED_KEY)
    }

    /// The end of the message, if the request's outcome is in doubt. Programs often show only the message.
    fn doubt(&self) -> String {
        let entry = |name: &str| self.metadata.get(name);
        match (entry(Refusal::MAY_BE_SIGNED_KEY), entry("silent").zip(entry("detail"))) {
            (Some(warning), _) => format!(" {warning}"),
            (None, Some((silent, detail))) => format!(" No answer came from {silent}: {detail}"),
            (None, None) => String::new(),
        }
    }

    /// For `HOME_NODE`, the address of the node that has the key.
    pub(crate) fn home_address(&self) -> Option<&str> {
        self.metadata.get("address").filter(|_| self.reason == Reason::HomeNode).map(String::as_str)
    }

    /// For `TOO_EARLY` and `EXPIRED`, the refusing node and the time on its clock.
    pub(crate) fn node_clock(&self) -> Option<(&str, UnixMillis)> {
        let is_time_error = matches!(self.reason, Reason::TooEarly | Reason::Expired);
        let time = self.metadata.get("node_time_ms").filter(|_| is_time_error)?.parse().ok()?;
        Some((self.metadata.get("node")?, UnixMillis(time)))
    }
}

/// The error of a failed call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The profile cannot be used.
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// The request parameters do not form a valid intent.
    #[error("the request's `{field}` is not valid: {want}")]
    Order {
        /// The invalid field.
        field: &'static str,
        /// A description of a valid value.
        want: &'static str,
    },
    /// A node returned a denial or error with a known reason code.
    #[error("{}: {}{}", .0.exact_reason(), .0.sentence(), .0.doubt())]
    Refused(Box<Refused>),
    /// A node answered with a reason that this version does not know.
    #[error(
        "{endpoint} answered {code:?} with an error reason that this version does not recognise (`{word}`); update \
         the client"
    )]
    UnknownReason {
        /// The node's endpoint.
        endpoint: String,
        /// gRPC code.
        code: Code,
        /// The reason code as text.
        word: String,
    },
    /// The connection could not be established, or was lost.
    #[error(
        "{endpoint} cannot be reached ({what}); check that the node is running and that the profile's TLS \
         certificates belong to the cluster"
    )]
    Unreachable {
        /// The node's endpoint.
        endpoint: String,
        /// The transport's error message.
        what: String,
    },
    /// The call timed out.
    #[error("{endpoint} did not answer in time; query the request's state, or retry with the same request ID")]
    Deadline {
        /// The node's endpoint.
        endpoint: String,
    },
    /// An error that does not come from a node's handlers.
    #[error("{endpoint} answered {code:?}: {message}")]
    Status {
        /// The node's endpoint.
        endpoint: String,
        /// gRPC code.
        code: Code,
        /// The status message.
        message: String,
    },
    /// The response violates the API contract.
    #[error(
        "{endpoint} sent a response with an invalid `{field}`; the node may be running another version, or may be \
         faulty"
    )]
    Answer {
        /// The node's endpoint.
        endpoint: String,
        /// The invalid field.
        field: &'static str,
    },
    /// The operating system's random number generator failed.
    #[error("cannot generate a request ID: the operating system's random number generator failed")]
    Randomness,
    /// Called outside a Tokio runtime.
    #[error("the client needs a Tokio runtime; create it inside one")]
    NoRuntime,
    /// The callback of an [`IntentSigner`](crate::IntentSigner) failed. An earlier call may have sent the same request.
    #[error("the intent signer failed, so this call submitted nothing: {0}")]
    IntentSigner(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl ClientError {
    /// The exit code for this error.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Profile(_) | Self::Order { .. } => Exit::Usage,
            Self::Refused(refused) => Exit::of_refused(refused),
            Self::Unreachable { .. } | Self::Deadline { .. } | Self::IntentSigner(_) => Exit::Unavailable,
            Self::UnknownReason { code, .. } | Self::Status { code, .. } => match code {
                Code::PermissionDenied | Code::Unauthenticated => Exit::Denied,
                Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::ResourceExhausted => {
                    Exit::Unavailable
                }
                _ => Exit::Other,
            },
            Self::Answer { .. } | Self::Randomness | Self::NoRuntime => Exit::Other,
        }
    }

    /// The node's denial or error, if it returned one with a known reason code.
    pub fn refused(&self) -> Option<&Refused> {
        match self {
            Self::Refused(refused) => Some(refused),
            _ => None,
        }
    }

    /// The retry delay that an overloaded node requested.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        self.refused()?.retry_after
    }

    /// Whether the same call may succeed at another node or on an immediate retry.
    ///
    /// Never true for a denial. Also false for overload: every retry adds load, so callers must first wait for the
    /// requested delay.
    pub fn is_transient(&self) -> bool {
        let code = match self {
            Self::Unreachable { .. } | Self::Deadline { .. } => return true,
            // The node will never learn the outcome.
            _ if self.is_exact(ExactReason::FORWARD_IN_DOUBT) => return false,
            // Decide by the reason, because the gRPC code may come from a faulty node or a proxy.
            Self::Refused(refused) => {
                return matches!(refused.reason.class(), Class::Unavailable | Class::DeadlineExceeded | Class::Aborted);
            }
            Self::UnknownReason { code, .. } | Self::Status { code, .. } => *code,
            _ => return false,
        };
        matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Aborted)
    }

    pub(crate) fn is_exact(&self, exact: ExactReason) -> bool {
        self.refused().is_some_and(|refused| refused.exact_reason() == exact.as_str())
    }

    /// Converts a gRPC status, using its Tigertally reason code if it has one and the transport error otherwise.
    pub(crate) fn from_status(endpoint: &str, status: &tonic::Status) -> Self {
        let endpoint = endpoint.to_owned();
        let code = status.code();
        if let Some(info) = status.get_details_error_info().filter(|info| info.domain == ERROR_DOMAIN) {
            return match Reason::parse(&info.reason) {
                Some(reason) => {
                    let metadata = info.metadata.into_iter().collect();
                    let retry_after = status.get_details_retry_info().and_then(|info| info.retry_delay);
                    Self::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after }))
                }
                None => Self::UnknownReason { endpoint, code, word: info.reason },
            };
        }
        // tonic reports a broken connection as `Unavailable`, or as `Unknown` with a source error.
        let broken = code == Code::Unavailable || std::error::Error::source(status).is_some();
        match code {
            Code::DeadlineExceeded | Code::Cancelled => Self::Deadline { endpoint },
            _ if broken => Self::Unreachable { endpoint, what: root_cause(status) },
            Code::Unimplemented if status.message().is_empty() => Self::Status {
                endpoint,
                code,
                message: "the node's version does not support this call; update the node".into(),
            },
            _ => Self::Status { endpoint, code, message: status.message().to_owned() },
        }
    }
}

/// Returns the message of the root cause. The outer errors only say "transport error".
fn root_cause(status: &tonic::Status) -> String {
    let mut text = status.message().to_owned();
    let mut next = std::error::Error::source(status);
    while let Some(error) = next {
        text = error.to_string();
        next = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic_types::ErrorDetails;

    fn status(code: Code, domain: &str, word: &str) -> tonic::Status {
        let details = ErrorDetails::with_error_info(word, domain, [("rule".to_owned(), "r".to_owned())]);
        tonic::Status::with_error_details(code, "text", details)
    }

    #[test]
    fn denial_is_distinguished_from_failure() {
        let denied = ClientError::from_status("n", &status(Code::PermissionDenied, "tally", "POLICY_DENIED"));
        assert!(!denied.is_transient());
        assert_eq!(denied.exit(), Exit::Denied);
        assert_eq!(denied.refused().unwrap().metadata["rule"], "r");
        let unclear = ClientError::from_status("n", &status(Code::Unavailable, "tally", "POLICY_DENIED"));
        assert!(!unclear.is_transient(), "a denial is never retried, whatever its gRPC code");
        let unavailable = ClientError::from_status("n", &status(Code::Unavailable, "tally", "SIGNERS"));
        assert!(unavailable.is_transient());
        assert_eq!(unavailable.exit(), Exit::Unavailable);
        let pending = ClientError::from_status("n", &status(Code::FailedPrecondition, "tally", "APPROVALS_REQUIRED"));
        assert_eq!((pending.is_transient(), pending.exit().code()), (false, 4));
    }

    #[test]
    fn reasons_of_the_same_kind_share_an_exit_code() {
        use {Exit::*, Reason::*};
        for (exit, reasons) in [
            (Denied, vec![PolicyDenied, Rejected, Frozen, VelocityLimit, Acl, IntentSignature, ApprovalInitiator]),
            (Denied, vec![BundleSignatures, BundleForked, BundleVetoed, BundleDowngrade, BundleChain, BundleRoster]),
            (Denied, vec![NodeNotAccepted, NodeAlive, NodeHoldsKeys]),
            (NeedsApproval, vec![ApprovalsRequired]),
            (Unavailable, vec![Signers, Voters, Participants, InDoubt, Contention, ClockSkew, Overloaded, Hsm]),
            (Unavailable, vec![BundleEdition, BundleWaits, BundleExpired, BundleMismatch, KeyNotActive, TooEarly]),
            (Other, vec![KeyPurpose, KeyScheme]),
            (Other, vec![Malformed, BundleInvalid, BundleNotFound, KeyNotFound, RequestNotFound, BundleSettled]),
            (Other, vec![Expired, RequestIdConflict, AlreadyApproved, NotWaiting, ValidityTooLong, Tampered, Bug]),
        ] {
            for reason in reasons {
                assert_eq!(Exit::of(reason), exit, "{reason:?}");
            }
        }
    }

    #[test]
    fn foreign_error_domain_or_unknown_code_is_not_parsed_as_a_reason() {
        let foreign = ClientError::from_status("n", &status(Code::PermissionDenied, "proxy", "POLICY_DENIED"));
        assert!(matches!(foreign, ClientError::Status { code: Code::PermissionDenied, .. }));
        let newer = ClientError::from_status("n", &status(Code::FailedPrecondition, "tally", "NOT_A_WORD_YET"));
        assert!(matches!(newer, ClientError::UnknownReason { ref word, .. } if word == "NOT_A_WORD_YET"));
    }

    #[test]
    fn no_denial_or_overload_is_transient_and_every_transient_reason_exits_as_unavailable() {
        for reason in Reason::ALL {
            let code = match reason.class() {
                Class::PermissionDenied => Code::PermissionDenied,
                Class::Unavailable => Code::Unavailable,
                Class::Aborted => Code::Aborted,
                Class::DeadlineExceeded => Code::DeadlineExceeded,
                Class::ResourceExhausted => Code::ResourceExhausted,
                _ => Code::FailedPrecondition,
            };
            let error = ClientError::from_status("n", &status(code, "tally", reason.as_str()));
            if error.is_transient() {
                assert_eq!(error.exit(), Exit::Unavailable, "{reason:?}");
            }
            if Exit::of(*reason) == Exit::Denied {
                assert!(!error.is_transient(), "{reason:?}");
            }
        }
    }
}
