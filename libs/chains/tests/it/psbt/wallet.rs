//! A wallet that has its private keys: it builds PSBTs, and signs what the decoder asks for.

use bitcoin::bip32::{ChildNumber, KeySource, Xpriv, Xpub};
use bitcoin::consensus::serialize;
use bitcoin::hashes::Hash as _;
use bitcoin::key::{Secp256k1, TapTweak as _};
use bitcoin::psbt::{Input, Output};
use bitcoin::script::Builder;
use bitcoin::secp256k1::{Message, PublicKey};
use bitcoin::{
    Address, Amount, CompressedPublicKey, NetworkKind, OutPoint, Psbt, ScriptBuf, Sequence, TapNodeHash, Transaction,
    TxIn, TxOut, VarInt, absolute, opcodes, transaction,
};
use tally_chains::bitcoin::{AddressType, PsbtFault};
use tally_chains::{Assembled, ChainError, Decoded, Job, ProducedSignature, Wallet, assemble};
use tally_domain::facts::{Facts, SpendFacts};
use tally_domain::{DerivationPath, Digest, Edition, Network, Scheme, WalletKind};

pub const VENDOR: &str = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
pub const COIN: u64 = 1_000_000;
pub const PAID: u64 = 300_000;
pub const FEE: u64 = 4_000;

#[derive(Clone)]
pub struct Owner {
    pub root: Xpriv,
    pub scheme: Scheme,
    pub has_children: bool,
    pub account: Vec<u32>,
    /// The path that the wallet writes before the branch and index, if it differs from the account.
    pub origin: Option<Vec<u32>>,
    pub edition: Edition,
    pub receiving_paths: Vec<DerivationPath>,
}

pub fn vendor() -> ScriptBuf {
    VENDOR.parse::<Address<_>>().unwrap().assume_checked().script_pubkey()
}

pub fn pay(satoshis: u64, script_pubkey: ScriptBuf) -> TxOut {
    TxOut { value: Amount::from_sat(satoshis), script_pubkey }
}

fn numbers(steps: &[u32]) -> Vec<ChildNumber> {
    steps.iter().copied().map(ChildNumber::from).collect()
}

fn transaction(input: Vec<TxIn>, output: Vec<TxOut>) -> Transaction {
    Transaction { version: transaction::Version::TWO, lock_time: absolute::LockTime::ZERO, input, output }
}

/// Spends a coin of each script, pays the vendor, and sends the rest to `change`.
pub fn spending(coins: Vec<(ScriptBuf, Input)>, change: (ScriptBuf, Output)) -> Psbt {
    let rest = coins.len() as u64 * COIN - PAID - FEE;
    let spend = |((script, input), index): ((ScriptBuf, Input), u32)| {
        let before = TxIn { sequence: Sequence(index), ..TxIn::default() };
        let previous = transaction(vec![before], vec![pay(777, vendor()), pay(COIN, script.clone())]);
        let spends = TxIn { previous_output: OutPoint::new(previous.compute_txid(), 1), ..TxIn::default() };
        (spends, Input { non_witness_utxo: Some(previous), witness_utxo: Some(pay(COIN, script)), ..input })
    };
    let (spends, inputs) = coins.into_iter().zip(0..).map(spend).unzip();
    let unsigned = Psbt::from_unsigned_tx(transaction(spends, vec![pay(PAID, vendor()), pay(rest, change.0)])).unwrap();
    Psbt { inputs, outputs: vec![Output::default(), change.1], ..unsigned }
}

pub fn add_output(psbt: &mut Psbt, satoshis: u64, script: ScriptBuf) {
    psbt.unsigned_tx.output.push(pay(satoshis, script));
    psbt.outputs.push(Output::default());
}

/// Asserts that a text contains each of the parts.
#[track_caller]
pub fn assert_says(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

impl Owner {
    pub fn seeded(seed: u8) -> Self {
        let root = Xpriv::new_master(NetworkKind::Main, &[seed; 32]).unwrap();
        let (account, origin, receiving_paths) = Default::default();
        let scheme = Scheme::EcdsaSecp256k1;
        let edition = Edition::Two;
        Self { root, scheme, has_children: true, account, origin, edition, receiving_paths }
    }

    /// The same wallet under edition 3.
    pub fn newer(&self) -> Self {
        Self { edition: Edition::Three, ..self.clone() }
    }

    /// The same wallet under edition 3, with a request that names receiving paths.
    pub fn paying(&self, paths: &[&str]) -> Self {
        let receiving_paths = paths.iter().map(|path| DerivationPath::parse(path).unwrap()).collect();
        Self { receiving_paths, ..self.newer() }
    }

    pub fn of(kind: AddressType) -> Self {
        let scheme = if kind == AddressType::P2tr { Scheme::Taproot } else { Scheme::EcdsaSecp256k1 };
        Self { scheme, ..Self::seeded(1) }
    }

    pub fn xpub(&self) -> Xpub {
        Xpub::from_priv(&Secp256k1::new(), &self.root)
    }

    pub fn wallet(&self) -> Wallet {
        Wallet {
            scheme: self.scheme,
            public_key: self.xpub().public_key.serialize().into(),
            chain_code: self.has_children.then(|| Digest(self.root.chain_code.to_bytes())),
            account: DerivationPath::new(self.account.clone()).unwrap(),
        }
    }

    /// The key at these steps below the account.
    pub fn key(&self, steps: &[u32]) -> PublicKey {
        let path = if self.has_children { [&self.account, steps].concat() } else { Vec::new() };
        self.xpub().derive_pub(&Secp256k1::new(), &numbers(&path)).unwrap().public_key
    }

    pub fn source(&self, steps: &[u32]) -> KeySource {
        (self.xpub().fingerprint(), numbers(&[self.origin.as_ref().unwrap_or(&self.account), steps].concat()).into())
    }

    /// An address, and what a PSBT says of it as an output.
    pub fn address(&self, kind: AddressType, steps: &[u32]) -> (ScriptBuf, Output) {
        let key = self.key(steps);
        let mut output = Output::default();
        let segwit = ScriptBuf::new_p2wpkh(&CompressedPublicKey(key).wpubkey_hash());
        if kind == AddressType::P2tr {
            output.tap_key_origins.insert(key.into(), (Vec::new(), self.source(steps)));
        } else {
            output.bip32_derivation.insert(key, self.source(steps));
        }
        let script = match kind {
            AddressType::P2wpkh => segwit,
            AddressType::P2shP2wpkh => output.redeem_script.insert(segwit).to_p2sh(),
            AddressType::P2pkh => ScriptBuf::new_p2pkh(&CompressedPublicKey(key).pubkey_hash()),
            AddressType::P2tr => ScriptBuf::new_p2tr(&Secp256k1::new(), key.into(), None),
        };
        (script, output)
    }

    /// Spends a coin of each type at `0/i`, with change of the first type at `1/3`.
    pub fn payment(&self, kinds: &[AddressType]) -> Psbt {
        let coins = kinds.iter().zip(0..).map(|(kind, index)| coin(self.address(*kind, &[0, index])));
        spending(coins.collect(), self.address(kinds[0], &[1, 3]))
    }

    pub fn decode(&self, psbt: &[u8]) -> Result<Decoded, ChainError> {
        self.decode_as(WalletKind::Psbt, psbt)
    }

    fn decode_as(&self, kind: WalletKind, content: &[u8]) -> Result<Decoded, ChainError> {
        let chain = Network::Bitcoin.chain();
        self.wallet().decode_with_receivers(self.edition, kind.into(), chain, content, &self.receiving_paths)
    }

    /// The reason and the message of a refusal.
    pub fn refusal(&self, psbt: &Psbt) -> String {
        let error = self.decode(&psbt.serialize()).unwrap_err();
        format!("{} {error}", error.reason().as_str())
    }

    pub fn facts(&self, psbt: &Psbt) -> SpendFacts {
        match self.decode(&psbt.serialize()).unwrap().facts {
            Facts::Spend(facts) => facts,
            other => panic!("{other:?}"),
        }
    }

    pub fn fault(&self, psbt: &[u8]) -> PsbtFault {
        match self.decode(psbt) {
            Err(ChainError::Psbt(bad)) => bad.fault,
            other => panic!("{other:?}"),
        }
    }

    pub fn sign(&self, psbt: &[u8]) -> Assembled {
        self.sign_as(WalletKind::Psbt, psbt)
    }

    pub fn sign_as(&self, kind: WalletKind, content: &[u8]) -> Assembled {
        let wallet = self.wallet();
        let jobs = self.decode_as(kind, content).unwrap().jobs;
        let signed: Vec<_> = jobs.within(&wallet.account).unwrap().iter().map(|job| self.signature(job)).collect();
        let produced = signed.iter().map(|[public_key, signed_bytes, signature]| ProducedSignature {
            public_key,
            signed_bytes,
            signature,
        });
        assemble(kind, content, &produced.collect::<Vec<_>>()).unwrap()
    }

    fn signature(&self, job: &Job) -> [Vec<u8>; 3] {
        let secp = Secp256k1::new();
        let pair = self.root.derive_priv(&secp, &numbers(job.path.steps())).unwrap().to_keypair(&secp);
        let digest = Message::from_digest_slice(job.to_sign.message()).unwrap();
        if self.scheme == Scheme::Taproot {
            let scripts = job.to_sign.merkle_root().map(|root| TapNodeHash::from_byte_array(root.0));
            let pair = pair.tap_tweak(&secp, scripts).to_keypair();
            let signature = secp.sign_schnorr_no_aux_rand(&digest, &pair).serialize();
            return [pair.x_only_public_key().0.serialize().into(), job.to_sign.to_bytes(), signature.into()];
        }
        let signature = secp.sign_ecdsa(&digest, &pair.secret_key()).serialize_compact();
        [pair.public_key().serialize().into(), job.to_sign.to_bytes(), signature.into()]
    }
}

/// An address as a coin.
pub fn coin((script, output): (ScriptBuf, Output)) -> (ScriptBuf, Input) {
    let Output { redeem_script, witness_script, bip32_derivation, tap_key_origins, .. } = output;
    (script, Input { redeem_script, witness_script, bip32_derivation, tap_key_origins, ..Input::default() })
}

#[derive(Clone, Copy)]
pub enum Wrap {
    P2wsh,
    P2shP2wsh,
    P2sh,
}

/// An address of `needed` of these keys, in this order.
pub fn multisig(keys: &[(PublicKey, KeySource)], needed: i64, wrap: Wrap) -> (ScriptBuf, Output) {
    let script =
        keys.iter().fold(Builder::new().push_int(needed), |script, (key, _)| script.push_slice(key.serialize()));
    let script = script.push_int(keys.len() as i64).push_opcode(opcodes::all::OP_CHECKMULTISIG).into_script();
    let (redeem_script, witness_script) = match wrap {
        Wrap::P2wsh => (None, Some(script.clone())),
        Wrap::P2shP2wsh => (Some(script.to_p2wsh()), Some(script.clone())),
        Wrap::P2sh => (Some(script.clone()), None),
    };
    let locked = redeem_script.as_ref().map_or(script.to_p2wsh(), |redeem| redeem.to_p2sh());
    (
        locked,
        Output { redeem_script, witness_script, bip32_derivation: keys.iter().cloned().collect(), ..Output::default() },
    )
}

/// The cosigners' keys at these steps, sorted (BIP-67).
pub fn sorted(signers: &[Owner], steps: &[u32]) -> Vec<(PublicKey, KeySource)> {
    let mut keys: Vec<_> = signers.iter().map(|signer| (signer.key(steps), signer.source(steps))).collect();
    keys.sort_by_key(|(key, _)| key.serialize());
    keys
}

/// Spends two coins of a wallet in which two of the signers must sign.
pub fn multisig_payment(signers: &[Owner], wrap: Wrap) -> Psbt {
    let at = |steps: [u32; 2]| multisig(&sorted(signers, &steps), 2, wrap);
    let xpub = signers.iter().map(|signer| (signer.xpub(), signer.source(&[]))).collect();
    Psbt { xpub, ..spending(vec![coin(at([0, 0])), coin(at([0, 1]))], at([1, 3])) }
}

/// Whether Bitcoin Core's interpreter takes every input.
pub fn is_valid(psbt: &Psbt, transaction: &[u8]) -> bool {
    are_inputs_valid(psbt, transaction, 0..psbt.inputs.len())
}

/// Whether Bitcoin Core's interpreter takes the inputs with these indices.
pub fn are_inputs_valid(psbt: &Psbt, transaction: &[u8], indices: impl IntoIterator<Item = usize>) -> bool {
    let spent: Vec<_> = psbt.inputs.iter().map(|input| input.witness_utxo.clone().unwrap()).collect();
    let utxo = |TxOut { value, script_pubkey }: &TxOut| bitcoinconsensus::Utxo {
        script_pubkey: script_pubkey.as_bytes().as_ptr(),
        script_pubkey_len: script_pubkey.len() as u32,
        value: value.to_sat() as i64,
    };
    let utxos = spent.iter().map(utxo).collect::<Vec<_>>();
    let rules = bitcoinconsensus::VERIFY_ALL_PRE_TAPROOT | bitcoinconsensus::VERIFY_TAPROOT;
    indices.into_iter().all(|index| {
        let TxOut { value, script_pubkey } = &spent[index];
        bitcoinconsensus::verify_with_flags(
            script_pubkey.as_bytes(),
            value.to_sat(),
            transaction,
            Some(&utxos),
            index,
            rules,
        )
        .is_ok()
    })
}

pub fn assert_valid(psbt: &Psbt, transaction: &[u8]) {
    assert!(is_valid(psbt, transaction), "{}", hex::encode(transaction));
}

pub type Record = (Vec<u8>, Vec<u8>);

/// The maps of a well-formed PSBT.
pub fn maps(psbt: &[u8]) -> Vec<Vec<Record>> {
    let mut rest = &psbt[5..];
    let mut maps = vec![Vec::new()];
    while !rest.is_empty() {
        let mut part = || <Vec<u8> as bitcoin::consensus::Decodable>::consensus_decode(&mut rest).unwrap();
        match part() {
            end if end.is_empty() => maps.push(Vec::new()),
            key => maps.last_mut().unwrap().push((key, part())),
        }
    }
    maps.pop();
    maps
}

pub fn encode_maps(maps: &[Vec<Record>]) -> Vec<u8> {
    let map = |map: &Vec<Record>| {
        map.iter().flat_map(|(key, value)| [serialize(key), serialize(value)].concat()).chain([0]).collect::<Vec<_>>()
    };
    b"psbt\xff".iter().copied().chain(maps.iter().flat_map(map)).collect()
}

/// The same PSBT in version 2, with signatures last in their maps, where a signer adds them.
pub fn version_two(psbt: &Psbt, modifiable: u8) -> Vec<u8> {
    let mut maps = maps(&psbt.serialize());
    let tx = &psbt.unsigned_tx;
    let count = |n: usize| serialize(&VarInt::from(n));
    let mut fields = vec![vec![
        (2, serialize(&tx.version)),
        (3, serialize(&tx.lock_time)),
        (4, count(tx.input.len())),
        (5, count(tx.output.len())),
        (6, vec![modifiable]),
        (0xfb, serialize(&2_u32)),
    ]];
    fields.extend(tx.input.iter().map(|TxIn { previous_output, sequence, .. }| {
        vec![
            (0x0e, serialize(&previous_output.txid)),
            (0x0f, serialize(&previous_output.vout)),
            (0x10, serialize(sequence)),
        ]
    }));
    fields.extend(
        tx.output.iter().map(|output| vec![(3, serialize(&output.value)), (4, output.script_pubkey.to_bytes())]),
    );
    maps[0].remove(0);
    for (at, (map, fields)) in maps.iter_mut().zip(fields).enumerate() {
        map.extend(fields.into_iter().map(|(kind, value)| (vec![kind], value)));
        map.sort_by_key(|(key, _)| (1..=tx.input.len()).contains(&at) && matches!(key[0], 0x02 | 0x13));
    }
    encode_maps(&maps)
}
