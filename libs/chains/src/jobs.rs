//! The signatures that a payload asks for: for each, the child key and the bytes that it signs.

use crate::ChainError;
use tally_domain::signatures::{SIGNATURES_MAX, voted_digest};
use tally_domain::{DerivationPath, Digest};

/// One signature to make.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// The derivation path of the signing key. If the payload names none, it is `m` until [`Jobs::within`] substitutes
    /// the intent's path.
    pub path: DerivationPath,
    /// The data that the child key signs.
    pub to_sign: ToSign,
}

/// The signatures of one request, in order: at least one, and at most as many as its payload may have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Jobs {
    first: Job,
    rest: Vec<Job>,
}

impl From<ToSign> for Jobs {
    fn from(to_sign: ToSign) -> Self {
        Self { first: Job { path: DerivationPath::default(), to_sign }, rest: Vec::new() }
    }
}

impl Jobs {
    pub(crate) fn new(jobs: Vec<Job>) -> Result<Self, ChainError> {
        Self::at_most(SIGNATURES_MAX, jobs)
    }

    pub(crate) fn at_most(max: usize, jobs: Vec<Job>) -> Result<Self, ChainError> {
        if jobs.len() > max {
            return Err(ChainError::TooManySignatures { count: jobs.len(), max });
        }
        let mut jobs = jobs.into_iter();
        Ok(Self { first: jobs.next().ok_or(ChainError::Empty)?, rest: jobs.collect() })
    }

    /// The first job; most payloads have no other.
    pub fn first(&self) -> &Job {
        &self.first
    }

    /// All jobs, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Job> {
        std::iter::once(&self.first).chain(&self.rest)
    }

    pub fn count(&self) -> usize {
        1 + self.rest.len()
    }

    /// Checks that every job's path is at or below `account`, the intent's path. A job without a path gets `account`.
    ///
    /// # Errors
    /// [`ChainError::OutsideAccount`].
    pub fn within(mut self, account: &DerivationPath) -> Result<Self, ChainError> {
        for job in std::iter::once(&mut self.first).chain(&mut self.rest) {
            let outside = || ChainError::OutsideAccount { path: job.path.clone(), account: account.clone() };
            job.path = job.path.within(account).ok_or_else(outside)?.clone();
        }
        Ok(self)
    }

    /// One digest that stands for all jobs in their order, for votes and session ids.
    pub fn digest(&self) -> Digest {
        voted_digest(&self.iter().map(|job| (&job.path, job.to_sign.digest())).collect::<Vec<_>>())
    }
}

/// The input to the signature scheme.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToSign {
    /// ECDSA, Taproot keys and RSA sign this digest.
    Digest(Digest),
    /// P-384, or RSA with PKCS#1 v1.5, signs this digest of SHA-384 or SHA-512.
    LongDigest(Vec<u8>),
    /// A Taproot key signs this digest with the key of an output that commits to scripts.
    Output {
        digest: Digest,
        /// The Merkle root of the scripts.
        merkle_root: Digest,
    },
    /// Ed25519 signs these bytes; it hashes them itself.
    Message(Vec<u8>),
}

impl ToSign {
    /// A digest of any length.
    pub(crate) fn of_digest(digest: Vec<u8>) -> Self {
        Digest::from_slice(&digest).map_or(Self::LongDigest(digest), Self::Digest)
    }

    /// Returns the digest or the message as bytes. For an output that commits to scripts, their Merkle root follows the
    /// digest, because it determines the signing key.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Digest(digest) => digest.0.to_vec(),
            Self::Output { digest, merkle_root } => [digest.0, merkle_root.0].concat(),
            Self::LongDigest(bytes) | Self::Message(bytes) => bytes.clone(),
        }
    }

    /// Returns a single digest that commits to the whole value.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Digest(digest) => *digest,
            Self::Output { .. } => Digest::of(&self.to_bytes()),
            Self::LongDigest(bytes) | Self::Message(bytes) => Digest::of(bytes),
        }
    }

    /// Returns the bytes that enter the signing equation.
    pub fn message(&self) -> &[u8] {
        match self {
            Self::Digest(digest) | Self::Output { digest, .. } => &digest.0,
            Self::LongDigest(bytes) | Self::Message(bytes) => bytes,
        }
    }

    /// Returns the Merkle root of the Taproot script tree, if there is one.
    pub fn merkle_root(&self) -> Option<Digest> {
        match self {
            Self::Output { merkle_root, .. } => Some(*merkle_root),
            Self::Digest(_) | Self::LongDigest(_) | Self::Message(_) => None,
        }
    }
}
