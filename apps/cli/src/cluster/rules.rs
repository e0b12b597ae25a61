//! The files of a new cluster's first bundle.

use super::cards::Cards;
use crate::enrolment::{ADMIN_GROUP, Entry, OPERATOR_GROUP};
use crate::policy::{FIRST_GROUPS, FIRST_HEADER, FIRST_RULES, review_text};
use crate::service::Spec;
use anyhow::{Context as _, ensure};
use clap::{Args as _, FromArgMatches as _};
use tally_cli_support::bundle;
use tally_policy::{Bundle, Files};
use tally_policy_tools::Review;

pub const MEMBER_RULES: &str = r#"
// Every client may read the status, prune its machine's backups and propose a signed bundle, without a rule.
@id("node-operators-freeze")
permit (principal in Group::"node-operators", action == Action::"freeze", resource)
when { ["key", "all"].contains(context.freeze.scope) };

// These clients' keys are on the nodes' machines, so a rule for all clients must not reach them.
@id("node-operators-only-freeze")
forbid (principal in Group::"node-operators", action, resource) unless { action == Action::"freeze" };

@id("policy-admins-only-veto")
forbid (principal in Group::"policy-admins", action, resource) unless { action == Action::"veto_policy" };
"#;

const FIRST_ASSETS: &str = "[[asset]]\nsymbol = \"ETH\"\nchain = \"eip155:1\"\ndecimals = 18\n";

/// The options that determine who may do what.
#[derive(Debug, clap::Args)]
pub struct Rules {
    /// A client's groups, separated by commas, as in ops=operators. May be repeated.
    #[arg(long, value_name = "CLIENT=GROUPS")]
    groups: Vec<String>,
    /// A client's rule, as for `tally service add` but in quotes: 'releases --for artifacts'. May be repeated.
    #[arg(long, value_name = "OPTIONS")]
    service: Vec<String>,
    /// More files for the bundle. Its policy.cedar adds to the first rules. Without assets.toml, only ETH is listed.
    #[arg(long, value_name = "DIR")]
    rules: Option<std::path::PathBuf>,
    /// The number of admins that must sign a bundle. Defaults to a majority.
    #[arg(long, value_name = "N")]
    admins_needed: Option<usize>,
}

impl Rules {
    pub fn files(&self, cards: &Cards) -> anyhow::Result<Files> {
        let mut files = self.rules.as_deref().map(bundle::files).transpose()?.unwrap_or_default();
        ensure!(!files.contains_key("roster.toml"), "--rules must have no roster.toml: the enrolment files make it");
        let own_rules = String::from_utf8(files.remove("policy.cedar").unwrap_or_default())?;
        // The given rules come first, so that errors have their line numbers.
        files.insert("policy.cedar".into(), format!("{own_rules}\n{FIRST_RULES}{MEMBER_RULES}").into());
        files.insert("roster.toml".into(), self.roster(cards)?.into());
        files.entry("bundle.toml".into()).or_insert_with(|| FIRST_HEADER.into());
        files.entry("assets.toml".into()).or_insert_with(|| FIRST_ASSETS.into());

        for options in &self.service {
            let parser = Spec::augment_args(clap::Command::new("--service").no_binary_name(true));
            let spec = Spec::from_arg_matches(&parser.try_get_matches_from(options.split_whitespace())?)?;
            spec.check_options()?;
            check_may_get_rights(cards, spec.name.as_str())?;
            files = spec.add_to(files)?;
        }

        let review = Review::of_draft(None, &Bundle::load(&files)?, &files);
        ensure!(!review.nobody_can_unfreeze, "nobody could unfreeze; add --groups CLIENT=operators");
        ensure!(!review.has_failed(), "the rules fail their review\n{}", review_text(&review));
        Ok(files)
    }

    fn roster(&self, cards: &Cards) -> anyhow::Result<String> {
        let given: Option<Vec<_>> = self.groups.iter().map(|text| text.split_once('=')).collect();
        let given = given.context("write --groups CLIENT=GROUP,GROUP")?;
        given.iter().try_for_each(|(id, _)| check_may_get_rights(cards, id))?;

        ensure!(cards.all.iter().any(|card| card.node.is_some()), "no enrolment file is a node's");
        let admins = cards.all.iter().filter(|card| card.admin_key.is_some()).count();
        ensure!(admins > 0, "no enrolment file is an admin's; `tally admin init` writes one");
        let needed = self.admins_needed.unwrap_or(admins / 2 + 1);
        let declared = [FIRST_GROUPS.as_slice(), &[OPERATOR_GROUP, ADMIN_GROUP]].concat();
        let mut text = format!("cluster = \"{}\"\nadmins_needed = {needed}\ngroups = {declared:?}\n", cards.cluster);

        for card in &cards.all {
            text.extend(card.node.iter().map(|node| Entry::Node(node.entry.clone()).table()));
            let Some(client) = &card.client else { continue };
            let id = client.entry.id.as_str();
            let own = given.iter().filter(|(name, _)| *name == id).flat_map(|(_, groups)| groups.split(','));
            let mut groups: Vec<&str> = own.collect();
            groups.extend(card.client_group());
            text.push_str(&format!("{}groups = {groups:?}\n", Entry::Client(client.entry.clone()).table()));
            text.extend(card.admin_key.iter().map(|key| format!("\n[[admin]]\nname = \"{id}\"\nkeys = [\"{key}\"]\n")));
        }
        Ok(text)
    }
}

fn check_may_get_rights(cards: &Cards, id: &str) -> anyhow::Result<()> {
    let card = cards.all.iter().find(|card| card.client.as_ref().is_some_and(|client| client.entry.id.as_str() == id));
    let card = card.with_context(|| format!("no enrolment file has the client {id}"))?;
    ensure!(card.client_group().is_none(), "{id} is a node's or an admin's client, which gets no further rights");
    Ok(())
}
