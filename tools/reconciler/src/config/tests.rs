use super::*;

/// The example in the manual.
fn example() -> &'static str {
    let page = include_str!("../../../../docs/reference/reconciler-configuration.md");
    page.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0
}

fn error(text: &str) -> String {
    format!("{:#}", Config::parse(text, Path::new("/etc/tally")).err().unwrap())
}

#[test]
fn the_example_of_the_manual_is_valid() {
    let config = Config::parse(example(), Path::new("/etc/tally")).unwrap();
    assert_eq!(config.state, Path::new("/etc/tally/reconcile.db"));
    let key = &config.chains[0].keys[0];
    assert_eq!((key.starting_block, key.paths[1].count()), (19_000_000, 100_000));
    assert_eq!(key.paths[1].paths().nth(7).unwrap().to_string(), "m/0/7");
}

#[test]
fn each_mistake_is_named() {
    for (good, bad, message) in [
        ("state =", "stat =", "line 1: unknown field `stat`"),
        ("state =", "state =\u{a0}", "U+00A0"),
        ("[[chain]]", "[[chain]]\nquorum = 1", "chain eip155:1: `quorum` is 1"),
        ("[[chain]]", "[[chain]]\ncoin_transfers = \"logs\"", "set both"),
        ("id = \"eip155:1\"", "id = \"bitcoin\"\ncoin_transfers_from = 1", "only for EVM chains"),
        ("count = 20", "count = 0", "must be at least 1"),
        ("\"5m\"", "\"5 minutes\"", "expected a duration"),
        ("\"alert\"", "\"stop\"", "expected `alert` or `freeze`"),
        ("id = \"eip155:1\"", "id = \"solana\"", "not reconciled yet"),
        ("id = \"eip155:1\"", "id = \"tron\"", "not reconciled yet"),
        ("id = \"eip155:1\"", "id = \"ethereum\"", "write eip155:ID"),
        (
            "id = \"eip155:1\"",
            "id = \"bitcoin\"",
            "key hot: it has a starting block on eip155:1, which has no [[chain]]",
        ),
        ("\"provider\"", "\"own\"", "two endpoints named own"),
        ("[[key]]", "[[key]]\nname = \"hot\"\n[[key]]", "two [[key]] sections"),
        (
            "[[key]]",
            "[[chain]]\nid = \"eip155:1\"\nrpc = [{ name = \"a\", url_file = \"a\" }]\n[[key]]",
            "two [[chain]]",
        ),
        ("starting_block", "# starting_block", "is watched on no chain"),
        ("0-99999", "0-999999", "1000001 addresses"),
        ("starting_block", "starting_block = 0 #", "as in { \"eip155:1\" = 19000000 }"),
        ("0-99999", "*", "give a range, as in m/0/0-999"),
        ("paths =", "deposits = [\"0/x\"]\npaths =", "key hot: `deposits`: path `0/x`"),
        ("[triggers]", "[[webhook]]\nname = \"a\"\nsecret_file = \"a\"\n[triggers]", "give a [[key]] `deposits`"),
        ("state =", "webhook = [{name='a', secret_file='a'}, {name='a', secret_file='b'}]\nstate =", "two webhooks"),
        ("0-99999", "9-1", "ascending order"),
        ("m/0/0-99999", "m/0-9/1", "a range is the last step"),
        ("0-99999", "0-2147483648", "below 2^31"),
        ("[\"m\",", "[\"m/0/99999\",", "m/0/0-99999 and m/0/99999 overlap"),
        ("[\"m\",", "[\"m\", \"m\",", "overlap"),
    ] {
        let error = error(&example().replacen(good, bad, 1));
        assert!(error.contains(message), "{bad}: {error}");
    }
}

#[test]
fn errors_do_not_repeat_a_url() {
    let own = "{ name = \"own\", url = \"http://127.0.0.1:8545\" }";
    for bad in ["\"https://rpc.example/SECRET\"", "{ name = \"own\", url = https://rpc.example/SECRET }"] {
        let error = error(&example().replace(own, bad));
        assert!(error.starts_with("line 9: ") && !error.contains("SECRET"), "{error}");
    }
}
