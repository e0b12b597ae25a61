//! The script as a form, for review before a run and for notes during it.

use super::html::{Html, code, digest_with_words, facts, html, table, text};
use super::page::{Page, section};
use super::{people, steps};
use crate::Script;
use crate::script::Step;

/// Empty rows for exceptions. Further ones go on another sheet.
const EXCEPTION_ROWS: usize = 4;

/// Renders a script with spaces for handwriting.
pub fn blank(script: &Script) -> String {
    let programs = match &script.tallyd[..] {
        [] => html!("Any. The script lists no digest of <code>tallyd</code>."),
        digests => digests.iter().map(|digest| html!("<div>{}</div>", code(digest))).collect(),
    };
    let overview = facts([
        ("Purpose", text(&script.purpose)),
        ("Kind of key", text(script.describe_key())),
        ("Permitted programs", programs),
        ("Script", digest_with_words(&script.digest)),
    ]);
    let labels = ["Key and cluster", "Date and place", "Opening record's words", "Closing record's words"];
    let notes: Html =
        labels.into_iter().map(|label| html!("<tr><th scope=\"row\">{}</th><td></td></tr>", label)).collect();
    let exceptions =
        (1..=EXCEPTION_ROWS).map(|number| [text(number), Html::default(), Html::default(), Html::default()]);
    let exceptions = table("form deviations", ["No.", "Step", "Deviation and its reason", "Time"], exceptions);
    let sections = [
        section(
            "Exceptions",
            html!(
                "<p>Note each deviation here, and sign it with <code>tally ceremony except</code>.</p>{}",
                exceptions
            ),
        ),
        section("Roles", roles(script)),
        section("Steps", (1..).zip(&script.steps).map(|(number, one)| step(script, number, one)).collect()),
        section("Signatures", signatures(script)),
    ];
    let body = html!(
        "<p class=\"status\"><strong>Blank script.</strong> This is a plan, and not a record of a ceremony.</p>\n\
         {}<table class=\"form facts\">{}</table>\n{}",
        overview,
        notes,
        sections.into_iter().collect::<Html>(),
    );
    let header = script.title.clone();
    let footer = format!("Script {}", script.digest);
    Page { kind: "Script of a key ceremony", title: &script.title, header, footer, marks: Vec::new(), body }.render()
}

fn roles(script: &Script) -> Html {
    let exclusive =
        |roles: &Vec<String>| html!("<li>Nobody has more than one of these roles: {}.</li>", roles.join(", "));
    html!(
        "{}<ul><li>A witness has no other role.</li>{}\
         <li>The forms below have one row for each role and node. If more people have a role, divide the \
         row.</li></ul>",
        people::duties(script),
        script.exclusive.iter().map(exclusive).collect::<Html>()
    )
}

/// The script does not say how many people have a role, so it gets one row, or one for each node.
fn seats(script: &Script, role: &str) -> impl Iterator<Item = &'static str> {
    let per_node = script.role(role).is_some_and(|role| role.per_node);
    let (label, count) = if per_node { ("Name and node", script.key.threshold.n().into()) } else { ("Name", 1_usize) };
    std::iter::repeat_n(label, count)
}

fn step(script: &Script, number: usize, step: &Step) -> Html {
    let fields = || step.fields.iter().map(|name| html!("<p class=\"soft\">{}:</p>", name)).collect::<Html>();
    let label = seats(script, &step.role).next().unwrap_or_default();
    let rows = seats(script, &step.role).map(|_| [Html::default(), Html::default(), fields()]);
    html!(
        "<div class=\"keep\">{}{}</div>\n",
        steps::heading(number, step),
        table("form results", [label, "Time", "Result"], rows)
    )
}

fn signatures(script: &Script) -> Html {
    let rows = script.roles.iter().flat_map(|role| {
        let row = |label: &str| {
            [
                html!("<strong>{}</strong><div class=\"soft\">{}:</div>", role.name, label),
                Html::default(),
                Html::default(),
            ]
        };
        seats(script, &role.name).map(row)
    });
    html!(
        "<div class=\"keep\"><p>I took part in this run in the role stated. These notes list every deviation \
         that I know \
         of.</p>{}</div>",
        table("signatures", ["Participant", "Signature", "Date"], rows)
    )
}
