//! Verifies signatures and derives child keys with libraries that no node signs with: libsecp256k1 and AWS-LC. The
//! digest is computed from the request, and never taken from the response.
//!
//! Decoding a request yields one job for each signature: a derivation path, and the digest or message to sign. A
//! response carries its first signature in top-level fields (the main signature), and may also list all signatures. Its
//! `home` field is set only for an HSM key.

mod tron;

use anyhow::{Context as _, bail, ensure};
use aws_lc_rs::digest::{SHA256, SHA384, SHA512};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512,
    RSA_PSS_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
};
use curve25519_dalek::edwards::{CompressedEdwardsY, EdwardsPoint};
use secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use secp256k1::{Message, SECP256K1, Scalar, XOnlyPublicKey, schnorr};
use sha2::{Digest as _, Sha256};
use tally_chains::{Assembled, Decoded, ProducedSignature, ToSign, assemble, decode, decode_hsm, evm_address};
use tally_client::{ListedSignature, Signed};
use tally_domain::algorithm::{Algorithm, Curve, Padding};
use tally_domain::spki::Parts;
use tally_domain::{ChainFamily, Digest, HsmPublicKey, Intent, PayloadKind, Scheme, WalletFormat};

/// The length of a compressed secp256k1 point. An Ed25519 public key has 32 bytes.
const SECP256K1_KEY_BYTES: usize = 33;

/// The result of verifying a signature over the intent's content with the public key in the response.
pub struct Verification {
    /// The EIP-55 or Tron address that libsecp256k1 recovers from an ECDSA signature.
    pub sender: Option<String>,
}

/// Verifies the response to an intent: every requested signature, in order.
pub fn verify(intent: &Intent, signed: &Signed) -> anyhow::Result<Verification> {
    let kind = intent.payload_kind()?;
    if let PayloadKind::Wallet(kind) = kind {
        return verify_assembled(kind, intent, signed);
    }
    let decode_threshold = |scheme| decode(kind, scheme, &intent.chain, intent.payload());
    let secp256k1_key = if signed.home.is_some() {
        let unreadable = "cannot parse the public key in the node's answer";
        let candidates = HsmPublicKey::candidates_from_spki(&signed.public_key).context(unreadable)?;
        let (key, other_paddings) = candidates.split_first().context(unreadable)?;
        let verify_as = |key: &HsmPublicKey| {
            let decoded = decode_hsm(kind, key.scheme(), &intent.chain, intent.payload())?;
            verify_each(intent, decoded, signed, |to_sign, entry| verify_hsm_signature(key, to_sign, entry))
        };
        // The response does not name the padding of an RSA key.
        if !other_paddings.iter().any(|key| verify_as(key).is_ok()) {
            verify_as(key)?;
        }
        key.secp256k1_compressed()
    } else if signed.public_key.len() == SECP256K1_KEY_BYTES {
        verify_each(intent, decode_threshold(Scheme::EcdsaSecp256k1)?, signed, |to_sign, entry| {
            verify_ecdsa(&entry.public_key, to_sign, entry)
        })?;
        Some(signed.public_key.clone())
    } else {
        // Ed25519 and Taproot both have 32-byte keys, but no signature is valid in both schemes.
        let verify_ed25519 =
            |to_sign: &ToSign, entry: &ListedSignature| ed25519(&entry.public_key, to_sign.message(), &entry.signature);
        if !decode_threshold(Scheme::Ed25519)
            .is_ok_and(|decoded| verify_each(intent, decoded, signed, verify_ed25519).is_ok())
        {
            let schnorr =
                |to_sign: &ToSign, entry: &ListedSignature| verify_bip340(&entry.public_key, to_sign, &entry.signature);
            verify_each(intent, decode_threshold(Scheme::Taproot)?, signed, schnorr)
                .context("the signature fails verification both as Ed25519 (AWS-LC) and as BIP-340")?;
        }
        None
    };
    if kind == PayloadKind::EvmTransaction {
        check_transaction(intent.payload(), signed)?;
    }
    // Threshold ECDSA keys sign every message with the EIP-191 prefix.
    let is_for_evm = is_for_evm(kind) || (kind == PayloadKind::Message && signed.home.is_none());
    Ok(Verification { sender: secp256k1_key.filter(|_| is_for_evm).map(|key| evm_address(&key)).transpose()? })
}

pub fn all_signatures(signed: &Signed) -> Vec<ProducedSignature<'_>> {
    let Signed { public_key, signed_bytes, signature, signatures, .. } = signed;
    let listed = signatures.iter().skip(1).map(|ListedSignature { public_key, signed_bytes, signature, .. }| {
        ProducedSignature { public_key, signed_bytes, signature }
    });
    std::iter::once(ProducedSignature { public_key, signed_bytes, signature }).chain(listed).collect()
}

/// Verifies a Bitcoin, Solana or Tron response. Reassembling the content shows that each signature covers one part of
/// it, and was made with that part's key.
fn verify_assembled(kind: WalletFormat, intent: &Intent, signed: &Signed) -> anyhow::Result<Verification> {
    let all_signatures = all_signatures(signed);
    let mut sender = None;
    for entry in &all_signatures {
        let key = entry.chain_public_key();
        let digest = entry.signed_bytes.first_chunk().copied().map(Digest);
        match (kind.spec().family, digest) {
            (ChainFamily::Bitcoin, Some(digest)) if key.len() == SECP256K1_KEY_BYTES => {
                let signature = secp256k1::ecdsa::Signature::from_compact(entry.signature)?;
                let verified =
                    signature.verify(Message::from_digest(digest.0), &secp256k1::PublicKey::from_slice(&key)?);
                verified.context("the signature does not verify with libsecp256k1")?;
            }
            (ChainFamily::Bitcoin, Some(digest)) => verify_bip340(&key, &ToSign::Digest(digest), entry.signature)?,
            (ChainFamily::Bitcoin, None) | (ChainFamily::Solana, _) => {
                ed25519(&key, entry.signed_bytes, entry.signature)?
            }
            (ChainFamily::Tron, _) => sender = Some(tron::verify(intent.payload(), signed, entry)?),
        }
    }
    let Assembled { payload, transaction, transaction_id } = assemble(kind, intent.payload(), &all_signatures)?;
    let payload_matches = (payload, transaction) == (signed.signed_payload.clone(), signed.final_transaction.clone());
    let id_matches = transaction_id == signed.transaction_id.clone().unwrap_or_default();
    ensure!(
        payload_matches && id_matches,
        "the node's answer does not match the content that was asked for, combined with the returned signatures"
    );
    Ok(Verification { sender })
}

/// Checks the response's main signature against the first job, and its signature list against all jobs.
fn verify_each(
    intent: &Intent,
    decoded: Decoded,
    signed: &Signed,
    verify: impl Fn(&ToSign, &ListedSignature) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let jobs = decoded.jobs.within(&intent.path)?;
    let Signed { signature, recovery_id, public_key, signed_bytes, mut signatures, .. } = signed.clone();
    let first = ListedSignature { path: jobs.first().path.clone(), signature, recovery_id, public_key, signed_bytes };
    match signatures.first() {
        Some(listed) => ensure!(
            *listed == first,
            "the main signature in the node's answer does not match the first entry of its signature list"
        ),
        None => signatures.push(first),
    }
    let has_all = jobs.iter().map(|job| &job.path).eq(signatures.iter().map(|entry| &entry.path));
    ensure!(
        has_all,
        "the node's response does not have exactly one signature for each of the {} requested paths",
        jobs.count()
    );
    jobs.iter().zip(&signatures).try_for_each(|(job, entry)| verify(&job.to_sign, entry))
}

/// Verifies an ECDSA signature: the public key that libsecp256k1 recovers from it must equal the compressed `key`.
fn verify_ecdsa(key: &[u8], to_sign: &ToSign, entry: &ListedSignature) -> anyhow::Result<()> {
    let ToSign::Digest(digest) = to_sign else { bail!("the key's scheme cannot sign this type of content") };
    let signer = recover(digest.0, &entry.signature, entry.recovery_id)?;
    ensure!(signer == key, "the signature was made by another key, not the one named in the node's answer");
    // Each signature has a twin with a high s. It recovers to the same key, but chains reject it.
    let mut low = secp256k1::ecdsa::Signature::from_compact(&entry.signature)?;
    low.normalize_s();
    ensure!(entry.signature == low.serialize_compact(), "the signature has a high s, which chains reject");
    Ok(())
}

/// Verifies with libsecp256k1, under the Taproot output key.
fn verify_bip340(output_key: &[u8], to_sign: &ToSign, signature: &[u8]) -> anyhow::Result<()> {
    let (ToSign::Digest(digest) | ToSign::Output { digest, .. }) = to_sign else {
        bail!("BIP-340 verification requires a digest, but the signed content is not a digest")
    };
    let key = XOnlyPublicKey::from_byte_array(output_key.try_into().context("the public key is not 32 bytes")?);
    let signature = schnorr::Signature::from_byte_array(signature.try_into().context("the signature is not 64 bytes")?);
    let verified = signature
        .verify(&digest.0, &key.context("the public key is invalid: no curve point has the given x coordinate")?);
    verified.context("the BIP-340 signature does not verify with libsecp256k1")
}

/// Returns whether this kind of payload identifies its signer by an EVM address.
fn is_for_evm(kind: PayloadKind) -> bool {
    matches!(kind, PayloadKind::EvmTransaction | PayloadKind::TypedData | PayloadKind::PersonalMessage)
}

fn verify_hsm_signature(key: &HsmPublicKey, to_sign: &ToSign, entry: &ListedSignature) -> anyhow::Result<()> {
    ensure!(entry.public_key == key.to_spki(), "the node's answer names two different HSM keys");
    match (key.scheme().algorithm(), to_sign, key.parts()) {
        (Algorithm::Ecdsa(Curve::Secp256k1), ..) => {
            verify_ecdsa(&key.secp256k1_compressed().unwrap_or_default(), to_sign, entry)
        }
        (Algorithm::Ecdsa(Curve::P256), ToSign::Digest(digest), Parts::Point { x, y }) => verify_with_aws_lc(
            &ECDSA_P256_SHA256_FIXED,
            &[&[4], &x[..], &y].concat(),
            (&SHA256, &digest.0),
            &entry.signature,
        ),
        // The key's own check uses AWS-LC.
        (Algorithm::Ecdsa(Curve::P384), ToSign::Digest(_) | ToSign::LongDigest(_), _) => {
            key.verify(to_sign.message(), &entry.signature).ok().context("the signature does not verify with AWS-LC")
        }
        (Algorithm::Rsa(_, padding), ToSign::Digest(_) | ToSign::LongDigest(_), _) => {
            let key = entry.public_key.get(RSA_KEY_OFFSET..).context("the RSA key is too short")?;
            let (algorithm, hash) = match (padding, to_sign.message().len()) {
                (Padding::Pkcs1, 64) => (&RSA_PKCS1_2048_8192_SHA512, &SHA512),
                (Padding::Pkcs1, 48) => (&RSA_PKCS1_2048_8192_SHA384, &SHA384),
                (Padding::Pkcs1, _) => (&RSA_PKCS1_2048_8192_SHA256, &SHA256),
                (Padding::Pss, _) => (&RSA_PSS_2048_8192_SHA256, &SHA256),
            };
            verify_with_aws_lc(algorithm, key, (hash, to_sign.message()), &entry.signature)
        }
        (Algorithm::Ed25519, ToSign::Message(message), Parts::Ed25519(key)) => ed25519(&key, message, &entry.signature),
        (Algorithm::Ecdsa(Curve::P256 | Curve::P384) | Algorithm::Rsa(..) | Algorithm::Ed25519, ..) => {
            bail!("the key's scheme cannot sign this type of content")
        }
    }
}

/// Where the `RSAPublicKey` begins in the SubjectPublicKeyInfo of an RSA key of any supported size.
const RSA_KEY_OFFSET: usize = 24;

fn verify_with_aws_lc(
    algorithm: &'static dyn VerificationAlgorithm,
    key: &[u8],
    (hash, digest): (&'static aws_lc_rs::digest::Algorithm, &[u8]),
    signature: &[u8],
) -> anyhow::Result<()> {
    let digest = aws_lc_rs::digest::Digest::import_less_safe(digest, hash).context("the digest is too short")?;
    let verified = UnparsedPublicKey::new(algorithm, key).verify_digest(&digest, signature);
    verified.ok().context("the signature does not verify with AWS-LC")
}

/// The compressed public key that libsecp256k1 recovers.
pub fn recover(digest: [u8; 32], signature: &[u8], recovery_id: u8) -> anyhow::Result<Vec<u8>> {
    let id = RecoveryId::try_from(i32::from(recovery_id)).context("the recovery id is out of range")?;
    let signature =
        RecoverableSignature::from_compact(signature, id).context("libsecp256k1 cannot parse the signature")?;
    let key = SECP256K1.recover_ecdsa(Message::from_digest(digest), &signature);
    Ok(key.context("libsecp256k1 recovers no key from the signature")?.serialize().to_vec())
}

/// Verifies with AWS-LC.
pub fn ed25519(public_key: &[u8], message: &[u8], signature: &[u8]) -> anyhow::Result<()> {
    let key = aws_lc_rs::signature::UnparsedPublicKey::new(&aws_lc_rs::signature::ED25519, public_key);
    if key.verify(message, signature).is_err() {
        bail!("the Ed25519 signature does not verify with AWS-LC");
    }
    Ok(())
}

/// Checks that the raw transaction is the requested one and contains exactly this signature.
fn check_transaction(content: &[u8], signed: &Signed) -> anyhow::Result<()> {
    let (r, s) = signed.signature.split_first_chunk::<32>().context("the signature is too short")?;
    let s = s.try_into().context("the signature is not 64 bytes")?;
    let expected = tally_chains::signed_transaction(content, *r, s, signed.recovery_id)?;
    ensure!(expected == signed.signed_payload, "the raw transaction is not the one that was asked for");
    Ok(())
}

/// Combines the public shares of parties 1 and 2 of a key with threshold 2, using libsecp256k1. By Lagrange
/// interpolation, the key is 2 P1 - P2.
pub fn combine_public_shares(first: &[u8], second: &[u8]) -> anyhow::Result<Vec<u8>> {
    let first = secp256k1::PublicKey::from_slice(first)?;
    let second = secp256k1::PublicKey::from_slice(second)?;
    Ok(secp256k1::PublicKey::combine_keys(&[&first, &first, &second.negate(secp256k1::SECP256K1)])?
        .serialize()
        .to_vec())
}

/// The compressed public key that the `bip32` crate derives from an extended public key.
pub fn bip32_child(xpub: &str, steps: &[u32]) -> anyhow::Result<Vec<u8>> {
    use bip32::{ChildNumber, ExtendedPublicKey, secp256k1::ecdsa::VerifyingKey};
    let mut key: ExtendedPublicKey<VerifyingKey> = xpub.parse().context("the bip32 crate cannot parse the xpub")?;
    for step in steps {
        key = key.derive_child(ChildNumber::new(*step, false)?)?;
    }
    Ok(key.to_bytes().to_vec())
}

/// Returns the Taproot output key of a child, computed by libsecp256k1 with no script commitment (BIP-86).
pub fn taproot_child(xpub: &str, steps: &[u32]) -> anyhow::Result<Vec<u8>> {
    taproot_output(xpub, steps, &[])
}

/// Like [`taproot_child`], for an output that commits to the scripts with this Merkle root.
pub fn taproot_output(xpub: &str, steps: &[u32], merkle_root: &[u8]) -> anyhow::Result<Vec<u8>> {
    let child = secp256k1::PublicKey::from_slice(&bip32_child(xpub, steps)?)?;
    let (internal, _) = child.x_only_public_key();
    let tag = Sha256::digest("TapTweak");
    let tweak = Sha256::digest([&tag[..], &tag[..], &internal.serialize(), merkle_root].concat());
    let (output, _) = internal.add_tweak(SECP256K1, &Scalar::from_be_bytes(tweak.into())?)?;
    Ok(output.serialize().to_vec())
}

/// The child of an Ed25519 key: each step adds the left half of an HMAC-SHA512 over the parent and the index, as a
/// scalar.
pub fn ed25519_child(public_key: &[u8], chain_code: [u8; 32], steps: &[u32]) -> anyhow::Result<Vec<u8>> {
    let mut key = CompressedEdwardsY::from_slice(public_key).context("the public key is not 32 bytes")?;
    let mut chain_code = chain_code;
    for step in steps {
        let data = [&key.as_bytes()[..], &step.to_be_bytes()].concat();
        let mac = aws_lc_rs::hmac::sign(&aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA512, &chain_code), &data);
        let (left, right) = mac.as_ref().split_first_chunk::<32>().context("the HMAC is too short")?;
        let tweak = EdwardsPoint::mul_base(&curve25519_dalek::Scalar::from_bytes_mod_order(*left));
        key = (key.decompress().context("the public key is not a valid curve point")? + tweak).compress();
        chain_code = right.try_into().context("the HMAC is too short")?;
    }
    Ok(key.as_bytes().to_vec())
}
