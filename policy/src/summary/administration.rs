//! Describes administrative requests for approvers: new keys, changes of KEKs and token domains, and unfreezes. They
//! can require approval from edition 3 on. Each text states everything that the request fixes, and what is lost.

use crate::bundle::Bundle;
use crate::request::{DecisionRequest, DomainDetail, PolicyAction};
use std::collections::BTreeSet;
use tally_domain::key::end::KeyShape;
use tally_domain::token::DomainFacts;
use tally_domain::{EditionRule, FreezeName, KekChange, KeyName, Scope};

/// Returns the text for an administrative request. Returns `None` for other requests, and before edition 3.
pub(super) fn text(bundle: &Bundle, request: &DecisionRequest<'_>) -> Option<String> {
    if bundle.edition().lacks(EditionRule::DualControl) {
        return None;
    }
    let key = request.key;
    let wish = match request.action {
        PolicyAction::CreateKey(spec) => {
            // A bundle that changes the holders changes the text, and so voids the approvals.
            let holders: Vec<_> = bundle.roster().signers().map(|node| node.name.as_str()).collect();
            format!("create key {key}\n{}\nshares held by {}", KeyShape::Threshold(*spec), holders.join(", "))
        }
        PolicyAction::CreateKek(home) => format!("create KEK {key}\nin the HSM of {home}"),
        PolicyAction::ChangeKek(change, _) => kek_change(key, change),
        PolicyAction::ManageDomain(facts, detail) => domain_change(key, &facts, detail),
        PolicyAction::Unfreeze(scope, freezes) => unfreeze(scope, freezes),
        _ => return None,
    };
    Some(format!("client {} asks to {wish}", request.client))
}

fn kek_change(kek: &KeyName, change: KekChange) -> String {
    match change {
        KekChange::Rotate => format!("rotate KEK {kek}\na new version wraps from then on; older versions still unwrap"),
        KekChange::Disable(version) => {
            format!("disable version {version} of KEK {kek}\nit can neither wrap nor unwrap until it is enabled again")
        }
        KekChange::Enable(version) => format!("enable version {version} of KEK {kek}\nit can be used again"),
        KekChange::Destroy(version, delay_s) => format!(
            "destroy version {version} of KEK {kek}\nit stops working when this request is carried out, and is \
             destroyed {} later\nall data that only this version wraps is then lost permanently",
            duration(delay_s)
        ),
        KekChange::Cancel(version) => {
            format!("cancel the destruction of version {version} of KEK {kek}\nit stays disabled")
        }
        KekChange::Replicate(version) => format!("copy version {version} of KEK {kek} to its home node's standby HSM"),
    }
}

fn domain_change(domain: &KeyName, facts: &DomainFacts<'_>, detail: DomainDetail<'_>) -> String {
    let DomainFacts { change, key, mode, format } = *facts;
    let key = if key == "kek" { "KEK".to_owned() } else { format!("{key} key") };
    let action = match (change, detail) {
        (_, DomainDetail::Version(version)) => format!("destroy version {version} of the {key} of"),
        ("rotate", _) => format!("rotate the {key} of"),
        ("pause" | "continue", _) => format!("{change} the rotation of the {key} of"),
        ("shred", _) => "replace all keys of".to_owned(),
        _ => change.to_owned(),
    };
    let effect = match change {
        "retire" => "\nthe home node refuses if a stored card still depends on that version",
        "shred" => "\nthe old keys are destroyed permanently; stored cards and their tokens stay valid",
        "suspend" => "\nit issues no tokens and reveals no card numbers until it is resumed",
        "delete" => "\nits keys are destroyed immediately\nall of its card numbers and tokens are lost permanently",
        _ => "",
    };
    format!("{action} token domain {domain}\nmode {mode}, token format {format}{}{effect}", settings(detail))
}

fn settings(detail: DomainDetail<'_>) -> String {
    let DomainDetail::Settings { home, reuse, uses, life_s, brands } = detail else { return String::new() };
    let uses = uses.map_or_else(|| "unlimited".to_owned(), |uses| uses.to_string());
    let life = life_s.map_or_else(|| "unlimited".to_owned(), |seconds| duration(seconds.get()));
    let brands: Vec<_> = brands.iter().map(|brand| brand.as_str()).collect();
    let brands = if brands.is_empty() { "all".to_owned() } else { brands.join(", ") };
    format!(
        "\nin the HSM of {home}\ntoken reuse {}, reveals per token {uses}, token lifetime {life}\ncard brands {brands}",
        reuse.as_str()
    )
}

/// Lists the freezes as the intent names them. Their times are left out: a malicious node could sign another time for
/// each peer, so that no majority would show the same text, and its freeze could not be lifted.
fn unfreeze(scope: &Scope, freezes: &BTreeSet<FreezeName>) -> String {
    let line = |name: &FreezeName| format!("\nfreeze {} by {}", name.id, name.by);
    let noun = if freezes.len() == 1 { "freeze" } else { "freezes" };
    format!("lift {} {noun} of {scope}{}", freezes.len(), freezes.iter().map(line).collect::<String>())
}

/// Formats seconds in the largest unit that is exact.
fn duration(seconds: u32) -> String {
    let units = [("day", 86_400), ("hour", 3_600), ("minute", 60)];
    let (unit, size) = units.into_iter().find(|(_, size)| seconds.is_multiple_of(*size)).unwrap_or(("second", 1));
    let count = seconds / size;
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}
