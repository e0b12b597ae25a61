//! Restores a backup that any make of HSM has written. Makes differ in their wrapping mechanism and padding, so the key
//! is wrapped again in software. This reveals nothing new: the process has both the backup and its carrier key.

use super::{OAEP, no_kwp};
use crate::fault::Fault;
use crate::keys::Key;
use crate::keys::trial::WRAPPED_BYTES;
use crate::raw_mechanism::by_number;
use crate::worker_session::WorkerSession;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrap as _, KeyWrapPadded as _};
use cryptoki::object::ObjectHandle;
use tally_domain::SecretBytes;
use tally_ports::hsm::{HomeKey, HsmError, InstalledKey};
use zeroize::Zeroizing;

/// RFC 5649 adds a check value of 8 bytes, and at most 7 of padding.
const OVERHEAD_MAX_BYTES: usize = 15;

/// One key under its carrier, in each form that an HSM may accept.
struct Forms {
    /// RFC 3394, which cannot hold a private key.
    kw: Option<Vec<u8>>,
    /// RFC 5649.
    kwp: Vec<u8>,
}

impl WorkerSession {
    /// Restores a key from its backup, unless the HSM already has it.
    pub fn restore(&self, home_key: HomeKey, carrier: &SecretBytes, wrapped: &[u8]) -> Result<InstalledKey, Fault> {
        let key = Key::from(home_key);
        let transfer = self.with_temporaries(key, |temporaries| {
            let forms = convert(key, carrier.expose(), wrapped).map_err(|_| HsmError::Integrity)?;
            let carrier = self.import_carrier(temporaries, carrier).map_err(|e| e.refusal_as_lack_of(OAEP))?;
            if self.find(key)?.is_none() {
                self.install_any(key, carrier, &forms)?;
            }
            forms.kw.map_or(Ok(None), |kw| self.wrap_for_standby(temporaries, key, carrier, &kw))
        })?;
        Ok(InstalledKey { check_value: self.test_stored_key(key)?, wrapped_for_standby: transfer })
    }

    /// Tries each form. The probes cannot choose one, because an HSM that wraps nothing may still unwrap.
    fn install_any(&self, key: Key, carrier: ObjectHandle, forms: &Forms) -> Result<(), Fault> {
        if let Some(kw) = &forms.kw {
            match self.install(key, &self.kw(), carrier, kw) {
                Err(Fault { error: HsmError::Unsupported { .. }, .. }) => {}
                outcome => return outcome,
            }
        }
        let probed = self.shared.capabilities.get().and_then(|c| c.probed.unused_kwp);
        let number = self.profile().kwp_mechanism.or(probed).ok_or_else(|| no_kwp(key))?;
        self.install(key, &by_number(number), carrier, &forms.kwp)
    }
}

fn convert(key: Key, carrier: &[u8], wrapped: &[u8]) -> Result<Forms, Unspecified> {
    if wrapped.len() < WRAPPED_BYTES {
        return Err(Unspecified);
    }
    let kek = || AesKek::new(&AES_256, carrier);
    let mut buffer = Zeroizing::new(vec![0; wrapped.len()]);
    // The two mechanisms have different check values, so only the right one succeeds (RFC 5649, section 3).
    let plain: &[u8] = match kek()?.unwrap_with_padding(wrapped, &mut buffer) {
        Ok(plain) => plain,
        Err(Unspecified) => kek()?.unwrap(wrapped, &mut buffer)?,
    };

    let mut output = vec![0; plain.len() + OVERHEAD_MAX_BYTES];
    if matches!(key, Key::Signing(..)) {
        let pkcs8 = first_der_value(plain).unwrap_or(plain);
        return Ok(Forms { kw: None, kwp: kek()?.wrap_with_padding(pkcs8, &mut output)?.to_vec() });
    }
    let kw = kek()?.wrap(plain, &mut output)?.to_vec();
    Ok(Forms { kw: Some(kw), kwp: kek()?.wrap_with_padding(plain, &mut output)?.to_vec() })
}

/// Drops the zeros that SoftHSM 2.6 appends to a private key (its issue 726), which a strict parser refuses.
fn first_der_value(bytes: &[u8]) -> Option<&[u8]> {
    match *bytes {
        [_, length @ 0..=0x7f, ..] => bytes.get(..2 + usize::from(length)),
        [_, 0x81, length, ..] => bytes.get(..3 + usize::from(length)),
        [_, 0x82, high, low, ..] => bytes.get(..4 + usize::from(u16::from_be_bytes([high, low]))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::ExactHsmScheme;
    use tally_ports::hsm::{KekId, ObjectId};

    const CARRIER: [u8; 32] = [9; 32];

    fn kwp(plain: &[u8]) -> Vec<u8> {
        AesKek::new(&AES_256, &CARRIER).unwrap().wrap_with_padding(plain, &mut [0; 512]).unwrap().to_vec()
    }

    #[test]
    fn secret_converts_in_both_directions_unless_it_is_damaged() {
        let key = Key::Kek(KekId([1; 16]));
        let padded = kwp(&[7; 32]);
        let kw = convert(key, &CARRIER, &padded).unwrap().kw.unwrap();
        assert_ne!(kw, padded);
        assert_eq!(convert(key, &CARRIER, &kw).unwrap().kwp, padded);
        assert!(convert(key, &[8; 32], &kw).is_err());
        assert!((0..kw.len()).all(|length| convert(key, &CARRIER, &kw[..length]).is_err()));
    }

    #[test]
    fn private_key_loses_its_padding_but_not_its_own_zeros() {
        let key = Key::Signing(ObjectId([1; 16]), ExactHsmScheme::EcdsaP256);
        for (mut der, length) in [(vec![0x30, 65], 67), (vec![0x30, 0x81, 135], 138), (vec![0x30, 0x82, 1, 1], 261)] {
            der.resize(usize::next_multiple_of(length, 8), 0);
            assert_eq!(convert(key, &CARRIER, &kwp(&der)).unwrap().kwp, kwp(&der[..length]));
        }
    }
}
