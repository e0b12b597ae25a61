//! The signing mechanisms. Each but EdDSA reduces its input to the one digest that the agent is asked to sign.

use crate::failure::{Failure, Result};
use crate::key::{Key, Scheme};
use cryptoki_sys::*;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use std::sync::Arc;

/// Each mechanism, the scheme that it needs, and its hash function. Without one, the module does not hash.
pub const MECHANISMS: [(CK_MECHANISM_TYPE, Scheme, Option<Hash>); 11] = [
    (CKM_ECDSA, Scheme::Ecdsa, None),
    (CKM_ECDSA_SHA256, Scheme::Ecdsa, Some(Hash::Sha256)),
    (CKM_ECDSA_SHA384, Scheme::Ecdsa, Some(Hash::Sha384)),
    (CKM_ECDSA_SHA512, Scheme::Ecdsa, Some(Hash::Sha512)),
    (CKM_EDDSA, Scheme::Ed25519, None),
    (CKM_RSA_PKCS, Scheme::RsaPkcs1, None),
    (CKM_SHA256_RSA_PKCS, Scheme::RsaPkcs1, Some(Hash::Sha256)),
    (CKM_SHA384_RSA_PKCS, Scheme::RsaPkcs1, Some(Hash::Sha384)),
    (CKM_SHA512_RSA_PKCS, Scheme::RsaPkcs1, Some(Hash::Sha512)),
    (CKM_RSA_PKCS_PSS, Scheme::RsaPss, None),
    (CKM_SHA256_RSA_PKCS_PSS, Scheme::RsaPss, Some(Hash::Sha256)),
];

/// The only `CK_RSA_PKCS_PSS_PARAMS` that nodes sign with: the hash, the mask function and the salt's length.
const PSS_PARAMETERS: [CK_ULONG; 3] = [CKM_SHA256, CKG_MGF1_SHA256, 32];
/// The longest input that the host has hashed is a DigestInfo of SHA-512.
const HASHED_MAX: usize = 19 + 64;
/// A message is sent within a signed intent, which cannot be larger.
const MESSAGE_MAX: usize = 64 * 1024;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    pub fn transit_name(self) -> &'static str {
        match self {
            Self::Sha256 => "sha2-256",
            Self::Sha384 => "sha2-384",
            Self::Sha512 => "sha2-512",
        }
    }

    fn length(self) -> u8 {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }

    /// The bytes of a DigestInfo before its digest (RFC 8017, section 9.2).
    fn digest_info_prefix(self) -> [u8; 19] {
        // The last number of the object identifier is 1, 2 or 3.
        let length = self.length();
        let id = self.length() / 16 - 1;
        [0x30, 17 + length, 0x30, 13, 0x06, 9, 0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, id, 0x05, 0, 0x04, length]
    }
}

#[derive(Debug, PartialEq)]
pub struct Digest {
    pub hash: Hash,
    pub bytes: Vec<u8>,
}

impl Digest {
    fn new(hash: Hash, bytes: &[u8]) -> Option<Self> {
        (bytes.len() == usize::from(hash.length())).then(|| Self { hash, bytes: bytes.to_vec() })
    }

    /// The HSM encodes the DigestInfo again, so only its exact encoding yields a signature of the host's input.
    fn from_digest_info(input: &[u8]) -> Option<Self> {
        Hash::ALL.into_iter().find_map(|hash| Self::new(hash, input.strip_prefix(&hash.digest_info_prefix())?))
    }
}

/// What the agent is asked to sign.
pub enum Content {
    Digest(Digest),
    Message(Vec<u8>),
}

enum Input {
    Message(Vec<u8>),
    Hashed(Vec<u8>),
    Sha256(Sha256),
    Sha384(Sha384),
    Sha512(Sha512),
}

/// A signature between `C_SignInit` and its last call.
pub struct Operation {
    pub key: Arc<Key>,
    input: Input,
}

impl Operation {
    pub fn new(key: Arc<Key>, mechanism: CK_MECHANISM_TYPE, parameters: &[u8]) -> Result<Self> {
        let refuse = |code, cause: &str| Failure::new(code, format!("cannot sign with {}: {cause}", key.name));
        let Some((_, scheme, hash)) = MECHANISMS.into_iter().find(|(known, ..)| *known == mechanism) else {
            let cause = format!("the mechanism {mechanism:#x} is not supported");
            return Err(refuse(CKR_MECHANISM_INVALID, &cause));
        };
        if !key.can_sign {
            let cause = format!("PKCS#11 needs a key with the purpose {}", key.scheme.purpose());
            return Err(refuse(CKR_KEY_FUNCTION_NOT_PERMITTED, &cause));
        }
        if scheme != key.scheme {
            let needed = scheme.name(key.bits.clamp(*scheme.bits().start(), *scheme.bits().end()));
            let cause = format!("its scheme is {}, but the mechanism needs {needed}", key.scheme.name(key.bits));
            return Err(refuse(CKR_KEY_TYPE_INCONSISTENT, &cause));
        }
        if scheme == Scheme::RsaPss && parameters != PSS_PARAMETERS.map(CK_ULONG::to_ne_bytes).as_flattened() {
            let cause = "PSS needs SHA-256, MGF1 with SHA-256, and a salt of 32 bytes";
            return Err(refuse(CKR_MECHANISM_PARAM_INVALID, cause));
        }
        // For EdDSA, parameters select Ed25519ctx or Ed25519ph.
        if scheme != Scheme::RsaPss && !parameters.is_empty() {
            return Err(refuse(CKR_MECHANISM_PARAM_INVALID, "the mechanism takes no parameters"));
        }
        let input = match hash {
            None if scheme == Scheme::Ed25519 => Input::Message(Vec::new()),
            None => Input::Hashed(Vec::new()),
            Some(Hash::Sha256) => Input::Sha256(Sha256::new()),
            Some(Hash::Sha384) => Input::Sha384(Sha384::new()),
            Some(Hash::Sha512) => Input::Sha512(Sha512::new()),
        };
        Ok(Self { key, input })
    }

    pub fn update(&mut self, part: &[u8]) -> Result<()> {
        match &mut self.input {
            Input::Hashed(bytes) if part.len() > HASHED_MAX - bytes.len() => return Err(wrong_input(&self.key)),
            Input::Message(bytes) if part.len() > MESSAGE_MAX - bytes.len() => return Err(wrong_input(&self.key)),
            Input::Hashed(bytes) | Input::Message(bytes) => bytes.extend(part),
            Input::Sha256(hasher) => hasher.update(part),
            Input::Sha384(hasher) => hasher.update(part),
            Input::Sha512(hasher) => hasher.update(part),
        }
        Ok(())
    }

    pub fn finish(self) -> Result<Content> {
        let digest = match self.input {
            Input::Message(bytes) => return Ok(Content::Message(bytes)),
            Input::Hashed(bytes) => match self.key.scheme {
                // Other lengths are a weak hash, or data that nobody has hashed and of which ECDSA would sign a part.
                Scheme::Ecdsa => Hash::ALL.into_iter().find_map(|hash| Digest::new(hash, &bytes)),
                Scheme::RsaPkcs1 => Digest::from_digest_info(&bytes),
                Scheme::RsaPss => Digest::new(Hash::Sha256, &bytes),
                Scheme::Ed25519 => None,
            },
            Input::Sha256(hasher) => Digest::new(Hash::Sha256, &hasher.finalize()),
            Input::Sha384(hasher) => Digest::new(Hash::Sha384, &hasher.finalize()),
            Input::Sha512(hasher) => Digest::new(Hash::Sha512, &hasher.finalize()),
        };
        let mut digest = digest.ok_or_else(|| wrong_input(&self.key))?;
        if self.key.scheme == Scheme::Ecdsa {
            // ECDSA uses only as many bits as the curve's order has.
            digest.bytes.truncate(self.key.bits / 8);
            digest.hash = if digest.bytes.len() == 32 { Hash::Sha256 } else { Hash::Sha384 };
        }
        Ok(Content::Digest(digest))
    }
}

fn wrong_input(key: &Key) -> Failure {
    let (code, expected) = match key.scheme {
        Scheme::Ecdsa => (CKR_DATA_LEN_RANGE, "a digest of 32, 48 or 64 bytes"),
        Scheme::Ed25519 => (CKR_DATA_LEN_RANGE, "a message of less than 64 KiB"),
        Scheme::RsaPkcs1 => (CKR_DATA_INVALID, "a DigestInfo of SHA-256, SHA-384 or SHA-512"),
        Scheme::RsaPss => (CKR_DATA_LEN_RANGE, "a SHA-256 digest"),
    };
    Failure::new(code, format!("cannot sign with {}: the input of this mechanism must be {expected}", key.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::tests::example;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use x509_cert::der::Encode;
    use x509_cert::der::asn1::{Any, ObjectIdentifier, OctetStringRef};
    use x509_cert::der::{Decode, Tag};

    fn start(scheme: Scheme, mechanism: CK_MECHANISM_TYPE, parameters: &[CK_ULONG]) -> Result<Operation> {
        let parameters: Vec<u8> = parameters.iter().flat_map(|number| number.to_ne_bytes()).collect();
        Operation::new(Arc::new(Key { scheme, ..example() }), mechanism, &parameters)
    }

    fn digest(scheme: Scheme, mechanism: CK_MECHANISM_TYPE, parts: &[&[u8]]) -> Result<Digest> {
        let mut operation = start(scheme, mechanism, if scheme == Scheme::RsaPss { &PSS_PARAMETERS } else { &[] })?;
        parts.iter().try_for_each(|part| operation.update(part))?;
        let Content::Digest(digest) = operation.finish()? else { panic!("not a digest") };
        Ok(digest)
    }

    /// Encodes a DigestInfo with a DER library.
    fn digest_info(hash: Hash, digest: &[u8]) -> Vec<u8> {
        let id = match hash {
            Hash::Sha256 => "2.16.840.1.101.3.4.2.1",
            Hash::Sha384 => "2.16.840.1.101.3.4.2.2",
            Hash::Sha512 => "2.16.840.1.101.3.4.2.3",
        };
        let algorithm = [Any::from(ObjectIdentifier::new(id).unwrap()), Any::new(Tag::Null, []).unwrap()];
        let parts = [algorithm.to_der().unwrap(), OctetStringRef::new(digest).unwrap().to_der().unwrap()];
        parts.map(|part| Any::from_der(&part).unwrap()).to_der().unwrap()
    }

    proptest! {
        #[test]
        fn only_the_exact_encoding_of_a_digest_info_is_accepted(
            hash in select(&Hash::ALL[..]), bytes in vec(any::<u8>(), 64), at: Index, removed in 0..3_usize,
            inserted in vec(any::<u8>(), 0..3),
        ) {
            let bytes = &bytes[..hash.length().into()];
            let mut input = digest_info(hash, bytes);
            prop_assert_eq!(Digest::from_digest_info(&input), Some(Digest { hash, bytes: bytes.to_vec() }));
            let at = at.index(input.len() + 1);
            input.splice(at..input.len().min(at + removed), inserted);
            if let Ok(digest) = digest(Scheme::RsaPkcs1, CKM_RSA_PKCS, &[&input]) {
                prop_assert_eq!(digest_info(digest.hash, &digest.bytes), input);
            }
        }

        #[test]
        fn parts_are_hashed_as_one_message(data in vec(any::<u8>(), 0..300), at: Index) {
            let (first, second) = data.split_at(at.index(data.len() + 1));
            let rsa = digest(Scheme::RsaPkcs1, CKM_SHA512_RSA_PKCS, &[first, second]).unwrap();
            prop_assert_eq!(rsa, Digest { hash: Hash::Sha512, bytes: Sha512::digest(&data).to_vec() });
            let ecdsa = digest(Scheme::Ecdsa, CKM_ECDSA_SHA384, &[first, second]).unwrap();
            prop_assert_eq!(ecdsa, Digest { hash: Hash::Sha256, bytes: Sha384::digest(&data)[..32].to_vec() });
        }
    }

    #[test]
    fn a_mechanism_without_a_hash_takes_only_a_strong_digest() {
        let accepted = |scheme, mechanism| -> Vec<usize> {
            (0..200).filter(|length| digest(scheme, mechanism, &[&vec![7; *length]]).is_ok()).collect()
        };
        assert_eq!(accepted(Scheme::Ecdsa, CKM_ECDSA), [32, 48, 64]);
        assert_eq!(accepted(Scheme::RsaPss, CKM_RSA_PKCS_PSS), [32]);
        assert!(accepted(Scheme::RsaPkcs1, CKM_RSA_PKCS).is_empty());
        let sha1 = hex::decode("3021300906052b0e03021a05000414").unwrap();
        assert_eq!(digest(Scheme::RsaPkcs1, CKM_RSA_PKCS, &[&sha1, &[7; 20]]).unwrap_err().code, CKR_DATA_INVALID);
    }

    #[test]
    fn eddsa_takes_a_bounded_message_and_no_parameters() {
        let failure = digest(Scheme::Ed25519, CKM_EDDSA, &[&vec![7; MESSAGE_MAX], &[7]]).unwrap_err();
        assert_eq!(failure.code, CKR_DATA_LEN_RANGE);
        assert_eq!(start(Scheme::Ed25519, CKM_EDDSA, &[1, 0, 0]).err().unwrap().code, CKR_MECHANISM_PARAM_INVALID);
    }

    #[test]
    fn a_key_signs_only_with_its_own_padding_and_parameters() {
        for scheme in [Scheme::Ecdsa, Scheme::Ed25519, Scheme::RsaPkcs1, Scheme::RsaPss] {
            for (mechanism, ..) in MECHANISMS.into_iter().filter(|(_, needed, _)| *needed != scheme) {
                assert_eq!(digest(scheme, mechanism, &[]).unwrap_err().code, CKR_KEY_TYPE_INCONSISTENT);
            }
            assert_eq!(digest(scheme, CKM_RSA_X_509, &[]).unwrap_err().code, CKR_MECHANISM_INVALID);
        }
        let wrong: [&[CK_ULONG]; 4] = [
            &[],
            &[CKM_SHA384, CKG_MGF1_SHA256, 32],
            &[CKM_SHA256, CKG_MGF1_SHA1, 32],
            &[CKM_SHA256, CKG_MGF1_SHA256, 0],
        ];
        for parameters in wrong {
            let failure = start(Scheme::RsaPss, CKM_RSA_PKCS_PSS, parameters).err().unwrap();
            assert_eq!(failure.code, CKR_MECHANISM_PARAM_INVALID);
        }
        let failure = start(Scheme::RsaPkcs1, CKM_RSA_PKCS, &PSS_PARAMETERS).err().unwrap();
        assert_eq!(failure.code, CKR_MECHANISM_PARAM_INVALID);
    }
}
