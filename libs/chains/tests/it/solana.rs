//! Transactions of Solana, compiled by hand. `tests/e2e/wallets` has those of Solana's own library, and runs them.
//! The tests in this file decode under edition 2.

mod control;
mod editions;
mod opaque;
mod payments;
mod sponsoring;
mod version_one;

use tally_chains::solana::{BadSolana, address, expires, parse_address, token_account};
use tally_chains::{ChainError, Decoded, ProducedSignature, Wallet, assemble};
use tally_domain::dsse::SigningKey;
use tally_domain::facts::{AssetRef, Expiry, Facts, OpaqueFacts, Payee, SpendFacts, SpendTerms};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, Digest, Edition, Network, Reason, Scheme, WalletFormat, WalletKind};

type Key = [u8; 32];
type Instruction = (Key, Vec<Key>, Vec<u8>);

const SYSTEM: Key = [0; 32];
const MINT: Key = [5; 32];
const VENDOR: &str = "FVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z";
const TOKEN: &str = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";
const TOKEN_2022: &str = "TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb";
const RENT: u64 = 2_039_280;
const TOKEN_ACCOUNT_BYTES: u64 = 293;
const STAKE: &str = "Stake11111111111111111111111111111111111111";

fn key(text: &str) -> Key {
    parse_address(text).unwrap()
}

fn public(seed: u8) -> Key {
    let text = SigningKey::ed25519(&[seed; 32]).verifying_key().to_string();
    hex::decode(text.strip_prefix("ed25519:").unwrap()).unwrap().try_into().unwrap()
}

fn wallet() -> Wallet {
    Wallet {
        scheme: Scheme::Ed25519,
        public_key: public(1).into(),
        chain_code: Some(Digest([2; 32])),
        account: path("m"),
    }
}

fn path(text: &str) -> DerivationPath {
    DerivationPath::parse(text).unwrap()
}

fn own(at: &str) -> Key {
    wallet().key_at(&path(at)).unwrap().try_into().unwrap()
}

/// A legacy message.
fn message(signers: &[Key], instructions: &[Instruction]) -> Vec<u8> {
    let mut accounts = signers.to_vec();
    let mut index = |key: &Key| match accounts.iter().position(|other| other == key) {
        Some(at) => at as u8,
        None => (accounts.push(*key), accounts.len() as u8 - 1).1,
    };
    let mut compiled = vec![instructions.len() as u8];
    for (program, named, data) in instructions {
        compiled.extend([index(program), named.len() as u8]);
        compiled.extend(named.iter().map(&mut index));
        match data.len() {
            length @ ..0x80 => compiled.push(length as u8),
            length => compiled.extend([length as u8 | 0x80, (length >> 7) as u8]),
        }
        compiled.extend(data);
    }
    [&[signers.len() as u8, 0, 0, accounts.len() as u8], accounts.as_flattened(), &[9; 32], &compiled].concat()
}

fn system(kind: u32, accounts: &[Key], data: &[u8]) -> Instruction {
    (SYSTEM, accounts.into(), [&kind.to_le_bytes(), data].concat())
}

fn sol(from: Key, to: Key, lamports: u64) -> Instruction {
    system(2, &[from, to], &lamports.to_le_bytes())
}

fn tokens_of(owner: Key) -> Key {
    token_account(&owner, &MINT).unwrap()
}

fn tokens(from: Key, destination: Key) -> Instruction {
    (key(TOKEN), vec![tokens_of(from), MINT, destination, from], [&[12][..], &250_u64.to_le_bytes(), &[6]].concat())
}

fn create(account: Key, owner: Key) -> Instruction {
    let program = key("ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
    (program, vec![own("m"), account, owner, MINT, SYSTEM, key(TOKEN)], vec![1])
}

fn close(account: Key, to: Key, by: Key) -> Instruction {
    (key(TOKEN), vec![account, to, by], vec![9])
}

fn advance(authority: Key) -> Instruction {
    system(4, &[[8; 32], [3; 32], authority], &[])
}

fn budget(kind: u8, value: &[u8]) -> Instruction {
    (key("ComputeBudget111111111111111111111111111111"), vec![], [&[kind], value].concat())
}

fn decode(content: &SolanaTransaction) -> Result<Decoded, ChainError> {
    wallet().decode(Edition::Two, WalletKind::SolanaTransaction, Network::Solana.chain(), &content.to_bytes())
}

fn plain(instructions: &[Instruction]) -> SolanaTransaction {
    SolanaTransaction { transaction: message(&[own("m")], instructions), ..SolanaTransaction::default() }
}

#[track_caller]
fn facts(content: &SolanaTransaction) -> SpendFacts {
    match decode(content).unwrap().facts {
        Facts::Spend(facts) => facts,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn opaque(content: &SolanaTransaction) -> String {
    match decode(content).unwrap().facts {
        Facts::Opaque(opaque) => opaque.description,
        other => panic!("{other:?}"),
    }
}

/// Each payout as its method, amount and payee.
fn paid(content: &SolanaTransaction) -> Vec<(&'static str, u128, String, Payee)> {
    facts(content).payouts.into_iter().map(|one| (one.method, one.amount, one.to, one.payee)).collect()
}

/// A request, under edition 3 unless it names another. Its first signer pays the fee.
struct Request {
    edition: Edition,
    content: SolanaTransaction,
    receiving_paths: Vec<DerivationPath>,
}

impl Request {
    fn new(instructions: &[Instruction]) -> Self {
        Self::signed_by(&["m"], &[], instructions)
    }

    fn signed_by(signing_paths: &[&str], third_parties: &[Key], instructions: &[Instruction]) -> Self {
        let signers: Vec<_> = signing_paths.iter().map(|at| own(at)).chain(third_parties.iter().copied()).collect();
        let content = SolanaTransaction {
            transaction: message(&signers, instructions),
            signers: signing_paths.iter().map(|at| path(at)).collect(),
            ..SolanaTransaction::default()
        };
        Self { edition: Edition::Three, content, receiving_paths: Vec::new() }
    }

    fn under(self, edition: Edition) -> Self {
        Self { edition, ..self }
    }

    fn paying(mut self, receiving_path: &str) -> Self {
        self.receiving_paths.push(path(receiving_path));
        self
    }

    fn with_payee(mut self, payee: Key) -> Self {
        self.content.payees.push(address(&payee));
        self
    }

    fn decode(&self) -> Result<Decoded, ChainError> {
        let format = WalletFormat::SolanaTransaction;
        let content = self.content.to_bytes();
        wallet().decode_with_receivers(self.edition, format, Network::Solana.chain(), &content, &self.receiving_paths)
    }

    #[track_caller]
    fn facts(&self) -> SpendFacts {
        match self.decode().unwrap().facts {
            Facts::Spend(facts) => facts,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn opaque(&self) -> OpaqueFacts {
        match self.decode().unwrap().facts {
            Facts::Opaque(facts) => facts,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_transfer_has_its_payee_memo_and_priority_fee_in_both_versions() {
    let memo = (key("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr"), vec![], b"invoice 7".to_vec());
    let limit = budget(2, &10_000_u32.to_le_bytes());
    let price = budget(3, &1_234_567_u64.to_le_bytes());
    let legacy = plain(&[limit, price.clone(), sol(own("m"), key(VENDOR), 1), memo]);
    let read = facts(&legacy);
    assert_eq!(paid(&legacy), [("transfer", 1, VENDOR.into(), Payee::Wallet)]);
    assert_eq!(
        (read.fee, read.fee_rate, &read.memos[..], read.expiry()),
        (17_346, 1_234_567, &["invoice 7".into()][..], Expiry::Blockhash)
    );
    let with = |bytes: &[&[u8]]| SolanaTransaction { transaction: bytes.concat(), ..legacy.clone() };
    assert_eq!(facts(&with(&[&[0x80], &legacy.transaction, &[0]])), read);
    assert_eq!(facts(&with(&[&[1], &[0; 64], &legacy.transaction])), read);
    assert!(opaque(&with(&[&[0x80], &legacy.transaction, &[1], &[7; 32], &[1, 0, 0]])).contains("look-up table"));
    assert!(opaque(&plain(&[price.clone(), price])).contains("twice"));
    assert!(expires(&legacy.to_bytes()));
    for cut in 0..legacy.transaction.len() {
        assert_eq!(
            decode(&with(&[&legacy.transaction[..cut], &[]])).unwrap_err().reason(),
            if cut == 0 { Reason::Malformed } else { Reason::TxUnparseable }
        );
    }
    assert_eq!(decode(&with(&[&legacy.transaction, &[0]])), Err(BadSolana::Unreadable.into()));
    let of_v1 = [&[0x81, 1, 0, 0][..], &[0; 4], &[9; 32], &[0, 1], &own("m")].concat();
    assert_eq!(decode(&with(&[&of_v1, &[0; 64]])), Err(BadSolana::VersionOne.into()));
}

#[test]
fn the_owner_of_a_token_account_is_proven_by_derivation() {
    let me = own("m");
    let vendor = key(VENDOR);
    let thief = public(9);
    let to_vendor = tokens(me, tokens_of(vendor));
    let to_thief = tokens(me, tokens_of(thief));
    let created = plain(&[create(tokens_of(vendor), vendor), to_vendor.clone()]);
    let named = |instruction: &Instruction| SolanaTransaction {
        payees: vec![VENDOR.into()],
        ..plain(std::slice::from_ref(instruction))
    };
    for content in [&created, &named(&to_vendor)] {
        assert_eq!(paid(content), [("transfer", 250, VENDOR.into(), Payee::Wallet)]);
        assert_eq!(facts(content).payouts[0].asset, AssetRef::Contract(address(&MINT)));
    }
    assert_eq!((facts(&created).fee, facts(&named(&to_vendor)).fee), (5_000 + RENT, 5_000));
    assert_eq!(
        paid(&plain(std::slice::from_ref(&to_vendor))),
        [("transfer", 250, address(&tokens_of(vendor)), Payee::TokenAccount)]
    );
    for forged in [named(&to_thief), plain(&[create(tokens_of(thief), vendor), to_thief.clone()])] {
        assert_eq!(decode(&forged), Err(BadSolana::PayeeMismatch { payee: VENDOR.into() }.into()));
    }
    // An account that nothing is paid to is a gift of its rent.
    let gift = plain(&[create(tokens_of(vendor), vendor), to_thief]);
    assert_eq!(paid(&gift)[0], ("create-account", RENT.into(), VENDOR.into(), Payee::Wallet));
    let mistaken = tokens_of(vendor);
    let below = tokens_of(tokens_of(vendor));
    assert_eq!(paid(&plain(&[create(below, mistaken), tokens(me, below)]))[0].3, Payee::ProgramAddress);

    let unchecked =
        named(&(key(TOKEN), vec![tokens_of(me), tokens_of(vendor), me], [&[3][..], &250_u64.to_le_bytes()].concat()));
    assert!(opaque(&unchecked).contains("names no mint"));
    assert!(opaque(&SolanaTransaction { mints: vec![VENDOR.into()], ..unchecked.clone() }).contains("names no mint"));
    assert_eq!(paid(&SolanaTransaction { mints: vec![address(&MINT)], ..unchecked }), paid(&created));
}

#[test]
fn one_unknown_instruction_makes_the_transaction_opaque() {
    let me = own("m");
    let other = public(9);
    let of_token = |data: &[u8]| (key(TOKEN), vec![tokens_of(me), other, me], data.to_vec());
    let owned_by = |owner: Key| [&[1; 16][..], &owner].concat();
    for (instruction, why) in [
        (([7; 32], vec![me], vec![]), "may do anything"),
        (system(1, &[me], &other), "instruction 1 of the System"),
        (system(7, &[other, me], &other), "instruction 7 of the System"),
        (system(0, &[me, other], &owned_by(other)), "instruction 0 of the System"),
        (system(2, &[me, other], &[1; 9]), "instruction 2 of the System"),
        (system(4, &[other, [3; 32], me], &[]), "not in its first"),
        (system(6, &[[8; 32]], &other), "to the authority"),
        (sol(other, me, 1), "none of the paths"),
        (of_token(&[4, 1, 0, 0, 0, 0, 0, 0, 0]), "instruction 4 of the Token"),
        (of_token(&[6, 2, 0]), "instruction 6 of the Token"),
        (of_token(&[9]), "instruction 9 of the Token"),
        ((key(TOKEN_2022), tokens(me, other).1, tokens(me, other).2), "Token-2022"),
    ] {
        let why_opaque = opaque(&plain(&[sol(me, key(VENDOR), 1), instruction]));
        assert!(why_opaque.contains(why), "{why_opaque}");
    }
}

#[test]
fn a_deposit_is_swept_to_the_address_that_pays_the_fee() {
    let sweep = |to: &str| SolanaTransaction {
        transaction: message(&[own(to), own("m/0/7")], &[tokens(own("m/0/7"), tokens_of(own(to)))]),
        signers: vec![path("m/0/7"), path(to)],
        ..SolanaTransaction::default()
    };
    let read = facts(&sweep("m"));
    assert_eq!(
        (read.payouts.len(), read.retained[0].amount, read.fee, read.method_without_payee()),
        (0, 250, 10_000, "consolidate")
    );
    assert_eq!(
        decode(&sweep("m")).unwrap().jobs.iter().map(|job| job.path.to_string()).collect::<Vec<_>>(),
        ["m", "m/0/7"]
    );
    assert_eq!(paid(&sweep("m/9/1900000000"))[0].2, address(&own("m/9/1900000000")), "nobody looks there");

    let sponsored =
        facts(&SolanaTransaction { signers: vec![path("m/0/7")], payees: vec![address(&own("m"))], ..sweep("m") });
    assert!(matches!(sponsored.terms, SpendTerms::Solana { fee_payer: Some(_), .. }) && sponsored.fee == 0);
    let refused = decode(&SolanaTransaction { signers: vec![path("m/0/8")], ..sweep("m") });
    assert_eq!(refused.unwrap_err().reason(), Reason::TxNotOurs);
}

#[test]
fn a_nonce_is_made_used_and_cancelled() {
    let me = own("m");
    let nonce = [8; 32];
    let funded =
        [&me[..], &1_u64.to_le_bytes(), b"0", &1_447_680_u64.to_le_bytes(), &80_u64.to_le_bytes(), &SYSTEM].concat();
    let made = plain(&[system(3, &[me, nonce], &funded), system(6, &[nonce], &me)]);
    assert_eq!(paid(&made), [("create-nonce-account", 1_447_680, address(&nonce), Payee::Wallet)]);
    let durable = plain(&[advance(me), sol(me, key(VENDOR), 1)]);
    assert!(
        facts(&durable).expiry() == Expiry::Never
            && !expires(&durable.to_bytes())
            && facts(&durable).nonce().unwrap().authority.is_none()
    );
    assert_eq!(facts(&plain(&[advance(me)])).method_without_payee(), "cancel-nonce");
    assert_eq!(facts(&plain(&[advance(key(VENDOR))])).nonce().unwrap().authority.as_deref(), Some(VENDOR));
}

#[test]
fn signatures_of_other_signers_are_verified_and_preserved() {
    let bytes = message(&[public(9), own("m")], &[sol(own("m"), key(VENDOR), 1)]);
    let [ours, theirs] = [1, 9].map(|seed| SigningKey::ed25519(&[seed; 32]).sign(&bytes));
    let with = |first: &[u8]| SolanaTransaction {
        transaction: [&[2], first, &[0; 64], &bytes].concat(),
        ..Default::default()
    };
    let made = ProducedSignature { public_key: &own("m"), signed_bytes: &bytes, signature: &ours };
    let signed = |first: &[u8]| assemble(WalletKind::SolanaTransaction, &with(first).to_bytes(), &[made]).unwrap();
    assert_eq!(
        (signed(&[0; 64]).payload, signed(&[0; 64]).transaction),
        ([&[2][..], &[0; 64], &ours, &bytes].concat(), vec![])
    );
    assert_eq!(
        (signed(&theirs).transaction, signed(&theirs).transaction_id),
        ([&[2][..], &theirs, &ours, &bytes].concat(), address(&theirs))
    );
    assert!(matches!(decode(&with(&ours)), Err(ChainError::Solana(BadSolana::InvalidSignature { .. }))));
}

#[test]
fn framed_message_cannot_be_read_as_a_transaction() {
    let read = |text: &[u8]| wallet().decode(Edition::Two, WalletKind::SolanaMessage, Network::Solana.chain(), text);
    for (text, format) in [("hello".into(), 0), ("gr\u{fc}n".into(), 1), ("a".repeat(1_147), 0), ("a".repeat(1_148), 2)]
    {
        let text: String = text;
        let expected = [
            &b"\xffsolana offchain"[..],
            &[0; 33],
            &[format, 1],
            &own("m"),
            &(text.len() as u16).to_le_bytes(),
            text.as_bytes(),
        ];
        assert_eq!(read(text.as_bytes()).unwrap().jobs.first().to_sign.message(), expected.concat());
    }
    assert_eq!(read(&[0xff]), Err(BadSolana::NotText.into()));
    assert_eq!(read(b""), Err(ChainError::Empty));
}
