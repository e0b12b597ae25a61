//! Requests and their results.

use super::{BadField, PendingInfo, SaidInfo};
use tally_domain::spki::ethereum_signature;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::vote::Certificate;
use tally_domain::{
    ClientId, DerivationPath, Digest, KeyName, NodeName, Reason, RequestId, Tenant, UnixMillis, WalletKind,
};
use tally_proto::v1;

/// The length of an ECDSA or Ed25519 signature.
const SIGNATURE_BYTES: usize = 64;

/// The length of an RSA-3072 signature.
const RSA_SIGNATURE_BYTES: usize = 384;

/// A signature, and the proof that it was permitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signed {
    /// ECDSA: r and s, 32 bytes each, low s. Ed25519: 64 bytes. RSA: PSS, 384 bytes.
    pub signature: Vec<u8>,
    /// ECDSA only: 0 or 1.
    pub recovery_id: u8,
    /// The complete EVM transaction, ready to send; empty for messages. With a `format`, what that says.
    pub signed_payload: Vec<u8>,
    /// The (derived) public key that the signature verifies under; of a key in an HSM its SubjectPublicKeyInfo.
    pub public_key: Vec<u8>,
    /// The rule that permitted it.
    pub rule: String,
    /// The node whose HSM signed; none for a threshold key.
    pub home: Option<NodeName>,
    /// The votes of all signers, which anyone with the roster can check. Without votes for a key in an HSM.
    pub certificate: Certificate,
    /// What was signed: a 32-byte digest for ECDSA, the message for Ed25519.
    pub signed_bytes: Vec<u8>,
    /// All signatures in the order of the request, if it asks for a list of them; the fields above then have the first.
    pub signatures: Vec<ListedSignature>,
    /// For Bitcoin and Solana, what `signed_payload` is: the PSBT or the transaction with our signatures, the witness of
    /// BIP-322, or the off-chain message behind its signature. Lists of requests leave it out, and `final_transaction` too.
    pub format: Option<WalletKind>,
    /// Such a transaction, ready to send; empty while others have yet to sign.
    pub final_transaction: Vec<u8>,
    /// Its id, as explorers write it.
    pub transaction_id: Option<String>,
}

/// One signature of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSignature {
    /// The child that signed.
    pub path: DerivationPath,
    /// As [`Signed::signature`].
    pub signature: Vec<u8>,
    /// As [`Signed::recovery_id`].
    pub recovery_id: u8,
    /// As [`Signed::public_key`].
    pub public_key: Vec<u8>,
    /// As [`Signed::signed_bytes`].
    pub signed_bytes: Vec<u8>,
}

impl Signed {
    /// The signature as contracts and the libraries of wallets take it, such as ethers' `verifyMessage`: r, s, and v, which is 27
    /// or 28. Only of ECDSA over secp256k1; a transaction has it in [`Signed::signed_payload`].
    pub fn ethereum_signature(&self) -> Option<[u8; 65]> {
        let whole = || ethereum_signature(&self.public_key, &self.signature, self.recovery_id.into());
        (self.signed_payload.is_empty() && self.format.is_none()).then(whole).flatten()
    }
}

/// A request as one node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestInfo {
    /// The tenant that it belongs to.
    pub tenant: Tenant,
    /// Its id.
    pub request_id: RequestId,
    /// The client that asked.
    pub client: ClientId,
    /// The key that it asked for.
    pub key: KeyName,
    /// The intent's action: `sign`, `create_key`, `wrap` and so on.
    pub action: String,
    /// Digest of the intent that the id names.
    pub intent_digest: Digest,
    /// Its state.
    pub state: RequestState,
    /// When the node first saw it.
    pub received_at: UnixMillis,
    /// Last change.
    pub updated_at: UnixMillis,
    /// The approvals and rejections of persons; empty in lists.
    pub said: Vec<SaidInfo>,
}

/// The state of a request at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestState {
    /// The id of the request is taken; there is no result yet.
    Received,
    /// The request waits until enough persons have approved it. Lists do not say what is missing.
    AwaitingApproval(Option<Box<PendingInfo>>),
    /// Refused, with the reason's word. Not final: the same intent may be permitted later.
    Refused(String),
    /// Done; with the signature, if it was to sign.
    Completed(Option<Box<Signed>>),
}

impl RequestState {
    /// Whether the state is final, so that no other node can report another.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            Self::Completed(_) => true,
            Self::Refused(word) => [Reason::Rejected, Reason::Cancelled].iter().any(|reason| word == reason.as_str()),
            Self::Received | Self::AwaitingApproval(_) => false,
        }
    }

    /// How much the state tells: a node that has not led a request knows less of what holds it up.
    fn tells(&self) -> u8 {
        match self {
            Self::Received => 0,
            Self::Refused(_) => 1,
            Self::AwaitingApproval(Some(pending)) if pending.reason.is_some() => 4,
            Self::AwaitingApproval(Some(pending)) if pending.state == "approved" => 3,
            Self::AwaitingApproval(_) => 2,
            Self::Completed(_) => 5,
        }
    }
}

impl RequestInfo {
    /// Whether this says more than another node's report of the same request. A request that was taken up again after a
    /// refusal is open, even if another node still reports the refusal.
    pub(crate) fn tells_more_than(&self, other: &Self) -> bool {
        let after = |a: &Self, b: &Self| a.updated_at > b.updated_at.plus(CLOCK_TOLERANCE_MS);
        match (&self.state, &other.state) {
            (RequestState::Received, RequestState::Refused(_)) => after(self, other),
            (RequestState::Refused(_), RequestState::Received) => !after(other, self),
            (this, other) => this.tells() > other.tells(),
        }
    }
}

/// Some of a tenant's requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestPage {
    /// Newest first.
    pub requests: Vec<RequestInfo>,
    /// The token of the next page; `None` on the last one.
    pub next: Option<String>,
}

pub(crate) fn signed(r: v1::SignResponse) -> Result<Signed, BadField> {
    let home = super::some(r.home).map(|home| NodeName::parse(&home)).transpose().map_err(|_| BadField("home"))?;
    let fits = |len| len == SIGNATURE_BYTES || (home.is_some() && len == RSA_SIGNATURE_BYTES);
    let read = |signature: Option<v1::Signature>| {
        let signature = signature.filter(|s| fits(s.bytes.len())).ok_or(BadField("signature"))?;
        match u8::try_from(signature.recovery_id) {
            Ok(id @ 0..=1) => Ok((signature.bytes, id)),
            _ => Err(BadField("signature.recovery_id")),
        }
    };
    let listed = |v1::ListedSignature { signature, public_key, signed_bytes, path }| {
        let (signature, recovery_id) = read(signature)?;
        let path = DerivationPath::new(path).map_err(|_| BadField("signatures.path"))?;
        Ok(ListedSignature { path, signature, recovery_id, public_key, signed_bytes })
    };
    let (signature, recovery_id) = read(r.signature)?;
    let signatures = r.signatures.into_iter().map(listed).collect::<Result<_, _>>()?;
    let certificate = match (&home, r.certificate) {
        (None, Some(certificate)) => certificate,
        (Some(_), None) => v1::Certificate::default(),
        _ => return Err(BadField("certificate")),
    };
    // The two types have the same fields; encoding one and reading the other is the conversion.
    let certificate = prost::Message::encode_to_vec(&certificate);
    Ok(Signed {
        signature,
        recovery_id,
        signed_payload: r.signed_payload,
        public_key: r.public_key,
        rule: r.rule,
        home,
        certificate: prost::Message::decode(certificate.as_slice()).map_err(|_| BadField("certificate"))?,
        signed_bytes: r.signed_bytes,
        signatures,
        format: WalletKind::parse(&r.format),
        final_transaction: r.final_transaction,
        transaction_id: super::some(r.transaction_id),
    })
}

pub(crate) fn request(r: Option<v1::Request>) -> Result<RequestInfo, BadField> {
    let r = r.ok_or(BadField("request"))?;
    let state = match v1::RequestState::try_from(r.state) {
        Ok(v1::RequestState::Received) => RequestState::Received,
        Ok(v1::RequestState::AwaitingApproval) => {
            let pending = r.pending.map(|p| super::pending(Some(p))).transpose()?;
            RequestState::AwaitingApproval(pending.map(Box::new))
        }
        Ok(v1::RequestState::Refused) => RequestState::Refused(r.reason),
        Ok(v1::RequestState::Completed) => RequestState::Completed(r.result.map(signed).transpose()?.map(Box::new)),
        Ok(v1::RequestState::Unspecified) | Err(_) => return Err(BadField("request.state")),
    };
    Ok(RequestInfo {
        tenant: Tenant::parse(&r.tenant).map_err(|_| BadField("request.tenant"))?,
        request_id: RequestId::from_slice(&r.request_id).ok_or(BadField("request.request_id"))?,
        client: ClientId::parse(&r.client).map_err(|_| BadField("request.client"))?,
        key: KeyName::parse(&r.key).map_err(|_| BadField("request.key"))?,
        action: r.action,
        intent_digest: Digest::from_slice(&r.intent_digest).ok_or(BadField("request.intent_digest"))?,
        state,
        received_at: UnixMillis(r.received_at_ms),
        updated_at: UnixMillis(r.updated_at_ms),
        said: super::said(r.said)?,
    })
}

pub(crate) fn page(r: v1::ListRequestsResponse) -> Result<RequestPage, BadField> {
    let requests = r.requests.into_iter().map(|r| request(Some(r))).collect::<Result<_, _>>()?;
    Ok(RequestPage { requests, next: super::some(r.next_page_token) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail loudly")]
mod tests {
    use super::*;

    fn told(state: RequestState, updated_at: u64) -> RequestInfo {
        RequestInfo {
            tenant: Tenant::parse("acme").unwrap(),
            request_id: RequestId([1; 16]),
            client: ClientId::parse("payouts-1").unwrap(),
            key: KeyName::parse("hot").unwrap(),
            action: "sign".into(),
            intent_digest: Digest::of(b"intent"),
            state,
            received_at: UnixMillis(1),
            updated_at: UnixMillis(updated_at),
            said: Vec::new(),
        }
    }

    #[test]
    fn what_was_taken_up_again_after_a_refusal_tells_more_than_the_refusal() {
        let refused = |at| told(RequestState::Refused("VELOCITY_LIMIT".into()), at);
        let open = |at| told(RequestState::Received, at);
        // A member's clock may be a second ahead of the leader's, who refused it last.
        for (at, is_open) in [(1, false), (10_000, false), (11_000, false), (11_001, true)] {
            assert_eq!(open(at).tells_more_than(&refused(10_000)), is_open, "{at}");
            assert_eq!(refused(10_000).tells_more_than(&open(at)), !is_open, "{at}");
        }
        assert!(told(RequestState::AwaitingApproval(None), 1).tells_more_than(&refused(2)));
        assert!(!refused(2).tells_more_than(&told(RequestState::AwaitingApproval(None), 1)));
    }
}
