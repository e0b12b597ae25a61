//! `tally policy nodes`: writes a membership change into a bundle's directory, and lists the steps that it requires.
//!
//! A node is a name in the roster. A machine is the installation, with its own identity key, that currently has that
//! name. Replacing a node gives the name to a new machine.

pub(super) mod operator;

use super::fetch::{Fetch, is_untouched_draft};
use super::{diff, steps};
use crate::enrolment::{Enrolment, Entry, OPERATOR_GROUP};
use crate::setup::join::peer_tallyd_command;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tally_cli_support::bundle;
use tally_cli_support::bundle::membership::{edit_files, save};
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_domain::quorum::{
    BadRosterChange, RosterChange, Tolerance, can_replace_lost_node, consents, quorum_without, sync_sources,
};
use tally_domain::roster::{Roster, RosterNode};
use tally_domain::{KeyName, NodeName};
use tally_policy::{BundleVerifyError, node_change};
use tally_policy_tools::ADMINS_NEED_EVERY_CONSOLE;

/// `tally policy nodes`
#[derive(Debug, clap::Args)]
pub struct Nodes {
    /// A directory with the files of the active bundle, as written by `tally policy fetch`. With --fetch, a new one.
    dir: PathBuf,
    /// The enrolment files (card.toml) of the nodes to add, replace or update.
    ///
    /// A file with a new name adds a node. A file with a known name and a new identity key replaces that node.
    ///
    /// A file with the same name and identity key updates the node's address and role. If its TLS key is new, the
    /// roster lists that key as the node's second TLS key, next to the current one.
    ///
    /// If the roster does not list the operator's client in a file, that client replaces the former one. This change
    /// is time-locked. If nodes change too, sign the draft with `tally policy sign --split`.
    #[arg(value_name = "ENROLMENT_FILES", required_unless_present_any = ["remove", "drop_old_tls_key", "voting"])]
    cards: Vec<PathBuf>,
    /// Remove this node permanently. May be repeated.
    #[arg(long, value_name = "NODE")]
    remove: Vec<NodeName>,
    /// Remove the old TLS key of this node, which must already use its second key. May be repeated.
    #[arg(long, value_name = "NODE")]
    drop_old_tls_key: Vec<NodeName>,
    /// The number of malicious nodes, and of nodes restored from an older copy, that voting must tolerate.
    #[arg(long, num_args = 2, value_names = ["FAULTY", "RESTORED"], action = clap::ArgAction::Set)]
    voting: Vec<u8>,
    /// Accept the loss of this key, which depends on a node that is being removed. May be repeated.
    #[arg(long, value_name = "KEY")]
    key_lost: Vec<KeyName>,
    /// Write the first bundle of a cluster that is being rebuilt from backups.
    ///
    /// Use this option when too many machines are lost to replace them in the normal way.
    #[arg(long)]
    rebuild: bool,
    /// First download the active bundle to DIR and DIR.bundle, as `tally policy fetch` does.
    ///
    /// The new bundle then gets a free version, above that of any pending change of nodes.
    #[arg(long, conflicts_with = "rebuild")]
    fetch: bool,
    /// Show the change, without writing anything.
    #[arg(long)]
    dry_run: bool,
}

impl Nodes {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let active = match self.fetch {
            true => match Fetch::to(self.dir.clone()).download(&profile.client()?).await? {
                (failure, None) => return Ok(failure),
                (_, active) => active,
            },
            false => None,
        };
        let files = active.as_ref().map_or_else(|| bundle::files(&self.dir), |active| Ok(active.files.clone()))?;
        let old = bundle::load(&self.dir, &files)?;
        let voting = if let [faulty, restored] = self.voting[..] { Some(Tolerance { faulty, restored }) } else { None };
        let nothing_written_error = |why: &dyn std::fmt::Display| UsageError(format!("nothing was written: {why}"));
        let version = match &active {
            Some(active) => active.next_version,
            None if is_untouched_draft(&self.dir, &files, old.version()) => old.version(),
            None => old.version().saturating_add(1),
        };
        let mut files = edit_files(files, version, &self.nodes(old.roster())?, voting, &self.key_lost)
            .map_err(|e| nothing_written_error(&e))?;
        let new = bundle::load(&self.dir, &files).map_err(|e| nothing_written_error(&e))?;
        new.check_admins_can_sign(Some(&old)).map_err(|e| nothing_written_error(&e))?;

        let unlisted = operator::unlisted(old.roster(), &self.cards).map_err(|e| nothing_written_error(&e))?;
        let (clients, skipped) = if operator::has_group(&files) { (unlisted, vec![]) } else { (vec![], unlisted) };
        let clients = operator::enrol(&mut files, old.roster(), clients).map_err(|e| nothing_written_error(&e))?;
        let with_clients = bundle::load(&self.dir, &files).map_err(|e| nothing_written_error(&e))?;
        let no_group = format!("no operator's client is enrolled, because the policy has no group {OPERATOR_GROUP}");

        let keeps_nodes = node_change(&old, &new).is_ok_and(|change| change.is_empty());
        let (mut lines, diff) = match node_change(&old, &new) {
            Err(BundleVerifyError::Nodes(BadRosterChange::TooFewStay { .. })) if self.rebuild => {
                check_all_can_vote(new.roster()).map_err(|why| nothing_written_error(&why))?;
                let text = "the first bundle of a rebuilt cluster: every node begins with an empty store and pins it.\n\
                    Used request ids and spent limits are forgotten";
                (vec![text.to_owned()], Value::Null)
            }
            Err(why) => return Err(nothing_written_error(&why).into()),
            Ok(_) if keeps_nodes && !skipped.is_empty() => return Err(nothing_written_error(&no_group).into()),
            Ok(_) if keeps_nodes && clients.is_empty() => {
                return Err(nothing_written_error(&"the roster already contains these changes").into());
            }
            Ok(_) if self.rebuild => {
                return Err(
                    nothing_written_error(&"enough nodes stay to replace the others; leave out --rebuild").into()
                );
            }
            Ok(_) => diff::describe(&old, if keeps_nodes { &with_clients } else { &new }),
        };
        lines.extend(new.admins_need_every_console().then(|| field("warning", ADMINS_NEED_EVERY_CONSOLE)));
        lines.extend((!skipped.is_empty()).then(|| field("warning", &no_group)));
        lines.extend(active.iter().flat_map(|active| active.warnings.clone()));
        lines.extend(clients.iter().flat_map(Entry::lines));

        if self.dry_run {
            lines.push("dry run: nothing was written".into());
        } else {
            active.map_or_else(|| save(&self.dir, &files), |active| active.write(&files))?;
            lines.push(format!("wrote version {version}"));
        }
        let json = json!({ "written": !self.dry_run, "version": version, "diff": diff });
        let sign = match clients.is_empty() || keeps_nodes || self.rebuild {
            true => steps::sign("sign the bundle", &self.dir, self.rebuild, &format!("{version}.bundle")),
            false => steps::sign_node_and_client(&self.dir, version),
        };
        Ok(CommandOutput::success(lines.join("\n"), json).next_steps((!self.dry_run).then_some(sign)))
    }

    /// Returns the nodes of the next roster: the current nodes with the requested changes applied.
    fn nodes(&self, roster: &Roster) -> anyhow::Result<Vec<RosterNode>> {
        let find_node = |name: &NodeName| {
            let all = || roster.nodes.iter().map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ");
            roster.node(name).ok_or_else(|| UsageError(format!("the roster has no node {name}, only {}", all())))
        };
        let mut changed =
            self.cards.iter().map(|path| node_from_enrolment(roster, path)).collect::<Result<Vec<_>, _>>()?;
        for name in &self.drop_old_tls_key {
            let mut node = find_node(name)?.clone();
            let next = node.next_tls_spki_sha256.take();
            node.tls_spki_sha256 = next.ok_or_else(|| {
                UsageError(format!("{name} has one TLS key; add the new one first, then drop the old one"))
            })?;
            changed.push(node);
        }
        self.remove.iter().try_for_each(|name| find_node(name).map(drop))?;
        let mut changed_names = BTreeSet::new();
        if let Some(duplicate) =
            changed.iter().map(|node| &node.name).chain(&self.remove).find(|name| !changed_names.insert(*name))
        {
            return Err(UsageError(format!(
                "{duplicate} is named twice; an enrolment file is enough to replace the node with that name"
            ))
            .into());
        }
        Ok(roster.nodes.iter().filter(|node| !changed_names.contains(&node.name)).chain(&changed).cloned().collect())
    }
}

/// Checks that every node of a rebuilt cluster will be able to vote. A machine that joined later repeats state sync
/// when it starts with an empty database, and its sync sources may no longer exist.
fn check_all_can_vote(roster: &Roster) -> Result<(), String> {
    let cannot_sync =
        |node: &&RosterNode| sync_sources(roster, &node.name).is_some_and(|quorum| quorum.spare_voters().is_none());
    let unsyncable_nodes: Vec<_> = roster.nodes.iter().filter(cannot_sync).map(|node| node.name.as_str()).collect();
    if unsyncable_nodes.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} would never vote: a machine that joined later needs state sync from the nodes that it joined, and too \
         few of them remain. Set up each such node again with `tally node init` and a new PKCS#11 token in its HSM, \
         and pass its enrolment file too",
        unsyncable_nodes.join(", ")
    ))
}

/// Converts an enrolment file to an entry of the next roster.
fn node_from_enrolment(roster: &Roster, path: &Path) -> anyhow::Result<RosterNode> {
    let invalid = |why: String| Err(UsageError(format!("{}: {why}", path.display())).into());
    let Enrolment { cluster, entry: Entry::Node(new) } = Enrolment::read(path)? else {
        return invalid("this is a client's enrolment file; use `tally policy enrol`".into());
    };
    if cluster != roster.cluster {
        return invalid(format!(
            "the enrolment file is for cluster `{cluster}`, but the roster is for `{}`",
            roster.cluster
        ));
    }
    let Some(old) = roster.node(&new.name).filter(|old| old.identity == new.identity) else { return Ok(new) };
    let mut node = RosterNode { role: new.role, address: new.address, ..old.clone() };
    if !old.has_tls_key(&new.tls_spki_sha256) {
        node.next_tls_spki_sha256 = Some(new.tls_spki_sha256);
    }
    Ok(node)
}

/// Lists the votes and operator actions that a membership change needs, as text lines and as JSON.
pub(super) fn plan(before: &Roster, after: &Roster, change: &RosterChange) -> (Vec<String>, Value) {
    let join_names = |names: &BTreeSet<NodeName>| names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let quorum = quorum_without(before, &change.removed);
    let consents: Vec<_> = consents(before, after).iter().map(ToString::to_string).collect();
    let mut lines = vec![field("votes", format!("{} of {}", quorum.votes(), join_names(quorum.voters())))];
    lines.extend(consents.iter().map(|consent| field("their operators", peer_tallyd_command(consent))));
    if !change.added.is_empty() {
        let new = join_names(&change.added);
        lines.push(field(
            "caution",
            format!("operators must get the keys from the operator of {new}, not from this text"),
        ));
        lines.push(field(
            "then",
            format!("{new} joins with this bundle; do not restore or replace another node during the state sync"),
        ));
    }
    if !can_replace_lost_node(after) {
        lines.push(field("WARNING", "with so few nodes, one that is lost cannot be replaced; add a node"));
    }
    let json = json!({
        "gone": change.removed, "come": change.added, "altered": change.altered, "voters": quorum.voters(),
        "votes_needed": quorum.votes(), "consents": consents, "survives_a_loss": can_replace_lost_node(after),
    });
    (lines, json)
}
