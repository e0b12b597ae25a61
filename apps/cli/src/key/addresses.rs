//! `tally key address|addresses|xpub|descriptor`: a key's receiving addresses, and the data for a watch-only wallet.
//!
//! An account is a derivation path below the key, such as m/1. Its receiving addresses are at 0/i below that path, and
//! its change addresses at 1/i. The bundle's `networks.toml` binds a Bitcoin, Solana or Tron key to one network.

use anyhow::{Context as _, ensure};
use clap::ValueEnum as _;
use serde_json::{Value, json};
use tally_chain_tools::bitcoin::Account;
use tally_chains::bitcoin::{self, AddressType};
use tally_chains::{INDEX_MAX, evm_address, solana, tron};
use tally_cli_support::bundle::read;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer, UsageError, field};
use tally_cli_support::public_key::{ONE_ADDRESS, wallet};
use tally_client::{Client, ExactKeyInfo};
use tally_domain::key::end::RetirementState;
use tally_domain::{ChainFamily, DerivationPath, ExactNetwork, KeyName, Network, Purpose, Scheme};

/// The maximum number of addresses per command. Each costs a derivation and a line of output.
const COUNT_MAX: u32 = 100_000;

/// The chain whose address format is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Chain {
    /// EVM chains, with the EIP-55 checksum.
    Evm,
    /// Bitcoin mainnet.
    Bitcoin,
    /// Bitcoin testnet3, which has the same address format as signet and testnet4.
    BitcoinTestnet,
    /// Bitcoin testnet4.
    BitcoinTestnet4,
    /// Any Bitcoin signet.
    BitcoinSignet,
    /// Bitcoin Core's local regression test network.
    BitcoinRegtest,
    /// Solana mainnet.
    Solana,
    /// Solana devnet.
    SolanaDevnet,
    /// Solana testnet.
    SolanaTestnet,
    /// Tron mainnet.
    Tron,
    /// Tron's Shasta test network.
    TronShasta,
    /// Tron's Nile test network.
    TronNile,
}

impl Chain {
    fn network(self) -> Option<ExactNetwork> {
        ExactNetwork::parse(self.to_possible_value()?.get_name())
    }
}

/// The type of a Bitcoin address.
#[derive(Debug, clap::Args)]
pub struct AddressTypeArg {
    /// The Bitcoin address type.
    ///
    /// An ECDSA key takes p2wpkh (the default), p2sh-p2wpkh or p2pkh. A Taproot key takes p2tr.
    #[arg(long = "type", value_name = "TYPE", value_parser = |text: &str| AddressType::parse(text).ok_or("expected p2wpkh, p2sh-p2wpkh, p2pkh or p2tr"))]
    kind: Option<AddressType>,
}

/// A key, or an account below it.
#[derive(Debug, clap::Args)]
pub struct AccountArgs {
    /// The name of the key.
    pub(super) name: KeyName,
    /// The derivation path of an account, such as m/1. Use the same --path when you sign for this account.
    #[arg(long, value_parser = input::path, default_value = "m")]
    path: DerivationPath,
}

/// `tally key addresses`
#[derive(Debug, clap::Args)]
pub struct Addresses {
    #[command(flatten)]
    pub(super) account: AccountArgs,
    /// The index of the first address.
    #[arg(long, default_value_t = 0)]
    from: u32,
    /// The number of addresses to list.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=i64::from(COUNT_MAX)))]
    count: u32,
    /// List change addresses (1/i) instead of receiving addresses (0/i).
    #[arg(long)]
    change: bool,
    /// The chain whose address format is used. Defaults to the key's network.
    ///
    /// If the key has no network, the default is Solana for an Ed25519 key and Bitcoin for any other key.
    #[arg(long, value_enum)]
    chain: Option<Chain>,
    #[command(flatten)]
    kind: AddressTypeArg,
}

#[derive(Clone, Copy)]
enum AddressFormat {
    Evm,
    Bitcoin(ExactNetwork, AddressType),
    Solana(ExactNetwork),
    Tron(ExactNetwork),
}

impl AddressFormat {
    /// Selects the format. Fails if the key could not spend from such an address.
    fn select(
        key: &ExactKeyInfo,
        scheme: Scheme,
        network: Option<ExactNetwork>,
        kind: &AddressTypeArg,
    ) -> Result<Self, UsageError> {
        let unsupported = |why: String| Err(UsageError(format!("key {} has no such address: {why}", key.name)));
        let mainnet = network.map(ExactNetwork::main);
        let (scheme_matches, requirement) = match network.map(ExactNetwork::family) {
            None => (
                scheme == Scheme::EcdsaSecp256k1,
                "EVM chains take keys of scheme ecdsa-secp256k1; try --chain bitcoin or solana",
            ),
            Some(ChainFamily::Solana) => (scheme == Scheme::Ed25519, "Solana takes keys of scheme ed25519"),
            Some(ChainFamily::Tron) => (scheme == Scheme::EcdsaSecp256k1, "Tron takes keys of scheme ecdsa-secp256k1"),
            Some(ChainFamily::Bitcoin) => {
                (scheme != Scheme::Ed25519, "Bitcoin takes keys of scheme ecdsa-secp256k1 or schnorr-secp256k1-taproot")
            }
        };
        let key_network = key
            .network
            .as_deref()
            .or(mainnet.map(ExactNetwork::chain))
            .map(|key_network| (key_network, ExactNetwork::of_chain(key_network)));
        match (network, key_network) {
            _ if !scheme_matches => return unsupported(requirement.into()),
            (None, Some((_, Some(key_network)))) => {
                return unsupported(format!("it belongs to {key_network}; give --chain {key_network}"));
            }
            (Some(_), _) if key.purpose != Purpose::Transaction && scheme != Scheme::Taproot => {
                return unsupported(format!(
                    "its purpose is {}, and only a key with the purpose `transaction` can spend",
                    key.purpose
                ));
            }
            (Some(requested), Some((chain, key_network)))
                if key.purpose == Purpose::Transaction && key_network != Some(requested) =>
            {
                return unsupported(format!(
                    "it belongs to {} (networks.toml)",
                    key_network.map_or(chain, |key_network| key_network.name())
                ));
            }
            _ => {}
        }
        Ok(match (network, kind.kind) {
            (Some(network), kind) if mainnet == Some(ExactNetwork::Bitcoin) => {
                match kind.unwrap_or(AddressType::default_for(scheme)) {
                    kind if AddressType::for_scheme(scheme).contains(&kind) => Self::Bitcoin(network, kind),
                    kind => return unsupported(format!("a key of scheme {scheme} does not spend {}", kind.as_str())),
                }
            }
            (_, Some(_)) => return unsupported("--type is for Bitcoin".into()),
            (Some(network), None) if mainnet == Some(ExactNetwork::Tron) => Self::Tron(network),
            (Some(network), None) => Self::Solana(network),
            (None, None) => Self::Evm,
        })
    }

    fn address(self, public_key: &[u8]) -> anyhow::Result<String> {
        Ok(match self {
            Self::Evm => evm_address(public_key)?,
            Self::Bitcoin(network, kind) => bitcoin::address(public_key, kind, network)?,
            Self::Solana(_) => solana::address(public_key),
            Self::Tron(_) => tron::address(public_key)?,
        })
    }

    fn chain(self) -> &'static str {
        match self {
            Self::Evm => "evm",
            Self::Bitcoin(network, _) | Self::Solana(network) | Self::Tron(network) => network.name(),
        }
    }

    fn kind(self) -> Option<&'static str> {
        if let Self::Bitcoin(_, kind) = self { Some(kind.as_str()) } else { None }
    }
}

/// Prints the warnings that a user should see before sharing an address in this format.
fn warn(key: &ExactKeyInfo, address_format: AddressFormat, out: Printer) {
    if key.network.is_none() && key.purpose == Purpose::Transaction && !matches!(address_format, AddressFormat::Evm) {
        out.note(&format!(
            "the active bundle's networks.toml does not name key {}: it is for the main network",
            key.name
        ));
    }
    if RetirementState::parse(&key.state).is_some() {
        out.note(&format!("key {} is {}: funds sent to this address will be lost", key.name, key.state));
    }
}

/// Warns about an index beyond the key's declared ranges, where nobody would notice a customer's deposit.
async fn warn_of_index(client: &Client, key: &KeyName, index: u32, out: Printer) {
    let max_index = declared_max_index(client, key).await.unwrap_or(INDEX_MAX);
    if index > max_index {
        out.note(&format!(
            "deposits beyond index {max_index} are not reported or swept unless wallets.toml declares their paths; \
             check the key's `max_index` before you give out such an address"
        ));
    }
}

/// It is unknown if the bundle is unsigned, or the client may not fetch it.
async fn declared_max_index(client: &Client, key: &KeyName) -> Option<u32> {
    let bundle = read::from_bytes(&client.signed_policy().await.ok()??, "the node's bundle").ok()?.bundle;
    Some(bundle.declared_paths(key)?.max_index)
}

pub async fn show_address(
    client: &Client,
    name: &KeyName,
    path: &DerivationPath,
    chain: Chain,
    kind: &AddressTypeArg,
    out: Printer,
) -> anyhow::Result<CommandOutput> {
    let child = client.derive(name, path).await?;
    let key = client.exact_key(name).await?.key;
    if chain == Chain::Evm && child.evm_address.is_none() {
        let message = "the key has no EVM address: that requires the scheme ecdsa-secp256k1 and, for an HSM key, the \
             purpose `transaction`";
        return Err(UsageError(format!("{message}; for another chain give --chain bitcoin or --chain solana")).into());
    }
    let wallet = wallet(&key, path)?;
    let address_format = AddressFormat::select(&key, wallet.scheme, chain.network(), kind)?;
    let address =
        address_format.address(&wallet.key_at(path).context("the key has no child key at this derivation path")?)?;
    warn(&key, address_format, out);
    if let Some(index) = path.steps().last() {
        warn_of_index(client, name, *index, out).await;
    }
    let is_watched = matches!(path.steps(), [.., 0 | 1, _]) || wallet.chain_code.is_none();
    if address_format.kind().is_some() && key.purpose == Purpose::Transaction && !is_watched {
        out.note(
            "a wallet using the key's descriptor will not find coins at this path; `tally key addresses` lists \
             the addresses that it watches",
        );
    }
    let json = json!({
        "key": name.as_str(), "path": path.to_string(), "chain": address_format.chain(), "type": address_format.kind(), "address": address,
        "public_key": hex::encode(child.public_key), "state": key.state,
    });
    Ok(CommandOutput::success(address, json))
}

impl Addresses {
    /// Runs the command. The addresses are derived locally.
    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        let key = client.exact_key(&self.account.name).await?.key;
        let account = &self.account.path;
        let wallet = wallet(&key, account)?;
        ensure!(wallet.chain_code.is_some(), UsageError(ONE_ADDRESS.into()));
        let key_network = key.network.as_deref().map_or(Some(wallet.main_network()), ExactNetwork::of_chain);
        let address_format =
            AddressFormat::select(&key, wallet.scheme, self.chain.map_or(key_network, Chain::network), &self.kind)?;
        let mut lines = Vec::new();
        let mut address_rows = Vec::<Value>::new();
        for index in self.from..self.from.saturating_add(self.count).max(self.from) {
            let path = DerivationPath::new([account.steps(), &[self.change.into(), index]].concat());
            let path = path.map_err(|e| UsageError(e.to_string()))?;
            let address = address_format
                .address(&wallet.key_at(&path).context("the key has no child key at this derivation path")?)?;
            lines.push(format!("{path:<12} {address}", path = path.to_string()));
            address_rows.push(json!({ "path": path.to_string(), "address": address }));
        }
        warn(&key, address_format, out);
        warn_of_index(client, &key.name, self.from.saturating_add(self.count - 1), out).await;
        let json = json!({ "key": key.name.as_str(), "chain": address_format.chain(), "type": address_format.kind(), "addresses": address_rows });
        Ok(CommandOutput::success(lines.join("\n"), json))
    }
}

impl AccountArgs {
    async fn read(
        &self,
        client: &Client,
        kind: &AddressTypeArg,
        out: Printer,
    ) -> anyhow::Result<(Account, ExactNetwork, AddressType)> {
        let key = client.exact_key(&self.name).await?.key;
        let wallet = wallet(&key, &self.path)?;
        let AddressFormat::Bitcoin(network, kind) =
            AddressFormat::select(&key, wallet.scheme, Some(key.network_of(Network::Bitcoin).into()), kind)?
        else {
            anyhow::bail!("the key has no Bitcoin addresses");
        };
        if self.path.steps().len() + 2 > DerivationPath::MAX_DEPTH {
            return Err(UsageError(
                "an account path has at most 3 levels: a derivation path has at most 5, and each address adds 2 \
                 (branch and index)"
                    .into(),
            )
            .into());
        }
        warn(&key, AddressFormat::Bitcoin(network, kind), out);
        Ok((Account::new(&wallet, network)?, network, kind))
    }

    /// `tally key xpub`
    pub async fn xpub(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        let (account, network, _) = self.read(client, &AddressTypeArg { kind: None }, out).await?;
        let xpub = account.xpub().ok_or_else(|| UsageError(ONE_ADDRESS.into()))?;
        let json = json!({
            "key": self.name.as_str(), "path": self.path.to_string(), "chain": network.name(), "xpub": xpub,
            "fingerprint": account.fingerprint(), "with_origin": account.with_origin(),
        });
        Ok(CommandOutput::success(xpub, json))
    }

    /// `tally key descriptor`
    pub async fn descriptor(
        self,
        client: &Client,
        kind: &AddressTypeArg,
        out: Printer,
    ) -> anyhow::Result<CommandOutput> {
        let (account, network, kind) = self.read(client, kind, out).await?;
        let [multipath_descriptor, receive, change] =
            ["<0;1>", "0", "1"].map(|branch| account.descriptor(kind, branch));
        let with_standard_origin = account.descriptor_with_standard_origin(kind);
        let electrum = account.slip132(kind);
        let mut lines = vec![multipath_descriptor.clone()];
        if account.xpub().is_some() {
            lines.extend([
                field("receive", &receive),
                field("change", &change),
                field("for Sparrow", &with_standard_origin),
            ]);
            lines.extend(electrum.iter().map(|key| field("for Electrum", key)));
        }
        lines.extend((kind != AddressType::P2tr).then(|| field("as a cosigner", account.with_origin())));
        let json = json!({
            "key": self.name.as_str(), "path": self.path.to_string(), "chain": network.name(), "type": kind.as_str(),
            "descriptor": multipath_descriptor, "receive": receive, "change": change, "with_usual_origin": with_standard_origin, "slip132": electrum,
            "cosigner": account.with_origin(),
        });
        Ok(CommandOutput::success(lines.join("\n"), json))
    }
}
