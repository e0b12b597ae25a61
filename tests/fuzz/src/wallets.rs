//! Fuzzes Solana transactions. For accepted input, only the decoded content may be signed.

use crate::target::Verdict;
use tally_chains::{ChainError, Wallet, assemble, decode, solana};
use tally_domain::facts::{Expiry, Facts};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, Digest, Edition, Network, PayloadKind, Scheme, WalletKind};

/// The generator of Ed25519.
const ED25519_KEY: &str = "5866666666666666666666666666666666666666666666666666666666666666";

fn wallet(scheme: Scheme) -> Wallet {
    let public_key = hex::decode(ED25519_KEY).unwrap();
    Wallet { scheme, public_key, chain_code: Some(Digest([1; 32])), account: DerivationPath::default() }
}

/// Reads a transaction of Solana, or its message.
pub fn transaction(bytes: &[u8]) -> Verdict {
    let content = SolanaTransaction { transaction: bytes.into(), ..SolanaTransaction::default() }.to_bytes();
    let read =
        wallet(Scheme::Ed25519).decode(Edition::Two, WalletKind::SolanaTransaction, Network::Solana.chain(), &content);
    let Ok(decoded) = read else { return Verdict::refused(&read) };
    let message = decoded.jobs.first().to_sign.message();
    assert!(
        bytes.ends_with(message)
            && assemble(WalletKind::SolanaTransaction, &content, &[]).unwrap().payload.ends_with(message)
    );
    assert_eq!(decode(PayloadKind::Message, Scheme::Ed25519, "", message), Err(ChainError::SolanaTransaction));
    let Facts::Spend(facts) = decoded.facts else { return Verdict::Accepted("opaque".into()) };
    assert_eq!(facts.expiry() == Expiry::Blockhash, solana::expires(&content));
    Verdict::Accepted(format!(
        "{:?}",
        facts.payouts.iter().map(|one| (one.method, one.payee)).take(3).collect::<Vec<_>>()
    ))
}

/// A legacy message, a whole transaction, and a message of version 0, each with every instruction that is understood.
pub fn transactions() -> Vec<Vec<u8>> {
    let (payer, payee, mint): ([u8; 32], _, _) =
        (hex::decode(ED25519_KEY).unwrap().try_into().unwrap(), [3; 32], [4; 32]);
    let programs = [
        "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA",
        "ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL",
        "ComputeBudget111111111111111111111111111111",
        "MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr",
    ];
    let [source, destination] = [payer, payee].map(|owner| solana::token_account(&owner, &mint).unwrap());
    let mut accounts = vec![payer, payee, mint, source, destination, [0; 32]];
    accounts.extend(programs.map(|program| solana::parse_address(program).unwrap()));
    let instructions: [&[u8]; 8] = [
        &[5, 3, 1, 2, 0, 4, 4, 0, 0, 0],
        &[8, 0, 5, 2, 0, 1, 0, 0],
        &[8, 0, 9, 3, 1, 0, 0, 0, 0, 0, 0, 0],
        &[5, 2, 0, 1, 12, 2, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
        &[7, 6, 0, 4, 1, 2, 5, 6, 1, 1],
        &[6, 4, 3, 2, 4, 0, 10, 12, 7, 0, 0, 0, 0, 0, 0, 0, 6],
        &[6, 3, 3, 4, 0, 9, 3, 7, 0, 0, 0, 0, 0, 0, 0],
        &[9, 0, 2, b'h', b'i'],
    ];
    let message = [&[1, 0, 5, 10][..], accounts.as_flattened(), &[9; 32], &[8], &instructions.concat()].concat();
    vec![[&[1][..], &[0; 64], &message].concat(), [&[0x80][..], &message, &[0]].concat(), message]
}
