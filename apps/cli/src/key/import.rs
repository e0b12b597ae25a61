//! `tally key import-request` and `tally key import`: the online steps of importing an existing wallet.
//! `tally-recover split` runs offline between them. `hsm_import` has the steps for an HSM key.

use super::create::count_signers;
use super::hsm_import;
use super::show::{IMPORTED, key_text};
use crate::intents::{IntentStore, RequestArgs};
use anyhow::Context as _;
use serde_json::{Value, json};
use std::path::PathBuf;
use tally_cli_support::bundle::read;
use tally_cli_support::output::{CommandOutput, Printer, Progress, UsageError, field, merge};
use tally_cli_support::{disk, input};
use tally_client::{Client, ImportCheck, RequestParams};
use tally_domain::key::change::join_names;
use tally_domain::key::import::{BadImport, FILE_MAX_BYTES, OneTimeKey, SplitFile, WrappedKeyFile};
use tally_domain::next_step::{Actor, NextStep};
use tally_domain::{Backing, KeyName, KeySpec, NodeName, Purpose, Scheme, Threshold};

/// `tally key import-request`
#[derive(Debug, clap::Args)]
pub struct ImportRequest {
    /// The name that the key will have. It must not be in use.
    pub(super) name: KeyName,
    /// The kind of key: `threshold` (the default, for a wallet) or `hsm` (for a key in a PEM or PKCS#12 file).
    #[arg(long, value_parser = |s: &str| Backing::parse(s))]
    backing: Option<Backing>,
    /// The signature scheme, as for `tally key create`. It can never be changed.
    #[arg(long, required_unless_present = "show")]
    scheme: Option<String>,
    /// The number of nodes needed to sign with a threshold key. Every signer in the roster gets a share.
    #[arg(long, value_name = "T", required_unless_present_any = ["show", "backing"])]
    threshold: Option<u32>,
    /// The home node of an HSM key. Defaults to the first responding node with a full HSM.
    #[arg(long, value_name = "NODE", conflicts_with = "threshold")]
    pub(super) home: Option<NodeName>,
    /// The kind of content that the key signs: transaction, message, raw or jwt. It can never be changed.
    ///
    /// The default for a threshold key is `transaction`. An HSM key has no default; tools that use the transit API or
    /// PKCS#11 need `raw` for ECDSA and RSA.
    #[arg(long)]
    pub(super) purpose: Option<String>,
    /// The request file to write. It contains no secrets.
    #[arg(long, value_name = "FILE", required_unless_present = "show")]
    out: Option<PathBuf>,
    /// Only show the one-time keys that one node has for this name. An operator reads their node's ID this way.
    #[arg(long, requires = "node", conflicts_with_all = ["scheme", "threshold", "home", "purpose", "out"])]
    show: bool,
    /// The endpoint of the profile that --show asks. An operator names their own node, because another node could
    /// answer with a key of its own choice.
    #[arg(long, value_name = "URL", requires = "show")]
    node: Option<String>,
}

impl ImportRequest {
    pub async fn run(self, client: &Client, printer: Printer) -> anyhow::Result<CommandOutput> {
        let (false, Some(scheme), Some(out)) = (self.show, &self.scheme, &self.out) else {
            return show(client, self.node.as_deref().unwrap_or_default(), &self.name).await;
        };
        disk::must_be_new(out)?;
        let t = match (self.backing.unwrap_or(Backing::Threshold), self.threshold) {
            (Backing::Threshold, Some(t)) => t,
            (Backing::Hsm, None) => return hsm_import::request(&self, client, scheme, out).await,
            _ => return Err(UsageError("specify either --threshold or --backing hsm".into()).into()),
        };
        let scheme = Scheme::parse(scheme).map_err(|e| UsageError(e.to_string()))?;
        let purpose = self.purpose.as_deref().map(Purpose::parse).transpose().map_err(|e| UsageError(e.to_string()))?;
        let threshold =
            Threshold::new(t, count_signers(&client.node().await?)?).map_err(|e| UsageError(e.to_string()))?;
        let spec = KeySpec { scheme, threshold, purpose: purpose.unwrap_or(Purpose::Transaction) };
        let progress = Progress::start("generating one-time keys", None);
        let request = client.request_import(&self.name, spec).await;
        drop(progress);
        let request = request?;
        verify(client, request.keys(), printer).await?;
        disk::create(out, request.to_text(), disk::Mode::Public)?;
        let mut lines = vec![format!("wrote {}, the request to import key {}", out.display(), self.name)];
        lines.extend([field("key", spec_text(spec)), field("holders", join_names(&request.target().holders))]);
        lines.push(field("valid until", format!("{}, or until a signer restarts", request.expires_at())));
        lines.extend(request.keys().iter().map(|key| field(key.node.as_str(), key.id())));
        lines.push("Do not copy these IDs into `split --confirm`. Each must come from the node's own operator.".into());
        let keys: Vec<_> = request.keys().iter().map(key_json).collect();
        let json = json!({ "key": self.name, "file": out.display().to_string(), "one_time_keys": keys });
        let confirm =
            "read the ID of your node's one-time key, and give it directly to the person who splits the wallet";
        Ok(CommandOutput::success(lines.join("\n"), json).next_steps([
            NextStep::new(Actor::EachOperator, confirm)
                .command(format!("tally key import-request {} --show --node URL", self.name)),
            NextStep::new(Actor::You, "take the file to the offline machine, and split the wallet there")
                .command("tally-recover split --help"),
        ]))
    }
}

fn only(client: &Client, endpoint: &str) -> Result<Client, UsageError> {
    let index = client.endpoints().position(|known| known == endpoint.trim_end_matches('/'));
    index.and_then(|index| client.pinned(index)).ok_or_else(|| {
        let known = client.endpoints().collect::<Vec<_>>().join(", ");
        UsageError(format!("--node must be one of the profile's endpoints: {known}"))
    })
}

async fn show(client: &Client, endpoint: &str, name: &KeyName) -> anyhow::Result<CommandOutput> {
    let client = only(client, endpoint)?;
    let node = client.node().await?.node;
    let keys = client.one_time_keys(name).await?;
    let in_hsm = client.hsm_import_requests(name).await?;
    let mut holders = keys.iter().map(|key| &key.node).chain(in_hsm.iter().map(|key| &key.target.spec.home));
    anyhow::ensure!(holders.all(|holder| *holder == node), "{endpoint} has answered in the name of another node");
    anyhow::ensure!(
        !keys.is_empty() || !in_hsm.is_empty(),
        "{node} has no one-time key for {name}: none was requested, or it was erased by the import, by a restart or \
         on expiry"
    );
    let mut lines = vec![format!("one-time keys of {node} at {endpoint}, for key {name}")];
    for key in &keys {
        lines.extend([field("ID", key.id()), field("tenant", &key.target.tenant)]);
        lines.extend([field("key", spec_text(key.target.spec)), field("valid until", key.expires_at)]);
    }
    for key in &in_hsm {
        lines.extend([field("ID", key.id()), field("tenant", &key.target.tenant)]);
        lines.extend([field("key", &key.target.spec), field("valid until", key.expires_at)]);
    }
    let keys: Vec<_> = keys.iter().map(key_json).chain(in_hsm.iter().map(hsm_import::key_json)).collect();
    Ok(CommandOutput::success(lines.join("\n"), json!({ "key": name, "endpoint": endpoint, "one_time_keys": keys })))
}

/// Checks each key's signature. The roster comes from one node, so only the operators' IDs protect against that node.
pub async fn verify(client: &Client, keys: &[OneTimeKey], printer: Printer) -> anyhow::Result<()> {
    let Some(bundle) = client.signed_policy().await? else {
        printer.note("the nodes' signatures were not checked, because the policy is an unsigned directory");
        return Ok(());
    };
    let loaded = read::from_bytes(&bundle, "the node's bundle")?;
    Ok(keys.iter().try_for_each(|key| key.verify(loaded.bundle.roster()))?)
}

fn spec_text(KeySpec { scheme, threshold, purpose }: KeySpec) -> String {
    format!("{scheme} {} of {} for {purpose}", threshold.t(), threshold.n())
}

fn key_json(key: &OneTimeKey) -> Value {
    let KeySpec { scheme, threshold, purpose } = key.target.spec;
    json!({
        "node": key.node, "id": key.id().to_string(), "expires_at_ms": key.expires_at.0, "scheme": scheme.as_str(),
        "t": threshold.t(), "n": threshold.n(), "purpose": purpose.as_str(),
    })
}

/// `tally key import`
#[derive(Debug, clap::Args)]
pub struct Import {
    /// The file that `tally-recover split` or `tally-recover wrap` has written.
    file: PathBuf,
    /// The public key that `tally-recover split` has printed, in hexadecimal.
    ///
    /// Type it from the offline machine's screen. Anyone who has the request file can split a key of their own, and
    /// this check detects a split file that was exchanged on the way.
    #[arg(long, value_name = "HEX", required_unless_present_any = ["dry_run", "fingerprint"])]
    public_key: Option<String>,
    /// For a wrapped key, in place of --public-key: the fingerprint that `tally-recover wrap` has printed.
    #[arg(long, value_name = "HEX", conflicts_with = "public_key")]
    pub(super) fingerprint: Option<String>,
    /// Have the nodes check the policy and the file, and show the text for approvers. Nothing is stored.
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) request: RequestArgs,
}

impl Import {
    pub async fn run(self, client: &Client, store: &IntentStore, out: Printer) -> anyhow::Result<CommandOutput> {
        let bytes = input::file(&self.file, FILE_MAX_BYTES as u64)?;
        let unreadable = || format!("cannot read {}", self.file.display());
        let wrapped = WrappedKeyFile::parse(&bytes);
        // The advice to save it as UTF-8 would ruin a PKCS#12 file.
        anyhow::ensure!(
            !matches!(wrapped, Err(BadImport::NotText(_))),
            "{} is not the UTF-8 text that `tally-recover wrap` or `tally-recover split` writes; a private key's own \
             file must first go through one of them",
            self.file.display()
        );
        if self.fingerprint.is_some() || !matches!(wrapped, Err(BadImport::OtherFile { .. })) {
            let file = wrapped.with_context(unreadable)?;
            anyhow::ensure!(self.public_key.is_none(), UsageError("a wrapped key takes --fingerprint".into()));
            return hsm_import::import(&self, client, store, &file).await;
        }
        let file = SplitFile::parse(&bytes).with_context(unreadable)?;
        let name = &file.params.target.name;
        let in_file = hex::encode(&file.params.public_key);
        anyhow::ensure!(
            self.public_key.as_ref().is_none_or(|typed| typed.trim().eq_ignore_ascii_case(&in_file)),
            "{} is for another public key than --public-key. Check that for a typing error. If it is correct, the file \
             is not the one that `tally-recover split` wrote: do not import it",
            self.file.display()
        );
        if self.dry_run {
            let check = check(client, &file, out).await?;
            return Ok(dry_run_output(name, &check, "Every signer has decrypted and checked its share."));
        }
        // Approvers should not be asked about a file that some node will refuse. A repeated request is not checked,
        // because it may have completed.
        if self.request.request_id.map(|id| store.find(client, id)).transpose()?.flatten().is_none() {
            check(client, &file, out).await?;
        }
        let prepared = self.request.prepare(client, store, RequestParams::import_key(&file))?;
        let progress = Progress::start(&format!("importing {name}"), None);
        let imported = client.import_key(&prepared.intent, &file).await;
        drop(progress);
        let imported = store.finish(&prepared, imported)?;
        let rule = imported.rule;
        let request_id = prepared.intent.request_id().to_string();
        let text = format!("PERMITTED by rule {rule}\n{}\n{}", key_text(&imported.key), field("imported", IMPORTED));
        let more = json!({ "imported": true, "verdict": "permitted", "rule": rule, "request_id": request_id });
        let output = CommandOutput::success(text, merge(json!(imported.key), more));
        Ok(super::ceremony::Shown::One(name.clone()).warn(client, output, out).await.next_steps([
            NextStep::new(Actor::EachOperator, "test the key's backup with your custodians")
                .command("tally-recover drill BACKUP_DIR"),
            NextStep::new(
                Actor::You,
                "after the drills and a test payment, destroy every other copy of this key. The wallet's other accounts \
                 and other chains were not imported: keep its words or seed until each of those is imported or empty",
            ),
        ]))
    }
}

pub(super) fn dry_run_output(name: &KeyName, check: &ImportCheck, what_was_checked: &str) -> CommandOutput {
    let verdict = if check.needs_approval { "The import needs approval." } else { "The import is permitted." };
    let text = format!("{}\n{what_was_checked} {verdict}\nDry run: nothing was changed.", check.summary);
    let json =
        json!({ "dry_run": true, "key": name, "summary": check.summary, "needs_approval": check.needs_approval });
    CommandOutput::success(text, json)
}

/// Has every signer check the import. A refused name may mean that an earlier import has succeeded, which needs no
/// second split.
async fn check(client: &Client, file: &SplitFile, out: Printer) -> anyhow::Result<ImportCheck> {
    let name = &file.params.target.name;
    let checked = client.check_import(file).await;
    if checked.is_err()
        && client.key(name).await.is_ok_and(|key| key.public_key == file.params.public_key && key.state == "active")
    {
        out.note(&format!("this wallet is already imported as {name}; do not split it again"));
    }
    Ok(checked?)
}
