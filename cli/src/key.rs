//! `tally key`: creates, shows and ends keys, and changes their shares.

mod addresses;
mod create;
mod csr;
mod end;
mod public;
mod shares;
mod show;

use crate::input;
use crate::intents::Kept;
use crate::node::signers_of;
use crate::output::{Out, Shown};
use crate::profile::ProfileArg;
use addresses::{Addresses, Chain, OfAccount, Type};
use create::Create;
use csr::Csr;
use end::End;
use public::Format;
use shares::Shares;
use tally_client::KeyBacking;
use tally_domain::key::change::ShareChange;
use tally_domain::key::end::KeyEnd;
use tally_domain::{DerivationPath, KeyName, NodeName};

pub use addresses::wallet;
pub use public::jwk;

/// `tally key ...`
#[derive(Debug, clap::Subcommand)]
pub enum Key {
    /// Create a key: by distributed key generation, so that no machine ever has it, or in the HSM of one node.
    Create(Create),
    /// All keys.
    List,
    /// One key.
    Show {
        /// Its name.
        name: KeyName,
    },
    /// The address of a key or of a child of it.
    Address {
        /// The key's name.
        name: KeyName,
        /// The child, such as m/0/7.
        #[arg(long, value_parser = input::path, default_value = "m")]
        path: DerivationPath,
        /// How the chain writes addresses.
        #[arg(long, value_enum, default_value_t = Chain::Evm)]
        chain: Chain,
        #[command(flatten)]
        kind: Type,
    },
    /// A range of addresses with their paths: to hand out for deposits, or to compare with a wallet's.
    Addresses(Addresses),
    /// The descriptor with which a watch-only wallet finds every coin of a key for Bitcoin, and builds its PSBTs.
    Descriptor {
        #[command(flatten)]
        account: OfAccount,
        #[command(flatten)]
        kind: Type,
    },
    /// The extended public key (BIP-32) of a key for Bitcoin, or of an account below it.
    Xpub(OfAccount),
    /// The public key in a form that other programs read.
    Export {
        /// The key's name.
        name: KeyName,
        /// SubjectPublicKeyInfo as PEM, or a JSON Web Key.
        #[arg(long, value_enum)]
        format: Format,
    },
    /// A certificate signing request (PKCS#10), signed by the key itself: policy decides about it as about any message.
    Csr(Csr),
    /// New shares for the same nodes: the same key and addresses, and an old share joins with none of them.
    Refresh(Shares),
    /// A refresh in which a node that has lost its share gets one again. The other holders' operators must agree.
    Repair {
        #[command(flatten)]
        shares: Shares,
        /// The node that has lost its share; may be given more than once.
        #[arg(long, required = true, value_delimiter = ',')]
        node: Vec<NodeName>,
    },
    /// Other nodes or another threshold for the same key and addresses.
    Reshare {
        #[command(flatten)]
        shares: Shares,
        /// How many sign afterwards: more than half of the nodes.
        #[arg(long, value_name = "T")]
        threshold: u32,
        /// The signers of the roster that hold shares afterwards, such as node-1,node-2,node-4.
        #[arg(long, required = true, value_delimiter = ',')]
        nodes: Vec<NodeName>,
    },
    /// Retire a signing key: it never signs again. Move what it holds first.
    Retire(End),
    /// Destroy a retired key: every node erases its share, or the HSM its key. Name and public key stay.
    Destroy(End),
}

impl Key {
    /// Runs it.
    pub async fn run(self, profile: &ProfileArg, out: Out) -> anyhow::Result<Shown> {
        let client = profile.client()?;
        match self {
            Self::Create(create) => create.run(&client, &Kept::beside(profile.path()?)).await,
            Self::List => Ok(show::list(&client.keys().await?)),
            Self::Show { name } => {
                let key = client.key(&name).await?;
                let freezes = if key.state == "frozen" { client.freezes().await? } else { Vec::new() };
                let signers = match key.backing {
                    KeyBacking::Threshold { .. } => signers_of(&client, &name).await,
                    KeyBacking::Hsm { .. } | KeyBacking::Kek { .. } => None,
                };
                Ok(show::one(&key, &freezes, signers.as_ref()))
            }
            Self::Address { name, path, chain, kind } => addresses::one(&client, &name, &path, chain, &kind, out).await,
            Self::Addresses(addresses) => addresses.run(&client, out).await,
            Self::Descriptor { account, kind } => account.descriptor(&client, &kind, out).await,
            Self::Xpub(account) => account.xpub(&client, out).await,
            Self::Export { name, format } => public::export(&client.key(&name).await?, format),
            Self::Refresh(shares) => shares.run(&client, profile, ShareChange::Refresh, out).await,
            Self::Repair { shares, node } => {
                shares.run(&client, profile, ShareChange::Repair(shares::distinct(node)?), out).await
            }
            Self::Reshare { shares, threshold: t, nodes } => {
                shares.run(&client, profile, ShareChange::Reshare { t, nodes: shares::distinct(nodes)? }, out).await
            }
            Self::Retire(end) => end.run(&client, &Kept::beside(profile.path()?), KeyEnd::Retire).await,
            Self::Destroy(end) => end.run(&client, &Kept::beside(profile.path()?), KeyEnd::Destroy).await,
            Self::Csr(csr) => csr.run(&client, &Kept::beside(profile.path()?)).await,
        }
    }
}
