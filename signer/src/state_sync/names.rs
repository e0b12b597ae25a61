//! Chooses the key record for each name received in state sync. A quorum certificate alone is not enough. A malicious
//! node can present one from an older epoch, and anyone with the HSMs of former machines can create new ones. An honest
//! node must therefore also vouch for the record.

use super::SyncHost;
use crate::admit;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_audit::event::EventBody;
use tally_domain::boot::{BootCert, SignedMessage};
use tally_domain::dsse::Envelope;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::roster::Roster;
use tally_domain::{Epoch, HsmKeyRecord, KeyName, NodeName, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::{HsmKeyRow, StateSyncWrite, Store, StoreError, SyncedKeyName, Write, WriteBatch};

/// Number of names resolved per write batch. Their certificates can be verified in a fraction of a second.
const NAMES_PER_BATCH: u32 = 64;

/// A key whose certificate verifies.
#[derive(Debug, Clone)]
pub enum CertifiedKey {
    Threshold(KeyRecord, KeyCertificate),
    /// A key in an HSM, a KEK or a token domain.
    Hsm(HsmKeyRecord, HsmKeyCertificate),
}

impl CertifiedKey {
    fn verify(reported: &SyncedKeyName, roster: &Roster) -> Option<Self> {
        let matches = |name: &KeyName, record: Vec<u8>| *name == reported.name && record == reported.record;
        if KeyRecord::from_bytes(&reported.record).is_ok() {
            let certificate = KeyCertificate::decode(reported.certificate.as_slice()).ok()?;
            let record = roster.verify_with_history(|roster| certificate.verify(roster)).ok()?;
            return matches(&record.name, record.to_bytes()).then_some(Self::Threshold(record, certificate));
        }
        let certificate = HsmKeyCertificate::decode(reported.certificate.as_slice()).ok()?;
        let record = roster.verify_with_history(|roster| certificate.verify(roster)).ok()?;
        matches(&record.name, record.to_bytes()).then_some(Self::Hsm(record, certificate))
    }

    fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Threshold(record, _) => Some(record.epoch),
            Self::Hsm(..) => None,
        }
    }

    fn messages(&self) -> &[SignedMessage] {
        match self {
            Self::Threshold(_, certificate) => &certificate.signed_records,
            Self::Hsm(_, certificate) => &certificate.signed_records,
        }
    }

    /// Whether these bytes are the client's signed intent that created this HSM key. The home node announces the key
    /// with that intent.
    fn is_created_by(&self, intent: &[u8], bundle: &Bundle) -> bool {
        let Self::Hsm(record, _) = self else { return false };
        let verified = Envelope::decode(intent).ok().and_then(|envelope| admit::verify_intent(bundle, envelope).ok());
        verified.is_some_and(|o| (&o.intent().key, o.intent().request_id) == (&record.name, record.request_id))
    }

    fn write(&self, reported: &SyncedKeyName, at: UnixMillis) -> (Write, EventBody) {
        let name = reported.name.clone();
        let record = reported.record.clone();
        match self {
            Self::Threshold(key, signed) => {
                let request = key.request_id;
                let certificate = signed.encode_to_vec();
                let sealed_share = Vec::new();
                let write = Write::PutKey { name, request, record, certificate, sealed_share, at };
                (write, EventBody::KeyActive { certificate: signed.clone() })
            }
            Self::Hsm(_, signed) => {
                let row =
                    HsmKeyRow { record, intent: reported.intent.clone(), certificate: Some(signed.encode_to_vec()) };
                let write = Write::StateSync(StateSyncWrite::AdoptHsmKey { name, row, at });
                (write, EventBody::HsmKeyActive { certificate: signed.clone() })
            }
        }
    }
}

/// Returns the record with the highest epoch that more than f sync sources report, where f is the number of faulty
/// nodes that the roster tolerates. Failing that, returns the only record for which any source has a certificate, if
/// more than f current machines report it or have signed it.
fn select_record<'a>(reported: &'a [SyncedKeyName], bundle: &Bundle) -> Option<(&'a SyncedKeyName, CertifiedKey)> {
    let roster = bundle.roster();
    let faulty = usize::from(roster.tolerance.faulty);
    let certified: Vec<_> =
        reported.iter().filter_map(|reported| Some((reported, CertifiedKey::verify(reported, roster)?))).collect();
    let is_vouched = |(reported, key): &&(&SyncedKeyName, CertifiedKey)| {
        let matching_reports = certified.iter().filter(|(other, _)| other.record == reported.record);
        let mut vouchers: BTreeSet<_> = matching_reports.map(|(other, _)| other.sync_source.clone()).collect();
        if vouchers.len() == certified.len() {
            let boots = key.messages().iter().filter_map(|s| BootCert::verify(s.boot_cert.as_ref()?, roster).ok());
            vouchers.extend(boots.map(|boot| boot.node));
        }
        vouchers.len() > faulty
    };
    let rank =
        |(reported, key): &&(&SyncedKeyName, CertifiedKey)| (key.epoch(), key.is_created_by(&reported.intent, bundle));
    certified.iter().filter(is_vouched).max_by_key(rank).cloned()
}

/// Returns the sync sources' reports for a name that has no key on this node. A key that was restored from a backup, or
/// stored before a crash, is left unchanged.
fn unresolved_reports(store: &dyn Store, name: &KeyName) -> Result<Vec<SyncedKeyName>, StoreError> {
    if store.key(name)?.is_some() || store.hsm_key(name)?.is_some() { Ok(Vec::new()) } else { store.synced_name(name) }
}

/// Stores the keys that these sync sources prove.
pub(super) async fn resolve(host: &impl SyncHost, sync_sources: &BTreeSet<NodeName>) -> Result<(), Refusal> {
    let bundle = host.bundle();
    let mut after = None;
    loop {
        let mut names = host.read(|store| store.list_names(after.as_ref(), NAMES_PER_BATCH))?;
        let mut batch = WriteBatch::default();
        let mut keys = Vec::new();
        for name in &names {
            let mut reported = host.read(|store| unresolved_reports(store, name))?;
            reported
                .retain(|reported| sync_sources.contains(&reported.sync_source) && !reported.certificate.is_empty());
            match select_record(&reported, &bundle) {
                Some((reported, key)) => {
                    let (write, event) = key.write(reported, host.now());
                    batch.writes.push(write);
                    batch.log_entries.push(host.boot().log_entry(host.now(), event));
                    keys.push(key);
                }
                None if reported.is_empty() => {}
                None => host.note_disputed(name),
            }
        }
        if !keys.is_empty() {
            host.commit(batch).await?;
            keys.into_iter().for_each(|key| host.note_key(key));
        }
        after = names.pop();
        if after.is_none() {
            return Ok(());
        }
    }
}
