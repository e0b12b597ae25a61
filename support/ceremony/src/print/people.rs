//! The participants, their duties, and the lines on which they sign.

use super::html::{Html, digest_with_words, facts, html, table, text};
use crate::record::{Acceptance, Person, PersonKey};
use crate::{Report, Run, Script};

pub(super) fn names(people: &[Person]) -> Html {
    let name = |(index, person): (usize, &Person)| html!("{}{}", if index == 0 { "" } else { "; " }, full_name(person));
    people.iter().enumerate().map(name).collect()
}

fn full_name(person: &Person) -> Html {
    html!("{} ({})", text(&person.full_name), person.name)
}

fn name_and_roles(run: &Run, person: &Person) -> Html {
    let roles = run.roles_of(person);
    let roles = if roles.is_empty() { "replaced during the run" } else { &roles };
    html!("<strong>{}</strong> ({})<div>{}</div>", text(&person.full_name), person.name, roles)
}

pub(super) fn participants(run: &Run, report: Option<&Report>) -> Html {
    let row = |person: &Person| {
        let kind = if matches!(person.key, PersonKey::Passkey(_)) { "Passkey" } else { "Key file" };
        let is_outsider = report.is_some_and(|report| report.outsiders.contains(&person.name));
        let standing = if is_outsider { ", not in the policy bundle" } else { "" };
        let key = digest_with_words(&person.key.fingerprint());
        [
            name_and_roles(run, person),
            html!("{}<div class=\"soft\">{}{}. {}</div>", key, kind, standing, signed(run, person)),
        ]
    };
    let headings = ["Name and roles", "Fingerprint of the public key (SHA-256), and its six words"];
    table("people", headings, run.people.iter().map(row))
}

/// Says which of the opening and closing records a person has signed, and which still need their signature.
fn signed(run: &Run, person: &Person) -> Html {
    let opening = ("opening", &run.opening.signers, &run.opening.missing);
    let closing = run.closing.as_ref().map(|closing| ("closing", &closing.signers, &closing.missing));
    let state = |(record, signers, missing): (&str, &Vec<Person>, &Vec<Person>)| {
        if signers.contains(person) {
            html!("Signed the {}. ", record)
        } else if missing.contains(person) {
            html!("<strong class=\"alert\">Has not signed the {}.</strong> ", record)
        } else {
            Html::default()
        }
    };
    [opening].into_iter().chain(closing).map(state).collect()
}

pub(super) fn duties(script: &Script) -> Html {
    let scope = |per_node| if per_node { " (per node)" } else { "" };
    facts(script.roles.iter().map(|role| (format!("{}{}", role.name, scope(role.per_node)), text(&role.duties))))
}

pub(super) fn signatures(run: &Run) -> Html {
    let acceptances = || run.closing.iter().flat_map(|closing| &closing.body.acceptances);
    let row = |person: &Person| {
        let share = |one: &Acceptance| {
            let number = one.recovery_share.filter(|_| one.seat.person == person.name)?;
            Some(html!("<div class=\"soft\">Keeps recovery share {} of {}.</div>", number, one.seat.node.as_ref()?))
        };
        let shares: Html = acceptances().filter_map(share).collect();
        [html!("{}{}", name_and_roles(run, person), shares), Html::default(), Html::default()]
    };
    let declaration = match run.transcript() {
        Some(digest) => html!(
            "<p class=\"lead\">I took part in this run in the role stated. This record lists every deviation that I \
             know of. I signed the closing record with the digest <code>{}</code>.</p>",
            digest
        ),
        None => html!(
            "<p class=\"lead\"><strong class=\"alert\">Do not sign this copy: the run is not closed.</strong></p>"
        ),
    };
    html!(
        "<div class=\"keep\"><p>The script gives each role these duties.</p>{}</div>\
         <div class=\"keep\"><h3>Declaration</h3>{}{}</div>",
        duties(&run.script),
        declaration,
        table("signatures", ["Participant", "Signature", "Date"], run.participants().map(row)),
    )
}
