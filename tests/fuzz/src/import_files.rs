//! The files of an import.

use crate::bodies;
use crate::target::Verdict;
use rand::SeedableRng as _;
use tally_domain::dsse::{Envelope, SigningKey};
use tally_domain::key::import::{
    HsmImportRequest, HsmImportTarget, ImportParams, ImportRequest, ImportTarget, OneTimeKey, SplitFile, WrappedKeyFile,
};
use tally_domain::{Digest, ExactHsmKeySpec, ExactPurpose, HsmPublicKey, KeySpec, SecretBytes, UnixMillis};

/// The labels of the files. An input's first byte selects one, or plain text if it is larger.
const LABELS: [&str; 4] = ["TALLY IMPORT REQUEST", "TALLY SPLIT KEY", "TALLY HSM IMPORT REQUEST", "TALLY WRAPPED KEY"];

/// Reads the input as each file. A binary input is armored first, because no mutation would pass the checksum.
pub fn file(bytes: &[u8]) -> Verdict {
    let armored = bytes.split_first().and_then(|(kind, body)| Some(armor(LABELS.get(usize::from(*kind))?, body)));
    let text = armored.as_ref().map_or(bytes, String::as_bytes);
    if let Ok(request) = ImportRequest::parse(text) {
        assert_eq!(ImportRequest::parse(request.to_text().as_bytes()).as_ref(), Ok(&request), "the round trip fails");
        return Verdict::Accepted("request".into());
    }
    if let Ok(request) = HsmImportRequest::parse(text) {
        assert_eq!(HsmImportRequest::parse(request.to_text().as_bytes()), Ok(request), "the round trip fails");
        return Verdict::Accepted("HSM request".into());
    }
    if let Ok(file) = WrappedKeyFile::parse(text) {
        assert!(WrappedKeyFile::parse(file.to_text().as_bytes()) == Ok(file), "the round trip fails");
        return Verdict::Accepted("wrapped key".into());
    }
    match SplitFile::parse(text) {
        Ok(file) => {
            assert_eq!(SplitFile::parse(file.to_text().as_bytes()).as_ref(), Ok(&file), "the round trip fails");
            Verdict::Accepted(format!("split {:?}", tally_mpc::import::check_public_shares(&file.params)))
        }
        Err(error) => Verdict::refused(&error),
    }
}

fn armor(label: &str, body: &[u8]) -> String {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    let text = BASE64_STANDARD.encode([body, &Digest::of(body).0].concat());
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

/// The input that [`file`] armors to this text.
fn unarmor(kind: u8, text: &str) -> Vec<u8> {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    let body: String = text.lines().filter(|line| !line.starts_with('-')).collect();
    let bytes = BASE64_STANDARD.decode(body).unwrap();
    [&[kind], &bytes[..bytes.len() - 32]].concat()
}

pub fn files() -> Vec<Vec<u8>> {
    let key = bodies::record();
    let spec = KeySpec { scheme: key.scheme, threshold: key.threshold, purpose: key.purpose };
    let target = ImportTarget::new(key.cluster, key.tenant, key.name, spec, key.participants.clone()).unwrap();
    let boot_key = SigningKey::ed25519(&[1; 32]);
    let cert = Envelope::default();
    let sign = |node| OneTimeKey::sign(target.clone(), node, vec![1; 8], UnixMillis(1), &boot_key, &cert);
    let request = ImportRequest::new(key.participants.into_iter().map(sign).collect()).unwrap();
    let secret = SecretBytes::new(vec![7; 32]);
    let mut rng = rand::rngs::StdRng::seed_from_u64(1);
    let dealt = tally_mpc::import::deal(spec.scheme, spec.threshold, &secret, &mut rng).unwrap();
    let split =
        SplitFile::new(ImportParams::new(&request, &dealt, key.chain_code), vec![vec![2; 8]; dealt.shares.len()]);
    let request = request.to_text();
    let split = split.to_text();
    let wrapped = wrapped_key();
    vec![
        unarmor(0, &request),
        unarmor(1, &split),
        unarmor(2, &wrapped.request.to_text()),
        unarmor(3, &wrapped.to_text()),
        request.into_bytes(),
        split.into_bytes(),
    ]
}

fn wrapped_key() -> WrappedKeyFile {
    let key = bodies::hsm_record();
    let public_key = HsmPublicKey::from(bodies::public_key());
    let spec = ExactHsmKeySpec::new(public_key.scheme(), ExactPurpose::Message, key.home).unwrap();
    let target = HsmImportTarget { cluster: key.cluster, tenant: key.tenant, name: key.name, spec };
    let request = HsmImportRequest { target, modulus: vec![1; 8], expires_at: UnixMillis(1) };
    WrappedKeyFile { request, public_key, carrier: vec![2; 8], wrapped: vec![3; 56] }
}
