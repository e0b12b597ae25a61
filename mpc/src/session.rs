//! Session binding. Everything that the parties must agree on goes into one hash (S-3.19), so a message, vote or
//! presignature is valid in only one session.

use std::collections::BTreeMap;
use tally_domain::digest::TaggedHash;
use tally_domain::{
    Attempt, ClusterId, DerivationPath, Digest, EcdsaEngine, Edition, EditionRule, Epoch, KeyName, NodeName,
    PartyIndex, RequestId, Scheme, Tenant, Threshold,
};

/// Version of the threshold protocols, hashed into every session id. Nodes of different versions never share a session.
const PROTOCOL_VERSION: u64 = 1;

/// The protocol that a session runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// Makes a key.
    Keygen,
    /// Makes the signatures of one request.
    Sign,
    /// Makes new shares of a key.
    Reshare,
    /// Makes presignatures for requests to come.
    Presign,
}

impl Protocol {
    fn as_str(self) -> &'static str {
        match self {
            Self::Keygen => "keygen",
            Self::Sign => "sign",
            Self::Reshare => "reshare",
            Self::Presign => "presign",
        }
    }
}

/// Everything that a session is bound to. Each node fills it in from what it knows itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionContext {
    pub protocol: Protocol,
    pub scheme: Scheme,
    /// The engine that this node's own bundle selects. It matters only for ECDSA.
    pub engine: EcdsaEngine,
    pub cluster: ClusterId,
    pub key: KeyName,
    /// Generation of the key's shares.
    pub epoch: Epoch,
    /// The number of signers (t) and share-holders (n) of the key.
    pub threshold: Threshold,
    /// The participants in index order: all n for key generation, the signer set S for signing.
    pub parties: Vec<(PartyIndex, NodeName)>,
    pub tenant: Tenant,
    pub request: RequestId,
    pub attempt: Attempt,
    /// Key generation: digest of the intent. Signing: the voted digest. Section 4.4 lists all cases.
    pub digest: Digest,
    /// Derivation path of the signing key; the root for key generation.
    pub path: DerivationPath,
    /// The policy bundle under which all parties decided.
    pub bundle: Digest,
    /// One fresh nonce of each party, so that the id cannot repeat while one party is honest.
    pub nonces: BTreeMap<PartyIndex, [u8; 32]>,
}

impl SessionContext {
    /// Hashes all fields into the session ID, in the order of the table in section 4.1.
    pub fn id(&self) -> SessionId {
        let mut hash = TaggedHash::new("tally/v1/session")
            .number(PROTOCOL_VERSION)
            .field(self.protocol.as_str().as_bytes())
            .field(self.scheme.as_str().as_bytes())
            .field(self.cluster.as_str().as_bytes())
            .field(self.key.as_str().as_bytes())
            .number(u64::from(self.epoch.0))
            .number(u64::from(self.threshold.t()))
            .number(u64::from(self.threshold.n()))
            .number(self.parties.len() as u64);
        for (index, node) in &self.parties {
            hash = hash.number(u64::from(index.get())).field(node.as_str().as_bytes());
        }

        hash = hash
            .field(self.tenant.as_str().as_bytes())
            .field(&self.request.0)
            .number(u64::from(self.attempt.0))
            .field(self.digest.as_bytes())
            .field(&self.path.to_bytes())
            .field(self.bundle.as_bytes())
            .number(self.nonces.len() as u64);
        for (index, nonce) in &self.nonces {
            hash = hash.number(u64::from(index.get())).field(nonce);
        }

        let engine = self.engine.for_scheme(self.scheme);
        // The legacy engine adds no field, because it must get the same ID as in releases that know no other engine.
        if engine == Some(EcdsaEngine::Native) {
            hash = hash.field(EcdsaEngine::Native.as_str().as_bytes());
        }

        SessionId { digest: hash.finish(), protocol: self.protocol, engine, sends_order_proofs: false }
    }
}

/// A session's identity. It can only be computed from a [`SessionContext`], never made up or received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    digest: Digest,
    protocol: Protocol,
    engine: Option<EcdsaEngine>,
    sends_order_proofs: bool,
}

impl SessionId {
    /// The underlying hash, as carried in votes.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// From edition 4, an Ed25519 signer proves the order of its commitments, which saves each peer two
    /// multiplications. A receiver accepts both forms, so the parties need not agree on the edition, and the hash does
    /// not cover it.
    #[must_use]
    pub fn under(self, edition: Edition) -> Self {
        Self { sends_order_proofs: edition.has(EditionRule::OrderProofs), ..self }
    }

    pub(crate) fn sends_order_proofs(&self) -> bool {
        self.sends_order_proofs
    }

    pub(crate) fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// The engine that the ID binds the session to. `None` for another scheme than ECDSA.
    pub(crate) fn engine(&self) -> Option<EcdsaEngine> {
        self.engine
    }

    /// The id under which presignature `index` of a batch is made. No two runs of DKLs23 may share an id: they share
    /// the seeds of its OT extension.
    pub(crate) fn for_presignature(&self, index: usize) -> Self {
        let hash = TaggedHash::new("tally/v1/session/presignature").field(self.as_bytes()).number(index as u64);
        Self { digest: hash.finish(), ..*self }
    }

    pub(crate) fn as_bytes(&self) -> &[u8; 32] {
        self.digest.as_bytes()
    }
}
