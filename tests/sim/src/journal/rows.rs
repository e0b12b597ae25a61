//! The journal's rows, and the reads that the store's rules ask for.

use super::RequestKey;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::detached::ContentId;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::end::RetirementState;
use tally_domain::reservation::BucketLedger;
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{
    ApproverName, Attempt, BucketId, Digest, Epoch, FreezeName, Incarnation, KekNumber, KekState, KeyName, NodeName,
    Tenant, UnixMillis,
};
use tally_ports::hsm::KekId;
use tally_ports::store::rules::{
    ActiveBundle, Activity, KeyBlockers, Progress, Read, RequestBlockers, RequestRef, StoredAttempt, Tables,
};
use tally_ports::store::{
    ApprovalRow, ArchiveMarks, AttemptId, AttemptRow, BanRow, BundleRow, CancellationRow, CheckpointRow, EpochRow,
    ExpiryRow, FreezeState, HsmKeyRow, InterruptedCheck, KekVersionRow, KeyRow, NamedBucket, PeerHead,
    PendingApprovalRow, PendingCheck, RequestRow, RequestState, RetirementRow, RoundRow, SegmentRow, ShrinkCandidate,
    StateSyncRow, SyncSourceRow, SyncedKeyName, Tombstone, UnfreezeRow, VetoRow,
};

/// SQLite's tables as maps, except those that store cards.
#[derive(Clone, Default)]
pub(super) struct Rows {
    pub requests: BTreeMap<RequestKey, RequestRow>,
    pub attempts: BTreeMap<(RequestKey, Attempt), StoredAttempt>,
    /// The requests whose limit reservations this node has voted for.
    pub voted: BTreeSet<RequestKey>,
    /// Hides `voted` from the rules: a fault that the simulation must find.
    pub forgets_votes: bool,
    pub pending: BTreeMap<RequestKey, PendingApprovalRow>,
    pub verdicts: BTreeMap<RequestKey, BTreeMap<(ApproverName, u32), ApprovalRow>>,
    pub cancellations: BTreeMap<RequestKey, CancellationRow>,
    pub buckets: BTreeMap<BucketId, BucketLedger>,
    pub bucket_names: BTreeMap<BucketId, NamedBucket>,
    pub keys: BTreeMap<KeyName, KeyRow>,
    pub epochs: BTreeMap<(KeyName, Epoch), EpochRow>,
    pub hsm_keys: BTreeMap<KeyName, HsmKeyRow>,
    pub retirements: BTreeMap<KeyName, RetirementRow>,
    pub keks: BTreeMap<(KeyName, KekNumber), KekVersionRow>,
    pub freezes: BTreeMap<FreezeName, FreezeState>,
    pub unfreezes: BTreeMap<Digest, UnfreezeRow>,
    pub state_sync: Option<StateSyncRow>,
    pub sync_source_rows: BTreeMap<NodeName, SyncSourceRow>,
    pub inherited: BTreeMap<RequestKey, InheritedRequest>,
    pub synced_names: BTreeMap<KeyName, BTreeMap<NodeName, SyncedKeyName>>,
    pub active_bundle: Option<ActiveBundle>,
    /// Bundles with their envelopes, by number.
    pub bundles: BTreeMap<u64, (BundleRow, Vec<u8>)>,
    /// Each bundle vote (the successor and the signed message), keyed by the preceding bundle.
    pub bundle_votes: BTreeMap<Digest, (Digest, Vec<u8>)>,
    /// By predecessor, bundle, kind, and whether the row is a vote.
    pub bundle_rounds: BTreeMap<(Digest, Digest, tally_domain::activation::rounds::VoteKind, bool), RoundRow>,
    pub kept_keys: BTreeMap<KeyName, Vec<u8>>,
    pub vetoes: BTreeMap<(Digest, NodeName), VetoRow>,
    pub bans: BTreeMap<(KeyName, Epoch, NodeName), BanRow>,
    pub checks: BTreeMap<Digest, PendingCheck>,
    pub interrupted: BTreeMap<(KeyName, NodeName), InterruptedCheck>,
    /// Each node's latest start. This node's own has the key `None`.
    pub incarnations: BTreeMap<Option<NodeName>, Incarnation>,
    pub peer_heads: BTreeMap<NodeName, PeerHead>,
    pub peer_records: BTreeMap<NodeName, Vec<u8>>,
    pub checkpoint: Option<CheckpointRow>,
    /// The first checkpoint in each block of `FRONTIER_EVERY` audit log entries.
    pub old_checkpoints: BTreeMap<u64, CheckpointRow>,
    pub entries: Vec<Vec<u8>>,
    pub contents: BTreeMap<ContentId, u64>,
    /// The size of the log, including the batch that is being applied.
    pub log_size: u64,
    /// Used presignatures, each with the size of the log at that time.
    pub spent: BTreeMap<Digest, u64>,
    pub retention: super::archive::Retention,
}

pub(super) fn request_key((tenant, request): RequestRef<'_>) -> RequestKey {
    (tenant.clone(), *request)
}

pub(super) fn attempt_key(id: &AttemptId) -> (RequestKey, Attempt) {
    ((id.tenant.clone(), id.request), id.attempt)
}

pub(super) fn has_ended(row: &PendingApprovalRow) -> bool {
    row.at > row.expires_at.plus(CLOCK_TOLERANCE_MS)
}

impl Rows {
    pub fn attempts_at(&self, key: &RequestKey) -> impl Iterator<Item = &AttemptRow> {
        self.attempts.iter().filter(move |((row_key, _), _)| row_key == key).map(|(_, stored)| &stored.row)
    }

    pub fn verdicts_on(&self, key: &RequestKey) -> impl Iterator<Item = &ApprovalRow> {
        self.verdicts.get(key).into_iter().flat_map(BTreeMap::values)
    }

    pub fn rejected_by(&self, key: &RequestKey) -> Option<ApproverName> {
        self.verdicts_on(key).find(|row| row.verdict == Verdict::Reject).map(|row| row.approver.clone())
    }

    pub fn still_pending(&self, key: &RequestKey) -> Option<&PendingApprovalRow> {
        self.pending.get(key).filter(|row| !has_ended(row))
    }

    /// A tenant's requests that expired while pending approval, the most recent first.
    pub fn ended(&self, tenant: &Tenant) -> Vec<&PendingApprovalRow> {
        let mut ended: Vec<_> = self.pending.values().filter(|row| has_ended(row) && row.tenant == *tenant).collect();
        ended.sort_by_key(|row| std::cmp::Reverse(row.at));
        ended
    }
}

impl Tables for Rows {
    fn request(&self, request: RequestRef<'_>) -> Read<Option<RequestRow>> {
        Ok(self.requests.get(&request_key(request)).cloned())
    }

    fn progress(&self, request: RequestRef<'_>) -> Read<Option<Progress>> {
        let key = request_key(request);
        Ok(self.requests.get(&key).map(|row| {
            let result = if let RequestState::Completed(result) = &row.state { Some(result.clone()) } else { None };
            Progress { result, awaited_approval: self.pending.contains_key(&key) }
        }))
    }

    fn activity(&self, request: RequestRef<'_>) -> Read<Activity> {
        let key = request_key(request);
        Ok(Activity {
            voted: self.voted.contains(&key) && !self.forgets_votes,
            attempted: self.attempts_at(&key).next().is_some(),
            awaited_approval: self.pending.contains_key(&key),
            has_verdict: self.verdicts.contains_key(&key),
        })
    }

    fn request_blockers(&self, request: RequestRef<'_>) -> Read<RequestBlockers> {
        let key = request_key(request);
        Ok(RequestBlockers { rejected_by: self.rejected_by(&key), cancelled: self.cancellations.contains_key(&key) })
    }

    fn verdicts(&self, request: RequestRef<'_>) -> Read<Vec<ApprovalRow>> {
        Ok(self.verdicts_on(&request_key(request)).cloned().collect())
    }

    fn attempt(&self, attempt: &AttemptId) -> Read<Option<StoredAttempt>> {
        Ok(self.attempts.get(&attempt_key(attempt)).cloned())
    }

    fn is_spent(&self, presignature: &Digest) -> Read<bool> {
        Ok(self.spent.contains_key(presignature))
    }

    fn tombstone(&self, request: RequestRef<'_>) -> Read<Option<Tombstone>> {
        Ok(self.retention.tombstones.get(&request_key(request)).cloned())
    }

    fn shrink_candidate(&self, request: RequestRef<'_>) -> Read<Option<ShrinkCandidate>> {
        Ok(self.candidate(&request_key(request)))
    }

    fn expiry_mark(&self) -> Read<Option<UnixMillis>> {
        Ok(self.retention.marks.expiry_mark)
    }

    fn expirable(&self, until: UnixMillis, limit: u32) -> Read<Vec<ExpiryRow>> {
        let due = self.retention.expirable.iter().take_while(|row| row.not_before <= until);
        Ok(due.take(limit as usize).cloned().collect())
    }

    fn archive_key(&self) -> Read<Option<Vec<u8>>> {
        Ok(self.retention.key.clone())
    }

    fn archive_marks(&self) -> Read<ArchiveMarks> {
        Ok(self.retention.marks)
    }

    fn segment_containing(&self, entry: u64) -> Read<Option<SegmentRow>> {
        Ok(self.retention.segments.iter().find(|segment| segment.entries.contains(&entry)).cloned())
    }

    fn log_size(&self) -> Read<u64> {
        Ok(self.log_size)
    }

    fn key(&self, name: &KeyName) -> Read<Option<KeyRow>> {
        Ok(self.keys.get(name).cloned())
    }

    fn key_epochs(&self, name: &KeyName) -> Read<Vec<EpochRow>> {
        Ok(self.epochs.values().filter(|row| row.record.name == *name).cloned().collect())
    }

    fn hsm_key(&self, name: &KeyName) -> Read<Option<HsmKeyRow>> {
        Ok(self.hsm_keys.get(name).cloned())
    }

    fn retirement_state(&self, name: &KeyName) -> Read<Option<RetirementState>> {
        Ok(self.retirements.get(name).map(|row| row.state))
    }

    fn kek_state(&self, kek: &KeyName, number: KekNumber) -> Read<Option<KekState>> {
        Ok(self.keks.get(&(kek.clone(), number)).map(|row| row.version.state))
    }

    fn last_kek_number(&self, kek: &KeyName) -> Read<Option<KekNumber>> {
        Ok(self.keks.keys().filter(|(row_key, _)| row_key == kek).map(|(_, number)| *number).max())
    }

    fn has_kek_id(&self, id: KekId) -> Read<bool> {
        Ok(self.keks.values().any(|row| row.version.id == id))
    }

    fn has_freeze(&self, name: &FreezeName) -> Read<bool> {
        Ok(self.freezes.contains_key(name))
    }

    fn key_blockers(&self, key: &KeyName) -> Read<KeyBlockers> {
        let in_force = self.freezes.iter().filter_map(|(name, state)| match state {
            FreezeState::InForce { scope, .. } => Some((name.clone(), scope.clone())),
            FreezeState::Lifted => None,
        });
        Ok(KeyBlockers { freezes: in_force.collect(), retired: self.retirements.contains_key(key) })
    }

    fn state_sync(&self) -> Read<Option<StateSyncRow>> {
        Ok(self.state_sync)
    }

    fn sync_sources(&self) -> Read<Vec<SyncSourceRow>> {
        Ok(self.sync_source_rows.values().cloned().collect())
    }

    fn inherited_request(&self, request: RequestRef<'_>) -> Read<Option<InheritedRequest>> {
        Ok(self.inherited.get(&request_key(request)).cloned())
    }

    fn synced_name(&self, name: &KeyName) -> Read<Vec<SyncedKeyName>> {
        Ok(self.synced_names.get(name).into_iter().flat_map(BTreeMap::values).cloned().collect())
    }

    fn active_bundle(&self) -> Read<Option<ActiveBundle>> {
        Ok(self.active_bundle)
    }

    fn bundle_names(&self) -> Read<Vec<BundleName>> {
        Ok(self.bundles.values().map(|(row, _)| row.bundle).collect())
    }

    fn bundle_vote(&self, previous: &Digest) -> Read<Option<Digest>> {
        Ok(self.bundle_votes.get(previous).map(|(successor, _)| *successor))
    }

    fn vetoed_by(&self, bundle: &Digest) -> Read<Vec<NodeName>> {
        Ok(self.vetoes.keys().filter(|(row_key, _)| row_key == bundle).map(|(_, by)| by.clone()).collect())
    }

    fn incarnation(&self, peer: Option<&NodeName>) -> Read<Option<Incarnation>> {
        Ok(self.incarnations.get(&peer.cloned()).copied())
    }

    fn peer_head(&self, peer: &NodeName) -> Read<Option<PeerHead>> {
        Ok(self.peer_heads.get(peer).copied())
    }

    fn checkpoint_size(&self) -> Read<Option<u64>> {
        Ok(self.checkpoint.as_ref().map(|last| last.size))
    }

    fn interrupted_check(&self, key: &KeyName, peer: &NodeName) -> Read<Option<InterruptedCheck>> {
        Ok(self.interrupted.get(&(key.clone(), peer.clone())).cloned())
    }
}
