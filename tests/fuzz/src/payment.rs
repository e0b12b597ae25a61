//! Fuzzes bank payment files (pain.001). A file is either refused or fully decoded, and is signed byte for byte.

use crate::target::Verdict;
use tally_chains::iso20022::payment;
use tally_chains::{ChainError, ToSign, decode, decode_hsm};
use tally_domain::facts::{Amount, Facts};
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::{Digest, ExactHsmScheme, PayloadKind, Scheme};

pub const DICTIONARY: &[&str] = &[
    "<CdtTrfTxInf>",
    "</CdtTrfTxInf>",
    "<PmtInf>",
    "</PmtInf>",
    "<Cd>",
    "</Cd>",
    "<Prtry>",
    "&amp;",
    "&#x31;",
    "<!--",
    "-->",
    "<![CDATA[",
    "]]>",
    "<!DOCTYPE a>",
    "<?xml?>",
    " xmlns:a=\"b\"",
    "Ccy=\"EUR\"",
    "0.001",
    "+1",
    "1e2",
    "-1",
    "00",
    ".5",
    "<InstdAmt Ccy=\"EUR\">1.00</InstdAmt>",
    "<EqvtAmt>",
    "\u{feff}",
    "\u{0}",
];

pub fn file(content: &[u8]) -> Verdict {
    let read = payment(content);
    let Ok(facts) = read else { return Verdict::refused(&read) };
    let transfers: Vec<_> = facts.blocks.iter().flat_map(|block| &block.transfers).collect();
    assert!(!transfers.is_empty() && facts.blocks.iter().all(|block| !block.transfers.is_empty()));
    let sum = transfers.iter().try_fold(0_u128, |sum, transfer| {
        let amount = to_u128(&transfer.amount)?;
        assert!(amount > 0, "a transfer has a zero amount");
        sum.checked_add(amount)
    });
    assert_eq!(sum.map(Amount::from), Some(facts.total), "the total differs from the sum");
    // The facts and the signature must cover the same bytes, for every scheme.
    let ed25519 = decode(PayloadKind::Iso20022, Scheme::Ed25519, "", content);
    let expected = if content.len() > ENVELOPE_MAX_BYTES {
        Err(ChainError::TooLargeForEd25519)
    } else {
        Ok((Facts::Payment(facts.clone()), ToSign::Message(content.to_vec())))
    };
    assert_eq!(ed25519.map(|decoded| (decoded.facts, decoded.jobs.first().to_sign.clone())), expected);
    for decoded in [
        decode(PayloadKind::Iso20022, Scheme::EcdsaSecp256k1, "", content).unwrap(),
        decode_hsm(PayloadKind::Iso20022, ExactHsmScheme::EcdsaP256, "", content).unwrap(),
    ] {
        let to_sign = ToSign::Digest(Digest::of(content));
        assert_eq!((decoded.facts, decoded.jobs.first().to_sign.clone()), (Facts::Payment(facts.clone()), to_sign));
    }
    // Trailing content that a bank might act on must be refused.
    assert!(payment(&[content, b"<a/>"].concat()).is_err(), "trailing bytes are accepted");
    assert!(decode(PayloadKind::Iso20022, Scheme::Ed25519, "eip155:1", content).is_err(), "for a chain");
    Verdict::Accepted(format!("{} blocks, {} transfers", facts.blocks.len().min(4), transfers.len().min(9)))
}

fn to_u128(amount: &Amount) -> Option<u128> {
    let (high, low) = amount.0.split_at(16);
    let low = <[u8; 16]>::try_from(low).ok()?;
    high.iter().all(|b| *b == 0).then(|| u128::from_be_bytes(low))
}

/// One of each version.
pub fn files() -> Vec<Vec<u8>> {
    let all = [
        include_str!("../../../libs/chains/tests/samples/pain.001.001.03.xml"),
        include_str!("../../../libs/chains/tests/samples/pain.001.001.09.xml"),
        include_str!("../../../libs/chains/tests/samples/pain.001.001.11.xml"),
    ];
    all.map(|text| text.as_bytes().to_vec()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_files_around_the_ed25519_size_limit_are_accepted() {
        for size in [ENVELOPE_MAX_BYTES, ENVELOPE_MAX_BYTES + 1] {
            let mut content = files().remove(1);
            content.resize(size, b'\n');
            assert!(file(&content).is_accepted(), "{size} bytes");
        }
    }
}
