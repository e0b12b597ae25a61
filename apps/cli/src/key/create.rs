//! `tally key create`: creates a threshold key by distributed key generation, or a key in one node's HSM.

use super::show::{exact_key_json, exact_key_text};
use crate::intents::{IntentStore, RequestArgs};
use serde_json::Value;
use tally_cli_support::output::{CommandOutput, Progress, UsageError};
use tally_client::{Client, NodeInfo, RequestParams};
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::roster::NodeRole;
use tally_domain::{
    Backing, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose, KeyName, KeySpec, NodeName, Purpose, Scheme, Threshold,
};

/// `tally key create`
#[derive(Debug, clap::Args)]
pub struct Create {
    /// The name of the new key. It must not be in use.
    pub(super) name: KeyName,
    /// The kind of key: `threshold` (split among all signer nodes) or `hsm` (stored in the HSM of one node).
    #[arg(long, value_parser = |s: &str| Backing::parse(s), default_value = "threshold")]
    backing: Backing,
    /// The signature scheme, such as ecdsa-secp256k1.
    ///
    /// A threshold key takes ecdsa-secp256k1, ed25519 or schnorr-secp256k1-taproot.
    ///
    /// An HSM key takes ecdsa-p256, ecdsa-p384, ecdsa-secp256k1, ed25519 or an RSA scheme. rsa-2048-pkcs1,
    /// rsa-3072-pkcs1 and rsa-4096-pkcs1 have PKCS#1 v1.5 padding, which most tools expect. rsa-2048, rsa-3072 and
    /// rsa-4096 have PSS padding.
    #[arg(long)]
    scheme: String,
    /// The number of nodes needed to sign. Required for a threshold key, and not allowed for an HSM key.
    #[arg(long, value_name = "T")]
    threshold: Option<u32>,
    /// The number of nodes that hold shares.
    ///
    /// Every signer in the roster gets a share, so the number of signers is both the default and the only valid value.
    /// Witnesses vote but hold no shares.
    #[arg(long, value_name = "N")]
    of: Option<u32>,
    /// The home node, whose HSM holds the key. Requires `--backing hsm`.
    ///
    /// Defaults to the first responding node with a full HSM.
    #[arg(long, value_name = "NODE")]
    home: Option<NodeName>,
    /// The kind of content that the key signs: transaction, message, raw or jwt.
    ///
    /// The default is `transaction` for an ecdsa-secp256k1 threshold key, and `message` for any other key. To sign
    /// Solana or Taproot transactions, pass `transaction` explicitly.
    ///
    /// `raw` is available only for HSM keys and for the scheme schnorr-secp256k1-taproot.
    ///
    /// `jwt` is available only for HSM keys with ecdsa-p256, ecdsa-p384 or an RSA scheme.
    #[arg(long, value_parser = |s: &str| ExactPurpose::parse(s))]
    purpose: Option<ExactPurpose>,
    #[command(flatten)]
    request: RequestArgs,
}

impl Create {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let params = match self.backing {
            Backing::Threshold => self.threshold_params(client).await?,
            Backing::Hsm => self.hsm_params(client).await?,
        };
        let prepared = self.request.prepare(client, store, params)?;
        let progress = Progress::start(&format!("creating {}", self.name), None);
        let created = client.create_exact_key(&prepared.intent).await;
        drop(progress);
        let created = store.finish(&prepared, created)?;
        let purpose = self.purpose.unwrap_or(created.key.purpose.into()).as_str();
        let key_text = exact_key_text(&created.key, &self.scheme, purpose);
        let text = format!("PERMITTED by rule {}\n{key_text}", created.rule);
        let mut document = exact_key_json(&created.key, &self.scheme, purpose);
        if let Value::Object(members) = &mut document {
            members.insert("verdict".into(), "permitted".into());
            members.insert("rule".into(), created.rule.into());
            members.insert("request_id".into(), prepared.intent.request_id().to_string().into());
        }
        let drill =
            NextStep::new(Actor::EachOperator, "before the key is funded, test its backup with your custodians")
                .command("tally-recover drill BACKUP_DIR");
        Ok(CommandOutput::success(text, document).next_steps(self.threshold.map(|_| drill)))
    }

    async fn threshold_params(&self, client: &Client) -> anyhow::Result<RequestParams> {
        let scheme = Scheme::parse(&self.scheme).map_err(|e| UsageError(e.to_string()))?;
        let Some(t) = self.threshold else {
            return Err(UsageError("a threshold key needs --threshold, the number of nodes that sign".into()).into());
        };
        if self.home.is_some() || self.purpose == Some(ExactPurpose::Wrap) {
            return Err(
                UsageError("--home and the purpose wrap are for keys in an HSM: add --backing hsm".into()).into()
            );
        }
        if self.purpose == Some(ExactPurpose::Raw) && scheme != Scheme::Taproot {
            let message = "the purpose raw requires an HSM key, or a threshold key of scheme";
            return Err(UsageError(format!("{message} {}: add --backing hsm", Scheme::Taproot)).into());
        }
        if self.purpose == Some(ExactPurpose::Jwt) {
            return Err(UsageError("the purpose jwt requires an HSM key: add --backing hsm".into()).into());
        }
        let n = match self.of {
            Some(n) => n,
            None => count_signers(&client.node().await?)?,
        };
        let threshold = Threshold::new(t, n).map_err(|e| UsageError(e.to_string()))?;
        let purpose = self.purpose.map_or(default_purpose(scheme), ExactPurpose::category);
        Ok(RequestParams::create_key(self.name.clone(), KeySpec { scheme, threshold, purpose }))
    }

    async fn hsm_params(&self, client: &Client) -> anyhow::Result<RequestParams> {
        let scheme = ExactHsmScheme::parse(&self.scheme).map_err(|e| UsageError(e.to_string()))?;
        if self.purpose == Some(ExactPurpose::Wrap) {
            return Err(UsageError(
                "a key-encryption key (KEK) has no signature scheme; create one with `tally wrap create NAME`".into(),
            )
            .into());
        }
        if self.threshold.is_some() || self.of.is_some() {
            return Err(UsageError("a key in an HSM has no shares: leave out --threshold and --of".into()).into());
        }
        let home = match &self.home {
            Some(home) => home.clone(),
            None => client.default_home().await?,
        };
        let purpose = self.purpose.unwrap_or(ExactPurpose::Message);
        let spec = ExactHsmKeySpec::new(scheme, purpose, home).map_err(|e| UsageError(e.to_string()))?;
        Ok(RequestParams::create_exact_hsm_key(self.name.clone(), &spec))
    }
}

pub(super) fn count_signers(node: &NodeInfo) -> anyhow::Result<u32> {
    let roles = node.peers.iter().map(|peer| peer.role).chain([node.role]);
    Ok(u32::try_from(roles.filter(|role| *role == NodeRole::Signer).count())?)
}

/// Returns the default purpose for a threshold key of this scheme.
fn default_purpose(scheme: Scheme) -> Purpose {
    match scheme {
        Scheme::EcdsaSecp256k1 => Purpose::Transaction,
        Scheme::Ed25519 | Scheme::Taproot => Purpose::Message,
    }
}
