//! `tally dev chain`: puts the development policy's contracts on anvil, and sends test funds to a key.

use super::cluster::POLL_INTERVAL;
use super::exchange::own_address;
use super::files::{ANVIL_URL, DISPERSE, USDC};
use alloy_primitives::{Address, B256, U256, keccak256};
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tally_chain_rpc::evm::{Hex, Quantity};
use tally_chain_rpc::{Endpoint, EndpointConfig};
use tally_chains::erc20_transfer_input;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::{input, public_key};
use tally_domain::decimal::parse_units;
use tally_domain::{DerivationPath, KeyName};

/// How long a transfer may take. anvil mines at once, unless it was given a block time.
const MINING_TIMEOUT: Duration = Duration::from_secs(60);

const START_ANVIL: &str = "start `anvil --chain-id 1`, and give its URL with --rpc";

/// `tally dev chain`
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("amounts").multiple(true).requires("fund"))]
pub struct Chain {
    /// The URL of anvil, which must run with `--chain-id 1`.
    #[arg(long, value_name = "URL", default_value = ANVIL_URL)]
    rpc: String,
    /// Also send test funds to this key, from anvil's first account.
    #[arg(long, value_name = "KEY", requires = "amounts")]
    fund: Option<KeyName>,
    /// The derivation path of the address to fund.
    #[arg(long, value_parser = input::path, default_value = "m", requires = "fund")]
    path: DerivationPath,
    /// The amount of ETH to send.
    #[arg(long, value_name = "AMOUNT", value_parser = units::<18>, group = "amounts")]
    eth: Option<u128>,
    /// The amount of the test token to send.
    #[arg(long, value_name = "AMOUNT", value_parser = units::<6>, group = "amounts")]
    usdc: Option<u128>,
}

impl Chain {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let mut payee = None;
        if let Some(name) = &self.fund {
            let key = profile.client()?.exact_key(name).await?.key;
            let wallet = public_key::wallet(&key, &DerivationPath::default())?;
            payee = Some(Address::from(own_address(&wallet, self.path.steps())?));
        }
        tokio::task::spawn_blocking(move || self.prepare(payee)).await?
    }

    fn prepare(&self, payee: Option<Address>) -> anyhow::Result<CommandOutput> {
        let anvil = Anvil::connect(&self.rpc)?;
        // Token.hex is a constructor, which returns the deployed code.
        let constructor = json!({ "data": code(include_str!("chain/Token.hex")) });
        anvil.place(USDC, &anvil.endpoint.call::<String>("eth_call", json!([constructor, "latest"]))?)?;
        anvil.place(DISPERSE, &code(include_str!("chain/Disperse.hex")))?;
        let mut transactions = Vec::new();
        if let Some((to, wei)) = payee.zip(self.eth) {
            transactions.push(anvil.send(to, wei, Vec::new())?);
        }
        if let Some((to, units)) = payee.zip(self.usdc) {
            transactions.push(anvil.send_usdc(to, units)?);
        }
        let funded = payee.map(|address| address.to_string());
        let mut lines = vec!["anvil has the test contracts".into(), field("USDC", USDC), field("Disperse", DISPERSE)];
        lines.extend(funded.iter().map(|address| field("funded", format!("{address} ({})", self.path))));
        lines.extend(transactions.iter().map(|hash| field("transaction", hash)));
        let document = json!({ "usdc": USDC, "disperse": DISPERSE, "funded": funded, "transactions": transactions });
        Ok(CommandOutput::success(lines.join("\n"), document))
    }
}

fn units<const DECIMALS: usize>(text: &str) -> Result<u128, String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    parse_units(whole, fraction, DECIMALS).ok_or_else(|| format!("give a number with at most {DECIMALS} decimals"))
}

fn code(file: &str) -> String {
    std::iter::once("0x").chain(file.split_whitespace()).collect()
}

/// An endpoint that has identified itself as anvil.
struct Anvil {
    endpoint: Endpoint,
    /// An account for which anvil signs.
    faucet: Address,
}

impl Anvil {
    fn connect(url: &str) -> anyhow::Result<Self> {
        let endpoint = Endpoint::new(&EndpointConfig::with_url("anvil", url)).map_err(|e| UsageError(e.to_string()))?;
        let version: String = endpoint.call("web3_clientVersion", json!([])).context(START_ANVIL)?;
        ensure!(version.starts_with("anvil/"), "this endpoint is not anvil; {START_ANVIL}");
        let Quantity(id) = endpoint.call("eth_chainId", json!([]))?;
        ensure!(id == 1, "anvil has the chain ID {id}, which the development policy does not list; {START_ANVIL}");
        let accounts: Vec<Hex<Address>> = endpoint.call("eth_accounts", json!([]))?;
        Ok(Self { endpoint, faucet: accounts.first().context("anvil has no accounts")?.0 })
    }

    fn place(&self, address: &str, code: &str) -> anyhow::Result<()> {
        let present: String = self.endpoint.call("eth_getCode", json!([address, "latest"]))?;
        ensure!(present == "0x" || present == code, "another contract is at {address}; use a new anvil without a fork");
        self.endpoint.call::<Value>("anvil_setCode", json!([address, code]))?;
        Ok(())
    }

    /// Creates the tokens at the faucet, so that the payee receives an ordinary transfer.
    fn send_usdc(&self, to: Address, units: u128) -> anyhow::Result<String> {
        // The token keeps its balances in slot 0.
        let slot = keccak256([self.faucet.into_word().0, [0; 32]].concat());
        let balance = B256::from(U256::from(units));
        self.endpoint.call::<Value>("anvil_setStorageAt", json!([USDC, Hex(slot), Hex(balance)]))?;
        self.send(USDC.parse()?, 0, erc20_transfer_input(to.into_array(), units.into()))
    }

    /// Returns the transaction's hash once it has succeeded.
    fn send(&self, to: Address, wei: u128, data: Vec<u8>) -> anyhow::Result<String> {
        let transaction = json!({ "from": Hex(self.faucet), "to": Hex(to), "value": Hex(wei), "data": Hex(data) });
        let hash: String = self.endpoint.call_once("eth_sendTransaction", json!([transaction]))?;
        let started = Instant::now();
        loop {
            let receipt: Value = self.endpoint.call("eth_getTransactionReceipt", json!([hash]))?;
            if let Some(status) = receipt.get("status") {
                ensure!(status == "0x1", "the transaction {hash} has reverted");
                return Ok(hash);
            }
            ensure!(started.elapsed() < MINING_TIMEOUT, "the transaction {hash} is pending until anvil mines a block");
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
