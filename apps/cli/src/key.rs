//! `tally key`: creates, imports, shows, retires and destroys keys, and changes their shares.

mod addresses;
mod ceremony;
mod create;
mod csr;
mod erasure;
mod hsm_import;
mod import;
mod public;
mod retirement;
mod shares;
mod show;

pub use import::verify as verify_one_time_keys;

use crate::intents::IntentStore;
use crate::node::fetch_signer_health;
use addresses::{AccountArgs, AddressTypeArg, Addresses, Chain};
use create::Create;
use csr::Csr;
use public::Format;
use retirement::RetirementArgs;
use shares::Shares;
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, Printer};
use tally_cli_support::profile::ProfileArg;
use tally_client::ExactBacking;
use tally_domain::key::change::ShareChange;
use tally_domain::key::end::KeyRetirement;
use tally_domain::{DerivationPath, KeyName, NodeName};

/// `tally key ...`
#[derive(Debug, clap::Subcommand)]
pub enum Key {
    /// Create a threshold key or an HSM key.
    ///
    /// A threshold key is created by distributed key generation, so no node ever has the whole key. An HSM key is
    /// created in the HSM of one node.
    Create(Create),
    /// Start the import of an existing wallet or signing key: collect one-time encryption keys.
    ///
    /// For a wallet, the command writes a request file for `tally-recover split`, which runs offline. Every signer keeps
    /// a one-time key in memory, for 14 days at most. This needs bundle edition 3 and a rule for the action `import_key`.
    ///
    /// With `--backing hsm`, the file is for `tally-recover wrap`, and the one-time key is in the home node's HSM. This
    /// needs bundle edition 4 and a rule for the action `import_hsm_key`.
    ImportRequest(import::ImportRequest),
    /// Import a wallet that `tally-recover split` has split, or a key that `tally-recover wrap` has wrapped.
    ///
    /// For a wallet, each signer decrypts and checks its own share, and the signers immediately replace these shares
    /// with new ones. No node ever has the whole key. A wrapped key is unwrapped in its home node's HSM.
    ///
    /// The key is shown as imported permanently, because earlier copies of it can still sign.
    Import(import::Import),
    /// List all keys.
    List,
    /// Show the details of a key.
    Show {
        /// The name of the key.
        name: KeyName,
    },
    /// Show the address of a key or of one of its child keys.
    Address {
        /// The name of the key.
        name: KeyName,
        /// The derivation path of a child key, such as m/0/7. The path m is the key itself.
        #[arg(long, value_parser = input::path, default_value = "m")]
        path: DerivationPath,
        /// The chain whose address format is used.
        #[arg(long, value_enum, default_value_t = Chain::Evm)]
        chain: Chain,
        #[command(flatten)]
        kind: AddressTypeArg,
    },
    /// List a range of addresses with their derivation paths.
    ///
    /// Use them as deposit addresses, or compare them with the addresses that a wallet shows.
    Addresses(Addresses),
    /// Print the output descriptor of a Bitcoin key.
    ///
    /// A watch-only wallet uses the descriptor to find all of the key's coins and to build PSBTs.
    Descriptor {
        #[command(flatten)]
        account: AccountArgs,
        #[command(flatten)]
        kind: AddressTypeArg,
    },
    /// Print the extended public key (BIP-32) of a Bitcoin key or of one of its accounts.
    Xpub(AccountArgs),
    /// Print public keys in a standard format.
    Export {
        /// The name of the key.
        name: KeyName,
        /// The names of further keys, for the formats pem and jwks.
        more: Vec<KeyName>,
        /// The output format.
        #[arg(long, value_enum)]
        format: Format,
    },
    /// Create a certificate signing request (PKCS#10) that is signed by the key.
    ///
    /// The policy applies to this signature as it does to any other. A key with the purpose `raw` signs the request's
    /// SHA-256 (the action `sign_raw`), and one with the purpose `message` signs its binary content (`sign_message`).
    Csr(Csr),
    /// Replace the shares of a threshold key with new shares on the same nodes.
    ///
    /// The public key and addresses do not change. Old shares cannot be combined with new ones.
    Refresh(Shares),
    /// Refresh the shares of a key, and give a new share to a node that has lost its own.
    ///
    /// The operators of the other nodes that hold shares must consent with `tallyd --accept-repair`.
    Repair {
        #[command(flatten)]
        shares: Shares,
        /// The node that has lost its share. May be repeated.
        #[arg(long, required = true, value_delimiter = ',')]
        node: Vec<NodeName>,
    },
    /// Change a key's threshold, or the set of nodes that hold its shares.
    ///
    /// The public key and addresses do not change.
    Reshare {
        #[command(flatten)]
        shares: Shares,
        /// The new number of nodes needed to sign. It must be more than half of the nodes that hold shares.
        #[arg(long, value_name = "T")]
        threshold: u32,
        /// The signers in the roster that will hold the new shares, such as node-1,node-2,node-4.
        #[arg(long, required = true, value_delimiter = ',')]
        nodes: Vec<NodeName>,
    },
    /// Retire a signing key, so that it never signs again. Move its funds first.
    Retire(RetirementArgs),
    /// Destroy a retired key.
    ///
    /// Every node erases its share of a threshold key. An HSM key is erased from its HSM. The name and public key
    /// remain on record.
    Destroy(RetirementArgs),
}

impl Key {
    pub async fn run(self, profile: &ProfileArg, out: Printer) -> anyhow::Result<CommandOutput> {
        let client = profile.client()?;
        let shown = ceremony::Shown::by(&self);
        let output = self.run_with(client.clone(), profile, out).await?;
        Ok(match shown {
            Some(shown) => shown.warn(&client, output, out).await,
            None => output,
        })
    }

    async fn run_with(
        self,
        client: tally_client::Client,
        profile: &ProfileArg,
        out: Printer,
    ) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Create(create) => create.run(&client, &IntentStore::for_profile(profile.path()?)).await,
            Self::ImportRequest(request) => request.run(&client, out).await,
            Self::Import(import) => import.run(&client, &IntentStore::for_profile(profile.path()?), out).await,
            Self::List => Ok(show::list(&client.exact_keys().await?)),
            Self::Show { name } => {
                let details = client.exact_key(&name).await?;
                let key = &details.key;
                let freezes = if key.state == "frozen" { client.freezes().await? } else { Vec::new() };
                let signers = match key.backing {
                    ExactBacking::Threshold { .. } => fetch_signer_health(&client, &name).await,
                    _ => None,
                };
                Ok(show::details(&details, &freezes, signers.as_ref()))
            }
            Self::Address { name, path, chain, kind } => {
                addresses::show_address(&client, &name, &path, chain, &kind, out).await
            }
            Self::Addresses(addresses) => addresses.run(&client, out).await,
            Self::Descriptor { account, kind } => account.descriptor(&client, &kind, out).await,
            Self::Xpub(account) => account.xpub(&client, out).await,
            Self::Export { name, more, format } => public::export(&client, &[vec![name], more].concat(), format).await,
            Self::Refresh(shares) => shares.run(&client, profile, ShareChange::Refresh, out).await,
            Self::Repair { shares, node } => {
                shares.run(&client, profile, ShareChange::Repair(shares::reject_duplicates(node)?), out).await
            }
            Self::Reshare { shares, threshold: t, nodes } => {
                shares
                    .run(&client, profile, ShareChange::Reshare { t, nodes: shares::reject_duplicates(nodes)? }, out)
                    .await
            }
            Self::Retire(args) => {
                args.run(&client, &IntentStore::for_profile(profile.path()?), KeyRetirement::Retire).await
            }
            Self::Destroy(args) => {
                args.run(&client, &IntentStore::for_profile(profile.path()?), KeyRetirement::Destroy).await
            }
            Self::Csr(csr) => csr.run(&client, &IntentStore::for_profile(profile.path()?)).await,
        }
    }
}
