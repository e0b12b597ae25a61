//! Policy bundles: the signed archive, and the text of every kind of file in one.

use crate::target::Verdict;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tally_domain::dsse::SigningKey;
use tally_domain::facts::{Amount, Facts, OpaqueFacts, UndecodedCall};
use tally_domain::{ClientId, KeyName};
use tally_policy::{
    Bundle, BundleVerifyError, Decision, DecisionRequest, Files, PolicyAction, SignedBundle, Trust, Validity, decide,
    summary,
};
use tally_policy_tools::{Case, EXAMPLE};

use crate::world::NOW;

pub const DICTIONARY: &[&str] = &[
    "permit",
    "forbid",
    "when { ",
    " };",
    "@id(\"x\")",
    "@approvals(\"2 of treasury\")",
    "context.tx",
    "resource",
    "principal",
    "[[limit]]",
    "[[node]]",
    "[[asset]]",
    "[[batch]]",
    "to_path = ",
    "/*",
    "[group.",
    "per = ",
    "max = ",
    "\"\"",
    "18446744073709551616",
    "-1",
    "0x",
    "\u{202e}",
    "((((((((((",
    "!!!!!!!!!!",
    "..",
    "policy.cedar",
    "lists/",
    "1e400",
    "true && ",
    "\\u{0}",
];

static ARCHIVE: LazyLock<SignedBundle> = LazyLock::new(|| {
    let validity = Validity { not_before: NOW, not_after: NOW.plus(86_400_000) };
    SignedBundle::pack(&example(), None, validity).unwrap()
});

fn example() -> Files {
    EXAMPLE.into_iter().map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).collect()
}

/// Parses an archive. Only the one with the pinned digest may verify, and only with its admins' signatures.
pub fn archive(bytes: &[u8]) -> Verdict {
    let read = SignedBundle::from_bytes(bytes);
    if let Ok(signed) = &read {
        assert_eq!(signed.to_bytes(), bytes, "re-encoding differs");
        let pinned = signed.verify(Trust::Pinned(ARCHIVE.digest()), NOW);
        assert!(pinned.is_err(), "a bundle without its admins' signatures was accepted");
        let same = signed.digest() == ARCHIVE.digest();
        let other = matches!(pinned, Err(BundleVerifyError::OtherDigest { .. }));
        assert_eq!(other, !same, "{pinned:?}", pinned = pinned.map(|_| ()));
        if let Ok(files) = signed.files() {
            assert_eq!(same, files == example() && signed.header() == ARCHIVE.header(), "one digest, two contents");
        }
    }
    Verdict::from_result(read, |signed| format!("{} {}", signed.header().version.min(9), signed.files().is_ok()))
}

/// An unsigned archive, and one signed by an arbitrary key.
pub fn archives() -> Vec<Vec<u8>> {
    let mut signed = ARCHIVE.clone();
    signed.sign(&SigningKey::ed25519(&[5; 32]));
    vec![ARCHIVE.to_bytes(), signed.to_bytes()]
}

const SOURCES: &str = "sources.toml";
const CONSOLE: &str = "console.toml";
const CEREMONIES: &str = "ceremonies.toml";
const PRICES: &str = "prices.toml";
const WALLETS: &str = "wallets.toml";
const EXCHANGE_CASES: &str = "tests/exchange.case.toml";

/// The file that takes longest to read.
const RULES: &str = "policy.cedar";

/// The example bundle reduced to one rule, for fuzzing the other files.
fn one_rule_bundle() -> Files {
    let mut files = example();
    let rule = b"@id(\"one\")\npermit (principal, action == Action::\"sign_message\", resource);\n";
    files.insert(RULES.into(), rule.to_vec());
    files.retain(|path, _| !path.starts_with("tests/"));
    files
}

/// Reads the input as a file's path and text, and adds or replaces that file in the example bundle. A bundle that loads
/// must survive packing and unpacking. One that does not must report an error.
pub fn file(bytes: &[u8]) -> Verdict {
    let split = bytes.iter().position(|b| *b == 0);
    let Some((path, text)) = split.map(|at| (&bytes[..at], &bytes[at + 1..])) else {
        return Verdict::from_message("no path");
    };
    let path = String::from_utf8_lossy(path).into_owned();
    let mut files = match path.as_str() {
        RULES => example(),
        WALLETS | EXCHANGE_CASES => exchange(),
        vault_path if VAULT.iter().any(|(seen, _)| *seen == vault_path) => vault(),
        SOURCES | CONSOLE => {
            let mut files = vault();
            files.insert("bundle.toml".into(), b"version = 1\nedition = 2\n".into());
            files.insert("groups.toml".into(), include_bytes!("../../../policy/examples/treasury/groups.toml").into());
            files
        }
        CEREMONIES => {
            let mut files = one_rule_bundle();
            files.insert("bundle.toml".into(), b"version = 1\nedition = 3\n".into());
            files
        }
        PRICES => {
            let mut files = one_rule_bundle();
            files.insert(
                "bundle.toml".into(),
                format!("version = 1\nedition = {}\n", tally_domain::Edition::NEWEST).into(),
            );
            files
        }
        test_path if test_path.starts_with("tests/") => example(),
        _ => one_rule_bundle(),
    };
    if path == "contracts.toml" && text.windows(5).any(|word| word == b"batch") {
        files.insert("bundle.toml".into(), b"version = 1\nedition = 3\n".into());
    }
    files.insert(path.clone(), text.to_vec());
    let read = Bundle::load(&files);
    match &read {
        Ok(bundle) => {
            assert_eq!(bundle.digest(), Bundle::load(&files).unwrap().digest(), "the digest is not stable");
            let validity = Validity { not_before: NOW, not_after: NOW.plus(86_400_000) };
            let packed = SignedBundle::pack(&files, None, validity).unwrap();
            assert_eq!(SignedBundle::from_bytes(&packed.to_bytes()).unwrap().files().unwrap(), files);
            if path.starts_with("tests/") {
                return cases(bundle, &files);
            }
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    match read {
        Ok(bundle) => Verdict::Accepted(format!("{path} {}", bundle.summary().permits.len().min(9))),
        Err(error) => Verdict::from_message(&error.to_string()),
    }
}

/// Checks that test cases that parse are evaluated deterministically.
fn cases(bundle: &Bundle, files: &Files) -> Verdict {
    match Case::load_all(bundle, files) {
        Ok(cases) => {
            let run = || cases.iter().map(|case| format!("{:?}", case.run(bundle))).collect::<Vec<_>>();
            assert_eq!(run(), run(), "two verdicts of one case");
            Verdict::Accepted(format!("{} cases", cases.len().min(9)))
        }
        Err(error) => Verdict::from_message(&error.to_string()),
    }
}

/// The contract-related files of the vault example.
const VAULT: [(&str, &str); 3] = [
    ("contracts.toml", include_str!("../../../policy/examples/vault/contracts.toml")),
    ("abi/erc4626.json", include_str!("../../../policy/examples/vault/abi/erc4626.json")),
    ("tests/vault.case.toml", include_str!("../../../policy/examples/vault/tests/vault.case.toml")),
];

fn vault() -> Files {
    let others = [
        ("policy.cedar", include_str!("../../../policy/examples/vault/policy.cedar")),
        ("assets.toml", include_str!("../../../policy/examples/vault/assets.toml")),
        ("roster.toml", include_str!("../../../policy/examples/vault/roster.toml")),
        ("bundle.toml", include_str!("../../../policy/examples/vault/bundle.toml")),
        ("lists/own.txt", include_str!("../../../policy/examples/vault/lists/own.txt")),
    ];
    VAULT.into_iter().chain(others).map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).collect()
}

/// The files of the exchange example that no other example has.
const EXCHANGE: [(&str, &str); 2] = [
    (WALLETS, include_str!("../../../policy/examples/exchange/wallets.toml")),
    (EXCHANGE_CASES, include_str!("../../../policy/examples/exchange/tests/exchange.case.toml")),
];
const BATCHES: &str = include_str!("../../../policy/examples/exchange/contracts.toml");

fn exchange() -> Files {
    let others = [
        ("contracts.toml", BATCHES),
        ("policy.cedar", include_str!("../../../policy/examples/exchange/policy.cedar")),
        ("assets.toml", include_str!("../../../policy/examples/exchange/assets.toml")),
        ("roster.toml", include_str!("../../../policy/examples/exchange/roster.toml")),
        ("groups.toml", include_str!("../../../policy/examples/exchange/groups.toml")),
        ("bundle.toml", include_str!("../../../policy/examples/exchange/bundle.toml")),
        ("limits.toml", include_str!("../../../policy/examples/exchange/limits.toml")),
        ("networks.toml", include_str!("../../../policy/examples/exchange/networks.toml")),
        ("lists/blocked.txt", include_str!("../../../policy/examples/exchange/lists/blocked.txt")),
    ];
    EXCHANGE.into_iter().chain(others).map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).collect()
}

/// Functions of Solidity's documentation ("Contract ABI Specification"), and one with a tuple.
const ABI: &str = r#"[
    {"inputs":[{"name":"x","type":"uint32"},{"name":"y","type":"bool"}],"name":"baz","outputs":[],
     "stateMutability":"nonpayable","type":"function"},
    {"inputs":[{"name":"","type":"bytes3[2]"}],"name":"bar","outputs":[],"stateMutability":"nonpayable","type":"function"},
    {"inputs":[{"name":"","type":"bytes"},{"name":"","type":"bool"},{"name":"","type":"uint256[]"}],"name":"sam","outputs":[],
     "stateMutability":"nonpayable","type":"function"},
    {"inputs":[{"name":"p","type":"tuple","components":[{"name":"to","type":"address"},{"name":"n","type":"int64"}]}],
     "name":"pay","outputs":[],"stateMutability":"payable","type":"function"}]"#;
const ANY_CALL: &str = "@id(\"any\") permit (principal, action in Action::\"sign_call\", resource);\n";
const CONTRACT: &str = "0x0000000000000000000000000000000000004626";

static WITH_ABI: LazyLock<Bundle> = LazyLock::new(|| {
    let mut files = one_rule_bundle();
    let row = format!("[[contract]]\nname = \"c\"\nchain = \"eip155:1\"\naddress = \"{CONTRACT}\"\nabi = \"x\"\n");
    files.remove("limits.toml");
    for (path, text) in [(RULES, ANY_CALL), ("abi/x.json", ABI), ("contracts.toml", row.as_str())] {
        files.insert(path.into(), text.as_bytes().to_vec());
    }
    Bundle::load(&files).unwrap()
});

/// Maximum number of summaries remembered for collision checks.
const SUMMARIES_MAX: usize = 100_000;

thread_local! {
    static SUMMARIES: RefCell<BTreeMap<String, Vec<u8>>> = const { RefCell::new(BTreeMap::new()) };
}

/// Fuzzes call data for a contract whose ABI is in the bundle. No two decoded calls may have the same summary.
pub fn contract_call(input: &[u8]) -> Verdict {
    let call = UndecodedCall {
        value: Amount::from(0_u128),
        input: input.to_vec(),
        fee_max: Amount::from(1_u128),
        nonce: 0,
        attribution: None,
    };
    let why = "contract call with a selector".to_owned();
    let facts = Facts::Opaque(OpaqueFacts { call: Some(call), ..OpaqueFacts::new("eip155:1", CONTRACT, why) });
    let client = ClientId::parse("payout-service").unwrap();
    let key = KeyName::parse("hot").unwrap();
    let request = DecisionRequest {
        client: &client,
        key: &key,
        action: PolicyAction::Sign(&facts),
        attestations: tally_policy::Attestations::None,
        ask_approval: false,
    };
    let decision = decide(&WITH_ABI, &request, NOW);
    let text = summary(&WITH_ABI, &key, &facts);
    match decision {
        Decision::Permit { .. } => {
            SUMMARIES.with_borrow_mut(|seen| {
                if seen.len() >= SUMMARIES_MAX {
                    seen.clear();
                }
                let before = seen.insert(text.clone(), input.to_vec());
                assert!(before.is_none_or(|before| before == input), "two calls are shown as {text}");
            });
            Verdict::Accepted(text.split(' ').next().unwrap_or_default().into())
        }
        denied => Verdict::refused(&denied),
    }
}

pub fn contract_calls() -> Vec<Vec<u8>> {
    let word = |n: u8| [[0; 31].as_slice(), &[n]].concat();
    let left_aligned = |text: &str| [text.as_bytes(), &vec![0; 32 - text.len()]].concat();
    let call = |selector: &str, words: &[Vec<u8>]| [hex::decode(selector).unwrap(), words.concat()].concat();
    let pay = alloy_primitives::keccak256("pay((address,int64))");
    vec![
        call("cdcd77c0", &[word(69), word(1)]),
        call("fce353f6", &[left_aligned("abc"), left_aligned("def")]),
        call("a5643bf2", &[word(0x60), word(1), word(0xa0), word(4), left_aligned("dave"), word(2), word(1), word(2)]),
        call(&hex::encode(&pay[..4]), &[word(7), word(5)]),
    ]
}

/// Every file of the examples.
pub fn files() -> Vec<Vec<u8>> {
    let key = crate::world::identity(9).verifying_key();
    let sources = format!(
        "[[source]]\nname = \"risk\"\nkeys = [\"{key}\"]\nmodels = [\"m1\"]\nmax_score = 9\nverdicts = [\"low\"]\n"
    );
    let console = "rp_id = \"a.example\"\npages_needed = 1\n[pages]\nnode-1 = \"https://b.a.example:8443\"\n\
                   [[view]]\ngroup = \"treasury\"\ntenants = [\"acme\"]\nscreens = [\"rules\"]\n\
                   [[passkey]]\nperson = \"alice\"\nlabel = \"phone\"\nsynced = true\nid = \"AQ\"\n\
                   key = \"MCowBQYDK2VwAyEAJ3R-2jQuCxkvPvfTq83U8PuUG9YARtCZVcRbTODPrLo\"\n";
    let ceremonies =
        "[[key]]\nname = 'cold'\nscript = 'X'\ntranscript = 'X'\nidentity = 'X'\n".replace('X', &"ab".repeat(32));
    let batches = [VAULT[0].1, BATCHES].join("\n");
    let more = [
        (SOURCES, sources.as_str()),
        (CONSOLE, console),
        (CEREMONIES, &ceremonies),
        ("contracts.toml", &batches),
        (PRICES, "currency = 'USD'\nas_of = '2027-01-01'\n[prices]\nETH = '3_000'\nEUR = '1.08'\n"),
    ];
    let all = EXAMPLE.into_iter().chain(VAULT).chain(EXCHANGE).chain(more);
    all.map(|(path, text)| [path.as_bytes(), &[0], text.as_bytes()].concat()).collect()
}
