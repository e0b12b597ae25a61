//! `tally key import-request` and `tally key import` for an HSM key. `tally-recover wrap` runs offline between them.

use super::import::{Import, ImportRequest, dry_run_output};
use super::show::{IMPORTED, exact_key_json, exact_key_text};
use crate::intents::IntentStore;
use serde_json::{Value, json};
use std::path::Path;
use tally_cli_support::disk;
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field, merge};
use tally_client::{Client, RequestParams};
use tally_domain::key::import::{HsmImportRequest, HsmImportTarget, WrappedKeyFile};
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::{ExactHsmKeySpec, ExactHsmScheme, ExactPurpose};

/// Writes the request file.
pub async fn request(args: &ImportRequest, client: &Client, scheme: &str, out: &Path) -> anyhow::Result<CommandOutput> {
    let name = &args.name;
    let spec = spec(args, client, scheme).await?;
    let progress = Progress::start("generating a one-time key", None);
    let request = client.request_hsm_import(name, &spec).await;
    drop(progress);
    let request = request?;
    disk::create(out, request.to_text(), disk::Mode::Public)?;
    let lines = [
        format!("wrote {}, the request to import key {name}", out.display()),
        field("key", &spec),
        field("valid until", request.expires_at),
    ];
    let json = json!({ "key": name, "file": out.display().to_string(), "one_time_keys": [key_json(&request)] });
    let confirm = "read the ID of your node's one-time key, and give it directly to the person who wraps the key";
    let wrap = format!("tally-recover wrap KEY_FILE --request {} --confirm ID --out wrapped.tally", shell_quote(out));
    Ok(CommandOutput::success(lines.join("\n"), json).next_steps([
        NextStep::new(Actor::Operator(spec.home), confirm)
            .command(format!("tally key import-request {name} --show --node URL")),
        NextStep::new(Actor::You, "take the file to the machine that has the key, and wrap the key there")
            .command(wrap),
    ]))
}

async fn spec(args: &ImportRequest, client: &Client, scheme: &str) -> anyhow::Result<ExactHsmKeySpec> {
    let scheme = ExactHsmScheme::parse(scheme).map_err(|e| UsageError(e.to_string()))?;
    let Some(purpose) = &args.purpose else {
        let message = "specify --purpose, because a key can be imported only once: `raw` for ECDSA and RSA keys of tools \
                       that use the transit API or PKCS#11, or else `message`, `jwt` or `transaction`";
        return Err(UsageError(message.into()).into());
    };
    let purpose = ExactPurpose::parse(purpose).map_err(|e| UsageError(e.to_string()))?;
    let home = match &args.home {
        Some(home) => home.clone(),
        None => client.default_home().await?,
    };
    Ok(ExactHsmKeySpec::new(scheme, purpose, home).map_err(|e| UsageError(e.to_string()))?)
}

/// Formats a one-time key, with the members that those of a threshold import have.
pub fn key_json(request: &HsmImportRequest) -> Value {
    let spec = &request.target.spec;
    json!({
        "node": spec.home, "id": request.id().to_string(), "expires_at_ms": request.expires_at.0,
        "scheme": spec.scheme.as_str(), "t": 1, "n": 1, "purpose": spec.purpose.as_str(),
    })
}

pub async fn import(
    args: &Import,
    client: &Client,
    store: &IntentStore,
    file: &WrappedKeyFile,
) -> anyhow::Result<CommandOutput> {
    let HsmImportTarget { name, spec, .. } = &file.request.target;
    let fingerprint = file.params().fingerprint().to_string();
    anyhow::ensure!(
        args.fingerprint.as_ref().is_none_or(|typed| typed.trim().eq_ignore_ascii_case(&fingerprint)),
        "the file is for another key than --fingerprint. Check that for a typing error. If it is correct, the file is \
         not the one that `tally-recover wrap` wrote: do not import it"
    );
    if args.dry_run {
        let check = client.check_hsm_import(file).await?;
        return Ok(dry_run_output(name, &check, "The HSM has unwrapped and tested the key."));
    }
    // Approvers should not be asked about a file that the HSM will refuse. A repeated request may have completed.
    if args.request.request_id.map(|id| store.find(client, id)).transpose()?.flatten().is_none() {
        client.check_hsm_import(file).await?;
    }
    let prepared = args.request.prepare(client, store, RequestParams::import_hsm_key(file))?;
    let progress = Progress::start(&format!("importing {name}"), None);
    let imported = client.import_hsm_key(&prepared.intent, file).await;
    drop(progress);
    let imported = store.finish(&prepared, imported)?;
    let key_text = exact_key_text(&imported.key, spec.scheme.as_str(), spec.purpose.as_str());
    let text = format!("PERMITTED by rule {}\n{key_text}\n{}", imported.rule, field("imported", IMPORTED));
    let key_json = exact_key_json(&imported.key, spec.scheme.as_str(), spec.purpose.as_str());
    let more = json!({
        "imported": true, "fingerprint": fingerprint, "verdict": "permitted", "rule": imported.rule,
        "request_id": prepared.intent.request_id().to_string(),
    });
    Ok(CommandOutput::success(text, merge(key_json, more)).next_steps([
        NextStep::new(Actor::Custodians(spec.home.clone()), "test the key's backup")
            .command("tally-recover drill BACKUP_DIR"),
        NextStep::new(
            Actor::You,
            "after the drill and a test signature, destroy the wrapped key file and every other copy of the key",
        ),
    ]))
}
