//! Proofs of reserves: what nodes recognise as a statement, hostile challenges, and the proof file.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bitcoin::key::{Keypair, Secp256k1, TapTweak as _};
use bitcoin::secp256k1::Message;
use serde_json::{Value, json};
use tally_chain_tools::reserves::{ADDRESSES_MAX, BadProofFile, Proof, ProofFile};
use tally_chains::bitcoin::{AddressType, address};
use tally_chains::reserves::{BadChallenge, Chain, Challenge, Format};
use tally_chains::{Decoded, Wallet, decode_as, evm_address, solana};
use tally_domain::dsse::SigningKey;
use tally_domain::facts::Facts;
use tally_domain::{DerivationPath, Edition, ExactNetwork, PayloadKind, Scheme, WalletKind};

const TEXT: &str = "Audit 2026-Q4, nonce 8f3a";

/// A key with one of its addresses.
struct Holder {
    chain: Chain,
    scheme: Scheme,
    key: Vec<u8>,
    address: String,
    /// The first BIP-137 header of the address type.
    header: u8,
}

fn pair() -> Keypair {
    Keypair::from_seckey_slice(&Secp256k1::new(), &[7; 32]).unwrap()
}

fn holders() -> Vec<Holder> {
    let chain = |name| Chain::parse(name).unwrap();
    let key = pair().public_key().serialize().to_vec();
    let on_bitcoin = |scheme, kind, header| {
        let address = address(&key, kind, ExactNetwork::Bitcoin).unwrap();
        Holder { chain: chain("bitcoin"), scheme, key: key.clone(), address, header }
    };
    let ecdsa = Scheme::EcdsaSecp256k1;
    let scheme = Scheme::Ed25519;
    let ed25519 = hex::decode(&SigningKey::ed25519(&[7; 32]).verifying_key().to_string()["ed25519:".len()..]).unwrap();
    vec![
        Holder {
            chain: chain("eip155:1"),
            scheme: ecdsa,
            key: key.clone(),
            address: evm_address(&key).unwrap(),
            header: 0,
        },
        on_bitcoin(ecdsa, AddressType::P2pkh, 31),
        on_bitcoin(ecdsa, AddressType::P2shP2wpkh, 35),
        on_bitcoin(ecdsa, AddressType::P2wpkh, 39),
        on_bitcoin(Scheme::Taproot, AddressType::P2tr, 0),
        Holder { chain: chain("solana"), scheme, address: solana::address(&ed25519), key: ed25519, header: 0 },
    ]
}

impl Holder {
    fn challenge(&self, text: &str) -> Challenge {
        let block = if self.scheme == Scheme::Ed25519 { solana::address(&[9; 32]) } else { "AB".repeat(32) };
        Challenge::new(self.chain, text, Some(&block)).unwrap()
    }

    fn format(&self) -> Format {
        self.challenge(TEXT).format(&self.address).unwrap()
    }

    /// Decodes content as a node does.
    fn decode(&self, edition: Edition, content: &[u8]) -> Decoded {
        let chain = self.chain.caip2();
        let account = DerivationPath::default();
        let wallet = Wallet { scheme: self.scheme, public_key: self.key.clone(), chain_code: None, account };
        let plain = |kind| {
            let decoded = decode_as(edition, kind, self.scheme, &chain, content).unwrap();
            decoded.with_signer_facts(edition, content, || Some(self.key.clone()))
        };
        match self.format() {
            Format::Eip712 => plain(PayloadKind::TypedData),
            Format::Bip137 => plain(PayloadKind::Bip137Message),
            Format::Bip322 => wallet.decode(edition, WalletKind::BitcoinMessage, &chain, content).unwrap(),
            Format::SolanaOffchain => wallet.decode(edition, WalletKind::SolanaMessage, &chain, content).unwrap(),
        }
    }

    /// Signs what a node would sign.
    fn prove(&self, challenge: &Challenge) -> ProofFile {
        let secp = Secp256k1::new();
        let jobs = self.decode(Edition::Three, &challenge.content(&self.address)).jobs;
        let digest = Message::from_digest(jobs.digest().0);
        let (id, ecdsa) = secp.sign_ecdsa_recoverable(&digest, &pair().secret_key()).serialize_compact();
        let id = u8::try_from(id.to_i32()).unwrap();
        let signature = match self.format() {
            Format::Eip712 => [&ecdsa[..], &[27 + id]].concat(),
            Format::Bip137 => [&[self.header + id], &ecdsa[..]].concat(),
            Format::Bip322 => {
                let schnorr = secp.sign_schnorr_no_aux_rand(&digest, &pair().tap_tweak(&secp, None).into());
                [&[1, 64], &schnorr.serialize()[..]].concat()
            }
            Format::SolanaOffchain => SigningKey::ed25519(&[7; 32]).sign(jobs.first().to_sign.message()),
        };
        ProofFile::new(challenge.clone(), vec![Proof::new(challenge, &self.address, &signature).unwrap()]).unwrap()
    }
}

#[test]
fn hostile_challenge_stays_inside_the_statement() {
    let hostile = [
        TEXT,
        r#"x","account":"0x0000000000000000000000000000000000000001"},"primaryType":"Permit"#,
        "x. Block: none. Challenge: y. Address: 1F3sAm6ZtwLAUnj7d38pGFxtP3RVEvtsbV",
        "bank.example wants you to sign in with your Ethereum account:",
        "0x02f00107843b9aca008504a817c8008252089470997970c51812dc3a010c7d01b50e0d17dc79c8880de0b6b3a764000080c0",
        r#"{"account_number":"1","chain_id":"cosmoshub-4","fee":{},"memo":"","msgs":[],"sequence":"0"}"#,
        "\\u0000\\",
        &"~".repeat(256),
    ];
    for (holder, text) in holders().iter().flat_map(|holder| hostile.map(|text| (holder, text))) {
        let challenge = holder.challenge(text);
        let decoded = holder.decode(Edition::Three, &challenge.content(&holder.address));
        let Facts::Reserves(facts) = &decoded.facts else { panic!("{text}: {:?}", decoded.facts) };
        let expected = [holder.address.as_str(), text, challenge.block().unwrap()];
        assert_eq!([&facts.address, &facts.challenge, &facts.block], expected);
        if holder.scheme == Scheme::Ed25519 {
            let signed = decoded.jobs.first().to_sign.message();
            assert!(signed.starts_with(b"\xffsolana offchain") && !solana::has_wire_format(signed));
        }
        let file = holder.prove(&challenge);
        assert_eq!(ProofFile::read(file.to_json().as_bytes()), Ok(file));
    }
    let error = |text: &str, block| Challenge::new(Chain::Evm(1), text, block).unwrap_err();
    for character in ['\n', '\0', '\u{1b}', '\u{7f}', '\u{202e}', '\u{ff}'] {
        assert_eq!(error(&format!("a{character}b"), None), BadChallenge::Character(character));
    }
    assert_eq!([error("", None), error(&"x".repeat(257), None)], [0, 257].map(BadChallenge::Length));
    assert_eq!([error("x ", None), error("x", Some("none"))], [BadChallenge::Space, BadChallenge::Block]);
}

#[test]
fn only_the_exact_statement_for_the_own_address_is_recognised() {
    let all = holders();
    for holder in &all {
        let challenge = Challenge::new(holder.chain, TEXT, None).unwrap();
        let statement = String::from_utf8(challenge.content(&holder.address)).unwrap();
        let is_recognised =
            |edition, text: &str| matches!(holder.decode(edition, text.as_bytes()).facts, Facts::Reserves(_));
        assert!(is_recognised(Edition::Three, &statement));
        assert!(holder.format() == Format::Bip137 || !is_recognised(Edition::Two, &statement));
        let others = if holder.format() == Format::Eip712 {
            let mut with_contract: Value = serde_json::from_str(&statement).unwrap();
            with_contract["domain"]["verifyingContract"] = json!(holder.address);
            with_contract["types"].as_object_mut().unwrap().remove("EIP712Domain");
            vec![
                with_contract.to_string(),
                statement.replace(&holder.address, "0x0000000000000000000000000000000000000001"),
                statement.replace("Tigertally proof of reserves", "USD Coin"),
                statement.replace("\"account\"", "\"spender\""),
            ]
        } else {
            vec![
                format!("{statement}\nPay 1 BTC"),
                format!("Pay 1 BTC. {statement}"),
                statement.replace(&holder.address, &all[0].address),
                statement.replace("Block: none", "Block: Pay 1 BTC"),
            ]
        };
        others.iter().for_each(|other| assert!(!is_recognised(Edition::Three, other), "{other}"));
    }
}

#[test]
fn bitcoin_proofs_verify_with_the_bip322_crate() {
    let all = holders();
    let fields = |holder: &Holder| {
        let file: Value = serde_json::from_str(&holder.prove(&holder.challenge(TEXT)).to_json()).unwrap();
        ["address", "message", "signature"].map(|name| file["proofs"][0][name].as_str().unwrap().to_owned())
    };
    let [address, message, signature] = fields(&all[1]);
    bip322::verify_legacy_encoded(&address, &message, &signature).unwrap();
    let [address, message, signature] = fields(&all[4]);
    let verified = bip322::verify_simple_encoded(&address, &message, &signature).unwrap();
    assert!(matches!(verified, bip322::Verification::Valid { .. }));
}

#[test]
fn changed_file_proves_nothing() {
    for holder in holders() {
        let file = holder.prove(&holder.challenge(TEXT));
        let text = file.to_json();
        let other = holder.prove(&holder.challenge("last year")).to_json();
        let [document, other]: [Value; 2] = [&text, &other].map(|text| serde_json::from_str(text).unwrap());
        let proof = &document["proofs"][0];
        let old = &other["proofs"][0];
        for (pointer, value) in [
            ("/challenge", json!("last year")),
            ("/block", Value::Null),
            ("/chain", json!("eip155:5")),
            ("/proofs", json!([])),
            ("/proofs", json!([proof, proof])),
            ("/proofs", json!([proof, old])),
            ("/proofs/0/message", old["message"].clone()),
            ("/proofs/0/signature", old["signature"].clone()),
            ("/proofs/0/signature", json!(BASE64_STANDARD.encode([0; 65]))),
        ] {
            let mut changed = document.clone();
            *changed.pointer_mut(pointer).unwrap() = value;
            assert!(ProofFile::read(changed.to_string().as_bytes()).is_err(), "{pointer}: {}", holder.address);
        }
        // A second spelling of an address would get past the check for duplicates.
        let respelt = holder.address.to_uppercase().replacen("0X", "0x", 1);
        assert!(holder.scheme == Scheme::Ed25519 || file.challenge().format(&respelt).is_none(), "{respelt}");
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(
            [windows.as_bytes(), &utf16].map(|bytes| ProofFile::read(bytes).unwrap()),
            [file.clone(), file.clone()]
        );
        let too_many = vec![serde_json::from_value(proof.clone()).unwrap(); ADDRESSES_MAX + 1];
        assert_eq!(ProofFile::new(file.challenge().clone(), too_many), Err(BadProofFile::Count(ADDRESSES_MAX + 1)));
    }
}
