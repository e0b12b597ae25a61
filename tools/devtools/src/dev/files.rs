//! The text files of a development cluster.

use super::builder::{self, ALL_GROUPS, NodeEntry, TLS_SECTION};
use alloy_primitives::U256;
use anyhow::Context as _;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;
use tally_chains::{erc20_transfer_input, parse_evm_address};
use tally_domain::facts::Amount;

pub use tally_cli_support::disk::Mode;

pub const CLUSTER: &str = "dev";
pub const TENANT: &str = "acme";
/// The client that signs and operates the cluster.
pub const CLIENT: &str = "payouts-1";
/// The client of `tally reconcile`. It reads the audit logs and may freeze keys, but cannot sign or unfreeze.
pub const RECONCILER: &str = "reconciler";
/// Its groups, as a TOML array.
pub const RECONCILER_GROUPS: &str = r#"["reconcilers", "auditors"]"#;
/// A payee in `lists/vendors.txt`: the second account of every local EVM node (Anvil, Hardhat).
pub const VENDOR: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
/// A second vendor on the list.
pub const SECOND_VENDOR: &str = "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC";
/// USDC on Ethereum.
pub const USDC: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";

/// Vendors on Bitcoin, from the BIP-173 and BIP-86 test vectors. Their private keys are publicly known.
pub const BITCOIN_VENDORS: [&str; 2] =
    ["bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr"];
/// A vendor on Solana: the first key of RFC 8032's vectors.
pub const SOLANA_VENDOR: &str = "FVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z";
/// USDC on Solana.
pub const USDC_MINT: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";

pub const TRON_USDT: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";
/// The Disperse contract on Ethereum, which pays many addresses in one call.
pub const DISPERSE: &str = "0xd152f549545093347a162dce210e7293f1452150";

/// Where anvil listens by default.
pub const ANVIL_URL: &str = "http://127.0.0.1:8545";

/// One USDC in its smallest unit.
pub const USDC_UNIT: u64 = 1_000_000;

pub const BUNDLE: &str = "version = 1\nedition = 5\necdsa_engine = \"native\"\n";

pub const ASSETS: &str = include_str!("assets.toml");

pub const NETWORKS: &str = include_str!("networks.toml");

pub const WALLETS: &str = r#"# A key's own addresses: the treasury holds the operator's funds, and each customer has a deposit address.

[[key]]
name = "exchange"
treasury = ["m"]
deposits = ["m/0/*", "m/9/0", "m/9/1"]    # the last two pay the withdrawals that need approval
max_index = 99

[[key]]
name = "tron"
treasury = ["m"]
deposits = ["m/0/*"]
"#;

pub const CONTRACTS: &str = r#"# Rules, limits and approvers see each payment of a batch, if its contract is listed here.

[[batch]]
kind = "disperse"
chain = "eip155:1"
address = "0xd152f549545093347a162dce210e7293f1452150"
"#;

/// The risk provider: its name, its model, and where its key is below the cluster's directory.
pub const RISK_PROVIDER: &str = "risk";
pub const RISK_MODEL: &str = "demo-1";
pub const RISK_KEY: &str = "risk.key";

/// `sources.toml`, with the risk provider's public key.
pub fn risk_providers(key: &str) -> String {
    format!(
        "# The risk providers whose attestations the rules may read. The first one's private key is ../{RISK_KEY}.\n\n[[source]]\nname = \"{RISK_PROVIDER}\"\n\
         keys = [\"{key}\"]\nmodels = [\"{RISK_MODEL}\"]\nmax_score = 100\n"
    )
}

/// The velocity limit that the demo exhausts, in USDC. See [`LIMITS`].
pub const VENDOR_DAILY_LIMIT: u64 = 5_000;

pub const LIMITS: &str = include_str!("limits.toml");

/// `lists/vendors.txt`
pub const VENDORS: &str = "\
# Payees that need no approval for small amounts. The second and third accounts of every local EVM node.
0x70997970C51812dc3A010C7d01b50e0d17dc79C8 = Hosting vendor
0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC
# Addresses from published test vectors. Their private keys are publicly known.
bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4 = Paper vendor
bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr = Ink vendor
FVen3X669xLzsi6N2V91DoiyzHzg1uAgqiT8jZ9nS96Z = Freight vendor
";

pub const POLICY: &str = include_str!("policy.cedar");

/// The approvers. The last one operates the client, and so cannot approve its requests.
pub const APPROVERS: [&str; 3] = ["alice", "bob", "carol"];

/// `groups.toml`, with the approvers' public keys in the order of [`APPROVERS`].
pub fn groups(keys: &[String]) -> String {
    let mut text = String::from("# The approvers for rules with @approvals. Their keys are in client/people/.\n");
    for (name, key) in APPROVERS.iter().zip(keys) {
        // Writing to a String cannot fail.
        let _ = write!(text, "\n[[person]]\nname = \"{name}\"\nkeys = [\"{key}\"]\n");
    }
    let names: Vec<_> = APPROVERS.iter().map(|name| format!("\"{name}\"")).collect();
    let _ = write!(
        text,
        "clients = [\"{CLIENT}\"]    # carol operates this client, so she cannot approve its requests\n\n[[group]]\n\
         name = \"treasury\"\npersons = [{}]\n",
        names.join(", ")
    );
    text
}

/// The admins. Any two of them can sign a bundle.
pub const ADMINS: [&str; 3] = ["alice", "bob", "carol"];

/// `roster.toml`; `admins` are the public keys of [`ADMINS`].
pub fn roster(nodes: &[NodeEntry], intent_key: &str, client_spki_sha256: &str, admins: &[String]) -> String {
    let mut parts = vec![format!("cluster = \"{CLUSTER}\"\nadmins_needed = 2\n")];
    parts.extend(nodes.iter().map(NodeEntry::to_toml));
    parts.push(builder::client_entry(CLIENT, TENANT, intent_key, client_spki_sha256, ALL_GROUPS));
    parts.extend(ADMINS.iter().zip(admins).map(|(name, key)| builder::admin_entry(name, key)));
    parts.join("\n")
}

/// `node.toml`; `module` is the PKCS#11 module.
pub fn node(name: &str, address: &str, module: &Path, serial: &str) -> String {
    let hsm = builder::hsm_section(module, &format!("tally-{name}"), serial, Path::new("pin"));
    format!(
        r#"cluster = "{CLUSTER}"
name = "{name}"
mode = "development"
listen = "{address}"
data_dir = "data"

{TLS_SECTION}
{hsm}workers = 2
env = {{ SOFTHSM2_CONF = "softhsm2.conf" }}

[recovery]
key = "../custodians/{name}/recovery-key.pem"
medium = "../backups/{name}"

[log]
format = "text"
level = "info"
"#
    )
}

pub fn profile(client: &str, addresses: &[String]) -> String {
    tally_cli_support::profile::to_toml([TENANT, client, CLUSTER], addresses, "../ca.pem")
}

/// `examples/usdc-<whole>.json`: a transfer to the vendor, as `tally sign --evm-tx` reads it.
pub fn usdc_transfer(usdc_amount: u64) -> anyhow::Result<String> {
    let amount = U256::from(usdc_amount) * U256::from(USDC_UNIT);
    let input = erc20_transfer_input(parse_evm_address(VENDOR)?, Amount(amount.to_be_bytes()));
    Ok(format!(
        r#"{{
  "chainId": 1,
  "nonce": 0,
  "maxPriorityFeePerGas": "1000000000",
  "maxFeePerGas": "20000000000",
  "gasLimit": 100000,
  "to": "{USDC}",
  "value": "0",
  "input": "0x{}"
}}
"#,
        hex::encode(input)
    ))
}

/// Writes a new file of text.
pub fn write(path: &Path, text: &str, mode: Mode) -> anyhow::Result<()> {
    tally_cli_support::disk::create(path, text, mode)
}

/// Writes a new file with a random API key or access token.
pub fn write_random_secret(path: &Path) -> anyhow::Result<()> {
    write(path, &hex::encode(rand::random::<[u8; 32]>()), Mode::Secret)
}

/// Appends text to a file, which is created if needed.
pub fn append(path: &Path, text: &str) -> anyhow::Result<()> {
    let file = std::fs::File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use tally_chains::decode;
    use tally_domain::roster::NodeRole;
    use tally_domain::{ClientId, KeyName, PayloadKind, Scheme, UnixMillis};
    use tally_policy::{Decision, DecisionRequest, PolicyAction, decide};

    fn bundle() -> tally_policy::Bundle {
        let key = |seed: u8| tally_domain::dsse::SigningKey::ed25519(&[seed; 32]).verifying_key().to_string();
        let node = |i: u8, role| NodeEntry {
            name: format!("node-{i}"),
            role,
            address: format!("127.0.0.1:710{i}"),
            identity: key(i),
            spki_sha256: format!("{i:064x}"),
        };
        let nodes = [node(1, NodeRole::Signer), node(2, NodeRole::Signer), node(3, NodeRole::Witness)];
        let admins = [key(11), key(12), key(13)];
        let roster = roster(&nodes, &key(9), &format!("{:064x}", 9), &admins)
            + &builder::client_entry(RECONCILER, TENANT, &key(8), &format!("{:064x}", 8), RECONCILER_GROUPS);
        let groups = groups(&[key(21), key(22), key(23)]);
        let behaviour = crate::dev::behaviour::prepare(tempfile::tempdir().unwrap().path()).unwrap();
        let files = [
            ("groups.toml", groups.as_str()),
            ("policy.cedar", POLICY),
            ("assets.toml", ASSETS),
            ("bundle.toml", BUNDLE),
            ("roster.toml", &roster),
            ("limits.toml", LIMITS),
            ("networks.toml", NETWORKS),
            ("wallets.toml", WALLETS),
            ("contracts.toml", CONTRACTS),
            ("sources.toml", &(risk_providers(&key(31)) + &behaviour)),
            ("lists/vendors.txt", VENDORS),
        ];
        let files: BTreeMap<_, _> = files.iter().map(|(p, t)| ((*p).to_owned(), t.as_bytes().to_vec())).collect();
        tally_policy::Bundle::load(&files).unwrap()
    }

    #[test]
    fn the_bundle_loads_as_a_node_loads_it() {
        let summary = bundle().summary();
        let permits = [
            "payouts-small",
            "payouts-large",
            "eth-small",
            "payouts-cancel",
            "imported-payouts",
            "retail-payouts",
            "watched-usual",
            "watched-approved",
            "bitcoin-payouts",
            "bitcoin-consolidations",
            "solana-small",
            "solana-large",
            "solana-upkeep",
            "rehearsals",
            "exchange-gas",
            "exchange-sweeps",
            "exchange-withdrawals",
            "exchange-large-withdrawals",
            "exchange-approval-funding",
            "exchange-fillers",
            "exchange-allowance",
            "tron-gas",
            "tron-energy",
            "tron-sweeps",
            "tron-withdrawals",
            "proofs-of-address",
            "proofs-of-reserves",
            "ceremony-trials",
            "messages",
            "bitcoin-messages",
            "digests",
            "payroll",
            "tokens",
            "service-tokens",
            "release-key",
            "secrets-kek",
            "ca-signs",
            "operators-create-keys",
            "operators-import-keys",
            "operators-change-shares",
            "operators-retire-keys",
            "operators-destroy-keys",
            "vault-keys",
            "operators-create-keks",
            "operators-change-keks",
            "keep-cards",
            "cards-for-refunds",
            "cards-for-support",
            "operators-manage-domains",
            "operators-freeze",
            "operators-unfreeze",
            "operators-veto",
            "reconcilers-freeze",
        ];
        assert_eq!(summary.permits, permits);
        assert_eq!((summary.nodes, summary.clients, summary.lists["vendors"]), (3, 2, 5));
        assert!(VENDORS.contains(VENDOR) && VENDORS.contains(SECOND_VENDOR) && ASSETS.contains(USDC));
        assert!(ASSETS.contains(TRON_USDT) && CONTRACTS.contains(DISPERSE));
        let exchange = [
            "exchange-customer-day",
            "exchange-funding-day",
            "exchange-allowance-day",
            "exchange-gas-day",
            "exchange-fees-day",
        ];
        let tron = ["tron-usdt-day", "tron-gas-day", "tron-fees-day"];
        assert_eq!(summary.limits, [&["vendor-usdc-day", "btc-day"][..], &exchange, &tron].concat());
        assert!(LIMITS.replace('_', "").contains(&format!("max = \"{VENDOR_DAILY_LIMIT}\"")));
    }

    #[test]
    fn a_transfer_is_bounded_in_amount_and_in_fee() {
        let bundle = bundle();
        let client = ClientId::parse(CLIENT).unwrap();
        let key = KeyName::parse("hot").unwrap();
        let evaluate = |usdc_amount, gas_price: &str| {
            let tx = usdc_transfer(usdc_amount).unwrap().replace("20000000000", gas_price);
            let payload = tally_cli_support::evm_tx::parse(tx.as_bytes()).unwrap();
            let scheme = Scheme::EcdsaSecp256k1;
            let decoded = decode(PayloadKind::EvmTransaction, scheme, &payload.chain, &payload.bytes).unwrap();
            let request = DecisionRequest {
                client: &client,
                key: &key,
                action: PolicyAction::Sign(&decoded.facts),
                attestations: tally_policy::Attestations::None,
                ask_approval: false,
            };
            match decide(&bundle, &request, UnixMillis(0)) {
                Decision::Permit { rule } => rule,
                Decision::Deny(denied) => denied.near_misses.into_iter().next().unwrap().condition,
                Decision::NeedsApproval(needs) => panic!("{needs:?}"),
            }
        };
        assert_eq!(evaluate(250, "20000000000"), "payouts-small");
        assert_eq!(evaluate(5_000, "20000000000"), "context.tx.amount.lessThanOrEqual(decimal(\"1000\"))");
        // 100,000 gas at 500 and at 501 gwei: 0.05 and 0.0501 ETH.
        assert_eq!(evaluate(250, "500000000000"), "payouts-small");
        assert_eq!(evaluate(250, "501000000000"), "context.tx.fee.lessThanOrEqual(decimal(\"0.05\"))");
    }

    #[test]
    fn example_files_parse_as_transactions() {
        let payload = tally_cli_support::evm_tx::parse(usdc_transfer(250).unwrap().as_bytes()).unwrap();
        assert_eq!(payload.chain, "eip155:1");
        // 250 USDC are 250,000,000 = 0x0ee6b280 units, at the end of the call data, before the empty access list.
        assert!(hex::encode(&payload.bytes).ends_with("0ee6b280c0"));
    }
}
