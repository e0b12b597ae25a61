//! Human-readable notices for events: a terminal line, a Slack message or a Teams card.
//!
//! A notice has no link and no button. An approval is an approver's signature over what several nodes display, and no
//! chat message may look like a way around that. All text is sent as plain text, so that no name is rendered as a link.
//!
//! A movement is one payment of a request: an amount of an asset to one payee.

mod chat;

pub use chat::{ChatMessage, ChatService};

use serde_json::Value;
use tally_events::Kind;
use tally_policy::RiskVerdict;

/// Limits on the number of movements in a notice, the length of a payee's name, and the length of a line. They keep a
/// notice below Slack's 3,000 characters per section, even if every character of the names is escaped.
const MOVEMENTS_SHOWN: usize = 5;
const NAME_MAX_CHARS: usize = 40;
const LINE_MAX_CHARS: usize = 260;

/// Data fields that a terminal line leaves out of its field list: digests, and values that it words differently.
const OMITTED_FIELDS: [&str; 16] = [
    "tenant",
    "request",
    "intent",
    "origin",
    "node",
    "leaf",
    "bundle",
    "line",
    "file",
    "content",
    "chain",
    "action",
    "movements",
    "movement_count",
    "needs",
    "risks",
];

/// The fields that a chat notice shows. Chats have many readers, so a field that is not listed here stays out.
const CHAT_FIELDS: &[&str] = &[
    "accepted_at",
    "asked_at",
    "at",
    "backing",
    "backup_generation",
    "by",
    "cause",
    "change",
    "client",
    "culprit",
    "epoch",
    "freeze",
    "freezes",
    "holders",
    "imported",
    "key",
    "limit",
    "missing",
    "peer",
    "person",
    "processor",
    "progress",
    "purpose",
    "reason",
    "recipient",
    "room_at",
    "route",
    "rule",
    "scheme",
    "scope",
    "signatures",
    "start",
    "status",
    "store_generation",
    "tellers",
    "threshold",
    "tightens",
    "used_percent",
    "valid_until",
    "version",
    "window_seconds",
];

/// The fields that reveal amounts or rules. A chat notice shows them only if the operator enables details.
const DETAIL_FIELDS: &[&str] =
    &["amount", "condition", "currency", "decimals", "max", "refused", "rows", "sha256", "transaction_id", "used"];

/// The most risk verdicts in a chat notice, which must stay within Slack's limit.
const RISKS_SHOWN: usize = 2;

const PHISHING_WARNING: &str =
    "This notice approves nothing. A genuine notice never has a link or asks you to sign in.";

/// An event on one line, with its time first.
pub fn line(event: &Value) -> String {
    let parts = [headline(event)]
        .into_iter()
        .chain(movements(event))
        .chain(required_approvals(event))
        .chain(warnings(event))
        .chain(fields(event, |name| !OMITTED_FIELDS.contains(&name)));
    format!("{} {}", text(event, "/time"), parts.collect::<Vec<_>>().join("; "))
}

fn lines(event: &Value, include_details: bool) -> Vec<String> {
    let field = |name| text(event, name);
    let mut lines = vec![title(event)];
    lines.extend(warnings(event).into_iter().take(RISKS_SHOWN));
    lines.extend(movements(event).into_iter().filter(|_| include_details));
    if kind(event) == Some(Kind::PendingApproval) {
        let client = field("/data/client");
        let tenant = field("/data/tenant");
        let key = field("/data/key");
        lines.push(format!("Client {client} of {tenant} requests: {} with {key}.", field("/data/action")));
        lines.push(format!(
            "It {} until {}.",
            required_approvals(event).unwrap_or_else(|| "is pending approval".into()),
            field("/data/until")
        ));
        let approved_by = event.pointer("/data/approved_by").and_then(Value::as_array);
        lines.extend(approved_by.map(|names| {
            let names: Vec<_> = names.iter().filter_map(Value::as_str).collect();
            format!("A new policy bundle is active. These approvals still count: {}.", names.join(", "))
        }));
        let attestation_expiry = Some(field("/data/statement_until")).filter(|end| !end.is_empty());
        lines.extend(
            attestation_expiry.map(|end| format!("A risk provider's attestation for it expires sooner, at {end}.")),
        );
        let id = field("/data/request");
        lines.push(format!(
            "Review it on the console's Approvals screen, or with: tally approve {id} --key YOUR_KEY_FILE"
        ));
        lines.push(PHISHING_WARNING.into());
    } else if kind(event).is_some_and(Kind::is_reminder) {
        lines.extend(reminder_lines(event));
    } else {
        lines.push(format!("{}, at {}", headline(event), field("/data/node")));
        let is_shown = |name: &str| CHAT_FIELDS.contains(&name) || include_details && DETAIL_FIELDS.contains(&name);
        lines.extend(Some(fields(event, is_shown).join("; ")).filter(|line| !line.is_empty()));
    }
    lines.iter().map(|line| line.chars().take(LINE_MAX_CHARS).collect()).collect()
}

fn reminder_lines(event: &Value) -> [String; 3] {
    let version = event.pointer("/data/version").and_then(Value::as_u64).unwrap_or_default();
    let until = text(event, "/data/valid_until");
    let state = match kind(event) {
        Some(Kind::BundleExpired) => {
            format!("Version {version} expired at {until}. The nodes do not sign, unwrap data or reveal cards.")
        }
        Some(Kind::RenewalVoid) => {
            format!(
                "Renewal version {version} will not start, because another bundle is active. \
                 That one expires at {until}."
            )
        }
        _ => format!("Version {version} expires at {until}. The nodes then stop signing, unwrapping and revealing."),
    };
    let next_step = match text(event, "/data/renewal_start") {
        "" => {
            "The admins renew it on the console's Policy screen, or with: tally policy renew --key YOUR_KEY_FILE".into()
        }
        start => format!("A renewal is scheduled for {start}. It needs a quorum of nodes at that time."),
    };
    [state, next_step, format!("Reported by {}.", text(event, "/source").trim_start_matches("/tally/"))]
}

/// Returns the title, which consists only of fixed text.
fn title(event: &Value) -> String {
    let has_payments = event.pointer("/data/movement_count").and_then(Value::as_u64).is_some_and(|count| count > 0);
    match kind(event) {
        Some(Kind::PendingApproval) if !warnings(event).is_empty() => "A FLAGGED request needs your approval".into(),
        Some(Kind::PendingApproval) if has_payments => "A payment needs your approval".into(),
        Some(Kind::PendingApproval) => "A request needs your approval".into(),
        Some(Kind::BundleExpiring) => "Tigertally: the policy bundle expires soon".into(),
        Some(Kind::BundleExpired) => "Tigertally: the policy bundle has expired".into(),
        Some(Kind::RenewalVoid) => "Tigertally: a scheduled renewal is void".into(),
        other => format!("Tigertally: {}", other.map_or("event", Kind::word).replace(['.', '_'], " ")),
    }
}

fn headline(event: &Value) -> String {
    format!("{} {}", kind(event).map_or(text(event, "/type"), |kind| kind.word()), text(event, "/subject"))
}

fn movements(event: &Value) -> Vec<String> {
    let all = event.pointer("/data/movements").and_then(Value::as_array).into_iter().flatten();
    let format_movement = |movement: &Value| {
        let field = |name| text(movement, name);
        let amount = match field("/asset") {
            "" => format!("{} smallest units of an unknown asset", field("/units")),
            asset => format!("{} {asset}", field("/amount")),
        };
        match field("/payee") {
            "" => format!("{amount} to {}", field("/to")),
            name => format!("{amount} to {} ({})", field("/to"), name.chars().take(NAME_MAX_CHARS).collect::<String>()),
        }
    };
    let mut lines: Vec<_> = all.take(MOVEMENTS_SHOWN).map(format_movement).collect();
    let count = event.pointer("/data/movement_count").and_then(Value::as_u64).unwrap_or(0);
    let omitted_count = count.saturating_sub(lines.len() as u64);
    lines.extend((omitted_count > 0).then(|| format!("and {omitted_count} more")));
    lines
}

/// Describes the required approvals, for example `needs 2 of treasury or 1 of board`.
fn required_approvals(event: &Value) -> Option<String> {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let path = |path: &Value| {
        let groups = path.get("groups").and_then(Value::as_object).into_iter().flatten();
        groups.map(|(group, count)| format!("{count} of {group}")).collect::<Vec<_>>().join(" and ")
    };
    let need = |need: &Value| items(need).iter().map(path).collect::<Vec<_>>().join(" or ");
    let all: Vec<_> = items(event.pointer("/data/needs")?).iter().map(need).collect();
    (!all.is_empty()).then(|| format!("needs {}", all.join(", and also ")))
}

/// A sentence for each risk verdict that flags the request.
fn warnings(event: &Value) -> Vec<String> {
    let all = event.pointer("/data/risks").and_then(Value::as_array).into_iter().flatten();
    let risks = all.filter_map(|risk| serde_json::from_value::<RiskVerdict>(risk.clone()).ok());
    risks.filter(|risk| risk.flagged).map(|risk| format!("FLAGGED: {}", risk.sentence())).collect()
}

fn fields(event: &Value, is_included: impl Fn(&str) -> bool) -> Vec<String> {
    let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let data = event.get("data").and_then(Value::as_object).into_iter().flatten();
    let included =
        data.filter(|(name, value)| is_included(name) && value.as_array().is_none_or(|items| !items.is_empty()));
    included.map(|(name, value)| format!("{name} {}", plain(value))).collect()
}

fn kind(event: &Value) -> Option<Kind> {
    Kind::from_type_name(text(event, "/type"))
}

fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}
