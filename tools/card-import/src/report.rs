//! Describes to the user how a file is read.

use super::domain::DomainCheck;
use super::names::Role;
use super::survey::{LineStats, Survey};
use super::{columns, layout};
use serde_json::{Value, json};
use tally_cli_support::output::{CommandOutput, field};
use tally_client::Exit;

impl Survey {
    /// Formats the columns as JSON, each with its position (from 1), name and role.
    pub fn columns(&self) -> Value {
        let columns = self.parser.layout.iter().flat_map(|layout| layout.columns.iter().zip(1_u32..));
        let column_json = |(column, position): (&layout::Column, u32)| {
            let role_name =
                Role::READ.iter().find(|(role, ..)| *role == column.role).map_or("ignored", |(_, name, _)| name);
            json!({ "column": position, "name": column.name, "read_as": role_name })
        };
        columns.map(column_json).collect()
    }

    /// Describes how each column is interpreted, as text.
    pub fn column_lines(&self) -> Vec<String> {
        let Some(layout) = &self.parser.layout else { return Vec::new() };
        let role_line = |name: &str, role: Role| {
            let matching = layout.columns.iter().enumerate().filter(|(_, column)| column.role == role);
            let matching: Vec<_> =
                matching.map(|(position, column)| columns::label(&column.name, Some(position))).collect();
            (!matching.is_empty()).then(|| field(name, matching.join(", ")))
        };
        let skipped_lines = &self.stats.skipped;
        let lines = (!skipped_lines.is_empty()).then(|| {
            let lines: Vec<_> = skipped_lines.iter().map(u64::to_string).collect();
            field("skipped lines", format!("{} (headings, titles or totals)", lines.join(", ")))
        });
        let read = Role::READ.into_iter().map(|(role, _, name)| role_line(name, role));
        let all = [self.layout_name().map(|name| field("layout", name))].into_iter().chain(read);
        all.chain([role_line("ignored", Role::Ignored), lines]).flatten().collect()
    }

    fn layout_name(&self) -> Option<&'static str> {
        match &self.parser.layout {
            _ if self.is_stripe_json => Some("Stripe's JSON; a line number is the position of a card"),
            Some(layout) if layout.is_stripe => Some("Stripe's CSV"),
            _ => None,
        }
    }

    /// Builds the output of a dry run.
    pub fn render_dry_run(&self, file: &str, domain_check: Option<&DomainCheck>) -> CommandOutput {
        let LineStats { first_valid_card: first, rejected: rejected_count, first_rejected: rejected_examples, .. } =
            &self.stats;
        let mut text =
            vec![format!("{file} can be imported; nothing was sent"), field("encoding", self.encoding.name())];
        text.extend(domain_check.map(|domain_check| field("domain", &domain_check.text)));
        text.extend(self.column_lines());
        let masked =
            first.as_ref().map_or_else(String::new, |(line, card)| format!(", the first {card} in line {line}"));
        text.push(field("cards", format!("{}{masked}", self.stats.valid_cards())));
        text.push(field("invalid lines", rejected_count));
        text.extend(rejected_examples.iter().map(|(line, why)| field(&format!("  line {line}"), why)));
        let document = json!({
            "dry_run": true, "domain_checked": domain_check.is_some_and(|domain_check| domain_check.is_checked),
            "encoding": self.encoding.name(), "columns": self.columns(), "left_out": self.stats.skipped,
            "cards": self.stats.valid_cards(), "wrong": rejected_count,
            "first": first.as_ref().map(|(line, card)| json!({ "line": line, "card": card })),
            "named": rejected_examples.iter().map(|(line, why)| json!({ "line": line, "why": why })).collect::<Vec<_>>(),
        });
        CommandOutput::with_exit(if *rejected_count == 0 { Exit::Done } else { Exit::Other }, text.join("\n"), document)
    }
}
