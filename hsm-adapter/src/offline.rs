//! An HSM that holds a recovery key, on a machine without a node. It is used interactively, so it needs no workers or
//! deadlines.

use crate::config::{Config, Level, Mode, Role};
use crate::deadline::OpDeadline;
use crate::fault::{Fault, config_error};
use crate::module::{LoginGuard, Module};
use crate::worker_session::oaep;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;
use std::path::Path;
use std::time::Duration;
use tally_domain::SecretBytes;
use tally_ports::hsm::HsmError;

/// Longest wait for the module's locks, which nobody else holds here.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

const LABEL: &[u8] = b"tally-recovery";

/// A session on an offline HSM, whose RSA keys only decrypt.
pub struct OfflineHsm {
    session: Session,
    _login: LoginGuard,
}

impl OfflineHsm {
    /// The public exponent of its keys, 65537.
    pub const EXPONENT: [u8; 3] = [1, 0, 1];

    /// Logs in; the PIN is tried once.
    ///
    /// # Errors
    /// If the module, label or PIN is wrong.
    pub fn connect(module: &Path, label: &str, pin: SecretBytes) -> Result<Self, HsmError> {
        let config = Config {
            recoverable: false,
            level: Level::Full,
            modifiable_keys: false,
            module: module.to_owned(),
            token_label: label.to_owned(),
            token_serial: None,
            pin,
            workers: 1,
            deadline: LOCK_TIMEOUT,
            role: Role::Only,
            mode: Mode::Production,
            profile: None,
        };
        let module = Module::load(module, config.mode)?;
        let op_deadline = OpDeadline::new("logging in", LOCK_TIMEOUT);
        let module_guard =
            module.gate.enter(op_deadline.expires_at).ok_or_else(|| error(op_deadline.timeout_fault()))?;
        let token = module.find_token(&config, &module_guard).map_err(error)?;
        let login = token.log_in(&config.pin, &op_deadline, &module_guard).map_err(error)?;
        Ok(Self { session: module.context.open_rw_session(token.slot()).map_err(error)?, _login: login })
    }

    /// Generates a key pair whose private key never leaves the HSM, and returns its modulus.
    ///
    /// # Errors
    /// If the HSM fails to generate the key.
    pub fn generate(&self, bits: u64) -> Result<Vec<u8>, HsmError> {
        let public = [
            Attribute::Token(true),
            Attribute::Label(LABEL.to_vec()),
            Attribute::ModulusBits(bits.into()),
            Attribute::PublicExponent(Self::EXPONENT.to_vec()),
        ];
        let private = [
            Attribute::Token(true),
            Attribute::Label(LABEL.to_vec()),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Decrypt(true),
            Attribute::Sign(false),
            Attribute::Unwrap(false),
        ];
        let pair = self.session.generate_key_pair(&Mechanism::RsaPkcsKeyPairGen, &public, &private).map_err(error)?;
        match self.session.get_attributes(pair.0, &[AttributeType::Modulus]).map_err(error)?.as_slice() {
            [Attribute::Modulus(modulus)] => Ok(modulus.clone()),
            _ => Err(error(Fault::bad_result("C_GetAttributeValue", "an RSA key without a modulus"))),
        }
    }

    /// Whether the HSM has the private key with this modulus.
    ///
    /// # Errors
    /// If the HSM fails.
    pub fn has_key(&self, modulus: &[u8]) -> Result<bool, HsmError> {
        Ok(self.find(modulus)?.is_some())
    }

    /// Decrypts by RSA-OAEP with SHA-1.
    ///
    /// # Errors
    /// If the HSM has no such key, or rejects the ciphertext.
    pub fn decrypt(&self, modulus: &[u8], ciphertext: &[u8]) -> Result<SecretBytes, HsmError> {
        let key = self.find(modulus)?.ok_or_else(|| {
            config_error(
                "the HSM does not contain the key that decrypts this backup; use the HSM that holds its recovery key"
                    .into(),
            )
        })?;
        self.session.decrypt(&Mechanism::RsaPkcsOaep(oaep()), key, ciphertext).map(SecretBytes::new).map_err(error)
    }

    /// Looks a key up by its modulus, so that a key created with the vendor's tools is found too.
    fn find(&self, modulus: &[u8]) -> Result<Option<ObjectHandle>, HsmError> {
        let template = [Attribute::Class(ObjectClass::PRIVATE_KEY), Attribute::Modulus(modulus.to_vec())];
        Ok(self.session.find_objects(&template).map_err(error)?.first().copied())
    }
}

fn error(fault: impl Into<Fault>) -> HsmError {
    fault.into().error
}
