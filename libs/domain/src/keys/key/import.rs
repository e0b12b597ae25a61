//! The import of an existing key (`docs/adr/0041-importing-keys.md`).
//!
//! Each node generates a [`OneTimeKey`], and a client collects them in an [`ImportRequest`]. An offline program splits
//! the private key, and encrypts one share to each one-time key. The resulting [`SplitFile`] has the public
//! [`ImportParams`], which become the content of an intent, and the encrypted shares, which travel beside the intent.

mod armor;
mod hsm;
mod request;

pub use armor::FILE_MAX_BYTES;
pub use hsm::{HsmImportParams, HsmImportRequest, HsmImportTarget, WrappedKeyFile};
pub use request::{ConfirmedRequest, ImportRequest, ONE_TIME_KEY_TYPE, OneTimeKey};

use super::KeyRecord;
use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::{ClusterId, KeyName, NodeName, Tenant};
use crate::base::secret::SecretBytes;
use crate::base::text::NotText;
use crate::request::intent::{ActionKind, ExactAction, Intent, KeySpec, decode_canonical};
use crate::request::reason::Refusal;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::{ImportKeyBody, ImportTargetBody, SplitFileBody};

/// Longest encrypted share. With a one-time key of 4096 bits, it has 560 bytes.
pub const ENCRYPTED_SHARE_MAX_BYTES: usize = 1024;

/// Longest encoding of a point, which is that of secp256k1.
const POINT_MAX_BYTES: usize = 33;

/// Why a file of an import cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadImport {
    #[error(transparent)]
    NotText(#[from] NotText),
    #[error("the file is larger than {FILE_MAX_BYTES} bytes: check that it is the right file")]
    TooLarge,
    #[error("this is not {expected}")]
    OtherFile { expected: &'static str },
    #[error("the file is damaged or incomplete, or a later version wrote it: copy it again")]
    Damaged,
    #[error("the holders must be as many different nodes as the key has shares")]
    Holders,
    #[error("there is no one-time key of {node}: every signer must be running, and be listed in the client's profile")]
    MissingKey { node: NodeName },
    #[error("the one-time keys are not for the same import, or one node has several: request them again")]
    MixedKeys,
    #[error("the one-time key of {node} is not signed by that node of the roster: do not use this request")]
    Signature { node: NodeName },
    #[error("ID number {position} is not the ID of a one-time key: give at least its first 32 hexadecimal digits")]
    NotAnId { position: usize },
    #[error(
        "ID number {position} matches no one-time key in the request file. Check it for a typing error. If it is \
         correct, the file is outdated or has been tampered with: do not use it"
    )]
    UnknownId { position: usize },
    #[error("the one-time key of {node} is not confirmed: ask that node's operator for its ID")]
    Unconfirmed { node: NodeName },
}

/// The name, parameters and holders that an imported key will have.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportTarget {
    pub cluster: ClusterId,
    /// The tenant that will own the key.
    pub tenant: Tenant,
    pub name: KeyName,
    /// The scheme, threshold and purpose.
    pub spec: KeySpec,
    /// The share holders, in the order of their party index.
    pub holders: Vec<NodeName>,
}

impl ImportTarget {
    /// Describes an import.
    ///
    /// # Errors
    /// [`BadImport::Holders`].
    pub fn new(
        cluster: ClusterId,
        tenant: Tenant,
        name: KeyName,
        spec: KeySpec,
        holders: Vec<NodeName>,
    ) -> Result<Self, BadImport> {
        let n = usize::from(spec.threshold.n());
        if holders.len() != n || holders.iter().collect::<BTreeSet<_>>().len() != n {
            return Err(BadImport::Holders);
        }
        Ok(Self { cluster, tenant, name, spec, holders })
    }

    /// A node's position among the holders, from 0.
    pub fn position(&self, node: &NodeName) -> Option<usize> {
        self.holders.iter().position(|holder| holder == node)
    }

    fn body(&self) -> ImportTargetBody {
        ImportTargetBody {
            cluster: self.cluster.to_string(),
            tenant: self.tenant.to_string(),
            name: self.name.to_string(),
            spec: decode_canonical(&self.spec.to_bytes()).ok(),
            holders: self.holders.iter().map(ToString::to_string).collect(),
        }
    }

    fn from_body(body: &ImportTargetBody) -> Option<Self> {
        let spec = KeySpec::from_bytes(&body.spec.as_ref()?.encode_to_vec()).ok()?;
        let holders = body.holders.iter().map(|node| NodeName::parse(node).ok()).collect::<Option<_>>()?;
        let cluster = ClusterId::parse(&body.cluster).ok()?;
        let tenant = Tenant::parse(&body.tenant).ok()?;
        Self::new(cluster, tenant, KeyName::parse(&body.name).ok()?, spec, holders).ok()
    }
}

/// A private key that has been split into one share for each holder. Any t of the shares give the key.
pub struct Dealt {
    /// The public key, encoded as in a [`KeyRecord`].
    pub public_key: Vec<u8>,
    /// Each share times the generator.
    pub public_shares: Vec<Vec<u8>>,
    /// The shares, in the order of the holders.
    pub shares: Vec<SecretBytes>,
}

/// The public data of an import, and the content of its intent.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportParams {
    /// The name, parameters and holders of the key.
    pub target: ImportTarget,
    /// The public key, encoded as in a [`KeyRecord`].
    pub public_key: Vec<u8>,
    /// The BIP-32 chain code.
    pub chain_code: Digest,
    /// Each holder's dealt share times the generator.
    pub public_shares: Vec<Vec<u8>>,
    /// The ID of each holder's one-time key.
    pub one_time_keys: Vec<Digest>,
}

impl ImportParams {
    /// The action that imports a key.
    pub const ACTION: ExactAction = ActionKind::ImportKey.to_exact();

    /// The public data of a key that was dealt for this request.
    pub fn new(request: &ImportRequest, dealt: &Dealt, chain_code: Digest) -> Self {
        Self {
            target: request.target().clone(),
            public_key: dealt.public_key.clone(),
            chain_code,
            public_shares: dealt.public_shares.clone(),
            one_time_keys: request.keys().iter().map(OneTimeKey::id).collect(),
        }
    }

    /// Reads an intent's content. Returns `None` if the intent asks for something else than an import.
    pub fn of(intent: &Intent) -> Option<Result<Self, Refusal>> {
        (intent.action_kind() == ActionKind::ImportKey).then(|| {
            let content = intent.exact_content(Self::ACTION)?;
            let params = decode_canonical(&content).ok().and_then(Self::from_body);
            params.ok_or_else(|| Refusal::malformed("content"))
        })
    }

    /// The canonical bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.body().encode_to_vec()
    }

    /// The associated data of a node's encrypted share. It binds the share to that node and to all public data.
    pub fn share_aad(&self, node: &NodeName) -> Digest {
        TaggedHash::new("tally/v1/import-share").field(&self.to_bytes()).field(node.as_str().as_bytes()).finish()
    }

    /// Whether this is the first record of the key that the import asks for.
    pub fn describes(&self, record: &KeyRecord) -> bool {
        let ImportTarget { cluster, tenant, name, spec, holders } = &self.target;
        record.is_import_of(tenant, &self.public_key)
            && (&record.cluster, &record.name, &record.participants) == (cluster, name, holders)
            && (record.scheme, record.purpose, record.threshold) == (spec.scheme, spec.purpose, spec.threshold)
            && record.chain_code == self.chain_code
    }

    fn body(&self) -> ImportKeyBody {
        ImportKeyBody {
            target: Some(self.target.body()),
            public_key: self.public_key.clone(),
            chain_code: self.chain_code.0.to_vec(),
            public_shares: self.public_shares.clone(),
            one_time_keys: self.one_time_keys.iter().map(|id| id.0.to_vec()).collect(),
        }
    }

    fn from_body(body: ImportKeyBody) -> Option<Self> {
        let target = ImportTarget::from_body(body.target.as_ref()?)?;

        let n = target.holders.len();
        let are_short = body.public_shares.iter().chain([&body.public_key]).all(|point| point.len() <= POINT_MAX_BYTES);
        if !are_short || body.public_shares.len() != n || body.one_time_keys.len() != n {
            return None;
        }

        Some(Self {
            target,
            public_key: body.public_key,
            chain_code: Digest::from_slice(&body.chain_code)?,
            public_shares: body.public_shares,
            one_time_keys: body.one_time_keys.iter().map(|id| Digest::from_slice(id)).collect::<Option<_>>()?,
        })
    }
}

/// The file that `tally-recover split` writes. Only the nodes' one-time keys decrypt its shares.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SplitFile {
    /// The public data.
    pub params: ImportParams,
    /// Each holder's encrypted share.
    pub shares: Vec<Vec<u8>>,
}

impl SplitFile {
    /// Puts the public data and the encrypted shares together.
    pub fn new(params: ImportParams, shares: Vec<Vec<u8>>) -> Self {
        Self { params, shares }
    }

    /// Reads the file.
    ///
    /// # Errors
    /// [`BadImport`].
    pub fn parse(file: &[u8]) -> Result<Self, BadImport> {
        let body: SplitFileBody = armor::SPLIT.read(file)?;
        let params = body.key.and_then(ImportParams::from_body).ok_or(BadImport::Damaged)?;

        let are_short = body.shares.iter().all(|share| share.len() <= ENCRYPTED_SHARE_MAX_BYTES);
        if !are_short || body.shares.len() != params.target.holders.len() {
            return Err(BadImport::Damaged);
        }

        Ok(Self { params, shares: body.shares })
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        armor::SPLIT.write(&SplitFileBody { key: Some(self.params.body()), shares: self.shares.clone() })
    }
}
