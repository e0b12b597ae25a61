//! `tally policy enrol`: adds enrolment files and admins to a bundle's roster, or creates a cluster's first bundle. The
//! existing roster text is preserved, including comments.

use super::init::FIRST_HEADER;
use super::{fetch, lockout, steps};
use crate::enrolment::{Enrolment, Entry};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::{bundle, disk, input, keyfile};
use tally_domain::dsse::VerifyingKey;
use tally_policy::Files;
use tally_policy_tools::ADMINS_NEED_EVERY_CONSOLE;
use toml::{Spanned, Value};

const ROSTER: &str = "roster.toml";

pub const FIRST_RULES: &str = r#"// Signing needs rules of its own. `tally policy init DIR` writes examples.

@id("operators-create-keys")
permit (principal in Group::"operators", action == Action::"create_key", resource);

@id("operators-renew-shares")
permit (principal in Group::"operators", action in [Action::"refresh_key", Action::"repair_key"], resource);

@id("operators-freeze")
permit (principal in Group::"operators", action in [Action::"freeze", Action::"unfreeze"], resource)
when { ["key", "all"].contains(context.freeze.scope) };

@id("operators-veto")
permit (principal in Group::"operators", action == Action::"veto_policy", resource == Key::"*");

// Operators manage KEKs and token domains. No rule here lets them destroy a KEK or a domain's keys, or delete a domain.
@id("operators-add-keks")
permit (principal in Group::"operators", action == Action::"create_kek", resource);

@id("operators-maintain-keks")
permit (principal in Group::"operators", action == Action::"change_kek", resource)
when { ["rotate", "disable", "enable", "cancel", "replicate"].contains(context.kek.change) };

@id("operators-maintain-domains")
permit (principal in Group::"operators", action == Action::"manage_domain", resource)
when { ["create", "rotate", "pause", "continue", "suspend", "resume"].contains(context.domain.change) };

// The rules below apply only to clients that you enrol in their groups.
@id("kek-users")
permit (principal in Group::"kek-users",
        action in [Action::"generate_data_key", Action::"wrap", Action::"unwrap", Action::"rewrap"], resource);

@id("card-writers")
permit (principal in Group::"card-writers",
        action in [Action::"tokenize", Action::"search_token", Action::"show_token"], resource);

@id("card-readers")
permit (principal in Group::"card-readers", action == Action::"reveal", resource)
when { context.token.rows <= 1 };
"#;

/// The groups that [`FIRST_RULES`] refers to.
pub const FIRST_GROUPS: [&str; 4] = ["operators", "kek-users", "card-writers", "card-readers"];

/// `tally policy enrol`
#[derive(Debug, clap::Args)]
pub struct Enrol {
    /// The directory of the bundle. If it is missing or empty, a first bundle is created in it.
    dir: PathBuf,
    /// The enrolment files (card.toml) of the clients or nodes to add.
    ///
    /// Nodes can be added here only until the first bundle is signed. After that, use `tally policy nodes`.
    #[arg(value_name = "ENROLMENT_FILES", required_unless_present_any = ["admins", "admins_needed", "clients"])]
    cards: Vec<PathBuf>,
    /// A client's enrolment file, and that client's groups, separated by commas. May be repeated.
    #[arg(long = "client", num_args = 2, value_names = ["ENROLMENT_FILE", "GROUPS"])]
    clients: Vec<String>,
    /// A group for the new clients among ENROLMENT_FILES. May be repeated.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// An admin to add. KEY is a public key or the path of a .pub file. May be repeated.
    #[arg(long = "admin", value_name = "NAME=KEY", value_parser = admin)]
    admins: Vec<(String, VerifyingKey)>,
    /// The number of admins that must sign a bundle. In a first bundle, it defaults to a majority.
    #[arg(long, value_name = "N")]
    admins_needed: Option<usize>,
    /// Show the planned enrolments, without writing anything.
    #[arg(long)]
    dry_run: bool,
}

/// The byte ranges of the values in `roster.toml` that this command edits in place.
#[derive(Deserialize)]
struct RosterSpans {
    admins_needed: Option<Spanned<usize>>,
    #[serde(default)]
    client: Vec<ClientSpans>,
}

#[derive(Deserialize)]
struct ClientSpans {
    id: String,
    tls_spki_sha256: Spanned<Vec<String>>,
}

impl Enrol {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let mut inputs: Vec<_> = self.cards.iter().map(|path| (path.clone(), self.groups.clone())).collect();
        for [path, groups] in self.clients.as_chunks::<2>().0 {
            inputs.push((path.into(), groups.split_terminator(',').map(|group| group.trim().into()).collect()));
        }
        let enrolments = inputs.iter().map(|(path, _)| Enrolment::read(path)).collect::<Result<Vec<_>, _>>()?;
        let mut clients = enrolments.iter().zip(&inputs).skip(self.cards.len());
        if let Some((_, (path, _))) = clients.find(|(enrolment, _)| matches!(enrolment.entry, Entry::Node(_))) {
            return Err(UsageError(format!("--client {}: this is a node's enrolment file", path.display())).into());
        }
        let mut files = if self.dir.exists() { bundle::files(&self.dir)? } else { Files::new() };
        let is_new = files.is_empty();
        let is_first_bundle = is_new || bundle::load(&self.dir, &files)?.version() == 1;
        if is_new {
            files = self.first_files(&enrolments)?;
        }
        let mut text = String::from_utf8(files.remove(ROSTER).unwrap_or_default())?;
        let mut lines = Vec::new();
        let mut enrolled = Vec::new();
        for (enrolment, (path, groups)) in enrolments.iter().zip(&inputs) {
            let outcome = Self::add(&mut text, enrolment, groups, is_first_bundle)
                .map_err(|why| UsageError(format!("{}: {why}", path.display())))?;
            lines.extend(enrolment.entry.lines().into_iter().chain([field("roster", outcome)]));
            enrolled.push(json!({ "card": enrolment.entry.to_json(), "outcome": outcome }));
        }
        self.add_admins(&mut text)?;
        lines.extend(self.admins.iter().map(|(name, key)| format!("admin {name}\n{}", field("key", key))));
        files.insert(ROSTER.into(), text.clone().into_bytes());
        let loaded = bundle::load(&self.dir, &files).map_err(|e| UsageError(format!("nothing was written: {e}")))?;
        lockout::check_draft(&self.dir, &loaded).map_err(|e| UsageError(format!("nothing was written: {e}")))?;
        lines.extend(loaded.admins_need_every_console().then(|| field("warning", ADMINS_NEED_EVERY_CONSOLE)));
        match (self.dry_run, is_new) {
            (true, _) => lines.push("dry run: nothing was written".into()),
            (false, true) => bundle::create(&self.dir, &files)?,
            (false, false) => disk::replace(&self.dir.join(ROSTER), text)?,
        }
        let admins = loaded.admins().names();
        let needed = loaded.admins().needed();
        lines.extend(needed.map(|needed| format!("{needed} of {} admins must sign a bundle.", admins.len())));
        lines.push("Confirm each key with its owner.".into());
        if is_new {
            let clients = &loaded.roster().clients;
            let is_empty = |group: &&str| clients.iter().all(|client| client.groups.iter().all(|own| own != group));
            let empty: Vec<_> = FIRST_GROUPS.into_iter().filter(is_empty).collect();
            lines.extend((!empty.is_empty()).then(|| format!("These groups have no client: {}.", empty.join(", "))));
            lines.push("No rule permits signing yet. Once the cluster runs, granting a right takes 24 hours.".into());
        }
        let sign = match is_first_bundle && !fetch::signed_path(&self.dir).exists() {
            true => steps::sign("add your rules and assets, and sign the bundle", &self.dir, true, "1.bundle"),
            false => {
                let action = "sign the bundle; increase its `version` first, unless you have just fetched it";
                steps::sign(action, &self.dir, false, "FILE")
            }
        };
        let json = json!({ "dir": self.dir, "written": !self.dry_run, "cards": enrolled, "admins": admins, "admins_needed": needed });
        Ok(CommandOutput::success(lines.join("\n"), json).next_steps((!self.dry_run).then_some(sign)))
    }

    fn first_files(&self, enrolments: &[Enrolment]) -> Result<Files, UsageError> {
        let node = enrolments
            .iter()
            .find(|enrolment| matches!(enrolment.entry, Entry::Node(_)))
            .filter(|_| !self.admins.is_empty());
        let Some(Enrolment { cluster, .. }) = node else {
            return Err(UsageError(format!(
                "{} holds no bundle, and a first one needs the nodes' enrolment files and --admin",
                self.dir.display()
            )));
        };
        let roster = format!("cluster = \"{cluster}\"\ngroups = {FIRST_GROUPS:?}\n");
        let files =
            [("bundle.toml", FIRST_HEADER), ("policy.cedar", FIRST_RULES), ("assets.toml", ""), (ROSTER, &roster)];
        Ok(files.into_iter().map(|(name, text)| (name.into(), text.into())).collect())
    }

    /// Adds an enrolment file's entry to the roster text, and returns the outcome.
    fn add(
        text: &mut String,
        enrolment: &Enrolment,
        groups: &[String],
        is_first_bundle: bool,
    ) -> anyhow::Result<&'static str> {
        let roster = tally_policy::read_roster(text)?;
        anyhow::ensure!(
            roster.cluster == enrolment.cluster,
            "the enrolment file is for cluster `{}`, but the roster is for `{}`",
            enrolment.cluster,
            roster.cluster
        );
        let outcome = match &enrolment.entry {
            Entry::Node(node) if roster.node(&node.name) == Some(node) => "unchanged",
            Entry::Node(node) if is_first_bundle && roster.node(&node.name).is_none() => {
                text.push_str(&enrolment.entry.table());
                "added"
            }
            Entry::Node(_) => anyhow::bail!(
                "cannot enrol this node: use `tally policy nodes` for changes to the nodes of a running cluster; \
                 before the cluster's first start, remove the old roster entry instead"
            ),
            Entry::Client(client) => match roster.client(&client.id) {
                None => {
                    text.push_str(&format!("{}groups = {}\n", enrolment.entry.table(), Value::from(groups.to_vec())));
                    "added"
                }
                Some(old) if (&old.tenant, &old.intent_key) != (&client.tenant, &client.intent_key) => {
                    anyhow::bail!(
                        "the roster already lists `{}` with another tenant or intent key; remove that entry first",
                        old.id
                    )
                }
                Some(old) if !groups.iter().all(|group| old.groups.contains(group)) => {
                    anyhow::bail!("--group applies only to new clients; change the groups of `{}` in {ROSTER}", old.id)
                }
                Some(old) if client.tls_spki_sha256.iter().all(|key| old.tls_spki_sha256.contains(key)) => "unchanged",
                Some(_) => {
                    let client_spans = toml::from_str::<RosterSpans>(text)?.client;
                    for list in client_spans
                        .iter()
                        .filter(|spans| spans.id == client.id.as_str())
                        .map(|spans| &spans.tls_spki_sha256)
                    {
                        let keys: String = client.tls_spki_sha256.iter().map(|key| format!("\"{key}\", ")).collect();
                        text.insert_str(list.span().start + 1, &keys);
                    }
                    "TLS key added"
                }
            },
        };
        // Validate now, so that a duplicate key is reported for this enrolment file and not the next.
        tally_policy::read_roster(text)?;
        Ok(outcome)
    }

    fn add_admins(&self, text: &mut String) -> anyhow::Result<()> {
        let mut keys: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        self.admins.iter().for_each(|(name, key)| keys.entry(name).or_default().push(key.to_string()));
        let majority = (!keys.is_empty()).then_some(keys.len() / 2 + 1);
        match (toml::from_str::<RosterSpans>(text)?.admins_needed, self.admins_needed, majority) {
            (Some(old), Some(needed), _) => text.replace_range(old.span(), &needed.to_string()),
            (None, Some(needed), _) | (None, None, Some(needed)) => {
                text.insert_str(0, &format!("admins_needed = {needed}\n"))
            }
            _ => {}
        }
        for (name, keys) in keys {
            text.push_str(&format!("\n[[admin]]\nname = {}\nkeys = {keys:?}\n", Value::from(name)));
        }
        Ok(())
    }
}

fn admin(text: &str) -> Result<(String, VerifyingKey), String> {
    let (name, given) = text.split_once('=').ok_or("write NAME=FILE.pub, or NAME= and the public key")?;
    // Require the `.pub` extension. Half of all Ed25519 private keys also parse as public keys, so a private key file
    // that was passed by mistake could end up in the roster.
    let key = if keyfile::is_public(given.as_ref()) {
        input::text(given.as_ref()).map_err(|e| e.to_string())?
    } else {
        given.into()
    };
    let key = VerifyingKey::parse(&key.trim().to_ascii_lowercase());
    Ok((name.into(), key.map_err(|e| format!("{e}; the name of a file must end in .pub"))?))
}
