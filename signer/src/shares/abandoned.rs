//! Decides when a node may give up its pending share, because another attempt has created the key.
//!
//! One certificate does not suffice: a malicious holder can keep that of an attempt which the others have abandoned.
//! Among t holders one is honest, and a repair needs t holders anyway.

use super::plan::Reports;
use crate::boot::BootIdentity;
use prost::Message as _;
use tally_audit::event::EventBody;
use tally_domain::UnixMillis;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::roster::Roster;
use tally_ports::store::{Write, WriteBatch};

/// A key that t holders have active, and to which this node's pending share does not belong.
#[derive(Debug)]
pub struct LaterAttempt {
    record: KeyRecord,
    certificate: KeyCertificate,
}

impl LaterAttempt {
    /// Looks for such a key in the reports of the pending record's holders.
    pub fn find(pending: &KeyRecord, reports: &Reports, roster: &Roster) -> Option<Self> {
        let active_at = |holder| {
            // A node without a share may have learnt the record from one malicious holder.
            let report = reports.get(holder).filter(|report| report.has_share)?;
            let certificate = &report.certificate.as_ref()?.holders;
            let record = roster.verify_with_history(|past_roster| certificate.verify(past_roster)).ok()?;
            Some((record, certificate))
        };
        let active: Vec<_> = pending.participants.iter().filter_map(active_at).collect();
        let holders_of = |record: &KeyRecord| active.iter().filter(|(other, _)| other == record).count();
        let (record, certificate) =
            active.iter().find(|(record, _)| holders_of(record) >= usize::from(pending.threshold.t()))?;
        // The ordinary switch handles a later epoch of the same key.
        let is_successor = record.identity() == pending.identity() && record.epoch > pending.epoch;
        let is_other_attempt = record.name == pending.name && record != pending && !is_successor;
        is_other_attempt.then(|| Self { record: record.clone(), certificate: (*certificate).clone() })
    }

    /// The active key's record.
    pub fn record(&self) -> &KeyRecord {
        &self.record
    }

    /// The write batch that stores the key without a share. As in a retry, the store accepts it only in place of a
    /// pending record of the same request, or of an import of the same key.
    pub fn batch(&self, boot: &BootIdentity, at: UnixMillis) -> WriteBatch {
        let name = self.record.name.clone();
        let request = self.record.request_id;
        let record = self.record.to_bytes();
        let writes = vec![
            Write::PutPendingKey { name: name.clone(), request, record: record.clone(), sealed_share: Vec::new(), at },
            Write::ActivateKey { name, record, certificate: self.certificate.encode_to_vec(), at },
        ];
        let entry = boot.log_entry(at, EventBody::KeyActive { certificate: self.certificate.clone() });
        WriteBatch { writes, log_entries: vec![entry] }
    }
}
