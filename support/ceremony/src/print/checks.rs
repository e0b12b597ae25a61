//! The results of a verification, with what was verified apart from what was only stated.

use super::html::{Html, code, html, table, text, with_code};
use crate::verify::{Check, Status};
use crate::{Report, Run};

const LIMITS: [&str; 4] = [
    "Times come from the clock of the participant who made each record.",
    "A signature identifies a key. The participants vouch for who holds it.",
    "A node reports its own program's digest and its HSM's serial number. A compromised node could misreport them.",
    "A node holds its key share in memory while it runs. This record does not claim compliance with any standard.",
];

pub(super) fn counts(report: &Report) -> Html {
    let count = |status| report.checks.iter().filter(|check| check.status == status).count();
    html!(
        "Failed: {}. Passed: {}. Notes: {}. Unconfirmed statements: {}.",
        count(Status::Failed),
        count(Status::Verified),
        count(Status::Note),
        count(Status::Statement),
    )
}

pub(super) fn verified(run: &Run, report: Option<&Report>) -> Html {
    let results = match report {
        None => html!(
            "<p><strong class=\"alert\">Nothing was compared with the audit logs.</strong> Only the participants' \
             signatures were checked. Print the record with <code>--logs</code> and <code>--bundle</code> to verify \
             it.</p>"
        ),
        Some(report) => {
            let groups = [
                (Status::Failed, html!("<h3><strong class=\"alert\">Failed checks</strong></h3>")),
                (Status::Note, html!("<h3>Notes for the reader</h3>")),
                (Status::Verified, html!("<h3>Passed checks</h3>")),
            ];
            groups.into_iter().map(|(status, heading)| group(report, status, heading)).collect()
        }
    };
    html!("{}{}", results, checkpoints(run))
}

pub(super) fn statements(report: Option<&Report>) -> Html {
    let stated = match report.filter(|report| report.passed()) {
        Some(report) => group(
            report,
            Status::Statement,
            html!("<p class=\"lead\">Participants signed these statements. No log can confirm them.</p>"),
        ),
        None => html!(
            "<p>The verification has not passed, so treat everything in section 6 as an unconfirmed statement.</p>"
        ),
    };
    let limits: Html = LIMITS.into_iter().map(|limit| html!("<li>{}</li>", limit)).collect();
    html!("{}<div class=\"keep\"><h3>Limits of this record</h3><ul>{}</ul></div>\n", stated, limits)
}

fn group(report: &Report, status: Status, heading: Html) -> Html {
    // The column heading is repeated on each page, and the letter gives each check a number of its own.
    let (letter, column) = match status {
        Status::Failed => ('F', "Failed check"),
        Status::Note => ('N', "Note"),
        Status::Verified => ('P', "Passed check"),
        Status::Statement => ('S', "Unconfirmed statement"),
    };
    let row =
        |(number, check): (usize, &Check)| [html!("{}{}", letter, number), text(check.subject), with_code(&check.text)];
    let rows: Vec<_> = (1..).zip(report.checks.iter().filter(|check| check.status == status)).map(row).collect();
    if rows.is_empty() {
        Html::default()
    } else {
        html!("{}{}", heading, table("checks", ["No.", "Subject", column], rows))
    }
}

fn checkpoints(run: &Run) -> Html {
    let heads = run.closing.iter().flat_map(|closing| &closing.body.checkpoints);
    let rows: Vec<_> = heads.map(|head| [text(&head.node), text(head.size), code(head.root)]).collect();
    if rows.is_empty() {
        return Html::default();
    }
    let rows = table("heads", ["Node", "Entries", "Merkle root"], rows);
    html!("<div class=\"keep\"><h3>The audit logs, as the closing record describes them</h3>{}</div>\n", rows)
}
