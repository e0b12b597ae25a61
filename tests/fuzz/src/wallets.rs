//! Fuzzes Solana transactions. For accepted input, only the decoded content may be signed.

use crate::target::Verdict;
use tally_chains::{ChainError, Decoded, Wallet, assemble, decode, solana};
use tally_domain::facts::{Expiry, Facts, SpendFacts, TRANSFER};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, Digest, Edition, Network, PayloadKind, Scheme, WalletFormat};

/// The generator of Ed25519.
const ED25519_KEY: &str = "5866666666666666666666666666666666666666666666666666666666666666";

fn wallet() -> Wallet {
    let scheme = Scheme::Ed25519;
    let public_key = hex::decode(ED25519_KEY).unwrap();
    Wallet { scheme, public_key, chain_code: Some(Digest([1; 32])), account: DerivationPath::default() }
}

fn deposit_path() -> DerivationPath {
    DerivationPath::parse("m/0/7").unwrap()
}

/// Reads a transaction of Solana, or its message, under editions 2 and 3, or 5 for version 1. One of odd length names a receiving path.
pub fn transaction(bytes: &[u8]) -> Verdict {
    let content = SolanaTransaction { transaction: bytes.into(), ..SolanaTransaction::default() }.to_bytes();
    let wallet = wallet();
    let format = WalletFormat::SolanaTransaction;
    let read =
        |edition, paths: &[_]| wallet.decode_with_receivers(edition, format, Network::Solana.chain(), &content, paths);
    let receiving_paths: Vec<_> = (bytes.len() % 2 == 1).then(deposit_path).into_iter().collect();
    let is_version_one = bytes.first() == Some(&0x81);
    let decoded = match read(if is_version_one { Edition::Five } else { Edition::Three }, &receiving_paths) {
        Ok(decoded) => decoded,
        refused => return Verdict::refused(&refused),
    };
    let message = decoded.jobs.first().to_sign.message();
    let has_message = |whole: &[u8]| if is_version_one { whole.starts_with(message) } else { whole.ends_with(message) };
    assert!(has_message(bytes) && has_message(&assemble(format, &content, &[]).unwrap().payload));
    assert_eq!(decode(PayloadKind::Message, Scheme::Ed25519, "", message), Err(ChainError::SolanaTransaction));
    let facts = match decoded.facts {
        Facts::Spend(facts) => facts,
        Facts::Opaque(opaque) => {
            assert_eq!(opaque.expiry == Expiry::Blockhash, solana::expires(&content));
            // The approval text would replace a semicolon.
            assert!(opaque.description.is_ascii() && !opaque.description.contains(';'));
            return Verdict::Accepted(format!("opaque {}", opaque.instructions.len().min(3)));
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(facts.expiry() == Expiry::Blockhash, solana::expires(&content));
    check_paths(&wallet, &facts, &receiving_paths);
    if let Ok(Decoded { facts: Facts::Spend(older), jobs, .. }) = read(Edition::Two, &[]) {
        assert_eq!((transferred(&older), jobs), (transferred(&facts), decoded.jobs));
    }
    let kinds: Vec<_> = facts.payouts.iter().map(|one| (one.method, one.payee)).take(3).collect();
    Verdict::Accepted(format!("{} {kinds:?}", facts.sponsored().len()))
}

/// Only the signer pays, and a payment has a path only if it goes to the address that the path derives.
fn check_paths(wallet: &Wallet, facts: &SpendFacts, receiving_paths: &[DerivationPath]) {
    for payment in facts.payouts.iter().chain(&facts.retained) {
        assert_eq!(payment.paths.from.as_ref(), Some(&wallet.account));
        if let Some(path) = &payment.paths.to {
            assert!(path.is_root() || receiving_paths.contains(path));
            assert_eq!(payment.to, solana::address(&wallet.key_at(path).unwrap()));
        }
    }
    assert!(facts.retained.iter().all(|one| one.paths.to.as_ref() == Some(&wallet.account)));
}

/// The total of all transfers, which no edition may change.
fn transferred(facts: &SpendFacts) -> u128 {
    facts.payouts.iter().chain(&facts.retained).filter(|one| one.method == TRANSFER).map(|one| one.amount).sum()
}

/// Messages with the instructions of each edition, and with staking. Each is also a whole transaction, and has version 0.
pub fn transactions() -> Vec<Vec<u8>> {
    let own = |path: DerivationPath| <[u8; 32]>::try_from(wallet().key_at(&path).unwrap()).unwrap();
    let payer = own(DerivationPath::default());
    let payee = own(deposit_path());
    let mint = [4; 32];
    let customer = [3; 32];
    let known = [
        "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA",
        "ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL",
        "ComputeBudget111111111111111111111111111111",
        "MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr",
        "TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb",
        "Stake11111111111111111111111111111111111111",
        "So11111111111111111111111111111111111111112",
    ]
    .map(|address| solana::parse_address(address).unwrap());
    let [source, destination, wrapped] = [(payer, mint), (payee, mint), (payee, known[6])]
        .map(|(owner, mint)| solana::token_account(&owner, &mint).unwrap());
    let accounts = [&[payer, payee, mint, source, destination, [0; 32]][..], &known, &[wrapped, customer]].concat();
    let advance_nonce: &[u8] = &[5, 3, 1, 2, 0, 4, 4, 0, 0, 0];
    let of_edition_two: &[&[u8]] = &[
        advance_nonce,
        &[8, 0, 5, 2, 0, 1, 0, 0],
        &[8, 0, 9, 3, 1, 0, 0, 0, 0, 0, 0, 0],
        &[5, 2, 0, 1, 12, 2, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
        &[7, 6, 0, 4, 1, 2, 5, 6, 1, 1],
        &[6, 4, 3, 2, 4, 0, 10, 12, 7, 0, 0, 0, 0, 0, 0, 0, 6],
        &[6, 3, 3, 4, 0, 9, 3, 7, 0, 0, 0, 0, 0, 0, 0],
        &[9, 0, 2, b'h', b'i'],
    ];
    let of_edition_three: &[&[u8]] = &[
        &[7, 6, 0, 4, 1, 2, 5, 6, 1, 1],
        &[5, 2, 0, 13, 12, 2, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
        &[6, 1, 13, 1, 17],
        &[10, 4, 3, 2, 4, 0, 19, 26, 1, 7, 0, 0, 0, 0, 0, 0, 0, 6, 1, 0, 0, 0, 0, 0, 0, 0],
        &[6, 3, 3, 0, 0, 1, 9],
        &[5, 2, 14, 0, 12, 2, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
    ];
    let authorize = [&[11, 3, 2, 3, 0, 40, 1, 0, 0, 0][..], &customer, &[1, 0, 0, 0]].concat();
    let staking: &[&[u8]] = &[advance_nonce, &authorize, &[11, 2, 2, 1, 12, 4, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0]];
    let in_each_form = |instructions: &[&[u8]]| {
        let count = u8::try_from(instructions.len()).unwrap();
        let message =
            [&[1, 0, 5, 15][..], accounts.as_flattened(), &[9; 32], &[count], &instructions.concat()].concat();
        [[&[1][..], &[0; 64], &message].concat(), [&[0x80][..], &message, &[0]].concat(), message]
    };
    // A priority fee and a compute unit limit, and one transfer.
    let config = [&[7, 0, 0, 0][..], &[9; 32], &[1, 15], accounts.as_flattened(), &[1; 8], &[2; 4]].concat();
    let version_one = [&[0x81, 1, 0, 5][..], &config, &[5, 2, 12, 0, 0, 1, 2, 0, 0, 0], &[7; 8]].concat();
    let of_version_one = [[&version_one[..], &[0; 64]].concat(), version_one];
    [of_edition_two, of_edition_three, staking].into_iter().flat_map(in_each_form).chain(of_version_one).collect()
}
