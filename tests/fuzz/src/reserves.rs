//! Proof files of reserves. No change may make a file prove an address or a challenge that was not signed.

use crate::target::Verdict;
use bitcoin::key::{Keypair, Secp256k1, TapTweak as _};
use bitcoin::secp256k1::Message;
use std::sync::LazyLock;
use tally_chain_tools::reserves::{Proof, ProofFile};
use tally_chains::bitcoin::{AddressType, address, bip137};
use tally_chains::reserves::{Chain, Challenge};
use tally_chains::{Wallet, decode, evm_address, solana};
use tally_domain::dsse::SigningKey;
use tally_domain::{DerivationPath, Digest, Edition, ExactNetwork, PayloadKind, Scheme, WalletFormat};

static FILES: LazyLock<Vec<ProofFile>> = LazyLock::new(|| {
    let secp = Secp256k1::new();
    let ed25519 = SigningKey::ed25519(&[7; 32]);
    let pair = Keypair::from_seckey_slice(&secp, &[7; 32]).unwrap();
    let key = pair.public_key().serialize();
    let edwards = hex::decode(ed25519.verifying_key().to_string().strip_prefix("ed25519:").unwrap()).unwrap();
    let ecdsa =
        |digest: Digest| secp.sign_ecdsa(&Message::from_digest(digest.0), &pair.secret_key()).serialize_compact();
    let to_sign = |scheme, key: &[u8], kind: WalletFormat, content: &[u8]| {
        let wallet = Wallet { scheme, public_key: key.into(), chain_code: None, account: DerivationPath::default() };
        wallet.decode(Edition::Three, kind, kind.spec().family.spec().main.chain(), content).unwrap().jobs
    };
    let on_bitcoin = |kind| address(&key, kind, ExactNetwork::Bitcoin).unwrap();
    vec![
        signed("eip155:1", &evm_address(&key).unwrap(), |content, id| {
            let decoded = decode(PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", content).unwrap();
            [&ecdsa(decoded.jobs.digest())[..], &[27 + id]].concat()
        }),
        signed("bitcoin", &on_bitcoin(AddressType::P2wpkh), |content, id| {
            [&[39 + id], &ecdsa(bip137::digest(content))[..]].concat()
        }),
        signed("bitcoin", &on_bitcoin(AddressType::P2tr), |content, _| {
            let digest = to_sign(Scheme::Taproot, &key, WalletFormat::BitcoinMessage, content).digest();
            let output_key = pair.tap_tweak(&secp, None).into();
            [&[1, 64], &secp.sign_schnorr_no_aux_rand(&Message::from_digest(digest.0), &output_key).serialize()[..]]
                .concat()
        }),
        signed("solana", &solana::address(&edwards), |content, _| {
            ed25519.sign(
                to_sign(Scheme::Ed25519, &edwards, WalletFormat::SolanaMessage, content).first().to_sign.message(),
            )
        }),
    ]
});

/// `sign` takes the statement and a recovery ID to try.
fn signed(chain: &str, address: &str, sign: impl Fn(&[u8], u8) -> Vec<u8>) -> ProofFile {
    let challenge = Challenge::new(Chain::parse(chain).unwrap(), "Audit 1", None).unwrap();
    let proof = (0..2).find_map(|id| Proof::new(&challenge, address, &sign(&challenge.content(address), id)));
    ProofFile::new(challenge, vec![proof.unwrap()]).unwrap()
}

pub fn file(bytes: &[u8]) -> Verdict {
    let read = ProofFile::read(bytes);
    if let Ok(file) = &read {
        let is_same =
            |known: &ProofFile| known.challenge() == file.challenge() && known.addresses().eq(file.addresses());
        assert!(FILES.iter().any(is_same), "a statement that nobody has signed is accepted");
        assert_eq!(ProofFile::read(file.to_json().as_bytes()), read);
    }
    Verdict::from_result(read, |file| file.challenge().chain().to_string())
}

/// One file for each format of signature.
pub fn files() -> Vec<Vec<u8>> {
    FILES.iter().map(|file| file.to_json().into_bytes()).collect()
}
