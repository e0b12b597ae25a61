//! Chooses the key record for each name received in state sync. A quorum certificate alone is not enough. A malicious
//! node can present one from an older epoch, and anyone with the HSMs of former machines can create new ones. An honest
//! node must therefore also vouch for the record.

use super::LearnerHost;
use crate::admit;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_audit::event::What;
use tally_domain::boot::{BootCert, Statement};
use tally_domain::dsse::Envelope;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::key::{KeyCertificate, KeyRecord};
use tally_domain::ports::store::{HandOverWrite, HsmKeyRow, Step, Store, StoreError, ToldName, Write};
use tally_domain::roster::Roster;
use tally_domain::{Epoch, HsmKeyRecord, KeyName, NodeName, Refusal, UnixMillis};
use tally_policy::Bundle;

/// Number of names resolved per write batch. Their certificates can be verified in a fraction of a second.
const NAMES_AT_ONCE: u32 = 64;

/// A key whose certificate verifies.
#[derive(Debug, Clone)]
pub enum CertifiedKey {
    /// A threshold key.
    Threshold(KeyRecord, KeyCertificate),
    /// A key in an HSM, a KEK or a token domain.
    Hsm(HsmKeyRecord, HsmKeyCertificate),
}

impl CertifiedKey {
    fn open(told: &ToldName, roster: &Roster) -> Option<Self> {
        let fits = |name: &KeyName, record: Vec<u8>| *name == told.name && record == told.record;
        if KeyRecord::from_bytes(&told.record).is_ok() {
            let certificate = KeyCertificate::decode(told.certificate.as_slice()).ok()?;
            let record = roster.open_past(|roster| certificate.open(roster)).ok()?;
            return fits(&record.name, record.to_bytes()).then_some(Self::Threshold(record, certificate));
        }
        let certificate = HsmKeyCertificate::decode(told.certificate.as_slice()).ok()?;
        let record = roster.open_past(|roster| certificate.open(roster)).ok()?;
        fits(&record.name, record.to_bytes()).then_some(Self::Hsm(record, certificate))
    }

    fn epoch(&self) -> Option<Epoch> {
        match self {
            Self::Threshold(record, _) => Some(record.epoch),
            Self::Hsm(..) => None,
        }
    }

    fn statements(&self) -> &[Statement] {
        match self {
            Self::Threshold(_, certificate) => &certificate.statements,
            Self::Hsm(_, certificate) => &certificate.statements,
        }
    }

    /// Whether these bytes are the client's signed intent that created this HSM key. The home node announces the key
    /// with that intent.
    fn is_made_by(&self, intent: &[u8], bundle: &Bundle) -> bool {
        let Self::Hsm(record, _) = self else { return false };
        let opened = Envelope::decode(intent).ok().and_then(|envelope| admit::open(bundle, envelope).ok());
        opened.is_some_and(|o| (&o.intent().key, o.intent().request_id) == (&record.name, record.request_id))
    }

    fn write(&self, told: &ToldName, at: UnixMillis) -> (Write, What) {
        let (name, record) = (told.name.clone(), told.record.clone());
        match self {
            Self::Threshold(key, signed) => {
                let (request, certificate, sealed_share) = (key.request_id, signed.encode_to_vec(), Vec::new());
                let write = Write::PutKey { name, request, record, certificate, sealed_share, at };
                (write, What::KeyActive { certificate: signed.clone() })
            }
            Self::Hsm(_, signed) => {
                let row = HsmKeyRow { record, intent: told.intent.clone(), certificate: Some(signed.encode_to_vec()) };
                let write = Write::HandOver(HandOverWrite::AdoptHsmKey { name, row, at });
                (write, What::HsmKeyActive { certificate: signed.clone() })
            }
        }
    }
}

/// Returns the record with the highest epoch that more than f sync sources report. Failing that, returns the only
/// record for which any source has a certificate, if more than f current machines report it or have signed it.
fn believed<'a>(told: &'a [ToldName], bundle: &Bundle) -> Option<(&'a ToldName, CertifiedKey)> {
    let roster = bundle.roster();
    let faulty = usize::from(roster.tolerance.faulty);
    let certified: Vec<_> = told.iter().filter_map(|told| Some((told, CertifiedKey::open(told, roster)?))).collect();
    let is_believed = |(told, key): &&(&ToldName, CertifiedKey)| {
        let same = certified.iter().filter(|(other, _)| other.record == told.record);
        let mut behind: BTreeSet<_> = same.map(|(other, _)| other.teller.clone()).collect();
        if behind.len() == certified.len() {
            let boots = key.statements().iter().filter_map(|s| BootCert::open(s.boot_cert.as_ref()?, roster).ok());
            behind.extend(boots.map(|boot| boot.node));
        }
        behind.len() > faulty
    };
    let rank = |(told, key): &&(&ToldName, CertifiedKey)| (key.epoch(), key.is_made_by(&told.intent, bundle));
    certified.iter().filter(is_believed).max_by_key(rank).cloned()
}

/// Returns the sync sources' reports for a name that has no key on this node. A key that was restored from a backup, or
/// stored before a crash, is left unchanged.
fn unsettled(store: &dyn Store, name: &KeyName) -> Result<Vec<ToldName>, StoreError> {
    if store.key(name)?.is_some() || store.hsm_key(name)?.is_some() { Ok(Vec::new()) } else { store.told_name(name) }
}

/// Stores the keys that these sync sources prove.
pub(super) async fn settle(host: &impl LearnerHost, tellers: &BTreeSet<NodeName>) -> Result<(), Refusal> {
    let (bundle, mut after) = (host.bundle(), None);
    loop {
        let mut names = host.read(|store| store.list_names(after.as_ref(), NAMES_AT_ONCE))?;
        let (mut step, mut keys) = (Step::default(), Vec::new());
        for name in &names {
            let mut told = host.read(|store| unsettled(store, name))?;
            told.retain(|told| tellers.contains(&told.teller) && !told.certificate.is_empty());
            match believed(&told, &bundle) {
                Some((told, key)) => {
                    let (write, what) = key.write(told, host.now());
                    step.writes.push(write);
                    step.leaves.push(host.boot().leaf(host.now(), what));
                    keys.push(key);
                }
                None if told.is_empty() => {}
                None => host.note_disputed(name),
            }
        }
        if !keys.is_empty() {
            host.commit(step).await?;
            keys.into_iter().for_each(|key| host.note_key(key));
        }
        after = names.pop();
        if after.is_none() {
            return Ok(());
        }
    }
}
