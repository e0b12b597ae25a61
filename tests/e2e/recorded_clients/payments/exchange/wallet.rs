//! The exchange's key, its addresses, and the customers who pay into them.

use crate::harness::anvil::{Anvil, ERC20_ADDRESS};
use crate::recorded_clients::payments::sender::text;
use crate::recorded_clients::site::Site;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const KEY: &str = "exchange";

pub const TREASURY: &str = "m";
/// The path from which approved withdrawals are paid.
pub const APPROVAL: &str = "m/9/0";
/// A customer whose deposit the release has swept.
pub const SWEPT: &str = "m/0/1";
/// A customer who has deposited coins and tokens, so that the sweep needs no gas.
pub const WITH_GAS: &str = "m/0/2";
/// A customer who has deposited only tokens.
pub const WITHOUT_GAS: &str = "m/0/3";
/// A customer whose balance stays below the threshold for sweeps.
pub const SMALL: &str = "m/0/4";

/// The token's units in 1 USDC.
pub const UNITS: u64 = 1_000_000;

/// The treasury's first balance, in USDC.
pub const CAPITAL: u64 = 5_000;

/// The address at each path.
#[derive(Serialize, Deserialize)]
pub struct Wallet(BTreeMap<String, String>);

pub fn prepare(site: &Site) {
    let paths = format!(
        r#"[[key]]
name = "{KEY}"
treasury = ["{TREASURY}"]
deposits = ["m/0/*", "{APPROVAL}"]
max_index = 4
"#
    );
    site.write("policy/wallets.toml", &paths);
}

impl Wallet {
    pub async fn create(site: &Site, anvil: &Anvil) -> Self {
        site.run(0, &format!("tally key create {KEY} --scheme ecdsa-secp256k1 --threshold 2"));
        let derive = |path: &str| {
            let shown = site.run(0, &format!("tally key address {KEY} --path {path}"));
            (path.to_owned(), text(&shown["address"]))
        };
        let wallet = Self([TREASURY, APPROVAL, SWEPT, WITH_GAS, WITHOUT_GAS, SMALL].map(derive).into());

        anvil.fund(wallet.address(TREASURY), CAPITAL * UNITS).await;
        wallet
    }

    pub fn address(&self, path: &str) -> &str {
        &self.0[path]
    }

    /// Deposits tokens without any coins, and returns the transaction's hash.
    pub async fn deposit(&self, anvil: &Anvil, path: &str, usdc: u64) -> Value {
        let customer = anvil.rpc("eth_accounts", json!([])).await[0].take();
        let payee = self.address(path).trim_start_matches("0x");
        let data = format!("0xa9059cbb{payee:0>64}{:064x}", usdc * UNITS);
        let transfer = json!({ "from": customer, "to": ERC20_ADDRESS, "data": data });

        let mut receipt = anvil.rpc("eth_sendTransactionSync", json!([transfer])).await;
        assert_eq!(receipt["status"], "0x1", "{receipt}");
        receipt["transactionHash"].take()
    }
}
