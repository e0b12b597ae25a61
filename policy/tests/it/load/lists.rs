//! Lists and tables as people write and export them.

use crate::common::bundle::*;
use tally_domain::facts::{Allowance, AllowanceCap, AssetRef, Facts, TransactionFacts};
use tally_policy::{Bundle, Direction, Problem, changes, is_restrictive};

const CHECKSUMMED: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const IBAN: &str = "DE89370400440532013000";

fn edition_two(path: &str, text: &str) -> Files {
    let mut files = example_with(path, text);
    files.insert("bundle.toml".into(), b"version = 1\nedition = 2\n".to_vec());
    files
}

fn vendors(text: &str) -> Bundle {
    bundle(&edition_two("lists/vendors.txt", text))
}

fn refused_vendors(text: &str) -> String {
    load_error(&edition_two("lists/vendors.txt", text)).to_string()
}

#[test]
fn bad_address_checksum_is_reported_as_a_typo_everywhere() {
    let swapped = CHECKSUMMED.replace("7099", "7909");
    let e = refused_vendors(&format!("# whom we pay\n{CHECKSUMMED}\n  {swapped} # paper\n"));
    assert!(e.starts_with("lists/vendors.txt:3:3: ") && e.contains("has a typing error"), "{e}");
    let first = example_with("lists/vendors.txt", &swapped);
    assert!(matches!(bundle(&first).warnings()[0].problem, Problem::Checksum { .. }), "edition 1 only warns");

    let asset = |contract: &str| {
        let rest = "symbol = \"USDC\"\nchain = \"eip155:1\"\ndecimals = 6\n";
        format!(
            "[[asset]]\nsymbol = \"ETH\"\nchain = \"eip155:1\"\ndecimals = 18\n[[asset]]\ncontract = \"{contract}\"\n{rest}"
        )
    };
    bundle(&edition_two("assets.toml", &asset(CHECKSUMMED)));
    let e = load_error(&edition_two("assets.toml", &asset(&swapped))).to_string();
    assert!(e.starts_with("assets.toml:6:12: ") && e.contains("typing error"), "{e}");
    let hex = asset(CHECKSUMMED).replace("eip155:1", "eip155:0x1");
    let e = load_error(&edition_two("assets.toml", &hex)).to_string();
    assert!(e.starts_with("assets.toml:3:9: `eip155:0x1` never matches: this chain is written `eip155:1`"), "{e}");
    let limit = format!("[[limit]]\nid = \"l\"\nto = \"{swapped}\"\ncount = 1\nper = \"1h\"\n");
    let e = load_error(&edition_two("limits.toml", &limit)).to_string();
    assert!(e.starts_with("limits.toml:3:6: ") && e.contains("typing error"), "{e}");
}

/// The request decoder and the bundle loader accept the same address strings.
#[test]
fn lists_and_requests_accept_the_same_addresses() {
    for at in (2..CHECKSUMMED.len()).filter(|at| CHECKSUMMED.as_bytes()[*at].is_ascii_alphabetic()) {
        let mut other = CHECKSUMMED.as_bytes().to_vec();
        other[at] ^= 0x20;
        let other = String::from_utf8(other).unwrap();
        assert!(tally_chains::parse_evm_address(&other).is_err(), "{other}");
        assert!(refused_vendors(&other).contains("typing error"), "{other}");
    }
}

/// EIP-1191's own test vectors for chains 30 and 31.
#[test]
fn eip1191_chain_checksums_are_accepted() {
    vendors("0x5aaEB6053f3e94c9b9a09f33669435E7ef1bEAeD\n0x5aAeb6053F3e94c9b9A09F33669435E7EF1BEaEd\n");
    assert!(refused_vendors("0x5aaeB6053f3e94c9b9a09f33669435E7ef1bEAeD").contains("typing error"));
}

#[test]
fn names_are_data_and_comments_are_not() {
    let named = vendors(&format!("{VENDOR} = Acme Paper, Ltd # since May\n{IBAN} # Ink\n"));
    assert_eq!(named.summary().lists["vendors"], 2);
    let paid = summary(&named, &payout(1_000_000));
    assert!(paid.contains(&format!(" to {VENDOR}, which the policy calls Acme Paper, Ltd; fee")), "{paid}");
    let commented = summary(&vendors(&format!("{VENDOR} # Acme\n")), &payout(1_000_000));
    assert!(commented.contains(&format!(" to {VENDOR}; fee")), "{commented}");
    let allowance = Allowance {
        asset: AssetRef::Contract(USDC.into()),
        cap: AllowanceCap::Unlimited,
        owner: String::new(),
        registry: USDC.into(),
        spender: VENDOR.into(),
        submit_by: None,
        expires_at: None,
    };
    let approval = Facts::Transaction(TransactionFacts { allowances: vec![allowance], ..transfer(vec![]) });
    assert!(summary(&named, &approval).contains("calls Acme Paper, Ltd may move any amount"));
    // Edition 1 does not support payee names.
    assert!(
        load_error(&example_with("lists/vendors.txt", &format!("{VENDOR} = Acme")))
            .to_string()
            .contains("is not a valid address")
    );
}

#[test]
fn payee_has_one_name_and_renaming_is_a_permissive_change() {
    let e = refused_vendors(&format!("{VENDOR} = Acme\n{CHECKSUMMED} = Ink & Co\n"));
    assert!(
        e.starts_with("lists/vendors.txt:2:46: ") && e.contains("is called `Ink & Co` here and `Acme` elsewhere"),
        "{e}"
    );
    let plain = vendors(VENDOR);
    let named = vendors(&format!("{VENDOR} = Acme"));
    let other = vendors(&format!("{VENDOR} = Ink"));
    for (old, new) in [(&plain, &named), (&named, &other), (&named, &plain)] {
        let all = changes(old, new);
        assert_eq!(all.iter().map(|change| change.direction).collect::<Vec<_>>(), [Direction::Permissive]);
    }
    assert_eq!(changes(&named, &other)[0].description, format!("payee names change: {VENDOR} is called Ink"));
    // Removing an entry together with its name is a restrictive change.
    assert!(is_restrictive(&changes(&named, &vendors(""))));
}

#[test]
fn spreadsheet_exports_are_parsed_correctly() {
    let clean = vendors(&format!("{VENDOR} = Acme, Ltd\n{IBAN} = Ink\n"));
    for table in [
        format!("Address,Payee\r\n{CHECKSUMMED},\"Acme, Ltd\"\r\n{IBAN},Ink\r\n,\r\n"),
        format!("Payee;IBAN\n\"Acme, Ltd\";{VENDOR}\nInk;DE89 3704 0044 0532 0130 00\n;\n"),
        format!(
            "wallet address\tname\n{VENDOR}\tAcme, Ltd\t\nde89\u{a0}3704\u{a0}0044\u{a0}0532\u{a0}0130\u{a0}00\tInk\n"
        ),
    ] {
        let read = vendors(&table);
        assert_eq!((read.summary().lists, changes(&clean, &read)), (clean.summary().lists, vec![]), "{table}");
    }
    for (bad, expected) in [
        (
            format!("{VENDOR},Acme,Berlin\n"),
            "lists/vendors.txt:1:49: a line must have one address or account and at most one name",
        ),
        (format!("Vendors of 2026\n{VENDOR}\n"), "lists/vendors.txt:1:1: `Vendors of 2026` is not a valid address"),
        (format!("{VENDOR}\u{200b}\n"), "lists/vendors.txt:1:1: there is an invisible character (U+200B)"),
        (format!("# whom we pay\r{VENDOR}\r"), "lists/vendors.txt:1:14: the lines end with carriage returns alone"),
    ] {
        let e = refused_vendors(&bad);
        assert!(e.starts_with(expected), "{e}");
    }
}

/// If a second account were read as the first one's name, it would be missing from a block list.
#[test]
fn second_account_is_never_parsed_as_a_name() {
    let other = "NL91ABNA0417164300";
    let address = "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC";
    let wrong = other.replace("4300", "4301");
    let grouped = "NL91 ABNA 0417 1643 00";
    for separator in [", ", ";", "\t", " = ", "=", " "] {
        for second in [
            other,
            &wrong,
            grouped,
            address,
            &address[2..],
            "other:USABA:021000021/12345678",
            "iban nl91abna0417164300",
        ] {
            let e = refused_vendors(&format!("{IBAN}{separator}{second}\n"));
            assert!(
                e.starts_with("lists/vendors.txt:1:") && e.contains("write each on a line of its own"),
                "{second}: {e}"
            );
        }
    }
    for line in [
        format!("{VENDOR}={address}"),
        format!("{VENDOR},Acme,{address}"),
        format!("{VENDOR} = Acme, {other}"),
        format!("{wrong};{IBAN}"),
        format!("{other};{IBAN};{VENDOR}"),
    ] {
        assert!(refused_vendors(&line).contains("write each on a line of its own"), "{line}");
    }
    let e = refused_vendors(&format!("{IBAN},532013000"));
    assert!(e.contains("a number alone may be another account"), "{e}");
    for name in ["Acme SARL FR12345678901", "AB12 Holdings International 2026", "Brother: Ltd", "3M", "Order 66, Ltd"] {
        let paid = summary(&vendors(&format!("{VENDOR} = {name}")), &payout(1_000_000));
        assert!(paid.contains(&format!("calls {name}; fee")), "{paid}");
    }
}

#[test]
fn names_may_contain_separators_and_tables_may_contain_spreadsheet_artifacts() {
    let clean = vendors(&format!("{VENDOR} = Acme, Ltd\n{IBAN} = Ink\n"));
    for table in [
        format!("Acme, Ltd;{VENDOR}\nInk;{IBAN}\n"),
        format!("{VENDOR};Acme, Ltd\n{IBAN};Ink\n"),
        format!("Acme, Ltd\t{VENDOR}\nInk\t{IBAN}\n"),
        format!("sep=;\r\nName;IBAN;BIC\r\nAcme, Ltd;{VENDOR};\r\nInk;{IBAN};COBADEFFXXX\r\n"),
        format!("Vendors of 2026\n2026-12-22\n\nIBAN;BIC;Name\n{VENDOR};;Acme, Ltd\n{IBAN};COBADEFF;Ink\n"),
    ] {
        let read = vendors(&table);
        assert_eq!((read.summary().lists, changes(&clean, &read)), (clean.summary().lists, vec![]), "{table}");
    }
    let quoted = summary(&vendors(&format!("{VENDOR} = \"Unit #5 Ltd\" # paper")), &payout(1_000_000));
    assert!(quoted.contains("calls Unit #5 Ltd; fee"), "{quoted}");
    for line in [format!("{VENDOR} = Unit #5 Ltd"), format!("Unit #5 Ltd;{VENDOR}"), format!("{VENDOR},C# Ltd")] {
        assert!(refused_vendors(&line).contains("quote a name that contains it"), "{line}");
    }
}

#[test]
fn list_error_identifies_the_invalid_entry() {
    for (line, expected) in [
        ("Ink;DE89370400440532013001", ":1:5: `DE89370400440532013001` is not a valid IBAN: its check digits"),
        ("Ink;DE8937040044053201300", ":1:5: `DE8937040044053201300` is not a valid IBAN: an IBAN of DE has 22"),
        (
            "Acme = 0x70997970c51812dc3a010c7d01b50e0d17dc79c",
            ":1:8: `0x70997970c51812dc3a010c7d01b50e0d17dc79c` is not a valid address",
        ),
    ] {
        let e = refused_vendors(line);
        assert!(e.starts_with(&format!("lists/vendors.txt{expected}")), "{e}");
    }
}

#[test]
fn dot_as_thousands_separator_causes_a_warning() {
    let warnings = |max: &str| {
        let limit = format!("[[limit]]\nid = \"l\"\nasset = \"USDC\"\nmax = \"{max}\"\nper = \"1d\"\n");
        let warnings =
            bundle(&edition_two("limits.toml", &limit)).warnings().iter().map(ToString::to_string).collect::<Vec<_>>();
        warnings.join("\n")
    };
    let warning = warnings("1.000");
    assert!(warning.starts_with("limits.toml:4:7: `1.000` is 1, ") && warning.contains("`1_000`"), "{warning}");
    assert!(warnings("12.500").contains("`12.500` is 12.5, "));
    for clear in ["1000", "1_000", "1.5", "0.005", "1000.000"] {
        assert!(!warnings(clear).contains("decimals"), "{clear}");
    }
}

#[test]
fn tool_leftovers_are_distinguished_from_misnamed_files() {
    for path in [".DS_Store", "lists/.DS_Store", "policy.cedar~", ".policy.cedar.swp", "Thumbs.db", "#policy.cedar#"] {
        let e = load_error(&example_with(path, ""));
        assert_eq!((e.file.as_str(), e.problem), (path, Problem::StrayFile));
    }
    assert_eq!(load_error(&example_with("lists/vendors.csv", "")).problem, Problem::UnknownFile);
}
