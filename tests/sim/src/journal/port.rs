//! Implements the [`Store`] trait for a simulated disk, so that the same contract tests run against it as against
//! SQLite.

use super::rows::{Rows, has_ended, request_key};
use std::sync::{Mutex, MutexGuard};
use tally_domain::activation::BundleName;
use tally_domain::detached::ContentId;
use tally_domain::reservation::BucketLedger;
use tally_domain::{BucketId, Digest, Incarnation, KeyName, NodeName, RequestId, Tenant};
use tally_ports::Pending;
use tally_ports::store::rules::Tables as _;
use tally_ports::store::{
    ApprovalRow, Approvals, AttemptRow, BanRow, BundleRow, Bundles, CancellationRow, CheckpointRow, Committed,
    EpochRow, FreezeRow, Freezes, HsmKeyRow, InterruptedCheck, KekVersionRow, KeyRow, NamedBucket, PeerHead,
    PendingApprovalRow, PendingCheck, RequestRow, RetirementRow, RoundRow, Store, StoreError, UnfreezeRow, VetoRow,
    WriteBatch,
};

/// The rows of a [`Journal`](super::Journal) as a [`Store`].
#[derive(Default)]
pub struct JournalStore(pub(super) Mutex<Rows>);

impl JournalStore {
    pub(super) fn rows(&self) -> MutexGuard<'_, Rows> {
        self.0.lock().expect("no step has panicked")
    }
}

impl Store for JournalStore {
    fn commit(&self, batch: WriteBatch) -> Pending<Result<Committed, StoreError>> {
        Box::pin(std::future::ready(self.rows().commit(batch)))
    }

    fn request(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<RequestRow>, StoreError> {
        self.rows().request((tenant, request))
    }

    fn requests(&self, tenant: &Tenant, before: Option<u64>, limit: u32) -> Result<Vec<RequestRow>, StoreError> {
        let wanted =
            |row: &&RequestRow| row.reserved_id.tenant == *tenant && before.is_none_or(|place| row.position < place);
        let mut found: Vec<_> = self.rows().requests.values().filter(wanted).cloned().collect();
        found.sort_by_key(|row| std::cmp::Reverse(row.position));
        found.truncate(limit as usize);
        Ok(found)
    }

    fn attempts(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<AttemptRow>, StoreError> {
        Ok(self.rows().attempts_at(&request_key((tenant, request))).cloned().collect())
    }

    fn bucket(&self, bucket: &BucketId) -> Result<BucketLedger, StoreError> {
        Ok(self.rows().buckets.get(bucket).cloned().unwrap_or_default())
    }

    fn named_buckets(&self, limit: u32) -> Result<Vec<NamedBucket>, StoreError> {
        let rows = self.rows();
        let reserved = |named: &&NamedBucket| rows.buckets.get(&named.bucket).is_some_and(|ledger| !ledger.is_empty());
        let mut turns = std::collections::BTreeMap::new();
        let mut found = Vec::new();
        for named in rows.bucket_names.values().filter(reserved) {
            found.push((*turns.entry(&named.limit).and_modify(|turn| *turn += 1).or_insert(0_u32), named));
        }
        found.sort_by_key(|(turn, named)| (*turn, &named.limit));
        let mut found: Vec<_> = found.into_iter().take(limit as usize).map(|(_, named)| named.clone()).collect();
        found.sort_by_key(|named| named.bucket);
        Ok(found)
    }

    fn key(&self, name: &KeyName) -> Result<Option<KeyRow>, StoreError> {
        self.rows().key(name)
    }

    fn keys(&self) -> Result<Vec<KeyRow>, StoreError> {
        Ok(self.rows().keys.values().cloned().collect())
    }

    fn hsm_keys(&self) -> Result<Vec<HsmKeyRow>, StoreError> {
        Ok(self.rows().hsm_keys.values().cloned().collect())
    }

    fn key_epochs(&self, name: &KeyName) -> Result<Vec<EpochRow>, StoreError> {
        self.rows().key_epochs(name)
    }

    fn hsm_key(&self, name: &KeyName) -> Result<Option<HsmKeyRow>, StoreError> {
        self.rows().hsm_key(name)
    }

    fn key_retirements(&self) -> Result<Vec<RetirementRow>, StoreError> {
        Ok(self.rows().retirements.values().cloned().collect())
    }

    fn kek_versions(&self, kek: Option<&KeyName>) -> Result<Vec<KekVersionRow>, StoreError> {
        Ok(self.rows().keks.values().filter(|row| kek.is_none_or(|kek| row.kek == *kek)).cloned().collect())
    }

    fn is_key_kept(&self, name: &KeyName) -> Result<bool, StoreError> {
        let rows = self.rows();
        Ok(rows.keys.get(name).is_some_and(|key| rows.kept_keys.get(name) == Some(&key.record)))
    }

    fn bans(&self) -> Result<Vec<BanRow>, StoreError> {
        Ok(self.rows().bans.values().cloned().collect())
    }

    fn pending_checks(&self) -> Result<Vec<PendingCheck>, StoreError> {
        Ok(self.rows().checks.values().cloned().collect())
    }

    fn interrupted_checks(&self) -> Result<Vec<InterruptedCheck>, StoreError> {
        Ok(self.rows().interrupted.values().cloned().collect())
    }

    fn incarnation(&self) -> Result<Incarnation, StoreError> {
        Ok(self.rows().incarnation(None)?.unwrap_or(Incarnation(0)))
    }

    fn peer_incarnation(&self, node: &NodeName) -> Result<Option<Incarnation>, StoreError> {
        self.rows().incarnation(Some(node))
    }

    fn peer_head(&self, node: &NodeName) -> Result<Option<PeerHead>, StoreError> {
        self.rows().peer_head(node)
    }

    fn peer_state(&self, node: &NodeName) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.rows().peer_records.get(node).cloned())
    }

    fn content_entry(&self, id: &ContentId) -> Result<Option<u64>, StoreError> {
        Ok(self.rows().contents.get(id).copied())
    }

    fn log_size(&self) -> Result<u64, StoreError> {
        Ok(self.rows().entries.len() as u64)
    }

    fn log_entries(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, StoreError> {
        let first_stored = self.rows().retention.marks.first_stored;
        if from < first_stored {
            return Err(StoreError::Dropped { first_stored });
        }
        let from = usize::try_from(from).unwrap_or(usize::MAX);
        Ok(self.rows().entries.iter().skip(from).take(limit as usize).cloned().collect())
    }

    fn frontier_at_or_before(&self, size: u64) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.rows().old_checkpoints.values().rfind(|old| old.size <= size).map(|old| old.frontier.clone()))
    }

    fn checkpoint(&self) -> Result<Option<CheckpointRow>, StoreError> {
        Ok(self.rows().checkpoint.clone())
    }
}

impl Approvals for JournalStore {
    fn pending_approval(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<PendingApprovalRow>, StoreError> {
        Ok(self.rows().still_pending(&request_key((tenant, request))).cloned())
    }

    fn pending_approvals(&self) -> Result<Vec<PendingApprovalRow>, StoreError> {
        let mut found: Vec<_> = self.rows().pending.values().filter(|row| !has_ended(row)).cloned().collect();
        found.sort_by_key(|row| row.expires_at);
        Ok(found)
    }

    fn expired_approvals(&self, tenant: &Tenant) -> Result<Vec<PendingApprovalRow>, StoreError> {
        Ok(self.rows().ended(tenant).into_iter().cloned().collect())
    }

    fn approvals(&self, tenant: &Tenant, request: &RequestId) -> Result<Vec<ApprovalRow>, StoreError> {
        self.rows().verdicts((tenant, request))
    }

    fn cancellation(&self, tenant: &Tenant, request: &RequestId) -> Result<Option<CancellationRow>, StoreError> {
        Ok(self.rows().cancellations.get(&request_key((tenant, request))).cloned())
    }
}

impl Freezes for JournalStore {
    fn freezes(&self) -> Result<Vec<FreezeRow>, StoreError> {
        Ok(self.rows().freezes.clone().into_iter().map(|(name, state)| FreezeRow { name, state }).collect())
    }

    fn unfreezes(&self) -> Result<Vec<UnfreezeRow>, StoreError> {
        Ok(self.rows().unfreezes.values().cloned().collect())
    }
}

impl Bundles for JournalStore {
    fn active_bundle(&self) -> Result<Option<BundleName>, StoreError> {
        Ok(self.rows().active_bundle.map(|active| active.name))
    }

    fn bundles(&self) -> Result<Vec<BundleRow>, StoreError> {
        let rows = self.rows();
        let with_votes = rows.bundles.values().map(|(row, _)| {
            let vote = rows.bundle_votes.values().find(|(successor, _)| *successor == row.bundle.digest);
            BundleRow { vote: vote.map(|(_, message)| message.clone()), ..row.clone() }
        });
        Ok(with_votes.collect())
    }

    fn bundle(&self, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.rows().bundles.values().find(|(row, _)| row.bundle.digest == *digest).map(|(_, bytes)| bytes.clone()))
    }

    fn rounds(&self, previous: &Digest) -> Result<Vec<RoundRow>, StoreError> {
        Ok(self.rows().bundle_rounds.iter().filter(|(key, _)| key.0 == *previous).map(|(_, row)| row.clone()).collect())
    }

    fn vetoes(&self) -> Result<Vec<VetoRow>, StoreError> {
        Ok(self.rows().vetoes.values().cloned().collect())
    }
}
