//! The request summary that approvers see. It is a pure function of the decoded request, so it is identical on every
//! node and every approver's machine (S-2.2 step 14). An approval signs its digest.
//!
//! Approvers sign this text, so its wording can change only with a new bundle edition.

mod administration;
mod allowance;
mod batch;
mod call;
mod cards;
mod client_text;
mod details;
mod gas;
mod jwt;
mod payment;
mod safe;
mod spend;
mod wording;

pub use client_text::{ClientText, MESSAGE_DISPLAY_MAX_BYTES};

use crate::attestations::VerifiedAttestations;
use crate::bundle::{BatchReading, Bundle, Payer};
use crate::request::{DecisionRequest, PolicyAction};
use crate::transfers::{Flow, Transfer, Transfers};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use tally_domain::digest::TaggedHash;
use tally_domain::facts::{
    AddressProof, Amount, AssetRef, CANCEL_NONCE, Expiry, Facts, OnBehalf, OpaqueFacts, ReservesFacts, TransactionFacts,
};
use tally_domain::{Digest, EditionRule, ExactNetwork, UnixMillis};
use wording::wording;

/// The summary that an approver sees, and the digest that the approval signs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApprovalText {
    /// The text, line by line.
    pub text: String,
    pub digest: Digest,
}

/// Which facts a text has, and where it puts a client's words.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// What approvers sign under editions 1 to 3.
    BeforeEditionFour,
    /// It has every signed field apart from the exceptions in docs/concepts/approvals.md. A client's words stand on a
    /// labelled line of their own.
    Complete,
}

impl Layout {
    /// The layout that approvers sign under this bundle.
    fn of(bundle: &Bundle) -> Self {
        if bundle.edition().has(EditionRule::CompleteApprovalText) { Self::Complete } else { Self::BeforeEditionFour }
    }

    /// Makes text that a client chose safe to show after a label.
    fn client_words(self, text: &str) -> String {
        match self {
            Self::BeforeEditionFour => sanitize(text),
            Self::Complete => client_text::escaped_words(text),
        }
    }
}

/// Returns a request's summary without the client-supplied text.
pub fn approval_text(bundle: &Bundle, request: &DecisionRequest<'_>) -> ApprovalText {
    approval_text_with(bundle, request, &ClientText::default())
}

/// Returns a request's summary, including the client-supplied text from edition 2 on.
pub fn approval_text_with(
    bundle: &Bundle,
    request: &DecisionRequest<'_>,
    client_text: &ClientText<'_>,
) -> ApprovalText {
    let text = text_in(bundle, Layout::of(bundle), request, client_text);
    let digest = summary_digest(&text);
    ApprovalText { text, digest }
}

/// What the decoders of edition 4 make of a request.
#[derive(Clone, Copy)]
pub enum NewestReading<'a> {
    /// The request has no content whose decoding depends on the edition.
    Unchanged,
    /// They find these facts.
    Facts(&'a Facts),
    /// They refuse the content, for this reason.
    Refused(&'a str),
}

/// Returns the lines of the newest edition's text that the signed text of an earlier edition lacks. Approvers see them
/// beside the signed text, and do not sign them.
pub fn unsigned_facts(
    bundle: &Bundle,
    request: &DecisionRequest<'_>,
    newest: NewestReading<'_>,
    client_text: &ClientText<'_>,
) -> String {
    let mut lines = Vec::new();
    if Layout::of(bundle) == Layout::BeforeEditionFour {
        lines.extend(lines_of_edition_four(bundle, request, newest, client_text));
    }
    if let PolicyAction::Sign(facts @ Facts::TypedData(typed)) = request.action
        && bundle.edition().lacks(EditionRule::GasPaymentsInText)
    {
        let payments = [gas::refund(bundle, payer(bundle, request), typed), gas::operation_fee(bundle, facts)];
        lines.extend(payments.into_iter().flatten().map(|line| format!("  {line}")));
    }
    lines.join("\n")
}

fn payer<'a>(bundle: &'a Bundle, request: &DecisionRequest<'a>) -> Payer<'a> {
    Payer { key: request.key, tenant: bundle.roster().client(request.client).map(|client| &client.tenant) }
}

fn lines_of_edition_four(
    bundle: &Bundle,
    request: &DecisionRequest<'_>,
    newest: NewestReading<'_>,
    client_text: &ClientText<'_>,
) -> Vec<String> {
    let signed = text_in(bundle, Layout::BeforeEditionFour, request, client_text);
    let signed: BTreeSet<_> = signed.lines().collect();
    let action = if let NewestReading::Facts(facts) = newest { PolicyAction::Sign(facts) } else { request.action };
    let mut complete = text_in(bundle, Layout::Complete, &DecisionRequest { action, ..*request }, client_text);
    if let NewestReading::Refused(why) = newest {
        complete
            .extend(["\n  EDITION 4 REFUSES THIS CONTENT: ", &Layout::Complete.client_words(&why.replace("; ", ", "))]);
    }
    complete.lines().filter(|line| !signed.contains(line)).map(String::from).collect()
}

fn text_in(bundle: &Bundle, layout: Layout, request: &DecisionRequest<'_>, client_text: &ClientText<'_>) -> String {
    let mut text = administration::text(bundle, request).unwrap_or_else(|| request_text(bundle, layout, request));
    if let (Layout::Complete, PolicyAction::Sign(facts)) = (layout, request.action) {
        let parts = details::of_intent(bundle, facts, &client_text.path, client_text.content);
        parts.iter().for_each(|part| text.extend(["\n  ", part]));
    }
    if request.asks_for_approval() {
        text.push_str("\nthe client asks for approval, so limits with unless_approval_asked do not apply");
    }
    if bundle.edition().has(EditionRule::RiskProviders) || layout == Layout::Complete {
        // Check at time zero, so that the text and its digest do not change when an attestation expires.
        let attestations = VerifiedAttestations::verify_at(bundle, request.attestations, UnixMillis(0)).summary_lines();
        attestations.iter().for_each(|line| text.extend(["\n", line]));
        text.push_str(&client_text.lines(wording(bundle), layout));
    }
    text
}

/// Describes the request itself. From edition 3 on, [`administration`] describes some actions in more detail.
fn request_text(bundle: &Bundle, layout: Layout, request: &DecisionRequest<'_>) -> String {
    let client = request.client;
    let key = request.key;
    match request.action {
        PolicyAction::Sign(facts) => {
            format!(
                "client {client} asks to sign with key {key}\n{}",
                summary_in(bundle, layout, payer(bundle, request), facts).replace("; ", "\n  ")
            )
        }
        PolicyAction::CreateKey(spec) => {
            let t = spec.threshold.t();
            let n = spec.threshold.n();
            format!("client {client} asks to create key {key}\n{} {t} of {n} for {}", spec.scheme, spec.purpose)
        }
        PolicyAction::ImportKey(_, wallet) => format!("client {client} asks to import key {key}\n{wallet}"),
        PolicyAction::CreateHsmKey(spec) => format!("client {client} asks to create key {key}\n{spec}"),
        PolicyAction::ImportHsmKey(spec, fingerprint) => {
            format!(
                "client {client} asks to import key {key}\n{spec}\nfingerprint of the public key: {fingerprint}\n\
             the key has existed outside the cluster; any copy of it can sign without the policy"
            )
        }
        PolicyAction::RetireKey(retirement, facts) => {
            format!("client {client} asks to {} key {key}\n{facts}\n{}", retirement.as_str(), retirement.consequence())
        }
        PolicyAction::ChangeShares(facts) => {
            format!("client {client} asks to {} key {key}\n{facts}", facts.params.change.as_str())
        }
        PolicyAction::Wrap(facts) => {
            let call = facts.kind.as_str();
            let version = facts.version;
            let plaintext_note = if facts.plaintext { ", and to see what is inside" } else { "" };
            let detail = format!("{} bytes for {}", facts.bytes, sanitize(&facts.context.to_string()));
            format!("client {client} asks to {call} with version {version} of KEK {key}{plaintext_note}\n{detail}")
        }
        PolicyAction::CreateKek(_) => format!("client {client} asks to create KEK {key}"),
        PolicyAction::ChangeKek(change, version) => {
            let after = change.delay_ms().map(|ms| format!(" after {} s", ms / 1_000)).unwrap_or_default();
            format!("client {client} asks to change KEK {key}\n{} version {version}{after}", change.as_str())
        }
        PolicyAction::Token(facts) => {
            let action = facts.rule_action();
            let rows = facts.rows;
            let (card_count, card_source) = match (facts.token, rows) {
                ("", 1) => ("a card number".to_owned(), wording(bundle).attached_card.to_owned()),
                ("", _) => (format!("up to {rows} card numbers"), wording(bundle).streamed_tokens.to_owned()),
                (token, _) => ("a card number".to_owned(), format!("token {token}")),
            };
            let form = if facts.form.is_empty() { String::new() } else { format!(", shown {}", facts.form) };
            let purpose = match facts.purpose {
                "" => "no purpose".to_owned(),
                purpose => format!("purpose `{purpose}`"),
            };
            format!(
                "client {client} asks to {action} {card_count} of token domain {key}\n{card_source}{form}, for {purpose}"
            )
        }
        PolicyAction::UpdateCard(token) => {
            format!("client {client} asks to update a card of token domain {key}\ntoken {token}")
        }
        PolicyAction::ListTokens => format!("client {client} asks to list card tokens of token domain {key}"),
        PolicyAction::Forward(facts) => format!("client {client} asks to {}", cards::forward(bundle, key, &facts)),
        PolicyAction::Export(facts) => format!("client {client} asks to {}", cards::export(bundle, key, &facts)),
        PolicyAction::ManageDomain(facts, _) => {
            let change = facts.change;
            let detail = facts.key;
            let mode = facts.mode;
            let format = facts.format;
            format!("client {client} asks to {change} {detail} of token domain {key} ({mode}, {format})")
        }
        PolicyAction::Freeze(scope) => format!("client {client} asks to freeze {scope}"),
        PolicyAction::Unfreeze(scope, _) => format!("client {client} asks to lift freezes of {scope}"),
        PolicyAction::VetoPolicy(version) => format!("client {client} asks to veto version {version} of the policy"),
    }
}

/// The digest of a summary. Programs that display the text to an approver recompute it.
pub fn summary_digest(text: &str) -> Digest {
    TaggedHash::new("tally/v1/summary").field(text.as_bytes()).finish()
}

/// Describes the facts on one line. Amounts are never rounded. They are in whole units (ETH rather than wei) if the
/// bundle lists the asset.
pub fn summary<'a>(bundle: &Bundle, payer: impl Into<Payer<'a>>, facts: &Facts) -> String {
    summary_in(bundle, Layout::of(bundle), payer.into(), facts)
}

fn summary_in(bundle: &Bundle, layout: Layout, payer: Payer<'_>, facts: &Facts) -> String {
    let mut text = match (bundle.contracts.batches.read(facts), facts) {
        (Some(BatchReading::Decoded { batch, calls }), _) => batch::batch(bundle, payer, facts, batch, calls),
        // Approvers still see the calls and the values of typed data.
        (Some(BatchReading::Opaque(o)), Facts::TypedData(typed)) => {
            format!("{}; {}", opaque(bundle, &o, &o.description), allowance::typed_data(bundle, layout, payer, typed))
        }
        (Some(BatchReading::Opaque(o)), _) => opaque(bundle, &o, &o.description),
        (None, _) => content(bundle, layout, payer, facts),
    };
    if layout == Layout::Complete {
        details::of_facts(bundle, payer.key, facts).iter().for_each(|part| text.extend(["; ", part]));
    }
    if bundle.edition().has(EditionRule::GasPaymentsInText) {
        gas::operation_fee(bundle, facts).iter().for_each(|part| text.extend(["; ", part]));
    }
    text
}

fn content(bundle: &Bundle, layout: Layout, payer: Payer<'_>, facts: &Facts) -> String {
    match facts {
        Facts::Transaction(tx) => transaction(bundle, payer, tx),
        Facts::Message(m) => {
            let text = if m.text { "text " } else { "" };
            format!("{text}message of {} bytes{}", m.bytes, on_behalf(m.on_behalf.as_deref()))
        }
        Facts::Spend(facts) => spend::spend(bundle, layout, payer, facts),
        Facts::AddressProof(AddressProof { network, address, message, is_bip137 }) => {
            let text = if message.text { "text " } else { "" };
            let form = if *is_bip137 { "; BIP-137, which is valid on every Bitcoin network" } else { "" };
            format!("{text}message of {} bytes, as proof of the address {address} on {network}{form}", message.bytes)
        }
        Facts::Reserves(ReservesFacts { chain, address, challenge, block }) => {
            let network = ExactNetwork::of_chain(chain).map_or(chain.as_str(), |network| network.name());
            let block = if block.is_empty() { String::new() } else { format!("; block {block}") };
            let challenge = layout.client_words(challenge);
            format!("proof of reserves for {address} on {network}, which moves nothing{block}; challenge: {challenge}")
        }
        Facts::Trial(run) => format!("trial message of key ceremony run {run}, which moves nothing"),
        Facts::Jwt(facts) => jwt::jwt(layout, facts),
        Facts::Raw(raw) => format!("raw digest of {} bytes, of {}", raw.bytes, wording(bundle).unknown_content),
        Facts::RawList(list) => format!("{} raw digests, each of {}", list.len(), wording(bundle).unknown_content),
        Facts::Payment(file) => payment::payment_file(bundle, layout, payer, file),
        Facts::TypedData(typed) => allowance::typed_data(bundle, layout, payer, typed),
        Facts::Opaque(o) => match bundle.contracts.decode_call(o) {
            Some(Ok(call)) => call::call(bundle, layout, &call),
            Some(Err(why)) => opaque(bundle, o, &why),
            None => opaque(bundle, o, &o.description),
        },
    }
}

fn opaque(bundle: &Bundle, facts: &OpaqueFacts, why: &str) -> String {
    let Some(network) = ExactNetwork::of_chain(&facts.chain) else {
        return format!("opaque on {}, to {}: {}", sanitize(&facts.chain), sanitize(&facts.to), sanitize(why));
    };
    let mut parts = vec![format!("opaque on {network}: {}", sanitize(why))];
    if has_instruction_lines(bundle, facts) {
        parts
            .extend(facts.instructions.iter().zip(1..).map(|(name, n)| format!("instruction {n}: {}", sanitize(name))));
        parts.push(format!("fee at most {}", amount_text(bundle, &facts.chain, &AssetRef::Native, facts.fee_max)));
        match facts.expiry {
            Expiry::Never => parts.push("DOES NOT EXPIRE once signed".into()),
            Expiry::At(time) => parts.push(format!("expires at {time}")),
            Expiry::Blockhash => {}
        }
    }
    parts.join("; ")
}

/// Whether the description of opaque content lists its instructions, its fee and its expiry.
fn has_instruction_lines(bundle: &Bundle, facts: &OpaqueFacts) -> bool {
    bundle.edition().has(EditionRule::OpaqueInstructions) && !facts.instructions.is_empty()
}

fn transaction(bundle: &Bundle, payer: Payer<'_>, tx: &TransactionFacts) -> String {
    if tx.method == CANCEL_NONCE {
        let chain = sanitize(&tx.chain);
        let nonce = tx.nonce;
        let fee = amount_text(bundle, &tx.chain, &AssetRef::Native, tx.fee_max);
        let other = wording(bundle).other_transaction;
        return format!("cancels {other} nonce {nonce} on {chain}, and moves nothing; fee at most {fee}");
    }
    let method = sanitize(&tx.method);
    let chain = sanitize(&tx.chain);
    let effects = effects(bundle, payer, tx);
    let fee = amount_text(bundle, &tx.chain, &AssetRef::Native, tx.fee_max);
    format!("{method} on {chain}{effects}; fee at most {fee}{}", attribution_suffix(&tx.attribution))
}

/// Everything that a transaction moves, and that it allows others to move.
fn effects(bundle: &Bundle, payer: Payer<'_>, tx: &TransactionFacts) -> String {
    let mut text = String::new();
    for movement in &Transfers::of_calls(bundle, payer.key.as_str(), std::slice::from_ref(tx)).list {
        // Writing to a string does not fail.
        let _ = write!(text, "; {}", movement_text(bundle, payer, &tx.chain, movement));
    }
    for allowance in &tx.allowances {
        let _ = write!(text, "; {}", allowance::allowance(bundle, payer, &tx.chain, allowance));
    }
    text
}

/// Describes a transaction's ERC-8021 suffix, which credits an application. It moves no value, but is signed too.
fn attribution_suffix(to: &str) -> String {
    if to.is_empty() { String::new() } else { format!("; attributed to {} (ERC-8021)", sanitize(to)) }
}

fn movement_text(bundle: &Bundle, payer: Payer<'_>, chain: &str, movement: &Transfer<'_>) -> String {
    let from = if movement.from.is_empty() { String::new() } else { format!(" from {}", sanitize(movement.from)) };
    let amount = amount_text(bundle, chain, movement.asset, movement.amount);
    let to = sanitize(movement.to);
    format!("{amount}{from} to {to}{}{}", payee_suffix(bundle, payer, movement.to), own_address_suffix(movement))
}

/// Says that the payee is the key's own address, and what it is for. Only edition 3 knows that of a payment.
fn own_address_suffix(movement: &Transfer<'_>) -> String {
    let Some(path) = movement.to_path else { return String::new() };
    let from = if movement.from_path.is_empty() { String::new() } else { format!(" from {}", movement.from_path) };
    match movement.flow {
        Flow::Consolidation => format!(", a consolidation{from} to this key's treasury address {path}"),
        Flow::Funding => format!(", which FUNDS THE CUSTOMER DEPOSIT ADDRESS {path}{from}"),
        Flow::Payout | Flow::Change => format!(", this key's own address {path}"),
    }
}

fn amount_text(bundle: &Bundle, chain: &str, asset: &AssetRef, amount: Amount) -> String {
    let name = contract(asset);
    let Some(resolved) = bundle.assets.resolve(chain, asset, amount) else {
        return match asset {
            AssetRef::Item { id, .. } => format!("{amount} of {} {id} of {name}", wording(bundle).nft),
            _ => format!("{amount} smallest units of {name}"),
        };
    };
    let amount = resolved.amount.format(resolved.asset.decimals);
    let symbol = &resolved.asset.symbol;
    match (asset, resolved.item.as_str()) {
        (AssetRef::Native, _) => format!("{amount} {symbol}"),
        (_, "") => format!("{amount} {symbol} ({name})"),
        (_, item) => format!("{amount} {symbol} number {item} ({name})"),
    }
}

fn contract(asset: &AssetRef) -> String {
    match asset.contract() {
        None => "the native coin".into(),
        // Typed data may name no contract.
        Some("") => "any contract".into(),
        Some(contract) => sanitize(contract),
    }
}

/// The name that the lists give a payee. Bundles of the first edition have no names.
fn payee_suffix(bundle: &Bundle, payer: Payer<'_>, payee: &str) -> String {
    bundle
        .payee_name(payer, payee)
        .map_or_else(String::new, |name| format!(", which the policy calls {}", sanitize(name)))
}

/// A warning that the signature may be worth nothing, if the content is for another account than the key's.
fn on_behalf(other: Option<&OnBehalf>) -> String {
    let Some(OnBehalf { account, signer }) = other else { return String::new() };
    let account = sanitize(account);
    let signer = sanitize(signer);
    format!(
        "; NOT THIS KEY'S ACCOUNT: it is for {account}, and this key's address is {signer}. The signature is worth \
         nothing unless {account} is a contract that accepts this key (EIP-1271)"
    )
}

/// Sanitizes untrusted text. Replaces characters that could break a line, hide part of it, change its direction or fake
/// another line of the summary.
pub(crate) fn sanitize(text: &str) -> String {
    let is_safe = |c: char| {
        !c.is_control()
            && !matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}' | ';')
    };
    text.chars().map(|c| if is_safe(c) { c } else { '\u{fffd}' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_cannot_alter_the_display_of_surrounding_text() {
        assert_eq!(sanitize("Müller & Co"), "Müller & Co");
        assert_eq!(sanitize("a\nb; c\u{202e}d\u{200b}\0"), "a\u{fffd}b\u{fffd} c\u{fffd}d\u{fffd}\u{fffd}");
    }
}
