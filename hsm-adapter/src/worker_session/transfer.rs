//! The transfer key, which the two HSMs of a node share, and the copying of keys under it. No key passes through this
//! process in plaintext. Each is generated in an HSM and exported wrapped (AES-KW, RFC 3394).

use super::WorkerSession;
use crate::config::Role;
use crate::fault::{Fault, FaultClass, config_error};
use crate::gcm;
use crate::iv::IV_BYTES;
use crate::keys::trial::WRAPPED_BYTES;
use crate::keys::{Key, SECRET_KEY_BYTES, signing_keys, transport_public_template, verify_or_destroy};
use crate::profile::{GcmIv, UnwrapValueLen};
use crate::raw_mechanism::{CKM_AES_KEY_WRAP, by_number};
use cryptoki::mechanism::rsa::{PkcsMgfType, PkcsOaepParams, PkcsOaepSource};
use cryptoki::mechanism::{Mechanism, MechanismType};
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use tally_ports::hsm::HsmError;

/// Test plaintext, encrypted to prove that two HSMs hold the same transfer key. Not secret.
const PROOF_PLAINTEXT: &[u8] = b"tally/v1/transfer-proof";

/// A temporary RSA key, under which one HSM receives the transfer key.
pub struct TransportKey {
    private: ObjectHandle,
    pub modulus: Vec<u8>,
}

/// Proof that an HSM has the transfer key: a fresh key wrapped under it, and a known plaintext encrypted with the fresh
/// key. It is not secret.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub struct Proof {
    /// The fresh key, wrapped.
    pub wrapped: Vec<u8>,
    pub iv: [u8; IV_BYTES],
    /// The ciphertext.
    pub sealed: Vec<u8>,
}

impl WorkerSession {
    /// Rejects a primary or standby that has no transfer key. The caller must hold the exclusive object lock.
    pub fn require_paired(&self) -> Result<(), Fault> {
        if self.role() == Role::Only || self.find(Key::Transfer)?.is_some() {
            return Ok(());
        }
        let label = &self.token().label;
        Err(config_error(format!(
            "the HSM `{label}` has no transfer key: pair the node's two HSMs first, with `tallyd --init`"
        ))
        .into())
    }

    /// Whether the HSM has the transfer key.
    pub fn is_paired(&self) -> Result<bool, Fault> {
        let _changing = self.lock_exclusive()?;
        Ok(self.find(Key::Transfer)?.is_some())
    }

    /// Generates an RSA key pair that does not outlive this session.
    pub fn generate_transport_key(&self) -> Result<TransportKey, Fault> {
        let _changing = self.lock_exclusive()?;
        let session = self.session()?;
        let public = transport_public_template();
        let private = self.unwrapping_key_template();
        let (public, private) = session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &private)?;
        let attributes = session.get_attributes(public, &[AttributeType::Modulus])?;
        session.destroy_object(public)?;
        match attributes.as_slice() {
            [Attribute::Modulus(modulus)] => Ok(TransportKey { private, modulus: modulus.clone() }),
            _ => Err(Fault::bad_result("C_GetAttributeValue", "an RSA key without a modulus")),
        }
    }

    /// Template for an RSA private key that can only unwrap and does not outlive this session.
    pub(super) fn unwrapping_key_template(&self) -> Vec<Attribute> {
        self.templates().adapt([
            Attribute::Token(false),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Unwrap(true),
            Attribute::Decrypt(false),
            Attribute::Sign(false),
            Attribute::AllowedMechanisms(vec![MechanismType::RSA_PKCS_OAEP]),
        ])
    }

    /// Generates the transfer key, wraps it once for each RSA key, and destroys the original.
    pub fn generate_transfer_key(&self, moduli: [&[u8]; 2]) -> Result<[Vec<u8>; 2], Fault> {
        let _changing = self.lock_exclusive()?;
        let generated = self.generate_wrappable_key(&[Attribute::Encrypt(false)])?;
        let [one, other] = moduli.map(|modulus| self.wrap_for_rsa_key(modulus, generated));
        self.session()?.destroy_object(generated)?;
        Ok([one?, other?])
    }

    /// Unwraps the transfer key with `transport`, and stores it in the HSM.
    pub fn import_transfer_key(&self, transport: &TransportKey, wrapped: &[u8]) -> Result<(), Fault> {
        let _changing = self.lock_exclusive()?;
        // An earlier try may have stored it and lost only the reply.
        if self.find(Key::Transfer)?.is_none() {
            let unwrapped =
                self.unwrap_as(Key::Transfer, &Mechanism::RsaPkcsOaep(oaep()), transport.private, wrapped)?;
            verify_or_destroy(self.session()?, Key::Transfer, unwrapped, self.rules())?;
        }
        Ok(self.session()?.destroy_object(transport.private)?)
    }

    /// Creates a proof that only an HSM with the same transfer key can decrypt. The transfer key may only wrap keys, so
    /// a fresh key encrypts the text.
    pub fn transfer_proof(&self) -> Result<Proof, Fault> {
        let _changing = self.lock_exclusive()?;
        let session = self.session()?;
        let key = self.generate_wrappable_key(&[Attribute::Encrypt(true)])?;
        let mut iv = [0; IV_BYTES];
        let sealed = gcm::encrypt(session, key, self.gcm_iv(), &mut iv, PROOF_PLAINTEXT, PROOF_PLAINTEXT);
        let wrapped = self.wrap_under_transfer_key(key);
        session.destroy_object(key)?;
        Ok(Proof { wrapped: wrapped?, iv, sealed: sealed? })
    }

    /// Fails if this HSM cannot decrypt the other HSM's proof.
    pub fn verify_proof(&self, proof: &Proof) -> Result<(), Fault> {
        // A proof has an all-zero IV if and only if its HSM uses caller-supplied IVs.
        if (proof.iv == [0; IV_BYTES]) != (self.gcm_iv() == GcmIv::Caller) {
            let detail = "only one of the node's two HSMs generates its own AES-GCM IVs, so their KEKs cannot be \
                        compared: use two HSMs in the same mode";
            return Err(config_error(detail.into()).into());
        }
        let _changing = self.lock_exclusive()?;
        let opened = self.unwrap_into_session(&proof.wrapped).and_then(|key| {
            let opened = gcm::decrypt(self.session()?, key, proof.iv, PROOF_PLAINTEXT, &proof.sealed);
            self.session()?.destroy_object(key)?;
            opened
        });
        match opened {
            Ok(opened) if opened.expose() == PROOF_PLAINTEXT => Ok(()),
            Err(fault) if !matches!(fault.class, FaultClass::Input | FaultClass::DataOrDevice) => Err(fault),
            Ok(_) | Err(_) => {
                let detail = "the node's two HSMs do not have the same transfer key: they are not a pair; check that \
                     [hsm] and [hsm.standby] name the HSMs that were paired";
                Err(config_error(detail.into()).into())
            }
        }
    }

    /// Checks that the transfer key can currently wrap and unwrap.
    pub fn test_transfer_key(&self) -> Result<(), Fault> {
        let key = self.generate_wrappable_key(&[Attribute::Encrypt(false)])?;
        let wrapped = self.wrap_under_transfer_key(key);
        self.session()?.destroy_object(key)?;
        let unwrapped = self.unwrap_into_session(&wrapped?)?;
        Ok(self.session()?.destroy_object(unwrapped)?)
    }

    /// Generates a key, wraps it under the transfer key, and destroys the original.
    pub fn generate_wrapped_key(&self) -> Result<Vec<u8>, Fault> {
        let generated = self.generate_wrappable_key(&[Attribute::Encrypt(false)])?;
        let wrapped = self.wrap_under_transfer_key(generated);
        self.session()?.destroy_object(generated)?;
        wrapped
    }

    /// Unwraps a key and stores it permanently in this HSM.
    pub fn unwrap_and_store(&self, key: Key, wrapped: &[u8]) -> Result<(), Fault> {
        if wrapped.len() != WRAPPED_BYTES {
            return Err(HsmError::Integrity.into());
        }
        let unwrapped = self.unwrap_as(key, &self.kw(), self.transfer_key()?, wrapped);
        match unwrapped {
            Ok(unwrapped) => verify_or_destroy(self.session()?, key, unwrapped, self.rules()),
            // The call may have succeeded, with only its reply lost.
            Err(fault) => match self.find(key) {
                Ok(Some(_)) => Ok(()),
                Ok(None) | Err(_) => Err(fault),
            },
        }
    }

    fn transfer_key(&self) -> Result<ObjectHandle, Fault> {
        self.find(Key::Transfer)?.ok_or_else(|| self.missing_key_fault(Key::Transfer))
    }

    /// Generates an extractable session key. `usage` sets its only other permitted use, if any.
    fn generate_wrappable_key(&self, usage: &[Attribute]) -> Result<ObjectHandle, Fault> {
        let template = [
            Attribute::Token(false),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(true),
            Attribute::Decrypt(false),
            Attribute::Sign(false),
            Attribute::Verify(false),
            Attribute::Wrap(false),
            Attribute::Unwrap(false),
            Attribute::Derive(false),
            Attribute::ValueLen(SECRET_KEY_BYTES.into()),
        ];
        let template: Vec<_> = template.into_iter().chain(usage.iter().cloned()).collect();
        Ok(self.session()?.generate_key(&Mechanism::AesKeyGen, &template)?)
    }

    pub(super) fn wrap_under_transfer_key(&self, key: ObjectHandle) -> Result<Vec<u8>, Fault> {
        let wrapped = self.session()?.wrap_key(&self.kw(), self.transfer_key()?, key)?;
        if wrapped.len() == WRAPPED_BYTES {
            Ok(wrapped)
        } else {
            Err(Fault::bad_result("C_WrapKey", "an unexpected output length"))
        }
    }

    /// Wraps `key` under the RSA key with this modulus.
    pub(super) fn wrap_for_rsa_key(&self, modulus: &[u8], key: ObjectHandle) -> Result<Vec<u8>, Fault> {
        let session = self.session()?;
        let public = [
            Attribute::Class(ObjectClass::PUBLIC_KEY),
            Attribute::KeyType(KeyType::RSA),
            Attribute::Token(false),
            Attribute::Wrap(true),
            Attribute::Modulus(modulus.to_vec()),
            Attribute::PublicExponent(signing_keys::RSA_EXPONENT.to_vec()),
        ];
        let public = session.create_object(&public)?;
        let wrapped = session.wrap_key(&Mechanism::RsaPkcsOaep(oaep()), public, key);
        session.destroy_object(public)?;
        Ok(wrapped?)
    }

    /// Unwraps a key into this session, for decrypting.
    fn unwrap_into_session(&self, wrapped: &[u8]) -> Result<ObjectHandle, Fault> {
        let mut template = vec![
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::KeyType(KeyType::AES),
            Attribute::Token(false),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Decrypt(true),
        ];
        template.extend(self.value_len_attribute());
        Ok(self.session()?.unwrap_key(&self.kw(), self.transfer_key()?, wrapped, &template)?)
    }

    /// Unwraps a key. The template states every attribute, because defaults differ between HSMs.
    pub(super) fn unwrap_as(
        &self,
        key: Key,
        mechanism: &Mechanism,
        unwrapping_key: ObjectHandle,
        wrapped: &[u8],
    ) -> Result<ObjectHandle, Fault> {
        Ok(self.session()?.unwrap_key(mechanism, unwrapping_key, wrapped, &self.stored_key_template(key))?)
    }

    pub(super) fn stored_key_template(&self, key: Key) -> Vec<Attribute> {
        let length = self.value_len_attribute().filter(|_| !matches!(key, Key::Signing(..)));
        self.templates().adapt(length.into_iter().chain(key.attributes()))
    }

    /// AES-KW (RFC 3394), by this HSM's number for it.
    pub(super) fn kw(&self) -> Mechanism<'static> {
        by_number(self.kw_number())
    }

    pub(super) fn kw_number(&self) -> u64 {
        self.shared.capabilities.get().map_or(CKM_AES_KEY_WRAP, |c| c.probed.kw_mechanism)
    }

    pub(super) fn has_kw(&self) -> bool {
        self.shared.capabilities.get().is_none_or(|c| c.probed.unwrap_value_len != UnwrapValueLen::Unavailable)
    }

    pub(super) fn value_len_attribute(&self) -> Option<Attribute> {
        let mode = self.shared.capabilities.get().map_or(UnwrapValueLen::Forbidden, |c| c.probed.secret_value_len);
        mode.attribute(SECRET_KEY_BYTES)
    }
}

/// The OAEP parameters. SHA-1 is the only hash that every HSM supports here. It is safe because OAEP does not need
/// collision resistance (RFC 8017, appendix B.1).
pub fn oaep() -> PkcsOaepParams<'static> {
    PkcsOaepParams::new(MechanismType::SHA1, PkcsMgfType::MGF1_SHA1, PkcsOaepSource::empty())
}
