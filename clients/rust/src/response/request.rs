//! Requests and their results.

use super::{ApprovalInfo, BadField, PendingInfo};
use tally_domain::spki::ethereum_signature;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::vote::QuorumCertificate;
use tally_domain::{
    ClientId, DerivationPath, Digest, ExactHsmScheme, KeyName, NodeName, Reason, RequestId, Tenant, UnixMillis,
    WalletFormat, WalletKind,
};
use tally_proto::v1;

/// The length of a threshold key's signature.
const SIGNATURE_BYTES: usize = 64;

/// A signature, and the proof that it was permitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signed {
    /// ECDSA: r and s, 32 bytes each (P-384: 48), low s. Ed25519: 64 bytes. RSA: as long as the modulus.
    pub signature: Vec<u8>,
    /// ECDSA only: 0 or 1.
    pub recovery_id: u8,
    /// The complete EVM transaction, ready to send. Empty for messages. If `format` is set, it describes the content.
    pub signed_payload: Vec<u8>,
    /// The public key, possibly derived, that verifies the signature. For an HSM key, this is its SubjectPublicKeyInfo.
    pub public_key: Vec<u8>,
    /// The rule that permitted it.
    pub rule: String,
    /// The node whose HSM signed; none for a threshold key.
    pub home: Option<NodeName>,
    /// The quorum certificate: the votes of all signers, which anyone with the roster can verify. Empty for an HSM key.
    pub certificate: QuorumCertificate,
    /// The signed bytes: a 32-byte digest for ECDSA, or the message for Ed25519.
    pub signed_bytes: Vec<u8>,
    /// All signatures in the order of the request, if it asks for a list of them; the fields above then describe the
    /// first signature.
    pub signatures: Vec<ListedSignature>,
    /// The type of `signed_payload` for Bitcoin and Solana: a PSBT or transaction with this key's signatures, a BIP-322
    /// witness, or a signature followed by its off-chain message. Lists of requests omit the payload and
    /// `final_transaction`. It is `None` for Tron, whose format only [`Signed::exact_format`] names.
    pub format: Option<WalletKind>,
    /// The Bitcoin, Solana or Tron transaction, ready to send. Empty while other parties still have to sign.
    pub final_transaction: Vec<u8>,
    /// The transaction ID, as block explorers display it.
    pub transaction_id: Option<String>,
}

/// One signature of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedSignature {
    /// The derivation path of the key that signed.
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
    /// Returns the signature as r, s and v (27 or 28), the format used by contracts and by wallet libraries such as
    /// ethers' `verifyMessage`. Available only for ECDSA over secp256k1. A transaction's signature is in
    /// [`Signed::signed_payload`] instead.
    pub fn ethereum_signature(&self) -> Option<[u8; 65]> {
        let whole = || ethereum_signature(&self.public_key, &self.signature, self.recovery_id.into());
        (self.signed_payload.is_empty() && self.exact_format().is_none()).then(whole).flatten()
    }

    /// The name of the format of `signed_payload`, including one that [`Signed::format`] has no variant for:
    /// `tron-transaction`. Returns `None` for an EVM transaction, and for content without a signed payload.
    pub fn exact_format(&self) -> Option<&'static str> {
        // This type cannot get a field for the name. Only on Tron is the transaction ID the signed digest itself.
        let is_tron = || self.transaction_id.as_ref().is_some_and(|id| *id == hex::encode(&self.signed_bytes));
        let tron = || is_tron().then(|| WalletFormat::TronTransaction.spec().name);
        self.format.map(WalletKind::as_str).or_else(tron)
    }

    /// Returns the signature of a Tron transaction as r, s and v (27 or 28). Its hex form goes into the list `signature`
    /// of the transaction's JSON. Returns `None` for any other content.
    pub fn tron_signature(&self) -> Option<[u8; 65]> {
        let is_tron = self.exact_format() == Some(WalletFormat::TronTransaction.spec().name);
        is_tron.then(|| ethereum_signature(&self.public_key, &self.signature, self.recovery_id.into())).flatten()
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
    /// The approvals and rejections. Empty in lists.
    pub said: Vec<ApprovalInfo>,
}

/// The state of a request at one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestState {
    /// The request ID is recorded, but there is no result yet.
    Received,
    /// The request is pending approval. Lists omit which approvals are missing.
    AwaitingApproval(Option<Box<PendingInfo>>),
    /// Refused, with the error code. Unless it was rejected or cancelled, the same intent may be permitted later.
    Refused(String),
    /// Completed, with the signature if it was a signing request. It is absent if the node has archived it, or
    /// if it is another client's signature of a message.
    Completed(Option<Box<Signed>>),
}

impl RequestState {
    /// Whether the state is final at this node. Others may have signed before a rejection or cancellation arrived.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            Self::Completed(_) => true,
            Self::Refused(code) => [Reason::Rejected, Reason::Cancelled].iter().any(|reason| code == reason.as_str()),
            Self::Received | Self::AwaitingApproval(_) => false,
        }
    }

    /// Ranks how informative the state is. A node that has not led a request knows less about what blocks it.
    fn rank(&self) -> u8 {
        match self {
            Self::Received => 0,
            Self::Refused(_) if self.is_final() => 5,
            Self::Refused(_) => 1,
            Self::AwaitingApproval(Some(pending)) if pending.reason.is_some() => 4,
            Self::AwaitingApproval(Some(pending)) if pending.state == "approved" => 3,
            Self::AwaitingApproval(_) => 2,
            Self::Completed(_) => 6,
        }
    }
}

impl RequestInfo {
    /// Whether the request is signed, but the node did not return the signature.
    pub(crate) fn lacks_signature(&self) -> bool {
        self.state == RequestState::Completed(None) && self.action == tally_domain::Action::Sign.as_str()
    }

    /// Returns whether this report is more informative than another node's report of the same request. A request that
    /// was retried after being refused is open, even if another node still reports it as refused.
    pub(crate) fn is_more_informative_than(&self, other: &Self) -> bool {
        let after = |a: &Self, b: &Self| a.updated_at > b.updated_at.plus(CLOCK_TOLERANCE_MS);
        match (&self.state, &other.state) {
            (RequestState::Received, RequestState::Refused(_)) if !other.state.is_final() => after(self, other),
            (RequestState::Refused(_), RequestState::Received) if !self.state.is_final() => !after(other, self),
            (this, other) => this.rank() > other.rank(),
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
    let home = super::non_empty(r.home).map(|home| NodeName::parse(&home)).transpose().map_err(|_| BadField("home"))?;
    let fits_hsm = |len| ExactHsmScheme::ALL.iter().any(|scheme| scheme.algorithm().signature_bytes() == len);
    let fits = |len| len == SIGNATURE_BYTES || (home.is_some() && fits_hsm(len));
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
        transaction_id: super::non_empty(r.transaction_id),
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
        said: super::approvals(r.said)?,
    })
}

pub(crate) fn page(r: v1::ListRequestsResponse) -> Result<RequestPage, BadField> {
    let requests = r.requests.into_iter().map(|r| request(Some(r))).collect::<Result<_, _>>()?;
    Ok(RequestPage { requests, next: super::non_empty(r.next_page_token) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests fail loudly")]
mod tests {
    use super::*;

    fn request_info(state: RequestState, updated_at: u64) -> RequestInfo {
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
    fn state_of_a_retried_request_supersedes_its_earlier_refusal() {
        let refused = |at| request_info(RequestState::Refused("VELOCITY_LIMIT".into()), at);
        let open = |at| request_info(RequestState::Received, at);
        // A participant's clock may be a second ahead of that of the leader, which refused the request last.
        for (at, is_open) in [(1, false), (10_000, false), (11_000, false), (11_001, true)] {
            assert_eq!(open(at).is_more_informative_than(&refused(10_000)), is_open, "{at}");
            assert_eq!(refused(10_000).is_more_informative_than(&open(at)), !is_open, "{at}");
        }
        assert!(request_info(RequestState::AwaitingApproval(None), 1).is_more_informative_than(&refused(2)));
        assert!(!refused(2).is_more_informative_than(&request_info(RequestState::AwaitingApproval(None), 1)));
    }
}
