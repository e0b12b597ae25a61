//! Keys in HSMs of the cluster of [`World`].

use super::world::*;
use p256::ecdsa::signature::hazmat::PrehashSigner as _;
use tally_audit::event::{EventBody, LoggedSignature};
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::*;

impl World {
    /// A key in the HSM of a node; the seed makes its private half.
    pub fn hsm_record(&self, name: &str, home: usize, seed: u8) -> HsmKeyRecord {
        HsmKeyRecord {
            cluster: self.roster.cluster.clone(),
            name: key_name(name),
            tenant: tenant(),
            request_id: request(seed),
            purpose: ExactPurpose::Message,
            home: node_name(home),
            material: Material::Signing(PublicKey::P256(*p256_key(seed).verifying_key()).into()),
            imported: false,
        }
    }

    /// The events that a node logs from its start until it has reserved the name of a signing key.
    pub fn hsm_pending(&self, i: usize, record: &HsmKeyRecord) -> Vec<EventBody> {
        let mut log = vec![self.boot(i)];
        if record.home == node_name(i) {
            let create =
                Intent { action: Action::CreateHsmKey, ..self.intent(record.request_id.0[0], record.name.as_str()) };
            log.extend([self.received(&create), self.permitted(&create)]);
        }
        log.push(EventBody::HsmKeyPending { record: record.to_bytes() });
        log
    }

    pub fn hsm_active(&self, record: &HsmKeyRecord, signers: &[usize]) -> EventBody {
        let sign = |i: &usize| record.sign(&self.boots[*i].0, &self.boots[*i].1);
        EventBody::HsmKeyActive {
            certificate: HsmKeyCertificate { signed_records: signers.iter().map(sign).collect() },
        }
    }

    /// A signature of [`World::hsm_record`]'s key.
    pub fn hsm_completed(&self, intent: &Intent, seed: u8) -> EventBody {
        let to_sign = Digest::of(&intent.content).0.to_vec();
        let signature: p256::ecdsa::Signature = p256_key(seed).sign_prehash(&to_sign).unwrap();
        EventBody::Completed {
            tenant: tenant(),
            request_id: intent.request_id,
            intent_digest: intent.digest(),
            key: intent.key.clone(),
            signatures: vec![LoggedSignature {
                path: intent.path.clone(),
                signature: signature.normalize_s().to_bytes().to_vec(),
                public_key: PublicKey::P256(*p256_key(seed).verifying_key()).to_spki(),
                to_sign,
            }],
        }
    }
}

fn p256_key(seed: u8) -> p256::ecdsa::SigningKey {
    p256::ecdsa::SigningKey::from_slice(&[seed; 32]).unwrap()
}
