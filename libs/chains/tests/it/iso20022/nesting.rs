//! From edition 4, no part of a payment can hide inside an element that the facts leave out.

use super::{V3, V9, V11, facts, with};
use tally_chains::iso20022::{BadPayment, Fault};
use tally_chains::{ChainError, decode, decode_as, decode_hsm, decode_hsm_as};
use tally_domain::facts::Facts;
use tally_domain::{Edition, ExactHsmScheme, PayloadKind, Scheme};

const TRANSFER: &str = "<CdtTrfTxInf><Amt><InstdAmt Ccy=\"EUR\">5000000</InstdAmt></Amt></CdtTrfTxInf>";

fn read(edition: Edition, file: &str) -> Result<Facts, ChainError> {
    decode_as(edition, PayloadKind::Iso20022, Scheme::EcdsaSecp256k1, "", file.as_bytes()).map(|decoded| decoded.facts)
}

#[test]
fn a_part_of_a_payment_is_refused_wherever_the_facts_would_miss_it() {
    // The scheme of an account number is not read if that number is an IBAN.
    let with_unread_scheme = with(V11, "87-65/4", "DE89370400440532013000");
    let swiss = "http://www.six-interbank-clearing.com/de/pain.001.001.03.ch.02.xsd";
    let swiss = V3.replace("urn:iso:std:iso:20022:tech:xsd:pain.001.001.03", swiss);
    let german = V3.replace("pain.001.001.03", "pain.001.003.03");
    for file in [V3, V9, V11, &with_unread_scheme, &swiss, &german] {
        let honest = read(Edition::Four, file).unwrap();
        for part in [TRANSFER, "<Amt><InstdAmt>5</InstdAmt></Amt>", "<Id><IBAN/></Id>", "<PmtInf/>", "<CdtrAgt/>"] {
            let mut hiding_places = 0;
            for (at, _) in file.match_indices("</") {
                let changed = format!("{}{part}{}", &file[..at], &file[at..]);
                assert!(read(Edition::Four, &changed).is_err(), "{changed}");
                hiding_places += usize::from(read(Edition::Three, &changed).as_ref() == Ok(&honest));
            }
            assert!(hiding_places > 0, "edition 3 decides as it always has");
        }
    }
}

#[test]
fn only_nodes_under_edition_four_refuse_a_nested_transfer() {
    let file = with(V9, "</RmtInf>", &format!("{TRANSFER}</RmtInf>"));
    let line = file[..file.find(TRANSFER).unwrap()].lines().count();
    let fault = Fault::Unknown { element: "CdtTrfTxInf".into(), within: "RmtInf".into() };
    let refusal = ChainError::Payment(BadPayment { line, fault });
    let kind = PayloadKind::Iso20022;
    let content = file.as_bytes();
    assert_eq!(read(Edition::Four, &file).unwrap_err(), refusal);
    assert_eq!(decode_hsm_as(Edition::Four, kind, ExactHsmScheme::EcdsaP256, "", content).unwrap_err(), refusal);

    // Clients and the reconciler must read what nodes have signed under an older edition.
    assert_eq!(facts(&file), facts(V9));
    assert_eq!(decode(kind, Scheme::Ed25519, "", content).unwrap().facts, Facts::Payment(facts(V9)));
    assert_eq!(decode_hsm(kind, ExactHsmScheme::EcdsaP256, "", content).unwrap().facts, Facts::Payment(facts(V9)));
}

#[test]
fn remittance_information_may_have_the_parties_and_amounts_of_the_standard() {
    let parties = "<Cdtr><TaxId>1</TaxId></Cdtr><Dbtr><TaxId>2</TaxId></Dbtr>";
    let discount = "<RfrdDocAmt><DscntApldAmt><Amt Ccy=\"EUR\">1</Amt></DscntApldAmt></RfrdDocAmt>";
    let file = with(V9, "</RmtInf>", &format!("<Strd>{discount}<TaxRmt>{parties}</TaxRmt></Strd></RmtInf>"));
    assert_eq!(read(Edition::Four, &file), Ok(Facts::Payment(facts(V9))));
}

/// In UTF-7, this comment ends early, and a block follows it.
#[test]
fn a_padded_declaration_cannot_hide_an_encoding() {
    let file = with(V9, "</CstmrCdtTrfInitn>", "<!-- +AC0ALQA+-<PmtInf/>+ADwAIQAtAC0- --></CstmrCdtTrfInitn>");
    let declaring =
        |name, spaces| with(&file, "encoding=\"UTF-8\"", &format!("{}encoding='{name}'", " ".repeat(spaces)));
    let refusal = ChainError::Payment(BadPayment { line: 1, fault: Fault::Encoding { declared: "UTF-7".into() } });
    assert_eq!(read(Edition::Four, &declaring("UTF-7", 200)), Err(refusal));
    for spaces in 0..300 {
        read(Edition::Four, &declaring("UTF-7", spaces)).unwrap_err();
    }
    let honest = Ok(Facts::Payment(facts(V9)));
    assert_eq!(read(Edition::Four, &declaring("UTF-8", 200)), honest);
    assert_eq!(read(Edition::Three, &declaring("UTF-7", 200)), honest, "edition 3 decides as it always has");
}
