//! `tally policy propose|activate|veto|history|show --active`: the bundles that nodes know.

use super::read;
use crate::freeze::{names, told_lines};
use crate::intents::Kept;
use crate::output::{Progress, Shown, field};
use crate::profile::ProfileArg;
use crate::words::utc;
use serde_json::{Value, json};
use std::path::Path;
use tally_client::{Client, ClientError, Code, Exit, NodeInfo, NotActive, Order, ProposalInfo, Proposed, Refused};
use tally_domain::{NodeName, Reason, UnixMillis};

/// The state of a bundle that is no longer time-locked but not yet active.
const READY: &str = "ready";

/// `tally policy propose FILE`
pub async fn propose(profile: &ProfileArg, file: &Path) -> anyhow::Result<Shown> {
    let signed = read::signed(file)?;
    let client = profile.client()?;
    // A client that cannot read the history may still propose.
    let before = client.policy_history().await.unwrap_or_default();
    let progress = Progress::start("proposing", None);
    let proposed = client.propose(signed.to_bytes()).await;
    drop(progress);
    let proposed = proposed?;
    Ok(outcome(&proposed, &before, signed.header().validity.map(|validity| validity.not_after)))
}

/// Reports the outcome of a proposal. `before` lists the bundles known beforehand. No node votes for it after `until`.
fn outcome(proposed: &Proposed, before: &[ProposalInfo], until: Option<UnixMillis>) -> Shown {
    let p = &proposed.proposal;
    let rivals = rivals(before, p);
    let mut lines = vec![meaning(p)];
    lines.extend(rivals.iter().filter_map(|rival| overtaking(p, rival.name.version)));
    lines.extend(proposed.not_active.iter().map(|not| field("not active", missing(not))));
    let waits_for = || proposed.not_active.iter().flat_map(|not| &not.waits_for);
    lines.extend(waits_for().map(|node| field("waits for", node)));
    let until = until.filter(|_| proposed.not_active.is_some());
    lines.extend(until.map(|end| field("until", format!("{}, when this bundle expires", utc(end)))));
    lines.extend(facts(p));
    lines.extend(told_lines(&proposed.told));
    if p.state == READY {
        let activate = format!("tally policy activate {}", p.name.version);
        let unaccepted = waits_for().any(|line| line.contains(Reason::NodeNotAccepted.as_str()));
        let first = if unaccepted { "have those operators accept the change" } else { "bring nodes back" };
        let next = format!("{first}, and the nodes continue automatically; `{activate}` makes them vote now");
        lines.push(field("next step", next));
        lines.push(field("check the nodes", "tally policy show --active"));
    }
    if p.state == "overtaken" {
        lines.push(field("next step", "another bundle became active first; sign these changes again after that one"));
    }
    // A vetoed or overtaken bundle never becomes active, even if proposed again. A time lock is expected for a
    // permissive change, and counts as success.
    let exit = match p.state.as_str() {
        "active" | "waiting" => Exit::Done,
        READY => Exit::Unavailable,
        "vetoed" => Exit::Denied,
        _ => Exit::Other,
    };
    let mut document = to_json(p);
    if let Value::Object(members) = &mut document {
        let not = proposed.not_active.as_ref();
        members.insert(
            "not_active".into(),
            not.map_or(Value::Null, |not| {
                json!({
                    "reason": not.reason, "votes_needed": not.votes_needed, "votes": not.votes,
                    "waits_for": not.waits_for, "until_ms": until.map(|end| end.0),
                })
            }),
        );
        let overtaken = rivals.iter().filter(|_| p.state == "active").map(|rival| rival.name.version);
        members.insert("overtakes".into(), overtaken.collect::<Vec<_>>().into());
        members.insert("acknowledged".into(), names(&proposed.told.acknowledged));
        members.insert("waiting".into(), names(&proposed.told.waiting));
    }
    Shown::with_exit(exit, lines.join("\n"), document)
}

/// Returns the pending bundles that have the same predecessor as `p`. At most one successor ever becomes active.
fn rivals<'a>(known: &'a [ProposalInfo], p: &ProposalInfo) -> Vec<&'a ProposalInfo> {
    let is_open = |other: &ProposalInfo| matches!(other.state.as_str(), "waiting" | READY);
    known.iter().filter(|other| is_open(other) && other.name != p.name && other.previous == p.previous).collect()
}

fn overtaking(p: &ProposalInfo, rival: u64) -> Option<String> {
    match p.state.as_str() {
        "active" => Some(field(
            "supersedes", format!(
                "version {rival}, which was pending: sign its changes again under the next version number; their time lock restarts"
            ),
        )),
        "waiting" | READY => {
            Some(field("also pending", format!("version {rival}: the first to become active supersedes the other")))
        }
        _ => None,
    }
}

/// Explains why a bundle that is no longer time-locked is not active.
fn missing(not: &NotActive) -> String {
    match not.votes_needed {
        0 => not.reason.clone(),
        needed => {
            format!("{}: {} of the {needed} votes that it needs; the previous bundle remains active", not.reason, not.votes)
        }
    }
}

/// `tally policy activate VERSION`
pub async fn activate(profile: &ProfileArg, version: u64) -> anyhow::Result<Shown> {
    let activated = profile.client()?.activate(version).await?;
    let lines: Vec<_> = std::iter::once(meaning(&activated)).chain(facts(&activated)).collect();
    Ok(Shown::done(lines.join("\n"), to_json(&activated)))
}

/// `tally policy veto VERSION`
pub async fn veto(profile: &ProfileArg, version: u64, note: &str) -> anyhow::Result<Shown> {
    let (client, kept) = (profile.client()?, Kept::beside(profile.path()?));
    let history = client.policy_history().await?;
    let named = history.into_iter().find(|p| p.name.version == version);
    let named = named.ok_or_else(|| unknown(&client, version))?;
    let asked = kept.seal(&client, Order::veto_policy(named.name)?.note(note), None)?;
    let vetoed = kept.settle(&asked, client.veto(&asked.intent).await)?;
    let mut lines = vec![match &vetoed.rule {
        Some(rule) => format!("VETOED version {version}, permitted by rule {rule}"),
        None => format!("VETOED version {version} (already done by this request)"),
    }];
    lines.push(field("request", asked.intent.request_id()));
    lines.extend(facts(&vetoed.proposal));
    lines.extend(told_lines(&vetoed.told));
    Ok(Shown::done(lines.join("\n"), to_json(&vetoed.proposal)))
}

/// Builds the error that a node returns when asked to activate an unknown version.
fn unknown(client: &Client, version: u64) -> ClientError {
    let metadata = std::iter::once(("version".to_owned(), version.to_string())).collect();
    let endpoint = client.endpoints().next().unwrap_or_default().to_owned();
    let (reason, code) = (Reason::BundleNotFound, Code::NotFound);
    ClientError::Refused(Box::new(Refused { endpoint, reason, code, metadata, retry_after: None }))
}

/// `tally policy history`
pub async fn history(profile: &ProfileArg) -> anyhow::Result<Shown> {
    let all = profile.client()?.policy_history().await?;
    if all.is_empty() {
        let text = "no signed bundle: the policy is an unsigned directory, which is allowed only in development mode";
        return Ok(Shown::done(text, json!({ "bundles": [] })));
    }
    let line = |p: &ProposalInfo| {
        let when = match (p.state.as_str(), p.activated, p.due) {
            ("waiting", _, Some(due)) => format!("until {}", utc(due)),
            (_, Some(at), _) => format!("since {}", utc(at)),
            _ => format!("seen {}", utc(p.first_seen)),
        };
        format!("{:>5}  {:<9}  {when}  {}", p.name.version, p.state, p.name.digest)
    };
    let lines: Vec<_> = all.iter().map(line).collect();
    let listed: Vec<_> = all.iter().map(to_json).collect();
    Ok(Shown::done(lines.join("\n"), json!({ "bundles": listed })))
}

/// `tally policy show --active`
pub async fn active(profile: &ProfileArg) -> anyhow::Result<Shown> {
    let client = profile.client()?;
    let active = client.policy().await?;
    let mut lines = vec![format!("bundle {}", active.digest), field("version", active.version)];
    lines.extend(active.not_after.map(|until| field("valid until", utc(until))));
    lines.extend(active.rules.iter().map(|rule| field(&rule.effect, &rule.id)));
    let mut nodes = Vec::new();
    for node in each(&client).await {
        let same = if node.bundle_digest == active.digest { "the same" } else { "DIFFERENT" };
        lines.push(field(node.node.as_str(), format!("version {}, {same}", node.bundle_version)));
        nodes.push(json!({ "node": node.node.as_str(), "version": node.bundle_version, "digest": node.bundle_digest.to_string() }));
    }
    let rules: Vec<_> = active.rules.iter().map(|r| json!({ "id": r.id, "effect": r.effect })).collect();
    let json = json!({ "digest": active.digest.to_string(), "version": active.version, "not_after_ms": active.not_after.map(|t| t.0),
            "rules": rules, "nodes": nodes });
    Ok(Shown::done(lines.join("\n"), json))
}

/// Returns the status of each node that responds.
async fn each(client: &Client) -> Vec<NodeInfo> {
    let mut nodes = Vec::new();
    for one in (0..client.endpoints().count()).filter_map(|i| client.only(i)) {
        nodes.extend(one.once().node().await);
    }
    nodes
}

fn meaning(p: &ProposalInfo) -> String {
    let version = p.name.version;
    match (p.state.as_str(), p.due) {
        ("active", _) => format!("ACTIVE version {version}"),
        ("waiting", Some(due)) => format!("TIME-LOCKED version {version} until {}: the change is permissive, and can be vetoed", utc(due)),
        (READY, _) => format!("READY version {version}, and NOT ACTIVE at any node: too few nodes have voted"),
        (state, _) => format!("{} version {version}", state.to_uppercase()),
    }
}

fn facts(p: &ProposalInfo) -> Vec<String> {
    let names = |nodes: &[NodeName]| nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    let mut lines = vec![field("bundle", p.name.digest)];
    for (name, nodes) in [("voted by", &p.voted_by), ("vetoed by", &p.vetoed_by)] {
        if !nodes.is_empty() {
            lines.push(field(name, names(nodes)));
        }
    }
    let place = |file: &str, item: &str| if item.is_empty() { file.to_owned() } else { format!("{file} {item}") };
    let changes = p.changes.iter();
    lines.extend(changes.map(|c| field(&c.direction, format!("{}: {}", place(&c.file, &c.item), c.words))));
    lines
}

fn to_json(p: &ProposalInfo) -> Value {
    let changes: Vec<_> = p
        .changes
        .iter()
        .map(|c| json!({ "direction": c.direction, "file": c.file, "item": c.item, "words": c.words }))
        .collect();
    json!({
        "version": p.name.version, "digest": p.name.digest.to_string(),
        "previous": p.previous.map(|d| d.to_string()), "state": p.state, "tightens": p.tightens,
        "first_seen_ms": p.first_seen.0, "due_ms": p.due.map(|t| t.0), "activated_ms": p.activated.map(|t| t.0),
        "vetoed_by": p.vetoed_by.iter().map(NodeName::as_str).collect::<Vec<_>>(),
        "voted_by": p.voted_by.iter().map(NodeName::as_str).collect::<Vec<_>>(), "changes": changes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_client::Told;
    use tally_domain::Digest;
    use tally_domain::activation::BundleName;

    fn proposed(state: &str, not_active: Option<NotActive>) -> Proposed {
        let node = |n: u8| NodeName::parse(&format!("node-{n}")).unwrap();
        let proposal = ProposalInfo {
            name: BundleName { version: 3, digest: Digest([3; 32]) },
            previous: None,
            state: state.into(),
            first_seen: UnixMillis(1),
            due: Some(UnixMillis(1)),
            activated: None,
            tightens: true,
            vetoed_by: vec![],
            voted_by: vec![],
            changes: vec![],
        };
        Proposed { proposal, told: Told { acknowledged: vec![node(2)], waiting: vec![node(3)] }, not_active }
    }

    #[test]
    fn ready_but_inactive_bundle_is_reported_with_what_is_missing_and_the_next_step() {
        let not = NotActive { reason: "PARTICIPANTS".into(), votes_needed: 3, votes: 2, waits_for: vec![] };
        let shown = format!("{:?}", outcome(&proposed("ready", Some(not)), &[], None));
        for part in [
            "NOT ACTIVE at any node",
            "PARTICIPANTS: 2 of the 3 votes that it needs",
            "acknowledged by  node-2",
            "not received by  node-3",
            "tally policy activate 3",
            "exit: Unavailable",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        for (state, exit) in [("active", "Done"), ("waiting", "Done"), ("vetoed", "Denied"), ("overtaken", "Other")] {
            let shown = format!("{:?}", outcome(&proposed(state, None), &[], None));
            assert!(shown.contains(&format!("exit: {exit}")) && !shown.contains("policy activate"), "{shown}");
        }
    }

    #[test]
    fn proposal_names_the_time_locked_bundle_that_it_supersedes() {
        let of = |version: u8, previous: u8, state: &str| ProposalInfo {
            name: BundleName { version: version.into(), digest: Digest([version; 32]) },
            previous: Some(Digest([previous; 32])),
            ..proposed(state, None).proposal
        };
        let shown = |state: &str, before: &[ProposalInfo]| {
            let new = Proposed { proposal: of(3, 1, state), ..proposed(state, None) };
            format!("{:?}", outcome(&new, before, None))
        };
        let waiting = [of(2, 1, "waiting")];
        assert!(shown("active", &waiting).contains("supersedes       version 2, which was pending"));
        assert!(shown("waiting", &waiting).contains("also pending     version 2: the first"));
        // An active bundle that is proposed again overtakes neither its successors nor vetoed bundles.
        assert!(!shown("active", &[of(4, 3, "waiting"), of(2, 1, "vetoed")]).contains("which was pending"));
    }
}
