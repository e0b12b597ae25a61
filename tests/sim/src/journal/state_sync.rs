//! The journal's state sync rows.

use super::port::JournalStore;
use super::rows::{Rows, request_key};
use tally_domain::inherited::InheritedRequest;
use tally_domain::reservation::{BucketLedger, VotedReservation};
use tally_domain::{BucketId, KeyName};
use tally_ports::store::rules::{self, Read, RequestRef, Tables as _};
use tally_ports::store::{
    BucketRow, RequestIdRow, RequestState, ReservationKey, StateSyncRow, StateSyncStore, StateSyncWrite, SyncSourceRow,
    SyncedKeyName, reservation_key,
};

impl Rows {
    pub fn store_state_sync(&mut self, write: StateSyncWrite) {
        match write {
            StateSyncWrite::Begin { sources_needed: needed } => {
                self.state_sync = Some(StateSyncRow { sources_needed: needed, finished: false })
            }
            StateSyncWrite::Progress(row) => _ = self.sync_source_rows.insert(row.sync_source.clone(), row),
            // The rules turn it into another edit.
            StateSyncWrite::Request(_) => {}
            StateSyncWrite::Reservation(bucket, synced) => {
                let ledger = self.buckets.entry(bucket).or_default();
                let mut all: Vec<_> = ledger.voted().cloned().collect();
                all.push(rules::merge_synced_reservation(&all, &synced));
                *ledger = BucketLedger::new(ledger.pruned_before(), all);
            }
            StateSyncWrite::PrunedBefore(bucket, time) => {
                let ledger = self.buckets.entry(bucket).or_default();
                *ledger = BucketLedger::new(ledger.pruned_before().max(time), ledger.voted().cloned().collect());
            }
            StateSyncWrite::Name(synced) => {
                self.synced_names
                    .entry(synced.name.clone())
                    .or_default()
                    .entry(synced.sync_source.clone())
                    .or_insert(synced);
            }
            StateSyncWrite::AdoptHsmKey { name, row, .. } => {
                let certificate = row.certificate.clone();
                self.hsm_keys.entry(name).or_insert(row).certificate = certificate;
            }
            StateSyncWrite::Finish => {
                self.state_sync = self.state_sync.map(|row| StateSyncRow { finished: true, ..row })
            }
        }
    }
}

/// The first rows whose keys follow `after`.
pub(super) fn page<K: Ord, T>(rows: impl Iterator<Item = (K, T)>, after: Option<K>, limit: u32) -> Read<Vec<T>> {
    let following: std::collections::BTreeMap<K, T> = rows.filter(|(key, _)| Some(key) > after.as_ref()).collect();
    Ok(following.into_values().take(limit as usize).collect())
}

impl StateSyncStore for JournalStore {
    fn state_sync(&self) -> Read<Option<StateSyncRow>> {
        self.rows().state_sync()
    }

    fn sync_sources(&self) -> Read<Vec<SyncSourceRow>> {
        self.rows().sync_sources()
    }

    fn inherited_request(&self, request: RequestRef<'_>) -> Read<Option<InheritedRequest>> {
        self.rows().inherited_request(request)
    }

    fn synced_name(&self, name: &KeyName) -> Read<Vec<SyncedKeyName>> {
        self.rows().synced_name(name)
    }

    fn list_request_ids(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<RequestIdRow>> {
        let rows = self.rows();
        let ids = rows.requests.iter().map(|(key, row)| {
            let (tenant, request) = key.clone();
            let completed = matches!(row.state, RequestState::Completed(_));
            let intent = row.reserved_id.intent_digest;
            let voted = rows.voted.contains(key);
            let action = row.reserved_id.action;
            let refused = matches!(row.state, RequestState::Refused(_));
            (key.clone(), RequestIdRow { tenant, request, intent, completed, refused, action, voted })
        });
        page(ids, after.map(request_key), limit)
    }

    fn list_inherited_requests(&self, after: Option<RequestRef<'_>>, limit: u32) -> Read<Vec<InheritedRequest>> {
        page(self.rows().inherited.clone().into_iter(), after.map(request_key), limit)
    }

    fn list_reservations(&self, after: Option<ReservationKey>, limit: u32) -> Read<Vec<(BucketId, VotedReservation)>> {
        let rows = self.rows();
        let reservations =
            rows.buckets.iter().flat_map(|(bucket, ledger)| ledger.voted().map(|voted| (*bucket, voted.clone())));
        page(reservations.map(|(bucket, voted)| (reservation_key(bucket, &voted), (bucket, voted))), after, limit)
    }

    fn list_buckets(&self, after: Option<BucketId>, limit: u32) -> Read<Vec<BucketRow>> {
        let rows = self.rows();
        let buckets = rows.buckets.iter().map(|(&bucket, ledger)| {
            (
                bucket,
                BucketRow {
                    bucket,
                    pruned_before: ledger.pruned_before(),
                    named: rows.bucket_names.get(&bucket).cloned(),
                },
            )
        });
        page(buckets, after, limit)
    }

    fn list_names(&self, after: Option<&KeyName>, limit: u32) -> Read<Vec<KeyName>> {
        let rows = self.rows();
        let names = rows.keys.keys().chain(rows.hsm_keys.keys()).chain(rows.synced_names.keys());
        page(names.map(|name| (name, name.clone())), after, limit)
    }
}
