//! The key that signs a client's intents. It is in memory, or behind a callback.

use crate::error::ClientError;
use crate::profile::Profile;
use std::panic::AssertUnwindSafe;
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::{Envelope, Signature, SigningKey, VerifyingKey, pae};
use tally_domain::{Digest, SecretBytes};
use zeroize::Zeroizing;

type Callback = dyn Fn(&[u8]) -> Result<Vec<u8>, ClientError> + Send + Sync;

/// An intent key that stays in a KMS, TPM or HSM. Pass it to [`Profile::with_intent_signer`].
///
/// # Examples
/// ```
/// use tally_client::{IntentSigner, Profile};
/// use tally_domain::dsse::VerifyingKey;
///
/// # fn sign_in_kms(_: &[u8]) -> std::io::Result<Vec<u8>> { Ok(Vec::new()) }
/// # fn example(roster_key: &str) -> Result<(), Box<dyn std::error::Error>> {
/// let signer = IntentSigner::new(VerifyingKey::parse(roster_key)?, sign_in_kms);
/// let profile = Profile::load("client/profile.toml".as_ref())?.with_intent_signer(signer);
/// # Ok(()) }
/// ```
pub struct IntentSigner {
    public_key: VerifyingKey,
    /// Released programs may rely on `Profile` being unwind safe. The SDK verifies whatever the callback returns.
    callback: AssertUnwindSafe<Box<Callback>>,
    retry_secret: Option<Zeroizing<[u8; 32]>>,
}

impl IntentSigner {
    /// `sign` receives a whole message, and signs it with Ed25519, or with ECDSA over its SHA-256. An ECDSA signature
    /// may be DER, or r and s, and s may be high. Each signature is verified under `public_key` before it is used.
    ///
    /// `sign` runs on the calling thread. If it waits for the network, use `tokio::task::block_in_place` in it.
    pub fn new<E>(public_key: VerifyingKey, sign: impl Fn(&[u8]) -> Result<Vec<u8>, E> + Send + Sync + 'static) -> Self
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let callback: Box<Callback> =
            Box::new(move |message| sign(message).map_err(|error| ClientError::IntentSigner(error.into())));
        Self { public_key, callback: AssertUnwindSafe(callback), retry_secret: None }
    }

    /// Sets the secret for the values that are otherwise derived from the intent key, such as a forward's salt. The
    /// calls that derive one fail without it, because a callback may sign differently each time.
    ///
    /// Use 32 random bytes, and the same ones in every process of this client. They cannot sign anything, but together
    /// with the audit log they confirm a guess of what those salts hide.
    #[must_use]
    pub fn with_retry_secret(self, secret: [u8; 32]) -> Self {
        Self { retry_secret: Some(Zeroizing::new(secret)), ..self }
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, ClientError> {
        let returned = (self.callback.0)(message)?;
        let readings = match self.public_key {
            VerifyingKey::Ed25519(_) => vec![returned],
            // DER can have 64 bytes too, so the length does not tell the encoding.
            VerifyingKey::P256(_) => {
                [p256::ecdsa::Signature::from_slice(&returned), p256::ecdsa::Signature::from_der(&returned)]
                    .into_iter()
                    .flatten()
                    .map(|signature| signature.normalize_s().to_bytes().to_vec())
                    .collect()
            }
        };
        let valid = readings.into_iter().find(|signature| self.public_key.verify(message, signature).is_ok());
        let want = "the intent signer's signature must verify under its public key; check that it uses that key, and \
                    that a P-256 key signs the SHA-256 of the message";
        valid.ok_or(ClientError::Order { field: "profile", want })
    }

    fn secret_for(&self, input: Digest) -> Result<SecretBytes, ClientError> {
        let want = "this call derives a secret that a retry needs again; set `IntentSigner::with_retry_secret`";
        let secret = self.retry_secret.as_ref().ok_or(ClientError::Order { field: "profile", want })?;
        let hash = TaggedHash::new("tally/v1/retry-secret").field(secret.as_slice()).field(&input.0);
        Ok(SecretBytes::new(hash.finish().0.to_vec()))
    }
}

impl Profile {
    /// Signs with `signer`, and not with the profile's `intent_key`, which the profile can then omit.
    #[must_use]
    pub fn with_intent_signer(mut self, signer: IntentSigner) -> Self {
        self.intent_key = Some(IntentKey::Callback(signer));
        self
    }
}

pub(crate) enum IntentKey {
    Local(SigningKey),
    Callback(IntentSigner),
}

impl IntentKey {
    pub(crate) fn verifying_key(&self) -> VerifyingKey {
        match self {
            Self::Local(key) => key.verifying_key(),
            Self::Callback(signer) => signer.public_key.clone(),
        }
    }

    /// The result may differ from call to call, so derive nothing from it.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, ClientError> {
        match self {
            Self::Local(key) => Ok(key.sign(message)),
            Self::Callback(signer) => signer.sign(message),
        }
    }

    pub(crate) fn seal(&self, payload_type: &str, payload: Vec<u8>) -> Result<Envelope, ClientError> {
        let signature = self.sign(&pae(payload_type, &payload))?;
        let key_id = self.verifying_key().to_string();
        Ok(Envelope { payload, payload_type: payload_type.into(), signatures: vec![Signature { key_id, signature }] })
    }

    /// A secret that only this client can compute, and that is the same for `input` in every process.
    pub(crate) fn secret_for(&self, input: Digest) -> Result<SecretBytes, ClientError> {
        match self {
            // Both kinds of local key sign deterministically.
            Self::Local(key) => Ok(SecretBytes::new(key.sign(&input.0))),
            Self::Callback(signer) => signer.secret_for(input),
        }
    }
}
