//! Describes to the user how a file is read.

use super::domain::DomainCheck;
use super::names::Role;
use super::survey::{LineStats, Survey};
use super::update::{Listed, Updates};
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
        let customers = (self.stats.without_card > 0).then(|| field("without a card", self.stats.without_card));
        all.chain([role_line("ignored", Role::Ignored), lines, customers]).flatten().collect()
    }

    /// Lists the lines of each card that the file has more than once.
    pub fn duplicate_lines(&self) -> impl Iterator<Item = String> {
        let cards = self.duplicates.cards.iter();
        cards.map(|card| field("same card", format!("lines {:?}, the latest expiry date first", card.lines)))
    }

    fn layout_name(&self) -> Option<&'static str> {
        let json = self.is_stripe_json.then_some("Stripe's JSON; a line number is the position of a card");
        json.or(self.parser.vendor().map(|vendor| vendor.name))
    }

    /// Warns of what the skipped columns may hold. Their headings are unknown, so only the result can tell.
    pub fn warnings(&self) -> Vec<String> {
        let skips_columns = !self.parser.options.ignore_column.is_empty() || self.parser.vendor().is_some();
        let needed = [
            (self.stats.has_subjects(), "a customer; if a skipped column has it, pass --subject-column"),
            (
                self.stats.has_expiry,
                "an expiry date, which charges need; if a skipped column has it, pass --expiry-column",
            ),
        ];
        let missing = needed.iter().filter(|(is_read, _)| skips_columns && !is_read);
        missing.map(|(_, what)| format!("no card has {what}")).collect()
    }

    /// Builds the output of a dry run.
    pub fn render_dry_run(
        &self,
        file: &str,
        domain_check: Option<&DomainCheck>,
        updates: Option<&Updates>,
    ) -> CommandOutput {
        let LineStats { first_valid_card: first, rejected: rejected_count, first_rejected: rejected_examples, .. } =
            &self.stats;
        let done = if updates.is_some() { "changed" } else { "sent" };
        let mut text =
            vec![format!("{file} can be imported; nothing was {done}"), field("encoding", self.encoding.name())];
        text.extend(domain_check.map(|domain_check| field("domain", &domain_check.text)));
        text.extend(self.column_lines());
        let masked =
            first.as_ref().map_or_else(String::new, |(line, card)| format!(", the first {card} in line {line}"));
        text.push(field("cards", format!("{}{masked}", self.stats.valid_cards())));
        text.push(field("invalid lines", rejected_count));
        text.extend(rejected_examples.iter().map(|(line, why)| field(&format!("  line {line}"), why)));
        text.extend(self.duplicate_lines());
        text.extend(updates.iter().flat_map(|updates| updates.lines("a dry run compares only expiry dates")));
        text.extend(self.warnings().iter().map(|warning| field("warning", warning)));
        let document = json!({
            "without_card": self.stats.without_card, "updates": updates, "warnings": self.warnings(),
            "dry_run": true, "domain_checked": domain_check.is_some_and(|domain_check| domain_check.is_checked),
            "encoding": self.encoding.name(), "columns": self.columns(), "left_out": self.stats.skipped,
            "cards": self.stats.valid_cards(), "wrong": rejected_count, "duplicates": self.duplicates.cards,
            "first": first.as_ref().map(|(line, card)| json!({ "line": line, "card": card })),
            "named": rejected_examples.iter().map(|(line, why)| json!({ "line": line, "why": why })).collect::<Vec<_>>(),
        });
        let is_clean = *rejected_count == 0 && updates.is_none_or(|updates| updates.skipped == 0);
        CommandOutput::with_exit(if is_clean { Exit::Done } else { Exit::Other }, text.join("\n"), document)
    }
}

impl Updates {
    /// Lists the cards by their lines and old IDs.
    pub fn lines(&self, remark: &str) -> Vec<String> {
        let line = |Listed { origin, result }: &Listed| {
            field(&format!("  line {} {}", origin.line, origin.card_id.as_deref().unwrap_or("").escape_debug()), result)
        };
        let counts = field("updates", format!("{} listed, {} skipped; {remark}", self.cards.len(), self.skipped));
        [counts].into_iter().chain(self.cards.iter().map(line)).collect()
    }
}
