//! Limits that can never apply, and a native coin that can also be moved through a contract.

use super::*;

fn limit(fields: &str) -> Files {
    limits(&format!("[[limit]]\nid = \"l\"\nper = \"1h\"\n{fields}\n"))
}

#[test]
fn a_limit_that_never_applies_is_refused() {
    let iban = "to = \"DE89370400440532013000\"";
    for (fields, expected) in [
        ("count = 1\naction = \"sign_message\"\nasset = \"USDC\"".to_owned(), "this action moves nothing"),
        ("count = 1\ndomain = \"cards\"\nlist = \"vendors\"".to_owned(), "this action moves nothing"),
        ("count = 1\ndomain = \"cards\"\naction = \"sign\"".to_owned(), "this action is for keys"),
        ("count = 1\nkey = \"hot\"\naction = \"reveal\"".to_owned(), "card actions use a token domain"),
        ("max = \"5\"\naction = \"sign\"\nasset = \"EUR\"".to_owned(), "assets in assets.toml are paid to addresses"),
        ("max = \"5\"\naction = \"sign_payment\"\nasset = \"USDC\"".to_owned(), "do not go together"),
        (format!("max = \"5\"\nasset = \"USDC\"\n{iban}"), "do not go together"),
        (format!("count = 1\nlist = \"vendors\"\n{iban}"), "do not go together"),
        (format!("count = 1\nlist = \"vendors\"\nto = \"{STRANGER}\""), "its `to` is not in its `list`"),
    ] {
        let mut files = limit(&fields);
        let e = load_error(&files).to_string();
        assert!(e.starts_with("limits.toml:2:6: this limit never applies: ") && e.contains(expected), "{e}");
        // Edition 1 only warns, because a node may already have such a bundle on disk.
        change(&mut files, "bundle.toml", "edition = 2", "");
        assert!(source_warnings(&files)[0].to_string().contains(expected));
    }
    for fields in [
        format!("max = \"5\"\nasset = \"EUR\"\n{iban}"),
        "count = 1\nlist = \"vendors\"\naction = \"sign_opaque\"".to_owned(),
        "count = 1\ndomain = \"cards\"\naction = \"reveal\"".to_owned(),
    ] {
        assert_eq!(source_warnings(&limit(&fields)), []);
    }
}

const ERC20_INTERFACE: &str = "0x3600000000000000000000000000000000000000";

/// Arc's USDC is a native coin with 18 decimals that an ERC-20 contract with 6 decimals can also move.
#[test]
fn native_coin_with_an_erc20_interface_is_counted_in_one_unit() {
    let row = |rest: &str| format!("\n[[asset]]\nsymbol = \"USDC\"\nchain = \"eip155:5042\"\ndecimals = 18\n{rest}\n");
    let twice = row("").replace("decimals = 18", &format!("decimals = 6\ncontract = \"{ERC20_INTERFACE}\""));
    let with_assets = |rows: &str| {
        let mut files = limits("[[limit]]\nid = \"day\"\nasset = \"USDC\"\nmax = \"1000\"\nper = \"24h\"\n");
        let assets = text(&files, "assets.toml");
        files.insert("assets.toml".into(), format!("{assets}{rows}").into_bytes());
        files
    };
    let e = load_error(&with_assets(&format!("{}{twice}", row("")))).to_string();
    assert!(e.contains("`USDC on eip155:5042` appears twice") && e.contains("`also_decimals`"), "{e}");
    assert!(
        load_error(&with_assets(&row(&format!("also = \"{ERC20_INTERFACE}\""))))
            .to_string()
            .contains("with `also_decimals`")
    );

    let files = with_assets(&row(&format!("also = \"{ERC20_INTERFACE}\"\nalso_decimals = 6")));
    let on_arc = |asset: AssetRef, units: u128| {
        let movement = Movement {
            asset,
            amount: amount(units),
            from: String::new(),
            to: VENDOR.into(),
            paths: Default::default(),
        };
        let mut transaction = transfer(vec![movement]);
        transaction.chain = "eip155:5042".into();
        Facts::Transaction(transaction)
    };
    let whole = 1_000_000_000_000_000_000;
    let native = on_arc(AssetRef::Native, 600 * whole);
    let by_contract = on_arc(AssetRef::Contract(ERC20_INTERFACE.into()), 600_000_000);
    for facts in [&native, &by_contract] {
        assert_eq!(amounts(charge(&files, facts)), [("day".to_owned(), 600 * whole)]);
        assert!(summary(&bundle(&files), facts).contains("600 USDC"));
    }
    let over = OverLimit::Amount { limit: limit_id("day") };
    for (asset, units) in
        [(AssetRef::Native, 1_000 * whole + 1), (AssetRef::Contract(ERC20_INTERFACE.into()), 1_000_000_001)]
    {
        assert_eq!(charge(&files, &on_arc(asset, units)), Err(over.clone()));
    }
    // Rules see one asset and whole units.
    for facts in [&native, &by_contract] {
        assert_eq!(sign(&bundle(&files), facts), permit("payouts-small"));
    }
    let assets = bundle(&files).summary().assets;
    assert_eq!(assets.iter().filter(|asset| *asset == "USDC on eip155:5042").count(), 1);
}
