//! Account identifiers in payment files are normalised, however the file writes them.

use super::{V3, V11, facts, fault, with};
use tally_chains::decode_as;
use tally_chains::iso20022::Fault;
use tally_domain::account::{BadIban, HiddenChar};
use tally_domain::facts::Facts;
use tally_domain::{Edition, PayloadKind, Scheme};

/// A file of one transfer to this account at this bank.
fn file(bank: &str, account: &str) -> String {
    let file =
        with(V11, "<ClrSysMmbId><ClrSysId><Cd>USABA</Cd></ClrSysId><MmbId>021000021</MmbId></ClrSysMmbId>", bank);
    with(&file, "<Othr><Id>87-65/4</Id><SchmeNm><Cd>BBAN</Cd></SchmeNm></Othr>", account)
}

fn creditor(bank: &str, account: &str) -> String {
    facts(&file(bank, account)).blocks[0].transfers[0].creditor.to_string()
}

fn clearing(system: &str, member: &str) -> String {
    format!("<ClrSysMmbId><ClrSysId><Cd>{system}</Cd></ClrSysId><MmbId>{member}</MmbId></ClrSysMmbId>")
}

fn number(id: &str) -> String {
    format!("<Othr><Id>{id}</Id></Othr>")
}

#[test]
fn account_spellings_normalise_to_one_identifier() {
    let bic = |bic: &str| format!("<BICFI>{bic}</BICFI>");
    let german = "DE89370400440532013000";
    assert_eq!(creditor(&bic("COBADEFF"), &format!("<IBAN>{german}</IBAN>")), german);
    for (bank, id) in [
        (clearing("DEBLZ", "37040044"), "532013000"),
        (clearing("DEBLZ", "370 400 44"), "0532013000"),
        (bic("COBADEFFXXX") + &clearing("DEBLZ", "37040044"), "532 013 000"),
        (bic("COBADEFF"), "370400440532013000"),
    ] {
        assert_eq!(creditor(&bank, &number(id)), german, "{bank} {id}");
    }
    let american = "other:USABA:021000021/12345678";
    for (bank, id) in [
        (clearing("USABA", "021000021"), "12345678"),
        (clearing("USABA", "21000021"), "0012345678"),
        (bic("CHASUS33") + &clearing("USABA", "021000021"), "1234-5678"),
        // The clearing system is inferred from the bank's country and the number's length.
        (bic("CHASUS33") + "<ClrSysMmbId><MmbId>021000021</MmbId></ClrSysMmbId>", "1234.5678"),
    ] {
        assert_eq!(creditor(&bank, &number(id)), american, "{bank} {id}");
    }
    let unnamed = creditor("<ClrSysMmbId><MmbId>021000021</MmbId></ClrSysMmbId>", &number("12345678"));
    assert_eq!(unnamed, "other::021000021/12345678");
}

#[test]
fn bankgiro_numbers_need_no_bank() {
    let bankgiro = "<Othr><Id>712-3459</Id><SchmeNm><Prtry>BGNR</Prtry></SchmeNm></Othr>";
    for bank in [clearing("SESBA", "9900"), "<BICFI>ESSESESS</BICFI>".into(), "<Nm>A Bank</Nm>".into()] {
        assert_eq!(creditor(&bank, bankgiro), "other:SESBA:9900/7123459", "{bank}");
    }
    let other = bankgiro.replace("BGNR", "WALLET");
    assert!(
        matches!(fault(&file(&clearing("SESBA", "9900"), &other)), Fault::Value { element, .. } if element == "Prtry")
    );
}

#[test]
fn ibans_are_checked_against_the_registry_with_specific_errors() {
    let why = |iban: &str| match fault(&with(V3, "NL91ABNA0417164300", iban)) {
        Fault::Iban { why, .. } => why,
        other => panic!("{other:?}"),
    };
    // Right check digits, and one digit less than the country's have.
    let short = "DE3320000000008765432";
    assert_eq!(why(short), BadIban::Length { country: "DE".into(), expected: 22, actual: 21 });
    assert!(matches!(why("US64SVBKUS6S3300958879"), BadIban::Country { .. }));
    assert_eq!(why("\u{202a}NL91ABNA0417164300\u{202c}"), BadIban::HiddenChar(HiddenChar('\u{202a}')));
    assert_eq!(why("NL91\u{a0}ABNA\u{a0}0417\u{a0}1643\u{a0}00"), BadIban::HiddenChar(HiddenChar('\u{a0}')));
    let message = fault(&with(V3, "NL91ABNA0417164300", "\u{202a}NL91ABNA0417164300")).to_string();
    assert!(message.contains("there is an invisible character (U+202A) in the IBAN"), "{message}");
    assert!(
        matches!(fault(&with(V3, "ABNANL2A", "ABNA\u{200b}NL2A")), Fault::Hidden { element, .. } if element == "BIC")
    );
}

/// Edition 1 uses account identifiers as written and does not check IBAN lengths.
#[test]
fn edition_1_keeps_account_identifiers_as_written() {
    let read = |edition, file: &str| {
        let decoded = decode_as(edition, PayloadKind::Iso20022, Scheme::Ed25519, "", file.as_bytes());
        let Facts::Payment(payment) = decoded?.facts else { panic!("no payment") };
        Ok::<_, tally_chains::ChainError>(payment.blocks[0].transfers[0].creditor.to_string())
    };
    assert_eq!(read(Edition::One, V11).unwrap(), "other:USABA:021000021/87-65/4");
    assert_eq!(read(Edition::Two, V11).unwrap(), "other:USABA:021000021/87654");
    let short = with(V3, "NL91ABNA0417164300", "DE3320000000008765432");
    assert_eq!(read(Edition::One, &short).unwrap(), "DE3320000000008765432");
    read(Edition::Two, &short).unwrap_err();
}

#[test]
fn edition_4_accepts_only_standard_clearing_systems() {
    for element in ["Cd>", "Prtry>"] {
        let read = |edition, system: &str| {
            let file = file(&clearing(system, "021000021").replace("Cd>", element), &number("12345678"));
            decode_as(edition, PayloadKind::Iso20022, Scheme::Ed25519, "", file.as_bytes()).map(drop)
        };
        for system in ["ABA", "USFED", "FW"] {
            read(Edition::Three, system).unwrap();
            let error = read(Edition::Four, system).unwrap_err().to_string();
            assert!(error.contains("such as `USABA`"), "{error}");
        }
        read(Edition::Four, "USABA").unwrap();
        read(Edition::Four, "JPZGN").unwrap();
    }
}
