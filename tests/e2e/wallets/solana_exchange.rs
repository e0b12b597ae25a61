//! Deposits, sweeps, Token-2022, wrapped SOL, sponsoring and staking on Solana, executed by LiteSVM.

use super::{run, start_cluster_with};
use crate::harness::requests::create;
use tally_domain::{Purpose, Scheme};

const RULES: &str = concat!(include_str!("../harness/policy.cedar"), include_str!("solana_exchange/policy.cedar"));
const ASSETS: &str =
    concat!(include_str!("../../../policy/examples/wallets/assets.toml"), include_str!("solana_exchange/assets.toml"));

const WALLETS: &str = r#"
[[key]]
name = "solana"
treasury = ["m"]
"#;

const LIMITS: &str = r#"
[[limit]]
id = "funding-day"
key = "solana"
action = "fund_deposit"
asset = "SOL"
max = "0.01"
per = "24h"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn solanas_runtime_moves_what_the_nodes_decode() {
    let files = [("policy.cedar", RULES), ("assets.toml", ASSETS), ("wallets.toml", WALLETS), ("limits.toml", LIMITS)];
    let cluster = start_cluster_with(&files).await;
    create(&cluster.client("payouts-1"), "solana", Scheme::Ed25519, Purpose::Transaction).await;
    run(&cluster, "solana_exchange.py");
}
