//! Warns against funding a key whose ceremony is not closed, whenever a command shows its address or public key.

use super::Key;
use serde_json::json;
use tally_cli_support::output::{CommandOutput, Printer};
use tally_client::{Client, ExactKeyDetails, Exit};
use tally_domain::KeyName;

/// The keys whose addresses or public keys a command shows.
pub enum Shown {
    One(KeyName),
    All,
}

impl Shown {
    pub fn by(command: &Key) -> Option<Self> {
        let name = match command {
            Key::List => return Some(Self::All),
            Key::Show { name } | Key::Address { name, .. } | Key::Export { name, .. } => name,
            Key::Descriptor { account, .. } | Key::Xpub(account) => &account.name,
            Key::Addresses(addresses) => &addresses.account.name,
            Key::Create(create) => &create.name,
            _ => return None,
        };
        Some(Self::One(name.clone()))
    }

    /// Prints the warnings to standard error, and adds them to the JSON member `warnings`. The output for one key also
    /// gets the member `ceremony`, if the bundle names the key.
    pub async fn warn(self, client: &Client, mut output: CommandOutput, out: Printer) -> CommandOutput {
        if output.exit() != Exit::Done {
            return output;
        }
        let keys = match &self {
            Self::One(name) => client.exact_key(name).await.map(|key| vec![key]),
            Self::All => client.exact_keys().await,
        };
        let warnings: Vec<_> = match &keys {
            Ok(keys) => keys.iter().filter_map(warning).collect(),
            // The command itself has succeeded, and may have created a key.
            Err(error) => vec![format!("cannot check whether a key ceremony is still open: {error}")],
        };
        if let (Self::One(_), Ok([ExactKeyDetails { ceremony: Some(state), .. }])) = (&self, keys.as_deref()) {
            output = output.with_members(json!({ "ceremony": state }));
        }
        warnings.iter().for_each(|warning| out.note(warning));
        if warnings.is_empty() { output } else { output.with_members(json!({ "warnings": warnings })) }
    }
}

fn warning(details: &ExactKeyDetails) -> Option<String> {
    let why = match details.ceremony.as_deref()? {
        "closed" => return None,
        "other-key" => "it is not the key of the ceremony in ceremonies.toml",
        _ => "the active policy bundle does not record its ceremony as closed",
    };
    Some(format!("DO NOT FUND key {}: {why}, so it cannot sign a payment", details.key.name))
}
