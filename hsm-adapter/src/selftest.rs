//! Known-answer tests of an HSM's AES-GCM and AES-KW, run before the HSM is used. The test keys are published values,
//! held as session objects. An HSM that computes a different result is rejected.

use crate::fault::{Fault, FaultClass, config_error};
use crate::gcm::{decrypt, encrypt};
use crate::iv::IV_BYTES;
use crate::keys::SECRET_KEY_BYTES;
use crate::keys::trial::base_attributes;
use crate::profile::{GcmIv, SelfTest, UnwrapValueLen};
use crate::raw_mechanism::by_number;
use crate::worker_session::seal::{DIGEST_BYTES, IN_HSM_MAX_BYTES};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, ObjectHandle};
use cryptoki::session::Session;

/// McGrew and Viega, "The Galois/Counter Mode of Operation", appendix B, test case 16.
const GCM_KEY: [u8; 32] = [
    0xfe, 0xff, 0xe9, 0x92, 0x86, 0x65, 0x73, 0x1c, 0x6d, 0x6a, 0x8f, 0x94, 0x67, 0x30, 0x83, 0x08, 0xfe, 0xff, 0xe9,
    0x92, 0x86, 0x65, 0x73, 0x1c, 0x6d, 0x6a, 0x8f, 0x94, 0x67, 0x30, 0x83, 0x08,
];
const GCM_IV: [u8; 12] = [0xca, 0xfe, 0xba, 0xbe, 0xfa, 0xce, 0xdb, 0xad, 0xde, 0xca, 0xf8, 0x88];
const GCM_AAD: [u8; 20] = [
    0xfe, 0xed, 0xfa, 0xce, 0xde, 0xad, 0xbe, 0xef, 0xfe, 0xed, 0xfa, 0xce, 0xde, 0xad, 0xbe, 0xef, 0xab, 0xad, 0xda,
    0xd2,
];
const GCM_PLAIN: [u8; 60] = [
    0xd9, 0x31, 0x32, 0x25, 0xf8, 0x84, 0x06, 0xe5, 0xa5, 0x59, 0x09, 0xc5, 0xaf, 0xf5, 0x26, 0x9a, 0x86, 0xa7, 0xa9,
    0x53, 0x15, 0x34, 0xf7, 0xda, 0x2e, 0x4c, 0x30, 0x3d, 0x8a, 0x31, 0x8a, 0x72, 0x1c, 0x3c, 0x0c, 0x95, 0x95, 0x68,
    0x09, 0x53, 0x2f, 0xcf, 0x0e, 0x24, 0x49, 0xa6, 0xb5, 0x25, 0xb1, 0x6a, 0xed, 0xf5, 0xaa, 0x0d, 0xe6, 0x57, 0xba,
    0x63, 0x7b, 0x39,
];
/// Ciphertext and tag.
const GCM_SEALED: [u8; 76] = [
    0x52, 0x2d, 0xc1, 0xf0, 0x99, 0x56, 0x7d, 0x07, 0xf4, 0x7f, 0x37, 0xa3, 0x2a, 0x84, 0x42, 0x7d, 0x64, 0x3a, 0x8c,
    0xdc, 0xbf, 0xe5, 0xc0, 0xc9, 0x75, 0x98, 0xa2, 0xbd, 0x25, 0x55, 0xd1, 0xaa, 0x8c, 0xb0, 0x8e, 0x48, 0x59, 0x0d,
    0xbb, 0x3d, 0xa7, 0xb0, 0x8b, 0x10, 0x56, 0x82, 0x88, 0x38, 0xc5, 0xf6, 0x1e, 0x63, 0x93, 0xba, 0x7a, 0x0a, 0xbc,
    0xc9, 0xf6, 0x62, 0x76, 0xfc, 0x6e, 0xce, 0x0f, 0x4e, 0x17, 0x68, 0xcd, 0xdf, 0x88, 0x53, 0xbb, 0x2d, 0x55, 0x1b,
];

/// RFC 3394, section 4.6: a 256-bit key wrapped under a 256-bit key.
const KW_KEY: [u8; 32] = [
    0x00, 0x01, 0x02, 0x03, 0x04, 0x05, 0x06, 0x07, 0x08, 0x09, 0x0a, 0x0b, 0x0c, 0x0d, 0x0e, 0x0f, 0x10, 0x11, 0x12,
    0x13, 0x14, 0x15, 0x16, 0x17, 0x18, 0x19, 0x1a, 0x1b, 0x1c, 0x1d, 0x1e, 0x1f,
];
const KW_DATA: [u8; 32] = [
    0x00, 0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff, 0x00, 0x01, 0x02,
    0x03, 0x04, 0x05, 0x06, 0x07, 0x08, 0x09, 0x0a, 0x0b, 0x0c, 0x0d, 0x0e, 0x0f,
];
const KW_WRAPPED: [u8; 40] = [
    0x28, 0xc9, 0xf4, 0x04, 0xc4, 0xb8, 0x10, 0xf4, 0xcb, 0xcc, 0xb3, 0x5c, 0xfb, 0x87, 0xf8, 0x26, 0x3f, 0x57, 0x86,
    0xe2, 0xd8, 0x0e, 0xd3, 0x26, 0xcb, 0xc7, 0xf0, 0xe7, 0x1a, 0x99, 0xf4, 0x3b, 0xfb, 0x98, 0x8b, 0x9b, 0x7a, 0x02,
    0xdd, 0x21,
];

/// The mechanism's display name.
const GCM: &str = "AES-GCM";

/// The mechanism's display name.
pub const KEY_WRAP: &str = "AES-KW (RFC 3394)";

/// Tests the mechanisms in use, with test vectors if the HSM allows their keys to be imported. Destroys the session
/// objects that it creates, and does not touch persistent objects.
pub fn run(session: &Session, gcm_iv: GcmIv, kw_number: u64, value_len: UnwrapValueLen) -> Result<SelfTest, Fault> {
    let method = with_tester(session, gcm_iv, value_len, |tester| {
        tester.gcm()?;
        tester.largest_message()?;
        tester.key_wrap(&by_number(kw_number))
    })?;
    if method == SelfTest::RoundTrip {
        tracing::warn!("the HSM does not import keys, so it was tested with a round trip instead of test vectors");
    }
    Ok(method)
}

/// Tests AES-GCM alone.
pub fn gcm(session: &Session, gcm_iv: GcmIv) -> Result<SelfTest, Fault> {
    with_tester(session, gcm_iv, UnwrapValueLen::Unavailable, |tester| tester.gcm())
}

/// Tests AES-GCM with the largest message that the adapter sends to an HSM.
pub fn largest_message(session: &Session, gcm_iv: GcmIv) -> Result<(), Fault> {
    with_tester(session, gcm_iv, UnwrapValueLen::Unavailable, |tester| tester.largest_message()).map(drop)
}

/// Tests AES-KW alone.
pub fn key_wrap(
    session: &Session,
    gcm_iv: GcmIv,
    kw_number: u64,
    value_len: UnwrapValueLen,
) -> Result<SelfTest, Fault> {
    with_tester(session, gcm_iv, value_len, |tester| tester.key_wrap(&by_number(kw_number)))
}

fn with_tester(
    session: &Session,
    gcm_iv: GcmIv,
    value_len: UnwrapValueLen,
    test: impl FnOnce(&mut Tester<'_>) -> Result<(), Fault>,
) -> Result<SelfTest, Fault> {
    let mut tester = Tester { session, method: SelfTest::Vectors, gcm_iv, value_len, created: Vec::new() };
    let outcome = test(&mut tester);
    let cleanup_result = tester.created.iter().try_for_each(|object| session.destroy_object(*object));
    outcome?;
    cleanup_result?;
    Ok(tester.method)
}

/// The state of a self-test: the session, the HSM's known capabilities, and the objects created.
struct Tester<'a> {
    session: &'a Session,
    method: SelfTest,
    gcm_iv: GcmIv,
    value_len: UnwrapValueLen,
    created: Vec<ObjectHandle>,
}

impl Tester<'_> {
    fn gcm(&mut self) -> Result<(), Fault> {
        let key = self.create_key(
            &GCM_KEY,
            &[Attribute::Encrypt(true), Attribute::Decrypt(true), sensitive(), non_extractable()],
        )?;
        let mut iv = GCM_IV;
        let sealed = encrypt(self.session, key, self.gcm_iv, &mut iv, &GCM_AAD, &GCM_PLAIN)?;
        if self.method == SelfTest::Vectors && self.gcm_iv == GcmIv::Caller && sealed != GCM_SEALED {
            return Err(self_test_failure(GCM));
        }
        let open = |iv: [u8; IV_BYTES], sealed: &[u8]| decrypt(self.session, key, iv, &GCM_AAD, sealed);
        if !is_rejected(open(iv, &with_flipped_bit(&sealed)))?
            || require_accepted(GCM, open(iv, &sealed))?.expose() != GCM_PLAIN
        {
            return Err(self_test_failure(GCM));
        }
        if self.method == SelfTest::Vectors && require_accepted(GCM, open(GCM_IV, &GCM_SEALED))?.expose() != GCM_PLAIN {
            return Err(self_test_failure(GCM));
        }
        if self.gcm_iv != GcmIv::Caller {
            let mut next = GCM_IV;
            encrypt(self.session, key, self.gcm_iv, &mut next, &GCM_AAD, &GCM_PLAIN)?;
            // A repeated IV reveals the authentication key (NIST SP 800-38D, appendix A).
            if next == iv {
                return Err(self_test_failure(GCM));
            }
        }
        Ok(())
    }

    fn largest_message(&mut self) -> Result<(), Fault> {
        let key = self.create_key(
            &GCM_KEY,
            &[Attribute::Encrypt(true), Attribute::Decrypt(true), sensitive(), non_extractable()],
        )?;
        let mut iv = GCM_IV;
        let plain = vec![7; DIGEST_BYTES + IN_HSM_MAX_BYTES];
        let sealed = encrypt(self.session, key, self.gcm_iv, &mut iv, &GCM_AAD, &plain)?;
        let opened = require_accepted(GCM, decrypt(self.session, key, iv, &GCM_AAD, &sealed))?;
        if opened.expose() == plain { Ok(()) } else { Err(self_test_failure(GCM)) }
    }

    /// Tests AES-KW, unless the HSM does not support key wrapping.
    fn key_wrap(&mut self, mechanism: &Mechanism) -> Result<(), Fault> {
        if self.value_len == UnwrapValueLen::Unavailable {
            return Ok(());
        }
        let wrapping = self
            .create_key(&KW_KEY, &[Attribute::Wrap(true), Attribute::Unwrap(true), sensitive(), non_extractable()])?;
        let data = self.create_key(&KW_DATA, &[Attribute::Encrypt(true), sensitive(), Attribute::Extractable(true)])?;
        let wrapped = self.session.wrap_key(mechanism, wrapping, data)?;
        if self.method == SelfTest::Vectors && wrapped != KW_WRAPPED {
            return Err(self_test_failure(KEY_WRAP));
        }
        let mut template = vec![Attribute::Decrypt(true), sensitive(), non_extractable()];
        template.extend(base_attributes());
        template.extend(self.value_len.attribute(SECRET_KEY_BYTES));
        let unwrap = |bytes: &[u8]| self.session.unwrap_key(mechanism, wrapping, bytes, &template).map_err(Fault::from);
        let tampered_result = unwrap(&with_flipped_bit(&wrapped));
        self.created.extend(tampered_result.as_ref().ok());
        if !is_rejected(tampered_result)? {
            return Err(self_test_failure(KEY_WRAP));
        }
        let unwrapped = require_accepted(KEY_WRAP, unwrap(&wrapped))?;
        self.created.push(unwrapped);
        // The unwrapped key cannot be read. It is correct if it decrypts what the original key encrypted.
        let mut iv = GCM_IV;
        let sealed = encrypt(self.session, data, self.gcm_iv, &mut iv, &GCM_AAD, &GCM_PLAIN)?;
        let opened = require_accepted(KEY_WRAP, decrypt(self.session, unwrapped, iv, &GCM_AAD, &sealed))?;
        if opened.expose() == GCM_PLAIN { Ok(()) } else { Err(self_test_failure(KEY_WRAP)) }
    }

    /// Creates a session key with the published value, or generates one if the HSM does not import keys.
    fn create_key(&mut self, value: &[u8], usage: &[Attribute]) -> Result<ObjectHandle, Fault> {
        let template: Vec<_> = base_attributes().into_iter().chain(usage.iter().cloned()).collect();
        if self.method == SelfTest::Vectors {
            let with_value: Vec<_> = template.iter().cloned().chain([Attribute::Value(value.to_vec())]).collect();
            match self.session.create_object(&with_value).map_err(Fault::from) {
                Ok(key) => {
                    self.created.push(key);
                    return Ok(key);
                }
                Err(fault) if fault.class == FaultClass::Session => return Err(fault),
                // A policy may refuse with any code. A broken HSM fails to generate the key too.
                Err(_) => self.method = SelfTest::RoundTrip,
            }
        }
        let with_length: Vec<_> = template.into_iter().chain([Attribute::ValueLen(SECRET_KEY_BYTES.into())]).collect();
        let key = self.session.generate_key(&Mechanism::AesKeyGen, &with_length)?;
        self.created.push(key);
        Ok(key)
    }
}

fn sensitive() -> Attribute {
    Attribute::Sensitive(true)
}

fn non_extractable() -> Attribute {
    Attribute::Extractable(false)
}

fn with_flipped_bit(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes.last_mut().into_iter().for_each(|last| *last ^= 1);
    bytes
}

/// Whether the HSM rejected bad data. It may use any error code, even a device error. The next step of the test shows
/// whether it still works.
fn is_rejected<T>(outcome: Result<T, Fault>) -> Result<bool, Fault> {
    match outcome {
        Ok(_) => Ok(false),
        Err(fault) if fault.class == FaultClass::Session => Err(fault),
        Err(_) => Ok(true),
    }
}

/// Treats the HSM's rejection of valid data as a failed self-test.
pub fn require_accepted<T>(mechanism: &str, outcome: Result<T, Fault>) -> Result<T, Fault> {
    outcome.map_err(|fault| match fault.class {
        FaultClass::Input | FaultClass::DataOrDevice => self_test_failure(mechanism),
        _ => fault,
    })
}

fn self_test_failure(mechanism: &str) -> Fault {
    config_error(format!(
        "the HSM fails the self-test of {mechanism}: it returned an incorrect result; examine it \
         with `tally hsm doctor`"
    ))
    .into()
}
