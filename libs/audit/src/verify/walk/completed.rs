//! Checks the signatures of a completed request against the intent and the decision in the same log.
//!
//! `Walk` holds the state of the pass over one log, and calls a handler here for each entry of the matching kind. A
//! `Fact` is a verified result that is later compared across all logs.

use super::Walk;
use crate::event::LoggedSignature;
use crate::verify::finding::Problem;
use crate::verify::ledger::{Completion, Fact, RequestKey, SigningMethod};
use crate::verify::signature::{self, KeyKind};
use std::rc::Rc;
use tally_domain::signatures::RawDigest;
use tally_domain::{Attempt, ContentKind, Digest, Intent};

impl Walk<'_> {
    pub(super) fn check_completion(
        &mut self,
        request: RequestKey,
        intent_digest: Digest,
        completion: Completion,
    ) -> Result<(), Problem> {
        let request_id = request.1;
        let key_kind =
            signature::verify_all(&completion.signatures).ok_or(Problem::Signature { request: request_id })?;
        self.signatures.insert(request.clone(), completion.signatures.len() as u64);
        let method = match key_kind {
            KeyKind::Hsm => {
                if !self.has_permitted(&request, intent_digest) {
                    return Err(Problem::SignatureNotPermitted { request: request_id });
                }
                self.check_not_frozen(&completion.key, request_id)?;
                self.check_logged_approvals(&request, intent_digest)?;
                self.check_limit_clearance(&request, signature::digest_in_votes(key_kind, &completion.signatures))?;
                SigningMethod::Hsm
            }
            KeyKind::Threshold(scheme) => {
                let votes = self.votes.range((request.clone(), Attempt(0))..=(request.clone(), Attempt(u32::MAX)));
                SigningMethod::Threshold { scheme, voted: votes.count() > 0 }
            }
        };
        let intent = self.intents.get(&intent_digest).and_then(|intent| intent.as_ref().ok());
        let differs = intent.and_then(|intent| differing_field(intent, &request, &completion));
        self.add_fact(Fact::Completion { request, intent_digest, completion: Rc::new(completion), method });
        differs.map_or(Ok(()), |field| Err(Problem::IntentMismatch { request: request_id, field }))
    }
}

/// The field of the intent that asks for other signatures than these, if there is one.
fn differing_field(intent: &Intent, request: &RequestKey, completion: &Completion) -> Option<&'static str> {
    if (&intent.tenant, intent.request_id) != (&request.0, request.1) {
        return Some("request_id");
    }
    if intent.key != completion.key {
        return Some("key");
    }
    match completion.signatures.as_slice() {
        signatures if intent.kind == ContentKind::RawDigests => {
            (!match_digest_list(intent, signatures)).then_some("content")
        }
        // The transaction determines which child keys sign, and the audit does not decode it. Only the path prefix is
        // checked here. The signed digests are compared with the votes separately.
        signatures if intent.wallet_format().is_some_and(|format| !format.is_message()) => {
            signatures.iter().any(|logged| !logged.path.steps().starts_with(intent.path.steps())).then_some("path")
        }
        [only] => (only.path != intent.path).then_some("path"),
        _ => Some("content"),
    }
}

/// Whether the signatures are exactly those of the intent's list of raw digests, in its order.
fn match_digest_list(intent: &Intent, signatures: &[LoggedSignature]) -> bool {
    let Ok(list) = RawDigest::decode_list(&intent.content) else { return false };
    let requested = list.iter().map(|raw| (raw.path.within(&intent.path), raw.to_bytes()));
    requested.eq(signatures.iter().map(|logged| (Some(&logged.path), logged.to_sign.clone())))
}
