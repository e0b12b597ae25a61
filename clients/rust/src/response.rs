//! Node responses, converted to this crate's types. Wire types do not leave this module.

mod approval;
mod approval_reasons;
mod bundle;
mod evaluation;
mod freeze;
mod limit;
mod load;
mod node;
mod replicas;
mod request;
mod signers;
mod sink;
mod state_sync;
mod token;
mod wrap;

pub use approval::{ApprovalInfo, PathInfo, PendingDetails, PendingInfo};
pub(crate) use approval::{approvals, pending, pending_details};
pub use approval_reasons::{ApprovalReasons, ApprovalRule, PassedLimit, RequestValue, RiskAnswer};
pub use bundle::{ChangeInfo, NotActive, ProposalInfo, Proposed, VetoedBundle};
pub(crate) use bundle::{history, proposal, proposed, vetoed};
pub use evaluation::{
    BucketUsage, DecisionInfo, EvaluationInfo, ExplanationInfo, LimitChargeInfo, LoggedApproval, OutcomeInfo,
    ReplayCounts, ReplayedChange,
};
pub(crate) use evaluation::{counts, evaluation, explanation, replayed};
pub use freeze::{Acknowledgements, FreezeInfo, Frozen, Unfrozen};
pub(crate) use freeze::{freezes, frozen, unfrozen};
pub(crate) use limit::limits;
pub use limit::{BucketInfo, LimitInfo, LimitsInfo, together};
pub use load::{KeyUse, PresignatureStock, StageInfo, WorkInfo};
pub use node::{
    ActiveRule, BanInfo, HsmInfo, InterruptedCheckInfo, LatencyInfo, NodeInfo, PeerInfo, PolicyInfo, QuorumInfo,
    ReportedBan, Suspicions,
};
pub(crate) use node::{node, policy};
pub use replicas::{FollowerInfo, ReplicasInfo};
pub use request::{ListedSignature, RequestInfo, RequestPage, RequestState, Signed};
pub(crate) use request::{page, request, signed};
pub use signers::{CertificateInfo, KeySigner, KeySigners};
pub use sink::SinkInfo;
pub use state_sync::{StateSyncInfo, SyncSourceInfo};
pub use token::{
    Deleted, DomainInfo, DomainKeyInfo, DoneBy, FoundTokens, Revealed, RotationInfo, TokenInfo, Tokenized,
};
pub(crate) use token::{deleted, domain, done_by, found, token, token_info, tokenized};
pub use wrap::{ChangedKek, CreatedKek, DataKey, KekInfo, KekVersionInfo, Unwrapped, Wrapped, WrappedBy};
pub(crate) use wrap::{changed_kek, created_kek, data_key, kek, rewrapped, unwrapped, wrapped};

use tally_domain::{Backing, Digest, Epoch, KeyName, Network, NodeName, PublicKey, Purpose, Scheme, Threshold};
use tally_proto::v1;

/// The name of an invalid field in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BadField(pub(crate) &'static str);

/// The maximum size of a list that only grows and has no pages. It fits 100,000 keys of over 1 KB each.
pub(crate) const LIST_MAX_BYTES: usize = 128 * 1024 * 1024;

/// The scheme of every KEK.
pub(crate) const KEK_SCHEME: &str = "aes-256";

/// A key, as one node describes it. [`crate::ExactKeyInfo`] is the form that holds every scheme.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyInfo<B = KeyBacking> {
    /// Its name.
    pub name: KeyName,
    /// Where the key is stored.
    pub backing: B,
    /// The only kind of operation that the key may be used for.
    pub purpose: Purpose,
    /// `pending`, `active`, `frozen`, `retired`, `destroying` or `destroyed`. Later versions may add states.
    pub state: String,
    /// The public key. For a threshold key, it is a compressed secp256k1 point (33 bytes), an Ed25519 key (32 bytes) or
    /// a Taproot output key (32 bytes). For an HSM key, it is the SubjectPublicKeyInfo in DER. Empty for a KEK.
    pub public_key: Vec<u8>,
    /// The EIP-55 address. Only secp256k1 keys have one, and an HSM key must also have the purpose `transaction`.
    pub evm_address: Option<String>,
    /// The holders that are not known to have a backup; empty if the key is backed up. `None` if the node does not say.
    pub not_backed_up_at: Option<Vec<String>>,
    /// The CAIP-2 chain that the policy bundle binds it to, if any.
    pub network: Option<String>,
}

/// Where a key is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyBacking {
    /// A threshold key, split into shares on several nodes.
    Threshold {
        /// Its scheme.
        scheme: Scheme,
        /// The number of nodes needed to sign, and the number that hold shares.
        threshold: Threshold,
        /// Generation of the shares.
        epoch: Epoch,
        /// Share-holders in the order of their party index.
        participants: Vec<NodeName>,
        /// BIP-32 extended public key; secp256k1 only.
        xpub: Option<String>,
        /// The chain code: with it and the public key anyone can compute the keys at all paths. Nodes of an older
        /// version do not send it.
        chain_code: Option<Digest>,
    },
    /// In the HSM of one node.
    Hsm {
        /// The public key, which also determines the scheme.
        public_key: PublicKey,
        /// The home node.
        home: NodeName,
    },
    /// A KEK, which wraps other keys, in the HSM of one node.
    Kek {
        /// Its first version's check value, six hex digits.
        check_value: String,
        /// The home node.
        home: NodeName,
    },
}

impl<B> KeyInfo<B> {
    /// Returns the network that the key is bound to, if that is `main` or one of its test networks. Otherwise returns
    /// `main`.
    pub fn network_of(&self, main: Network) -> Network {
        self.network.as_deref().and_then(Network::of_chain).filter(|bound| bound.main() == main).unwrap_or(main)
    }
}

impl KeyInfo {
    /// BIP-32 extended public key; threshold keys over secp256k1 only.
    pub fn xpub(&self) -> Option<&str> {
        match &self.backing {
            KeyBacking::Threshold { xpub, .. } => xpub.as_deref(),
            KeyBacking::Hsm { .. } | KeyBacking::Kek { .. } => None,
        }
    }

    /// Returns the public key as a type that supports all export formats. Returns `None` for a KEK, for a Taproot key
    /// (an x-only key has no such format), and if the node sent an invalid key.
    pub fn to_public_key(&self) -> Option<PublicKey> {
        match &self.backing {
            KeyBacking::Threshold { scheme: Scheme::Taproot, .. } => None,
            KeyBacking::Threshold { .. } => PublicKey::from_threshold(&self.public_key).ok(),
            KeyBacking::Hsm { public_key, .. } => Some(public_key.clone()),
            KeyBacking::Kek { .. } => None,
        }
    }
}

impl KeyBacking {
    /// The scheme's name.
    pub fn scheme(&self) -> &'static str {
        match self {
            Self::Threshold { scheme, .. } => scheme.as_str(),
            Self::Hsm { public_key, .. } => public_key.scheme().as_str(),
            Self::Kek { .. } => KEK_SCHEME,
        }
    }

    /// Returns the kind of backing: threshold or HSM.
    pub fn kind(&self) -> Backing {
        match self {
            Self::Threshold { .. } => Backing::Threshold,
            Self::Hsm { .. } | Self::Kek { .. } => Backing::Hsm,
        }
    }
}

/// A new key and the rule that permitted it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedKey<B = KeyBacking> {
    /// The key.
    pub key: KeyInfo<B>,
    /// The rule.
    pub rule: String,
}

/// A non-hardened child of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Child {
    /// secp256k1: 33 bytes compressed. Ed25519: 32 bytes. Taproot: the output key, 32 bytes.
    pub public_key: Vec<u8>,
    /// EIP-55 address; secp256k1 only.
    pub evm_address: Option<String>,
}

pub(crate) fn key(k: Option<v1::Key>) -> Result<KeyInfo, BadField> {
    let k = k.ok_or(BadField("key"))?;
    key_with(backing(&k)?, k)
}

pub(crate) fn backing(k: &v1::Key) -> Result<KeyBacking, BadField> {
    Ok(match Backing::parse(&k.backing).map_err(|_| BadField("key.backing"))? {
        Backing::Threshold => {
            let participants = k.participants.iter().map(|p| NodeName::parse(p)).collect::<Result<_, _>>();
            KeyBacking::Threshold {
                scheme: Scheme::parse(&k.scheme).map_err(|_| BadField("key.scheme"))?,
                threshold: Threshold::new(k.t, k.n).map_err(|_| BadField("key.t"))?,
                epoch: Epoch(k.epoch),
                participants: participants.map_err(|_| BadField("key.participants"))?,
                xpub: non_empty(k.xpub.clone()),
                chain_code: Digest::from_slice(&k.chain_code),
            }
        }
        Backing::Hsm if k.purpose == Purpose::Wrap.as_str() => {
            if k.scheme != KEK_SCHEME || !k.public_key.is_empty() {
                return Err(BadField("key.scheme"));
            }
            let home = NodeName::parse(&k.home).map_err(|_| BadField("key.home"))?;
            KeyBacking::Kek { check_value: k.check_value.clone(), home }
        }
        Backing::Hsm => {
            let public_key = PublicKey::from_spki(&k.public_key).map_err(|_| BadField("key.public_key"))?;
            if public_key.scheme().as_str() != k.scheme {
                return Err(BadField("key.scheme"));
            }
            let home = NodeName::parse(&k.home).map_err(|_| BadField("key.home"))?;
            KeyBacking::Hsm { public_key, home }
        }
    })
}

pub(crate) fn key_with<B>(backing: B, k: v1::Key) -> Result<KeyInfo<B>, BadField> {
    Ok(KeyInfo {
        name: KeyName::parse(&k.name).map_err(|_| BadField("key.name"))?,
        backing,
        purpose: Purpose::parse(&k.purpose).map_err(|_| BadField("key.purpose"))?,
        state: k.state,
        public_key: k.public_key,
        evm_address: non_empty(k.evm_address),
        not_backed_up_at: non_empty(k.backup).map(|_| k.not_backed_up_at),
        network: non_empty(k.network),
    })
}

pub(crate) fn child(c: v1::DeriveKeyResponse) -> Child {
    Child { public_key: c.public_key, evm_address: non_empty(c.evm_address) }
}

fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}
