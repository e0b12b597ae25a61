//! Converts refusals to gRPC statuses and back: `google.rpc.Status` with `ErrorInfo{reason, domain: "tally"}`; the text
//! per reason is constant.

use std::collections::HashMap;
use std::time::Duration;
use tally_domain::reason::{Class, ERROR_DOMAIN};
use tally_domain::{Reason, Refusal};
use tally_ports::hsm::HsmError;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// The retry delay after load shedding. The calls that are currently queued will have finished by then.
pub const RETRY_AFTER: Duration = Duration::from_secs(1);

pub fn status(refusal: &Refusal) -> Status {
    let mut metadata: HashMap<String, String> = refusal.to_metadata().into_iter().collect();
    if refusal.reason == Reason::Bug {
        let id = format!("{:016x}", rand::random::<u64>());
        tracing::error!(id, facts = ?refusal.metadata, "internal error in this node");
        metadata.insert("id".into(), id);
    }
    let mut details = ErrorDetails::with_error_info(refusal.reason.as_str(), ERROR_DOMAIN, metadata);
    if refusal.reason == Reason::Overloaded {
        details.set_retry_info(Some(RETRY_AFTER));
    }
    Status::with_error_details(code(refusal.reason.class()), refusal.sentence(), details)
}

/// The retry delay that a status names, in milliseconds.
pub fn retry_after_ms(status: &Status) -> Option<u64> {
    let after = status.get_details_retry_info()?.retry_delay?;
    u64::try_from(after.as_millis()).ok()
}

/// Extracts the error from a peer's status. A transport failure means that the peer is unreachable.
pub fn refusal_from_status(status: &Status) -> Refusal {
    let info = status.get_details_error_info();
    let parsed = info.as_ref().and_then(|i| Reason::parse(&i.reason));
    match (parsed, info) {
        (Some(reason), Some(info)) => Refusal::from_metadata(reason, info.metadata.into_iter().collect()),
        _ if status.code() == Code::Internal => Reason::Bug.into(),
        _ => Reason::Signers.into(),
    }
}

fn code(class: Class) -> Code {
    match class {
        Class::InvalidArgument => Code::InvalidArgument,
        Class::Unauthenticated => Code::Unauthenticated,
        Class::PermissionDenied => Code::PermissionDenied,
        Class::FailedPrecondition => Code::FailedPrecondition,
        Class::NotFound => Code::NotFound,
        Class::AlreadyExists => Code::AlreadyExists,
        Class::ResourceExhausted => Code::ResourceExhausted,
        Class::Aborted => Code::Aborted,
        Class::Unavailable => Code::Unavailable,
        Class::DeadlineExceeded => Code::DeadlineExceeded,
        Class::DataLoss => Code::DataLoss,
        Class::Internal => Code::Internal,
    }
}

/// Maps an HSM error to the error that the caller receives.
pub fn from_hsm_error(error: &HsmError) -> Refusal {
    tracing::error!(%error, "an HSM operation failed");
    match error {
        HsmError::Integrity => Reason::Tampered.into(),
        HsmError::Unsupported { .. } => Refusal::new(Reason::HsmNotOffered).with("detail", error.to_string()),
        _ => Reason::Hsm.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::ExactReason;

    #[test]
    fn an_unknown_exact_reason_of_a_peer_reaches_the_client_beside_its_category() {
        let peer_status = status(&Refusal::new(Reason::PolicyDenied).with(ExactReason::METADATA_KEY, "LATER"));
        let to_client = status(&refusal_from_status(&peer_status));
        let info = to_client.get_details_error_info().unwrap();
        assert_eq!((to_client.code(), info.reason.as_str()), (Code::PermissionDenied, "POLICY_DENIED"));
        assert_eq!(info.metadata["exact_reason"], "LATER");
    }
}
