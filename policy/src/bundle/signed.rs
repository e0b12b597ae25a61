//! Signed bundles: one DSSE envelope, signed by m of n policy admins, each chained to the one before it (S-2.3, S-2.4).

use super::content::LoadFor;
use super::header::{BUNDLE_TYPE, FORMAT, Header, Validity, files_digest};
use super::{Admins, BUNDLE_MAX_BYTES, Bundle, FILES_MAX, Files, content};
use crate::error::{BundleError, BundleVerifyError};
use crate::versions;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::dsse::{Envelope, Signature, SigningKey, content_digest, pae};
use tally_domain::passkey::SignatureWeight;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{ClusterId, Digest, EcdsaEngine, LimitId, UnixMillis};
use tally_formats::{BundleBody, LimitUnitBody};

/// The basis on which a bundle is trusted.
#[derive(Clone, Copy)]
pub enum Trust<'a> {
    /// The cluster's first bundle. Its digest is in the node's configuration, and its own admins have signed it.
    Pinned(Digest),
    /// It succeeds the given bundle, whose admins have signed it.
    SuccessorOf(&'a Bundle),
    /// It is a signed successor of the given bundle, and a quorum of nodes has since voted for it. They checked its
    /// validity period, which may have ended by now.
    CertifiedSuccessorOf(&'a Bundle),
    /// This node has verified it before, and stored its digest where nobody else can write. Signatures and time are not
    /// checked again. An expired bundle permits only freezes and vetoes, but the next bundle still chains to it.
    PreviouslyVerified(Digest),
}

/// A bundle in its envelope. The signatures are unverified until [`SignedBundle::verify`] is called.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct SignedBundle {
    envelope: Envelope,
    header: Header,
}

impl SignedBundle {
    /// Packs files that load as a bundle. `previous` is the bundle that this one follows.
    ///
    /// # Errors
    /// [`BundleVerifyError::Content`] if the files are not a valid bundle. Also any chain or validity error that
    /// [`SignedBundle::verify`] would report, so that no admin signs a bundle that the nodes would reject.
    /// [`BundleVerifyError::Lockout`] for a successor of any edition.
    pub fn pack(files: &Files, previous: Option<&Bundle>, validity: Validity) -> Result<Self, BundleVerifyError> {
        let loaded = Bundle::load(files)?;
        loaded.check_size(files, previous)?;
        let header = Header {
            previous: previous.map(Bundle::digest),
            validity: Some(validity),
            limit_decimals: previous.map(|previous| loaded.inherited_decimals(previous)).unwrap_or_default(),
            ..loaded.header().clone()
        };
        check_validity(&header, loaded.max_validity_ms())?;
        let packed = Self { envelope: header.pack(files), header };
        if let Some(previous) = previous {
            check_successor(&packed.header, packed.digest(), previous)?;
            loaded.check_version_follows(previous)?;
            loaded.check_engine_follows(previous)?;
            loaded.check_admins_can_sign(Some(previous))?;
        }
        Ok(packed)
    }

    /// Parses an envelope, signed or not. Only the canonical encoding is accepted.
    ///
    /// # Errors
    /// [`BundleVerifyError`]; no signature is checked.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BundleVerifyError> {
        if bytes.len() > BUNDLE_MAX_BYTES {
            return Err(BundleVerifyError::Oversized { limit: BUNDLE_MAX_BYTES });
        }
        let envelope = Envelope::decode(bytes).map_err(|_| BundleVerifyError::NotCanonical)?;
        if envelope.encode_to_vec() != bytes || envelope.payload_type != BUNDLE_TYPE {
            return Err(BundleVerifyError::NotCanonical);
        }
        let header = header(&body(&envelope.payload)?)?;
        Ok(Self { envelope, header })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.envelope.encode_to_vec()
    }

    /// The digest that identifies the bundle, independent of its signatures.
    pub fn digest(&self) -> Digest {
        content_digest(&self.envelope)
    }

    /// The header, which holds the bundle's metadata.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Its files, for showing and comparing.
    ///
    /// # Errors
    /// [`BundleVerifyError::NotCanonical`] when two files have the same path.
    pub fn files(&self) -> Result<Files, BundleVerifyError> {
        files(body(&self.envelope.payload)?)
    }

    /// Returns [`Bundle::files_digest`] without loading the bundle.
    ///
    /// # Errors
    /// As [`SignedBundle::files`].
    pub fn files_digest(&self) -> Result<Digest, BundleVerifyError> {
        Ok(files_digest(&self.files()?))
    }

    /// Returns the names of the `admins` who have signed. A passkey counts once it has signed at the required number of
    /// consoles.
    ///
    /// # Errors
    /// [`BundleVerifyError::Signature`] when a signature was not made by one of the `admins`, or does not verify.
    pub fn signers(&self, admins: &Admins) -> Result<BTreeSet<String>, BundleVerifyError> {
        let name = |s: &Signature| {
            let invalid = || BundleVerifyError::Signature { key: s.key_id.clone() };
            // The key ID must be the key's exact text, so that no byte of a signed bundle is malleable.
            let (name, key) = admins.by_key(&s.key_id).ok_or_else(invalid)?;
            let weight = key.verify(&self.envelope, &s.signature).ok_or_else(invalid)?;
            Ok((weight == SignatureWeight::Full).then(|| name.to_owned()))
        };
        self.envelope.signatures.iter().map(name).filter_map(Result::transpose).collect()
    }

    /// The signatures so far, unchecked.
    pub fn signatures(&self) -> &[Signature] {
        &self.envelope.signatures
    }

    /// Adds a signature that was made elsewhere, in place of an earlier one of the same key. It is not checked.
    pub fn attach(&mut self, signature: Signature) {
        self.envelope.signatures.retain(|other| other.key_id != signature.key_id);
        self.envelope.signatures.push(signature);
    }

    /// Adds one admin's signature. A second one by the same key changes nothing.
    pub fn sign(&mut self, key: &SigningKey) {
        let key_id = key.verifying_key().to_string();
        if self.envelope.signatures.iter().any(|s| s.key_id == key_id) {
            return;
        }
        let signature = key.sign(&pae(&self.envelope.payload_type, &self.envelope.payload));
        self.envelope.signatures.push(Signature { key_id, signature });
    }

    /// Verifies the signatures, the link to the previous bundle and the validity period, and loads the bundle.
    ///
    /// # Errors
    /// [`BundleVerifyError`].
    pub fn verify(&self, trust: Trust<'_>, now: UnixMillis) -> Result<Bundle, BundleVerifyError> {
        match trust {
            Trust::Pinned(digest) => {
                self.check_digest(digest)?;
                let bundle = self.load()?;
                check_admin_signatures(self, bundle.admins())?;
                bundle.check_time(now)?;
                Ok(bundle)
            }
            Trust::SuccessorOf(previous) => {
                let bundle = self.verify_successor(previous)?;
                bundle.check_time(now)?;
                Ok(bundle)
            }
            Trust::CertifiedSuccessorOf(previous) => self.verify_successor(previous),
            Trust::PreviouslyVerified(digest) => {
                self.check_digest(digest)?;
                self.load()
            }
        }
    }

    fn verify_successor(&self, previous: &Bundle) -> Result<Bundle, BundleVerifyError> {
        check_admin_signatures(self, previous.admins())?;
        check_successor(&self.header, self.digest(), previous)?;
        let bundle = self.load()?;
        bundle.check_version_follows(previous)?;
        bundle.check_engine_follows(previous)?;
        bundle.check_units_follow(previous)?;
        bundle.check_admins_follow(previous)?;
        Ok(bundle)
    }

    /// Loads the bundle for [`crate::AuditBundle::load`].
    pub(crate) fn load_for_audit(self, previous: Option<&Bundle>) -> Result<Bundle, BundleVerifyError> {
        let digest = self.digest();
        if let Some(previous) = previous {
            check_admin_signatures(&self, previous.admins())?;
            check_successor(&self.header, digest, previous)?;
        }
        let files = self.files()?;
        drop(self.envelope);
        let bundle = content::load(&files, Some(self.header.clone()), LoadFor::Audit { digest })?;
        check_validity(&self.header, bundle.max_validity_ms())?;
        if let Some(previous) = previous {
            bundle.check_version_follows(previous)?;
            bundle.check_engine_follows(previous)?;
            bundle.check_units_follow(previous)?;
            bundle.check_admins_follow(previous)?;
        }
        Ok(bundle)
    }

    /// Loads the bundle as if its lists were empty, but with its true digests.
    pub(crate) fn load_without_lists(&self) -> Result<Bundle, BundleVerifyError> {
        let digest = self.digest();
        let mut files = self.files()?;
        let files_digest = files_digest(&files);
        for (_, list) in files.iter_mut().filter(|(path, _)| super::lists::name_from_path(path).is_some()) {
            *list = Vec::new();
        }
        Ok(Bundle { files_digest, ..content::load(&files, Some(self.header.clone()), LoadFor::Audit { digest })? })
    }

    fn check_digest(&self, digest: Digest) -> Result<(), BundleVerifyError> {
        if self.digest() == digest {
            return Ok(());
        }
        Err(BundleVerifyError::OtherDigest { expected: digest, found: self.digest() })
    }

    fn load(&self) -> Result<Bundle, BundleVerifyError> {
        let bundle = content::load(&self.files()?, Some(self.header.clone()), LoadFor::Decisions)?;
        // A bundle may use the limit that it raises itself, because raising it is time-locked.
        check_validity(&self.header, bundle.max_validity_ms())?;
        Ok(bundle)
    }
}

impl Bundle {
    /// Checks that `now` is within the bundle's validity period. An unsigned bundle has none, and always passes.
    ///
    /// # Errors
    /// [`BundleVerifyError::NotYetValid`], [`BundleVerifyError::Expired`].
    pub fn check_time(&self, now: UnixMillis) -> Result<(), BundleVerifyError> {
        self.header().check_time(now)
    }

    /// The successor's edition decides, so that a cluster whose numbers are used up can leave its old edition.
    fn check_version_follows(&self, previous: &Self) -> Result<(), BundleVerifyError> {
        let allowed = versions::allowed(previous.version(), self.edition());
        if allowed.contains(&self.version()) {
            return Ok(());
        }
        let active_version = previous.version();
        Err(BundleVerifyError::BrokenChain { version: self.version(), active_version, active: previous.digest() })
    }

    /// Checks that this bundle does not return to the legacy ECDSA engine. That engine cannot sign with the shares that
    /// the native one has generated or refreshed, and a bundle does not say whether there are any.
    ///
    /// # Errors
    /// [`BundleVerifyError::LegacyEngine`].
    pub fn check_engine_follows(&self, previous: &Self) -> Result<(), BundleVerifyError> {
        match (previous.ecdsa_engine(), self.ecdsa_engine()) {
            (EcdsaEngine::Native, EcdsaEngine::Legacy) => Err(BundleVerifyError::LegacyEngine),
            (EcdsaEngine::Legacy, _) | (_, EcdsaEngine::Native) => Ok(()),
        }
    }
}

impl Header {
    pub(crate) fn check_time(&self, now: UnixMillis) -> Result<(), BundleVerifyError> {
        let Some(Validity { not_before, not_after }) = self.validity else { return Ok(()) };
        if now.plus(CLOCK_TOLERANCE_MS) < not_before {
            return Err(BundleVerifyError::NotYetValid { not_before });
        }
        if now >= not_after.plus(CLOCK_TOLERANCE_MS) {
            return Err(BundleVerifyError::Expired { not_after });
        }
        Ok(())
    }
}

impl From<BundleError> for BundleVerifyError {
    fn from(e: BundleError) -> Self {
        Self::Content(e)
    }
}

/// Decodes the envelope's payload, and requires its canonical encoding. An unknown format number gives a distinct
/// error.
fn body(payload: &[u8]) -> Result<BundleBody, BundleVerifyError> {
    let body = BundleBody::decode(payload).map_err(|_| BundleVerifyError::NotCanonical)?;
    if body.format != FORMAT {
        return Err(BundleVerifyError::UnknownFormat { found: body.format, known: FORMAT });
    }
    let sorted =
        body.files.is_sorted_by(|a, b| a.path < b.path) && body.limit_units.is_sorted_by(|a, b| a.limit < b.limit);
    if !sorted || body.files.len() > FILES_MAX || body.encode_to_vec() != payload {
        return Err(BundleVerifyError::NotCanonical);
    }
    Ok(body)
}

fn header(body: &BundleBody) -> Result<Header, BundleVerifyError> {
    let previous = match body.previous.as_slice() {
        [] => None,
        bytes => Some(Digest::from_slice(bytes).ok_or(BundleVerifyError::NotCanonical)?),
    };
    let validity = Validity { not_before: UnixMillis(body.not_before_ms), not_after: UnixMillis(body.not_after_ms) };
    let unit = |unit: &LimitUnitBody| LimitId::parse(&unit.limit).ok().zip(u8::try_from(unit.decimals).ok());
    let limit_decimals = body.limit_units.iter().map(unit).collect::<Option<_>>();
    Ok(Header {
        cluster: ClusterId::parse(&body.cluster).map_err(|_| BundleVerifyError::NotCanonical)?,
        version: body.version,
        previous,
        validity: Some(validity),
        time_lock_ms: body.loosening_delay_ms,
        limit_decimals: limit_decimals.ok_or(BundleVerifyError::NotCanonical)?,
    })
}

fn files(body: BundleBody) -> Result<Files, BundleVerifyError> {
    let count = body.files.len();
    let files: Files = body.files.into_iter().map(|f| (f.path, f.content)).collect();
    if files.len() == count { Ok(files) } else { Err(BundleVerifyError::NotCanonical) }
}

fn check_validity(header: &Header, most_ms: u64) -> Result<(), BundleVerifyError> {
    let Some(Validity { not_before, not_after }) = header.validity else { return Ok(()) };
    match not_after.0.checked_sub(not_before.0) {
        Some(ms) if (1..=most_ms).contains(&ms) => Ok(()),
        span => Err(BundleVerifyError::Validity { ms: span.unwrap_or_default(), most_ms }),
    }
}

fn check_admin_signatures(signed: &SignedBundle, admins: &Admins) -> Result<(), BundleVerifyError> {
    let have = signed.signers(admins)?.len();
    match admins.needed() {
        Some(need) if have >= need => Ok(()),
        Some(need) => Err(BundleVerifyError::TooFewSignatures { have, need }),
        None => Err(BundleVerifyError::NoAdmins),
    }
}

fn check_successor(header: &Header, digest: Digest, previous: &Bundle) -> Result<(), BundleVerifyError> {
    let version = header.version;
    let before = previous.version();
    if header.cluster != previous.header().cluster {
        return Err(BundleVerifyError::OtherCluster {
            expected: previous.header().cluster.clone(),
            found: header.cluster.clone(),
        });
    }
    if version < before {
        return Err(BundleVerifyError::Downgraded { version, active: before });
    }
    if version == before {
        let same = digest == previous.digest();
        return Err(if same {
            BundleVerifyError::AlreadyActive
        } else {
            BundleVerifyError::Forked { version, active: previous.digest() }
        });
    }
    // The limit of the bundle's own edition is checked once it is loaded.
    if version - before > versions::LARGE_VERSION_STEP_MAX || header.previous != Some(previous.digest()) {
        return Err(BundleVerifyError::BrokenChain { version, active_version: before, active: previous.digest() });
    }
    Ok(())
}
