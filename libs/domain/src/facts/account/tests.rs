//! Accounts by IBAN and by number.

use super::*;

/// Examples of the IBAN registry (ISO 13616).
const REGISTRY: [&str; 8] = [
    "AT611904300234573201",
    "CH9300762011623852957",
    "DE89370400440532013000",
    "FR1420041010050500013M02606",
    "GB29NWBK60161331926819",
    "MT84MALT011000012345MTLCAST001S",
    "NL91ABNA0417164300",
    "NO9386011117947",
];

#[test]
fn published_ibans_parse_and_any_changed_character_is_rejected() {
    for iban in REGISTRY {
        assert_eq!(Account::iban(iban).unwrap().as_str(), iban);
        for at in 0..iban.len() {
            let kind = if iban.as_bytes()[at].is_ascii_digit() { '0'..='9' } else { 'A'..='Z' };
            for c in kind {
                let mut changed = iban.to_owned();
                changed.replace_range(at..=at, &c.to_string());
                assert!(changed == iban || Account::iban(&changed).is_none(), "{changed}");
            }
        }
    }
}

#[test]
fn one_account_has_one_iban() {
    // The same remainder with 97 more, as check digits outside 02 to 98.
    let with = |check: u32, body: &str| format!("DE{check:02}{body}");
    let body = |n: u64| format!("{n:018}");
    let valid = |n: u64| (0..100).filter(|check| Account::iban(&with(*check, &body(n))).is_some()).count();
    assert!((0..500).all(|n| valid(n) == 1));
    for bad in
        ["", "DE89", "de89370400440532013000", "DE89 3704 0044 0532 0130 00", "DE8937040044053201300é", "በA", "éé"]
    {
        assert_eq!(Account::iban(bad), None, "{bad}");
    }
}

#[test]
fn banks_and_accounts_round_trip() {
    let bic = Agent::bic("CHASUS33XXX").unwrap();
    assert_eq!(bic.as_str(), "CHASUS33");
    assert_eq!(Agent::bic("DEUTDEFF500").unwrap().as_str(), "DEUTDEFF500");
    let clearing = Agent::clearing("USABA", "021000021").unwrap();
    for agent in [&bic, &clearing, &Agent::with_bic_and_clearing(&bic, &clearing)] {
        let account = Account::other(agent, "12-34/5").unwrap();
        assert_eq!(Account::parse(account.as_str()), Some(account));
    }
    assert_eq!(Account::parse(REGISTRY[0]), Account::iban(REGISTRY[0]));
    for bad in ["CHASUS3", "CHAS1S33", "chasus33", "CHASUS33XX", "CHASUé33", ""] {
        assert_eq!(Agent::bic(bad), None, "{bad}");
    }
    for bad in ["other:CHASUS33XXX/1", "other:CHASUS33", "other:/1", "other:CHASUS33/", "other:CHASUS33/1 2", "1"] {
        assert_eq!(Account::parse(bad), None, "{bad}");
    }
    assert_eq!(Agent::clearing("usaba", "1"), None);
    assert_eq!(Agent::clearing("USABA", "1/2"), None);
}

/// Checks registry examples of the multi-part BBAN structures, and the error messages for invalid IBANs.
#[test]
fn ibans_have_the_length_and_structure_of_their_country() {
    for iban in REGISTRY.into_iter().chain([
        "DK5000400440116243",
        "SE4550000000058398257466",
        "BR9700360305000010009795493P1",
        "HN88CABF00000000000250005469",
        "YE15CBYE0001018861234567891234",
        "MU17BOMM0101101030300200000MUR",
    ]) {
        assert_eq!(Account::registered_iban(iban).unwrap().as_str(), iban);
    }
    let error = |text: &str| Account::registered_iban(text).unwrap_err().to_string();
    // Each has right check digits.
    assert_eq!(error("DE3320000000008765432"), "an IBAN of DE has 22 characters, and this one has 21");
    assert_eq!(error("US64SVBKUS6S3300958879"), "`US` has no IBANs; specify the account number and the bank instead");
    assert!(error("NL69KADE007654321O").starts_with("character 18 of an IBAN of NL must be a digit, not `O`"));
    assert_eq!(error("\u{202a}NL69KADE0076543210"), "there is an invisible character (U+202A) in the IBAN; remove it");
    assert_eq!(error("NL69\u{a0}KADE"), "there is a no-break space (U+00A0) in the IBAN; remove it");
    assert!(error("NL69 KADE 0076 5432 10").contains("spaces"));
    assert!(error("nl69kade0076543210").contains("lowercase letters"));
    assert!(error("NL70KADE0076543210").contains("check digits"));
    assert!(error("12345678").contains("begins with"));
    assert!(error("").contains("begins with"));
    assert!(error("éé").contains("begins with"));
}

#[test]
fn account_spellings_normalise_to_one_identifier() {
    let name = |text: &str| Account::parse(text).unwrap().canonical().to_string();
    for (texts, canonical) in [
        (
            &["other:DEBLZ:37040044/532013000", "other:COBADEFF+DEBLZ:37040044/0532013000", "DE89370400440532013000"][..],
            "DE89370400440532013000",
        ),
        (&["other:DEUTDEFF/370400440532013000"], "DE89370400440532013000"),
        (&["other:ATBLZ:19043/00234573201", "other:ATBLZ:19043/234573201"], "AT611904300234573201"),
        (&["other:DABADKKK/0040-0440116243", "other:DABADKKK/00400440116243"], "DK5000400440116243"),
        (&["other:NWBKGB2L+GBDSC:60-16-13/31926819", "other:NWBKGB2L/60161331926819"], "GB29NWBK60161331926819"),
        (&["other:ABNANL2A/417164300", "other:ABNANL2A/41.71.64.300"], "NL91ABNA0417164300"),
        (&["other:DNBANOKK/8601.11.17947"], "NO9386011117947"),
        (
            &["other:BREXPLPW/61109010140000071219812874", "other:WBKPPLPP+PLKNR:10901014/0000071219812874"],
            "PL61109010140000071219812874",
        ),
        (&["other:GIBACZPX/19-2000145399/0800"], "CZ6508000000192000145399"),
        (
            &[
                "other:USABA:021000021/12345678",
                "other:CHASUS33+USABA:021000021/0012-3456.78",
                "other:USABA:21000021/0012345678",
            ],
            "other:USABA:021000021/12345678",
        ),
        (&["other:CHASUS33/0012345678"], "other:CHASUS33/12345678"),
        (&["other:SESBA:9900/712-3459", "other:SESBA:9900/7123459"], "other:SESBA:9900/7123459"),
        (&["other:SESBA:9500/4-2", "other:SESBA:9960/42"], "other:SESBA:9960/42"),
        (&["other:USABA:021000021/000"], "other:USABA:021000021/0"),
    ] {
        for text in texts {
            assert_eq!(name(text), canonical, "{text}");
            assert_eq!(name(canonical), canonical);
        }
    }
}

#[test]
fn possible_account_aliases_are_detected_and_a_better_identifier_is_suggested() {
    let read = |text: &str| Account::parse(text).unwrap().canonical();
    let may_match = |a: &str, b: &str| {
        assert_eq!(read(a).may_match(&read(b)), read(b).may_match(&read(a)));
        read(a).may_match(&read(b))
    };
    for (a, b) in [
        ("other:CHASUS33/12345678", "other:USABA:021000021/12345678"),
        ("other:CHASUS33/12345678", "other:CHASUS3DXX1/012345678"),
        ("other:GBDSC:601613/31926819", "GB29NWBK60161331926819"),
        ("other:CHBCC:762/11623852957", "CH9300762011623852957"),
    ] {
        assert!(may_match(a, b), "{a} {b}");
        assert!(read(a).naming_hint().is_some(), "{a}");
    }
    for (a, b) in [
        ("other:CHASUS33/12345678", "other:USABA:021000021/12345679"),
        ("other:CHASUS33/12345678", "other:CITIUS33/12345678"),
        ("other:CHASUS33/12345678", "other:CACPA:000100002/12345678"),
        ("other:USABA:021000021/12345678", "other:USABA:021000089/12345678"),
        ("other:GBDSC:601614/31926819", "GB29NWBK60161331926819"),
        ("DE89370400440532013000", "NL91ABNA0417164300"),
    ] {
        assert!(!may_match(a, b), "{a} {b}");
    }
    for sure in ["DE89370400440532013000", "other:USABA:021000021/12345678", "other:SESBA:9900/7123459"] {
        assert_eq!(read(sure).naming_hint(), None, "{sure}");
    }
    let bic = Agent::bic("CHASUS33");
    assert_eq!(Agent::unnamed_clearing(bic.as_ref(), "021000021"), Agent::clearing("USABA", "021000021"));
    assert_eq!(Agent::unnamed_clearing(None, "021000021").unwrap().as_str(), ":021000021");
}

/// Codes of SWIFT's MT messages and separators, as older programs put them into `MmbId`.
#[test]
fn clearing_numbers_are_normalised_or_rejected_with_the_expected_format() {
    for (system, bic, given, written) in [
        (Some("USABA"), None, "USABA021000021", "USABA:021000021"),
        (None, None, "USABA021000021", "USABA:021000021"),
        (None, None, "FW021000021", "USABA:021000021"),
        (Some("FW"), None, "021000021", "USABA:021000021"),
        (Some("USABA"), None, "21000021", "USABA:021000021"),
        (None, Some("CHASUS33"), "21000021", "USABA:021000021"),
        (None, None, "SC202015", "GBDSC:202015"),
        (Some("GBDSC"), None, "GBDSC20-20-15", "GBDSC:202015"),
        (None, None, "AU062000", "AUBSB:062000"),
        (Some("AUBSB"), None, "062-000", "AUBSB:062000"),
        (None, None, "CC000300123", "CACPA:000300123"),
        (Some("CACPA"), None, "00123-003", "CACPA:000300123"),
        (None, None, "00123-003", "CACPA:000300123"),
        (Some("CACPA"), None, "003-00123", "CACPA:000300123"),
        (None, None, "BL37040044", "DEBLZ:37040044"),
        (None, None, "SW762", "CHBCC:00762"),
        (None, None, "NZ010102", "NZNCC:010102"),
        (Some("INFSC"), None, "INHDFC0000123", "INFSC:HDFC0000123"),
        (Some("INFSC"), None, "INDB0000123", "INFSC:INDB0000123"),
        (None, None, "HK004", "HKNCC:004"),
        (Some("SESBA"), None, "8327-9", "SESBA:8327"),
        (Some("SESBA"), None, "83279", "SESBA:8327"),
        (None, None, "20-20-15", ":202015"),
    ] {
        let bic = bic.and_then(Agent::bic);
        let bank = Agent::normalized_clearing(system, bic.as_ref(), given).unwrap();
        assert_eq!(bank.as_str(), written, "{given}");
    }
    for (system, given, form) in [
        ("USABA", "02100002", "9 digits"),
        ("USABA", "0210000210", "9 digits"),
        ("USABA", "21000022", "9 digits"),
        ("USABA", "SC202015", "9 digits"),
        ("GBDSC", "2020155", "6 digits"),
        ("CACPA", "00123003", "`00123-003`"),
        ("DEBLZ", "3704004", "8 digits"),
        ("SESBA", "83278", "4 digits"),
        ("INFSC", "HDFC123", "4 letters, 0"),
    ] {
        let error = Agent::normalized_clearing(Some(system), None, given).unwrap_err();
        assert!(error.contains(form), "{given}: {error}");
        assert!(Account::parse(&format!("other:{system}:{given}/1")).unwrap().clearing_error().is_some());
    }
}

#[test]
fn bank_code_prefix_is_stripped_from_the_account_number() {
    let name = |text: &str| Account::parse(text).unwrap().canonical();
    for (given, canonical) in [
        ("other:SESBA:5839/58398257466", "other:SESBA:5839/8257466"),
        ("other:SESBA:6789/6789123456789", "other:SESBA:6789/123456789"),
        ("other:SESBA:3300/33001212121212", "other:SESBA:3300/1212121212"),
        ("other:SESBA:83279/832791234567890", "other:SESBA:8327/1234567890"),
        ("other:SESBA:8327/832790012345678", "other:SESBA:8327/12345678"),
        ("other:GBDSC:202015/20201555555555", "other:GBDSC:202015/55555555"),
        ("other:NWBKGB2L+GBDSC:601613/60161331926819", "GB29NWBK60161331926819"),
        ("other:AUBSB:062000/06200010123456", "other:AUBSB:062000/10123456"),
        ("other:AUBSB:062000/6200010123456", "other:AUBSB:062000/10123456"),
        ("other:DEBLZ:37040044/37040044532013000", "DE89370400440532013000"),
        ("other:SESBA:5839/5839123", "other:SESBA:5839/5839123"),
    ] {
        assert_eq!(name(given).as_str(), canonical, "{given}");
        assert_eq!(name(canonical).as_str(), canonical);
    }
    for (a, b) in [
        ("SE4550000000058398257466", "other:SESBA:5839/58398257466"),
        ("SE4550000000058398257466", "other:ESSESESS/58398257466"),
        ("SE7160000000000123456789", "other:SESBA:6789/6789123456789"),
        ("SE7160000000000123456789", "other:HANDSESS/6789123456789"),
        ("SE6030000000001212121212", "other:SESBA:3300/33001212121212"),
        ("other:ESSESESS/58398257466", "other:SESBA:5839/8257466"),
        ("other:SESBA:8327/83279123456789", "other:SESBA:8327/9123456789"),
        ("other:CTBAAU2S/06200010123456", "other:AUBSB:062000/10123456"),
    ] {
        let a = name(a);
        let b = name(b);
        assert!(a.may_match(&b) && b.may_match(&a) && a.suffix() == b.suffix(), "{a} {b}");
    }
    for (a, b) in [
        ("SE7160000000000123456789", "other:SESBA:6789/6789123456780"),
        ("other:SESBA:9900/99001234", "other:SESBA:9900/1234"),
        ("other:SESBA:5839/58398257466", "other:SESBA:5840/8257466"),
    ] {
        assert!(!name(a).may_match(&name(b)), "{a} {b}");
    }
}

#[test]
fn british_iban_matches_its_sort_code_and_account_number() {
    let name = |text: &str| Account::parse(text).unwrap().canonical();
    let iban = name("GB29NWBK60161331926819");
    assert!(
        iban.is_same_account(&name("other:GBDSC:60-16-13/31926819"))
            && name("other:GBDSC:601613/31926819").is_same_account(&iban)
    );
    for other in ["other:GBDSC:601613/31926818", "other:GBDSC:601614/31926819", "other:NWBKGB2L/31926819"] {
        assert!(!iban.is_same_account(&name(other)), "{other}");
    }
}

#[test]
fn all_identifiers_of_a_bank_are_listed() {
    let banks = |account: &str, bank: Option<Agent>| {
        let found = Account::parse(account).unwrap().banks(bank.as_ref());
        found.into_iter().collect::<Vec<_>>().join(" ")
    };
    let both =
        Agent::with_bic_and_clearing(&Agent::bic("CHASUS33").unwrap(), &Agent::clearing("USABA", "021000021").unwrap());
    assert_eq!(banks("other:USABA:021000021/1", Some(both)), "CHASUS33 USABA:021000021");
    assert_eq!(banks("DE89370400440532013000", Agent::bic("COBADEFF370")), "COBADEFF COBADEFF370 DEBLZ:37040044");
    assert_eq!(banks("GB29NWBK60161331926819", None), "GBDSC:601613");
    assert!(Account::parse("NL91ABNA0417164300").unwrap().matches_bic("ABNANL2A"));
    assert!(!Account::parse("NL91ABNA0417164300").unwrap().matches_bic("INGBNL2A"));
}
