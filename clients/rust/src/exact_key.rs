//! Keys of every scheme. The frozen [`KeyBacking`] cannot hold a P-384, RSA-2048 or RSA-4096 key, so these calls return
//! the same structs with another backing.

use crate::client::Client;
use crate::error::ClientError;
use crate::key_details::{KeyDetails, details};
use crate::params::SignedIntent;
use crate::response::{self, BadField, CreatedKey, KEK_SCHEME, KeyBacking, KeyInfo};
use crate::timeouts::{CREATE_KEY, READ};
use tally_domain::{
    Backing, Digest, Epoch, ExactHsmScheme, HsmPublicKey, KeyName, NodeName, Purpose, Scheme, Threshold,
};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

/// A key of any scheme.
pub type ExactKeyInfo = KeyInfo<ExactBacking>;

/// A key of any scheme, with its additional properties.
pub type ExactKeyDetails = KeyDetails<ExactBacking>;

/// Where a key of any scheme is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "`KeyBacking` describes the fields")]
pub enum ExactBacking {
    /// See [`KeyBacking::Threshold`].
    Threshold {
        scheme: Scheme,
        threshold: Threshold,
        epoch: Epoch,
        participants: Vec<NodeName>,
        xpub: Option<String>,
        chain_code: Option<Digest>,
    },
    /// A signing key in the HSM of one node. `public_key` is `None` if this version does not know the scheme.
    Hsm { public_key: Option<HsmPublicKey>, home: NodeName },
    /// See [`KeyBacking::Kek`].
    Kek { check_value: String, home: NodeName },
}

impl ExactBacking {
    /// The scheme's exact name, or `unknown` if only [`KeyDetails::exact_scheme`] has it.
    pub fn scheme(&self) -> &'static str {
        match self {
            Self::Threshold { scheme, .. } => scheme.as_str(),
            Self::Hsm { public_key, .. } => public_key.as_ref().map_or("unknown", |key| key.scheme().as_str()),
            Self::Kek { .. } => KEK_SCHEME,
        }
    }

    /// The kind of backing: threshold or HSM.
    pub fn kind(&self) -> Backing {
        match self {
            Self::Threshold { .. } => Backing::Threshold,
            Self::Hsm { .. } | Self::Kek { .. } => Backing::Hsm,
        }
    }

    /// The BIP-32 extended public key of a threshold key over secp256k1.
    pub fn xpub(&self) -> Option<&str> {
        let Self::Threshold { xpub, .. } = self else { return None };
        xpub.as_deref()
    }

    /// The key that verifies the signatures of a signing key in an HSM.
    pub fn hsm_public_key(&self) -> Option<&HsmPublicKey> {
        let Self::Hsm { public_key, .. } = self else { return None };
        public_key.as_ref()
    }
}

/// An RSA key gets PSS, because [`KeyBacking`] has no padding.
impl From<KeyBacking> for ExactBacking {
    fn from(backing: KeyBacking) -> Self {
        match backing {
            KeyBacking::Threshold { scheme, threshold, epoch, participants, xpub, chain_code } => {
                Self::Threshold { scheme, threshold, epoch, participants, xpub, chain_code }
            }
            KeyBacking::Hsm { public_key, home } => Self::Hsm { public_key: Some(public_key.into()), home },
            KeyBacking::Kek { check_value, home } => Self::Kek { check_value, home },
        }
    }
}

/// An RSA key gets PSS here too.
impl From<KeyInfo> for ExactKeyInfo {
    fn from(key: KeyInfo) -> Self {
        let KeyInfo { name, backing, purpose, state, public_key, evm_address, not_backed_up_at, network } = key;
        Self { name, backing: backing.into(), purpose, state, public_key, evm_address, not_backed_up_at, network }
    }
}

impl Client {
    /// Like [`Client::create_key`], for every scheme.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn create_exact_key(&self, intent: &SignedIntent) -> Result<CreatedKey<ExactBacking>, ClientError> {
        let request = v1::CreateKeyRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::CreateKeyRequest| async move { KeyServiceClient::new(c).create_key(r).await };
        let read = |r: v1::CreateKeyResponse| Ok(CreatedKey { key: key(r.key)?, rule: r.rule });
        self.signers().call(CREATE_KEY, request, send, read).await
    }

    /// One key of any scheme.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn exact_key(&self, name: &KeyName) -> Result<ExactKeyDetails, ClientError> {
        let request = v1::GetKeyRequest { name: name.to_string() };
        let send = |c, r: v1::GetKeyRequest| async move { KeyServiceClient::new(c).get_key(r).await };
        self.signers().call(READ, request, send, |r| details(r.key, key)).await
    }

    /// The keys of all schemes that this version knows.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn exact_keys(&self) -> Result<Vec<ExactKeyDetails>, ClientError> {
        let send = |c, r: v1::ListKeysRequest| async move {
            KeyServiceClient::new(c).max_decoding_message_size(response::LIST_MAX_BYTES).list_keys(r).await
        };
        let read = |r: v1::ListKeysResponse| r.keys.into_iter().map(|one| details(Some(one), key)).collect();
        self.signers().call(READ, v1::ListKeysRequest { known_schemes: known_schemes() }, send, read).await
    }
}

pub(crate) fn known_schemes() -> Vec<String> {
    ExactHsmScheme::ALL.iter().map(ToString::to_string).collect()
}

pub(crate) fn key(k: Option<v1::Key>) -> Result<ExactKeyInfo, BadField> {
    let k = k.ok_or(BadField("key"))?;
    if k.backing != Backing::Hsm.as_str() || k.purpose == Purpose::Wrap.as_str() {
        return response::key_with(response::backing(&k)?.into(), k);
    }
    let scheme = ExactHsmScheme::parse(if k.exact_scheme.is_empty() { &k.scheme } else { &k.exact_scheme }).ok();
    let public_key = scheme.map(|scheme| HsmPublicKey::from_spki(scheme, &k.public_key)).transpose();
    let backing = ExactBacking::Hsm {
        public_key: public_key.map_err(|_| BadField("key.public_key"))?,
        home: NodeName::parse(&k.home).map_err(|_| BadField("key.home"))?,
    };
    response::key_with(backing, k)
}
