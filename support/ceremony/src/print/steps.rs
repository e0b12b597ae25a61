//! The steps of a run, each with every record that its participants signed.

use super::html::{Html, facts, html, sentence, table, text, time, with_code};
use crate::Run;
use crate::record::{Outcome, StepRecord};
use crate::run::{Signed, Task, TaskState};
use crate::script::Step;

pub(super) fn heading(number: usize, step: &Step) -> Html {
    html!(
        "<h3>Step {}: {} <span class=\"soft\">({}; type {})</span></h3><p class=\"instruction\">{}</p>\n",
        number,
        step.id,
        step.role,
        step.kind.as_str(),
        text(step.text.trim()),
    )
}

pub(super) fn performed(run: &Run) -> Html {
    let step = |(number, step): (usize, &Step)| {
        let rows = run.tasks.iter().filter(|task| task.step.id == step.id).flat_map(|task| rows(run, task));
        let rows = table("records", ["Participant", "Result"], rows);
        html!("<div class=\"keep\">{}{}</div>\n", heading(number, step), rows)
    };
    html!(
        "<p class=\"lead\">Each result below is signed by the participant beside it. Section 4 says which results the \
         audit logs confirm.</p>\n{}",
        (1..).zip(&run.script.steps).map(step).collect::<Html>()
    )
}

/// One row for each record with a result, and one for the task's state unless it succeeded.
fn rows(run: &Run, task: &Task) -> Vec<[Html; 2]> {
    let has_result = |record: &&Signed<StepRecord>| !matches!(record.body.outcome, Outcome::Started { .. });
    let set_aside = task.set_aside.iter().filter(has_result).map(|record| row(task, record, true));
    let current = task.records.iter().filter(has_result).map(|record| row(task, record, false));
    let state = match &task.state {
        TaskState::Done(_) => None,
        TaskState::Skipped(number) => Some(format!("Skipped under exception {number}.")),
        TaskState::Blocked(why) => Some(sentence(why)),
        TaskState::Waiting | TaskState::Ready if run.is_aborted() => Some("Not performed: the run was aborted.".into()),
        TaskState::Waiting | TaskState::Ready => Some("Not performed yet.".into()),
    };
    let state = state.map(|state| {
        [participant(task, task.holder.name.as_str()), html!("<strong class=\"alert\">{}</strong>", state)]
    });
    set_aside.chain(current).chain(state).collect()
}

fn participant(task: &Task, name: &str) -> Html {
    let node = task.seat.node.as_ref().map(|node| html!(" for {}", node));
    html!("<strong>{}</strong>{}", name, node.unwrap_or_default())
}

fn row(task: &Task, record: &Signed<StepRecord>, is_set_aside: bool) -> [Html; 2] {
    let StepRecord { outcome, fields, time_ms, .. } = &record.body;
    let signer = record.signers.first().map_or("", |person| person.name.as_str());
    let mut values = Vec::new();
    if is_set_aside {
        values.push((
            "set aside".to_owned(),
            html!("<strong class=\"alert\">An exception set this record aside.</strong>"),
        ));
    }
    match outcome {
        Outcome::Attested | Outcome::BackedUp => values.push(("outcome".into(), html!("Confirmed."))),
        Outcome::Failed { reason } => {
            values.push(("outcome".into(), html!("<strong class=\"alert\">Failed:</strong> {}", text(reason))))
        }
        other => values.extend(other.facts().into_iter().map(|(label, value)| (label.into(), with_code(&value)))),
    }
    values.extend(fields.iter().map(|(name, value)| (name.clone(), html!("“{}”", text(value)))));
    [html!("{}<div class=\"soft\">{}</div>", participant(task, signer), time(*time_ms)), facts(values)]
}
