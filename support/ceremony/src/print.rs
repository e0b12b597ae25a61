//! The printed record: one HTML file without scripts or external resources, for A4 or Letter paper.

mod blank;
mod checks;
mod html;
mod page;
mod people;
mod steps;
mod summary;

pub use blank::blank;

use crate::file::Mode;
use crate::run::Phase;
use crate::verify::Status;
use crate::{Report, Run};
use html::{Html, html};
use page::{Page, section};

/// Renders a run in any phase. Without a `report`, the record says that nothing was compared with the audit logs.
pub fn record(run: &Run, report: Option<&Report>) -> String {
    let warnings = warnings(run, report);
    let banners: Html = if warnings.is_empty() {
        html!(
            "<p class=\"status good\"><strong>Closed and verified.</strong> All participants have signed the closing \
             record, and no check against the nodes' audit logs has failed. <strong>Exceptions: {}.</strong></p>",
            run.effective_exceptions().count()
        )
    } else {
        let banner =
            |(mark, text): &(&str, String)| html!("<p class=\"status bad\"><strong>{}.</strong> {}</p>", mark, text);
        warnings.iter().map(banner).collect()
    };
    let sections = [
        section("Exceptions", summary::exceptions(run)),
        section("The key", summary::key(run)),
        section("Participants", people::participants(run, report)),
        section("Checks against signatures and audit logs", checks::verified(run, report)),
        section("The participants' own statements", checks::statements(report)),
        section("The script as performed", steps::performed(run)),
        section("Signatures", people::signatures(run)),
    ];
    let footer = match run.transcript() {
        Some(digest) => format!("Transcript {digest}"),
        None => format!("No transcript yet. Run {}", run.opening.body.run),
    };
    let opening = &run.opening.body;
    Page {
        kind: if run.mode == Mode::Real { "Record of a key ceremony" } else { "Record of a rehearsal" },
        title: &run.script.title,
        header: format!("Key {}, cluster {}", opening.key, opening.cluster),
        footer,
        marks: warnings.iter().map(|(mark, _)| *mark).collect(),
        body: html!("{}{}{}", banners, summary::overview(run, report), sections.into_iter().collect::<Html>()),
    }
    .render()
}

/// The reasons not to rely on the record. Each has a mark that appears on every page, and an explanation.
fn warnings(run: &Run, report: Option<&Report>) -> Vec<(&'static str, String)> {
    let unfinished = match run.phase() {
        Phase::Opening => Some("The opening record lacks signatures."),
        Phase::Steps => Some("Some steps have not been completed."),
        Phase::Finished => Some("The run has no closing record that matches its files."),
        Phase::Closing => Some("The closing record lacks signatures."),
        Phase::Closed => None,
    };
    let mut all = Vec::new();
    if run.mode == Mode::Rehearsal {
        all.push(("REHEARSAL", "This is not a record of a real ceremony. Never fund its key.".to_owned()));
    }
    if run.is_aborted() {
        all.push(("ABORTED", "An exception ended the run before it succeeded.".into()));
    }
    if let Some(reason) = unfinished {
        let mismatch = run.closing_mismatch.as_deref().map(|text| format!(" {}", html::sentence(text)));
        all.push(("UNFINISHED", format!("{reason}{}", mismatch.unwrap_or_default())));
    }
    match report {
        None => all.push(("NOT VERIFIED", "This record was printed without the nodes' audit logs.".into())),
        Some(report) if !report.passed() => {
            let failed = report.checks.iter().filter(|check| check.status == Status::Failed).count();
            let text = format!("Failed checks: {failed} of {}. Section 4 lists them first.", report.checks.len());
            all.push(("VERIFICATION FAILED", text));
        }
        Some(_) => {}
    }
    all
}
