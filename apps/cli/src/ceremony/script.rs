//! `tally ceremony init` and `check`.

use serde_json::json;
use std::path::PathBuf;
use tally_ceremony::Script;
use tally_ceremony::cast::Cast;
use tally_ceremony::script::SHIPPED;
use tally_cli_support::ceremony::{read_script, read_source};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_domain::next_step::{Actor, NextStep};

const PEOPLE_HEADER: &str = "\
# The participants of one run. Fill in each name and key. Add an entry for each further custodian or witness.
#
# `key` is a public key: the line in the .pub file of `tally keyfile new`. A participant who performs no step may use
# the `passkey:` line from the console's ceremony page instead. A role that is per node names the node.
";

/// `tally ceremony init`
#[derive(Debug, clap::Args)]
pub struct Init {
    /// The script to start from.
    #[arg(value_parser = SHIPPED.map(|(name, _)| name))]
    script: String,
    /// The directory for script.toml and people.toml. Existing files are never overwritten.
    dir: PathBuf,
}

/// `tally ceremony check`
#[derive(Debug, clap::Args)]
pub struct Check {
    /// The script.
    script: PathBuf,
    /// Also check the assignment of roles in this participants file.
    #[arg(long, value_name = "FILE")]
    people: Option<PathBuf>,
}

impl Init {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let text = SHIPPED.iter().find(|(name, _)| *name == self.script).map_or("", |(_, text)| *text);
        let script_path = self.dir.join("script.toml");
        let people_path = self.dir.join("people.toml");
        disk::must_be_new(&script_path).and_then(|()| disk::must_be_new(&people_path))?;
        disk::make_dir(&self.dir)?;
        disk::create(&script_path, text, Mode::Public)?;
        disk::create(&people_path, people_template(&Script::parse(text.as_bytes())?), Mode::Public)?;
        let script = shell_quote(&script_path);
        let step = NextStep::new(Actor::You, "adapt the script, check it, and rehearse it")
            .command(format!("tally ceremony check {script}"))
            .command(format!("tally ceremony rehearse {script}"));
        let text = format!("wrote {} and {}", script_path.display(), people_path.display());
        Ok(CommandOutput::success(text, json!({ "script": script_path, "people": people_path })).next_steps([step]))
    }
}

fn people_template(script: &Script) -> String {
    let mut text = String::from(PEOPLE_HEADER);
    for role in &script.roles {
        let name = &role.name;
        let per_node =
            (1..=script.key.threshold.n()).map(|number| (format!("{name}-{number}"), format!("{name}:node-{number}")));
        let seats = if role.per_node { per_node.collect() } else { vec![(name.clone(), name.clone())] };
        for (name, seat) in seats {
            text += &format!("\n[[person]]\nname = \"{name}\"\nfull_name = \"\"\nkey = \"\"\nroles = [\"{seat}\"]\n");
        }
    }
    text
}

impl Check {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let script = read_script(&self.script)?;
        let mut lines = vec![script.title.clone(), field("digest", script.digest), field("key", script.describe_key())];
        lines.extend(script.tallyd.iter().map(|digest| field("tallyd", digest)));
        if script.tallyd.is_empty() && script.adds_key() {
            lines.push(field("tallyd", "any program, because the script lists no digest"));
        }
        lines.extend(
            script
                .steps
                .iter()
                .map(|step| field("step", format!("{} ({}), by {}", step.id, step.kind.as_str(), step.role))),
        );
        if let Some(path) = &self.people {
            let cast = read_source(path, Cast::parse)?;
            cast.check(&script, &cast.nodes()).map_err(|error| UsageError(format!("{}: {error}", path.display())))?;
            lines.extend(cast.people.iter().map(|person| field(person.name.as_str(), super::sign::key_text(person))));
            lines.push("The roles are validly assigned. Confirm each key with its owner.".into());
        }
        let steps: Vec<_> = script
            .steps
            .iter()
            .map(|step| json!({ "id": step.id, "type": step.kind.as_str(), "role": step.role }))
            .collect();
        let digest = script.digest.to_string();
        let json = json!({ "title": script.title, "digest": digest, "tallyd": script.tallyd, "steps": steps });
        Ok(CommandOutput::success(lines.join("\n"), json))
    }
}
