//! Decodes a sync source's page into writes. A malicious source can make this machine withhold votes, just as it can
//! withhold its own. For a velocity limit, the effect lasts at most one window.

use super::page::{Bucket, KeyEntry, Page, Reservation};
use crate::tombstones;
use prost::Message;
use tally_domain::approval::Verdict;
use tally_domain::boot::SignedMessage;
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::UnfreezeCertificate;
use tally_domain::inherited::{InheritedRequest, RejectionOrCancellation};
use tally_domain::key::end::RetirementCertificate;
use tally_domain::reservation::{Claimant, INTERVALS_MAX, ISSUED_AT_TOLERANCE_MS, VotedReservation};
use tally_domain::time::{CLOCK_TOLERANCE_MS, TOMBSTONE_EXPIRY_MIN_MS, format_duration};
use tally_domain::{Approval, BucketId, Digest, Interval, KeyName, LimitId, Reason, Refusal, RequestId, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::{ArchiveWrite, NamedBucket, StateSyncWrite, SyncSourceRow, SyncedKeyName, Write};

/// Maximum number of pages from one sync source. It ends a series of empty pages; the disk bounds the others
/// ([`tombstones::check_room`]).
const PAGES_MAX: u64 = 1 << 26;

/// Maximum cursor length. This implementation's cursors have at most 90 bytes.
const CURSOR_MAX_BYTES: usize = 256;

/// How far a page's time may be from this node's clock: many times what a call may take.
const PAGE_SKEW_MAX_MS: u64 = 60_000;

/// How far a certified reservation's issue time can be ahead of the later of two clocks, if one of them is correct.
const AHEAD_MAX_MS: u64 = ISSUED_AT_TOLERANCE_MS + 2 * CLOCK_TOLERANCE_MS;

/// An unverified signed message that disables or re-enables keys. Nodes also gossip these outside state sync.
pub enum KeyControl {
    /// Lifts freezes.
    Unfreeze(UnfreezeCertificate),
    Freeze(SignedMessage),
    /// Retires or destroys a key.
    Retirement(RetirementCertificate),
}

/// Returns a page's signed messages and the writes for the rest of it. The first write records the source's progress.
pub(super) fn decode_page(
    bytes: &[u8],
    progress: SyncSourceRow,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<(Vec<KeyControl>, Vec<Write>), Refusal> {
    let violation = || Refusal::new(Reason::ProtocolViolation).with("round", "hand-over");
    // Reject unknown fields, because they may carry restrictions on voting that this node must honour.
    let page = Page::decode(bytes).ok().filter(|page| page.encode_to_vec() == bytes).ok_or_else(violation)?;
    if progress.pages >= PAGES_MAX || page.next.as_ref().is_some_and(|next| next.len() > CURSOR_MAX_BYTES) {
        return Err(violation());
    }
    let skew_ms = page.time_ms.abs_diff(now.0);
    if skew_ms > PAGE_SKEW_MAX_MS {
        let detail = format!(
            "the clocks of this node and its sync source are {} apart; check time synchronisation on both",
            format_duration(skew_ms)
        );
        return Err(Refusal::new(Reason::ClockSkew).with("node", progress.sync_source.as_str()).with("detail", detail));
    }
    let latest_allowed = now.max(UnixMillis(page.time_ms)).plus(AHEAD_MAX_MS);
    // Capped by this node's own clock, so that a false mark refuses no intent that is still valid.
    let mark = page.expiry_mark_ms.map(|ms| UnixMillis(ms).min(now.minus(TOMBSTONE_EXPIRY_MIN_MS)));
    let controls = controls(&page).ok_or_else(violation)?;
    let mut writes = writes(page, progress, bundle, latest_allowed).ok_or_else(violation)?;
    writes.extend(mark.map(ArchiveWrite::InheritExpiryMark).map(Write::Archive));
    Ok((controls, writes))
}

fn controls(page: &Page) -> Option<Vec<KeyControl>> {
    fn decode_all<M: Message + Default>(
        all: &[Vec<u8>],
        kind: fn(M) -> KeyControl,
    ) -> impl Iterator<Item = Option<KeyControl>> {
        all.iter().map(move |bytes| M::decode(bytes.as_slice()).ok().map(kind))
    }
    let freezes =
        decode_all(&page.unfreezes, KeyControl::Unfreeze).chain(decode_all(&page.freezes, KeyControl::Freeze));
    freezes.chain(decode_all(&page.retirements, KeyControl::Retirement)).collect()
}

/// Times are capped at `latest_allowed`. Otherwise one false timestamp would block a limit bucket forever.
fn writes(page: Page, progress: SyncSourceRow, bundle: &Bundle, latest_allowed: UnixMillis) -> Option<Vec<Write>> {
    let mut writes = vec![StateSyncWrite::Progress(SyncSourceRow {
        sync_source: progress.sync_source.clone(),
        next_cursor: page.next,
        pages: progress.pages + 1,
        ids: progress.ids + (page.requests.len() + page.tombstones.len()) as u64,
        reservations: progress.reservations + page.reservations.len() as u64,
        names: progress.names + page.names.len() as u64,
    })];
    for bytes in &page.requests {
        writes.push(StateSyncWrite::Request(check_objection(InheritedRequest::from_bytes(bytes)?, bundle)));
    }
    for reservation in &page.reservations {
        writes.push(StateSyncWrite::Reservation(
            BucketId(Digest::from_slice(&reservation.bucket)?),
            decode_reservation(reservation, latest_allowed)?,
        ));
    }
    for bucket in &page.buckets {
        let pruned_before = UnixMillis(bucket.pruned_before_ms).min(latest_allowed);
        writes.push(StateSyncWrite::PrunedBefore(BucketId(Digest::from_slice(&bucket.bucket)?), pruned_before));
    }
    for KeyEntry { name, record, certificate, intent } in page.names {
        let name = KeyName::parse(&name).ok()?;
        let sync_source = progress.sync_source.clone();
        writes.push(StateSyncWrite::Name(SyncedKeyName { name, sync_source, record, certificate, intent }));
    }
    let bucket_names = page.buckets.into_iter().filter_map(named_bucket).map(Write::NameBucket);
    let tombstones = page.tombstones.iter().map(|bytes| tombstones::decode(bytes).map(tombstones::inherit));
    writes.into_iter().map(Write::StateSync).chain(bucket_names).map(Some).chain(tombstones).collect()
}

/// Verifies a request's objection: an approver's rejection or the client's cancellation. An objection whose signature
/// does not verify may be from an approver or key that has since left the bundle. It is still final, so the request ID
/// is blocked without naming who objected.
fn check_objection(inherited: InheritedRequest, bundle: &Bundle) -> InheritedRequest {
    let Some(objection) = &inherited.objection else { return inherited };
    let reported = inherited.intent.map(|intent| (inherited.request, intent));
    if reported.is_some() && objection_target(objection, &inherited, bundle) == reported {
        inherited
    } else {
        inherited.bar_all_intents()
    }
}

/// The request and intent that an objection is signed for.
fn objection_target(
    objection: &RejectionOrCancellation,
    inherited: &InheritedRequest,
    bundle: &Bundle,
) -> Option<(RequestId, Digest)> {
    let envelope = Envelope::decode(objection.envelope.as_slice()).ok()?;
    if let Some(approver) = &objection.rejected_by {
        let signed = Approval::verify(&envelope, &bundle.approver_keys(approver)?).ok()?;
        return (signed.verdict == Verdict::Reject).then_some((signed.request_id, signed.intent_digest));
    }
    let client = bundle.roster().client(&Cancellation::claimed_client(&envelope).ok()?)?;
    let signed = client.verify_cancellation(&envelope).ok()?;
    (client.tenant == inherited.tenant).then_some((signed.request_id, signed.intent_digest))
}

fn decode_reservation(reservation: &Reservation, latest_allowed: UnixMillis) -> Option<VotedReservation> {
    let intervals: Vec<_> =
        reservation.intervals.iter().map(|bytes| Interval::from_bytes(bytes)).collect::<Option<_>>()?;
    let ascending = intervals.is_sorted_by(|a, b| a.to() < b.from());
    let is_valid =
        ascending && (1..=INTERVALS_MAX).contains(&intervals.len()) && reservation.first_ms <= reservation.last_ms;
    let claimant = Claimant {
        exclusion_key: Digest::from_slice(&reservation.exclusion_key)?,
        request: RequestId::from_slice(&reservation.request)?,
    };
    let [first, last] = [reservation.first_ms, reservation.last_ms].map(|ms| UnixMillis(ms).min(latest_allowed));
    is_valid.then_some(VotedReservation {
        claimant,
        sequence: 1,
        intervals,
        first_issued_at: first,
        last_issued_at: last,
    })
}

/// Returns a limit bucket's name, if the name hashes to the bucket's ID.
fn named_bucket(reported: Bucket) -> Option<NamedBucket> {
    let limit = LimitId::parse(&reported.limit).ok()?;
    let by: Vec<_> = reported.fields.into_iter().zip(reported.values).collect();
    let bucket = BucketId::of(&limit, &by.iter().map(|(field, value)| (&**field, &**value)).collect::<Vec<_>>());
    (bucket.0.0[..] == reported.bucket).then_some(NamedBucket { bucket, limit, by })
}
