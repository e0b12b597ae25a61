//! The output of an import that has sent all its lines.

use super::backup::Backup;
use super::resume::{Resumed, VoidTokens};
use super::survey::Survey;
use super::transfer::Counts;
use super::update::Updates;
use serde_json::json;
use std::path::Path;
use tally_cli_support::output::{CommandOutput, field};
use tally_client::Exit;
use tally_domain::RequestId;

pub struct Summary {
    pub request_id: RequestId,
    pub rule: String,
    pub resumed: Resumed,
    pub counts: Counts,
    pub updates: Option<Updates>,
    pub backup: Backup,
}

impl Summary {
    pub fn render(&self, survey: &Survey, (out_path, rejects_path): (&Path, &Path)) -> CommandOutput {
        let Self { request_id, rule, resumed, counts, updates, backup } = self;
        let created = counts.new_lines.len() as u64;
        let rejected = counts.rejected + resumed.rejected_before;
        // Scripts take exit code 1 for a finished import with rejected lines, so a missing backup needs another.
        let (exit, verdict, headline) = match backup {
            Backup::Unconfirmed { .. } => (Exit::Unavailable, "unavailable", "NOT BACKED UP".into()),
            // Scripts repeat a command after exit code 5, which would not help here.
            Backup::Impossible => (Exit::Usage, "unavailable", "NOT BACKED UP".into()),
            Backup::Complete | Backup::NotConfigured => {
                let is_clean = rejected == 0 && updates.as_ref().is_none_or(|updates| updates.skipped == 0);
                let exit = if is_clean { Exit::Done } else { Exit::Other };
                (exit, "permitted", format!("PERMITTED by rule {rule}"))
            }
        };
        let mut text = vec![
            headline,
            field("request", request_id),
            field("tokens", format!("{}, {} of them new, in {}", counts.tokens, created, out_path.display())),
            field("rejected", format!("{rejected}, in {}", rejects_path.display())),
            field("earlier lines", resumed.last_done_line),
        ];
        let known = counts.tokens - created;
        if let Some(updates) = updates {
            text.extend(updates.lines(&format!("those of all runs are in {}.updates", out_path.display())));
        } else if known > 0 {
            text.push(field(
                "already stored",
                format!("{known}; their stored details were not changed (see --update)"),
            ));
        }
        text.extend(survey.duplicate_lines());
        text.extend(survey.column_lines());
        text.push(field("backup", backup.as_str()));
        let warnings = [self.warnings(), survey.warnings()].concat();
        text.extend(warnings.iter().map(|warning| field("warning", warning)));
        let document = json!({
            "verdict": verdict, "rule": rule, "import": resumed.import_id.to_string(), "tokens": counts.tokens,
            "created": created, "already_stored": known, "request_id": request_id.to_string(),
            "rejected": rejected, "lines_before": resumed.last_done_line,
            "columns": survey.columns(), "left_out": survey.stats.skipped,
            "backup": backup.as_str(), "void": resumed.void, "warnings": warnings,
            "without_card": survey.stats.without_card, "updates": updates, "duplicates": survey.duplicates.cards,
        });
        CommandOutput::with_exit(exit, text.join("\n"), document)
    }

    fn warnings(&self) -> Vec<String> {
        let Resumed { last_unchecked_line, void, .. } = &self.resumed;
        let unchecked = (*last_unchecked_line > 0).then(|| {
            format!(
                "release 0.2.0 or earlier began this import, so the lines up to {last_unchecked_line} were not \
                 checked. If the home node was restored since, import the file again with new result files"
            )
        });
        [unchecked, void.as_ref().map(VoidTokens::warning), self.backup.warning()].into_iter().flatten().collect()
    }
}
