//! Reads the three structures of the TPM 2.0 Library (Part 2) that a quote needs. All numbers are big-endian.
//!
//! Only ECDSA over P-256 and SHA-256 are supported.

use p256::ecdsa::signature::Verifier as _;
use p256::ecdsa::{Signature, VerifyingKey};
use tally_domain::Digest;

/// A restricted key signs data that begins with this value only if the TPM itself has produced that data.
const TPM_GENERATED_VALUE: u32 = 0xff54_4347;
const TPM_ST_ATTEST_QUOTE: u16 = 0x8018;
const TPM_ALG_SHA256: u16 = 0x000b;
const TPM_ALG_NULL: u16 = 0x0010;
const TPM_ALG_ECDSA: u16 = 0x0018;
const TPM_ALG_ECC: u16 = 0x0023;
const TPM_ECC_NIST_P256: u16 = 0x0003;

/// The bits `fixedTPM`, `fixedParent`, `sensitiveDataOrigin`, `restricted` and `sign`. Without one of them, the key
/// could exist outside the TPM, or sign an invented quote.
const ATTESTATION_KEY_ATTRIBUTES: u32 = (1 << 1) | (1 << 4) | (1 << 5) | (1 << 16) | (1 << 18);

/// The length of `clockInfo` and `firmwareVersion`. The nonce already shows that a quote is fresh.
const CLOCK_AND_FIRMWARE_BYTES: usize = 17 + 8;

const SEC1_UNCOMPRESSED: u8 = 4;

/// PCRs of the SHA-256 bank. The digest alone would not do: software can give an unused PCR the value of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Measurement {
    /// Their numbers, in rising order.
    pub(super) pcrs: Vec<usize>,
    /// The SHA-256 of their values, in that order.
    pub(super) digest: Digest,
}

/// A quote whose signature has not been checked.
pub(super) struct Quote<'a> {
    signature: Signature,
    message: &'a [u8],
    pub(super) nonce: &'a [u8],
    pub(super) measurement: Measurement,
}

impl<'a> Quote<'a> {
    /// Reads a `TPMT_SIGNATURE` and then a `TPMS_ATTEST`, which is the order in which `tpm2_quote` writes them.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut input = Reader(bytes);
        input.require(TPM_ALG_ECDSA)?;
        input.require(TPM_ALG_SHA256)?;
        let signature = Signature::from_slice(&[input.integer()?, input.integer()?].concat()).ok()?;
        let message = input.0;
        input.u32().filter(|magic| *magic == TPM_GENERATED_VALUE)?;
        input.require(TPM_ST_ATTEST_QUOTE)?;
        let _signer_name = input.sized()?;
        let nonce = input.sized()?;
        input.take(CLOCK_AND_FIRMWARE_BYTES)?;
        let pcrs = input.pcr_selection()?;
        let digest = Digest::from_slice(input.sized()?)?;
        input.0.is_empty().then_some(Self { signature, message, nonce, measurement: Measurement { pcrs, digest } })
    }

    /// Unlike our own keys, a TPM signs with a high `s` as often as with a low one. Both are accepted.
    pub(super) fn is_signed_by(&self, key: &VerifyingKey) -> bool {
        key.verify(self.message, &self.signature).is_ok()
    }
}

/// Reads the `TPM2B_PUBLIC` of an attestation key.
pub(super) fn attestation_key(bytes: &[u8]) -> Option<VerifyingKey> {
    let mut input = Reader(bytes);
    input.u16().filter(|size| usize::from(*size) == input.0.len())?;
    input.require(TPM_ALG_ECC)?;
    let _name_algorithm = input.u16()?;
    input.u32().filter(|attributes| attributes & ATTESTATION_KEY_ATTRIBUTES == ATTESTATION_KEY_ATTRIBUTES)?;
    let _policy = input.sized()?;
    // The symmetric algorithm, the scheme and its hash, the curve, and the key derivation.
    for parameter in [TPM_ALG_NULL, TPM_ALG_ECDSA, TPM_ALG_SHA256, TPM_ECC_NIST_P256, TPM_ALG_NULL] {
        input.require(parameter)?;
    }
    let mut point = vec![SEC1_UNCOMPRESSED];
    point.extend(input.integer()?);
    point.extend(input.integer()?);
    VerifyingKey::from_sec1_bytes(&point).ok().filter(|_| input.0.is_empty())
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn u16(&mut self) -> Option<u16> {
        self.take(2)?.try_into().ok().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_be_bytes)
    }

    fn require(&mut self, value: u16) -> Option<()> {
        (self.u16()? == value).then_some(())
    }

    /// A `TPM2B`: bytes that follow their length.
    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.u16()?;
        self.take(length.into())
    }

    /// A `TPM2B_ECC_PARAMETER`, with or without its leading zeros.
    fn integer(&mut self) -> Option<[u8; 32]> {
        let digits = self.sized()?;
        let mut padded = [0; 32];
        let zeros = padded.len().checked_sub(digits.len())?;
        padded.get_mut(zeros..)?.copy_from_slice(digits);
        Some(padded)
    }

    /// A `TPML_PCR_SELECTION` that has only the SHA-256 bank.
    fn pcr_selection(&mut self) -> Option<Vec<usize>> {
        self.u32().filter(|banks| *banks == 1)?;
        self.require(TPM_ALG_SHA256)?;
        let length = *self.0.split_off_first()?;
        let bitmap = self.take(length.into())?;
        let is_selected = |pcr: &usize| bitmap.get(pcr / 8).is_some_and(|byte| byte & (1 << (pcr % 8)) != 0);
        Some((0..8 * bitmap.len()).filter(is_selected).collect())
    }
}
