//! Decodes a sync source's page into writes. A malicious source can make this machine withhold votes, just as it can
//! withhold its own. For a velocity limit, the effect lasts at most one window.

use super::page::{Claim, Line, Name, Page};
use prost::Message;
use tally_domain::approval::Verdict;
use tally_domain::boot::Statement;
use tally_domain::bound::{BoundRequest, Objection};
use tally_domain::cancel::Cancellation;
use tally_domain::claim::{Claimant, INTERVALS_MAX, ISSUED_AT_TOLERANCE_MS, Voted};
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::key::end::KeyEndCertificate;
use tally_domain::ports::store::{HandOverWrite, NamedLine, TellerRow, ToldName, Write};
use tally_domain::time::{CLOCK_TOLERANCE_MS, span_words};
use tally_domain::{Approval, Digest, Interval, KeyName, LimitId, LineId, Reason, Refusal, RequestId, UnixMillis};
use tally_policy::Bundle;

/// Maximum number of pages from one sync source. This allows a billion requests, more than a node's disk holds.
const PAGES_MAX: u64 = 1 << 20;

/// Maximum cursor length. This implementation's cursors have at most 90 bytes.
const CURSOR_MAX_BYTES: usize = 256;

/// How far a page's time may be from this node's clock: many times what a call may take.
const PAGE_SKEW_MAX_MS: u64 = 60_000;

/// How far a certified reservation's issue time can be ahead of the later of two clocks, if one of them is correct.
const AHEAD_MAX_MS: u64 = ISSUED_AT_TOLERANCE_MS + 2 * CLOCK_TOLERANCE_MS;

/// An unverified signed message that disables or re-enables keys. Nodes also gossip these outside state sync.
pub enum Stop {
    /// Lifts freezes.
    Lift(UnfreezeCertificate),
    /// A freeze.
    Freeze(Statement),
    /// Retires or destroys a key.
    KeyEnd(KeyEndCertificate),
}

/// Returns a page's signed messages and the writes for the rest of it. The first write records the source's progress.
pub(super) fn take(
    bytes: &[u8],
    before: TellerRow,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<(Vec<Stop>, Vec<Write>), Refusal> {
    let violation = || Refusal::new(Reason::ProtocolViolation).with("round", "hand-over");
    // Reject unknown fields, because they may carry commitments that this node must honour.
    let page = Page::decode(bytes).ok().filter(|page| page.encode_to_vec() == bytes).ok_or_else(violation)?;
    if before.pages >= PAGES_MAX || page.next.as_ref().is_some_and(|next| next.len() > CURSOR_MAX_BYTES) {
        return Err(violation());
    }
    let apart = page.time_ms.abs_diff(now.0);
    if apart > PAGE_SKEW_MAX_MS {
        let detail = format!("the clocks of this node and its sync source are {} apart", span_words(apart));
        return Err(Refusal::new(Reason::ClockSkew).with("node", before.teller.as_str()).with("detail", detail));
    }
    let latest = now.max(UnixMillis(page.time_ms)).plus(AHEAD_MAX_MS);
    stops(&page).zip(writes(page, before, bundle, latest)).ok_or_else(violation)
}

fn stops(page: &Page) -> Option<Vec<Stop>> {
    fn each<M: Message + Default>(all: &[Vec<u8>], kind: fn(M) -> Stop) -> impl Iterator<Item = Option<Stop>> {
        all.iter().map(move |bytes| M::decode(bytes.as_slice()).ok().map(kind))
    }
    let freezes = each(&page.lifts, Stop::Lift).chain(each(&page.freezes, Stop::Freeze));
    freezes.chain(each(&page.key_ends, Stop::KeyEnd)).collect()
}

/// Times are capped at `latest`. Otherwise one false timestamp would block a limit bucket forever.
fn writes(page: Page, before: TellerRow, bundle: &Bundle, latest: UnixMillis) -> Option<Vec<Write>> {
    let mut writes = vec![HandOverWrite::Progress(TellerRow {
        teller: before.teller.clone(),
        next: page.next,
        pages: before.pages + 1,
        ids: before.ids + page.requests.len() as u64,
        claims: before.claims + page.claims.len() as u64,
        names: before.names + page.names.len() as u64,
    })];
    for bytes in &page.requests {
        writes.push(HandOverWrite::Request(checked(BoundRequest::from_bytes(bytes)?, bundle)));
    }
    for claim in &page.claims {
        writes.push(HandOverWrite::Claim(LineId(Digest::from_slice(&claim.line)?), voted(claim, latest)?));
    }
    for line in &page.lines {
        let forgotten = UnixMillis(line.forgotten_ms).min(latest);
        writes.push(HandOverWrite::Forgotten(LineId(Digest::from_slice(&line.line)?), forgotten));
    }
    for Name { name, record, certificate, intent } in page.names {
        let (name, teller) = (KeyName::parse(&name).ok()?, before.teller.clone());
        writes.push(HandOverWrite::Name(ToldName { name, teller, record, certificate, intent }));
    }
    let named = page.lines.into_iter().filter_map(named).map(Write::NameLine);
    Some(writes.into_iter().map(Write::HandOver).chain(named).collect())
}

/// An objection whose signature does not verify may be from an approver or key that has since left the bundle. It is
/// still final, so the request ID is barred without attribution.
fn checked(bound: BoundRequest, bundle: &Bundle) -> BoundRequest {
    let Some(objection) = &bound.objection else { return bound };
    let told = bound.intent.map(|intent| (bound.request, intent));
    if told.is_some() && signed_for(objection, &bound, bundle) == told { bound } else { bound.barred() }
}

/// The request and intent that an objection is signed for.
fn signed_for(objection: &Objection, bound: &BoundRequest, bundle: &Bundle) -> Option<(RequestId, Digest)> {
    let envelope = Envelope::decode(objection.envelope.as_slice()).ok()?;
    if let Some(person) = &objection.rejected_by {
        let said = Approval::open(&envelope, &bundle.keys_of(person)?).ok()?;
        return (said.verdict == Verdict::Reject).then_some((said.request_id, said.intent_digest));
    }
    let client = bundle.roster().client(&Cancellation::claimed_client(&envelope).ok()?)?;
    let said = client.open_cancellation(&envelope).ok()?;
    (client.tenant == bound.tenant).then_some((said.request_id, said.intent_digest))
}

fn voted(claim: &Claim, latest: UnixMillis) -> Option<Voted> {
    let intervals: Vec<_> = claim.intervals.iter().map(|bytes| Interval::from_bytes(bytes)).collect::<Option<_>>()?;
    let ascending = intervals.is_sorted_by(|a, b| a.to() < b.from());
    let fits = ascending && (1..=INTERVALS_MAX).contains(&intervals.len()) && claim.first_ms <= claim.last_ms;
    let by = Claimant { once: Digest::from_slice(&claim.once)?, request: RequestId::from_slice(&claim.request)? };
    let [first, last] = [claim.first_ms, claim.last_ms].map(|ms| UnixMillis(ms).min(latest));
    fits.then_some(Voted { by, nth: 1, intervals, first, last })
}

/// Returns a limit bucket's name, if the name hashes to the bucket's ID.
fn named(told: Line) -> Option<NamedLine> {
    let limit = LimitId::parse(&told.limit).ok()?;
    let by: Vec<_> = told.fields.into_iter().zip(told.values).collect();
    let line = LineId::of(&limit, &by.iter().map(|(field, value)| (&**field, &**value)).collect::<Vec<_>>());
    (line.0.0[..] == told.line).then_some(NamedLine { line, limit, by })
}
