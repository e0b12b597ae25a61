//! Key generation, resharing, and storing and loading a share.

use crate::memcheck::{SecretTape, is_secret, mark_secret};
use crate::network::{published, run, session};
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, Epoch, NodeName, PartyIndex, Purpose, RequestId, Scheme, SecretBytes, Threshold};
use tally_mpc::{BareShare, HEADER_BYTES, KeyShare, Keygen, KeygenOutput, Protocol, Reshare, ResharePlan};

const SCALAR_BYTES: usize = 32;

/// The salt of the commitment to a dealt ECDSA share.
const SALT_BYTES: usize = 32;

/// A key with the shares of all parties.
pub struct Key {
    pub record: KeyRecord,
    shares: BTreeMap<PartyIndex, KeyShare>,
}

impl Key {
    pub fn share(&self, party: PartyIndex) -> anyhow::Result<&KeyShare> {
        self.shares.get(&party).context("a party has no share")
    }

    /// Publishes the record of new shares, and stores and loads each share.
    fn new(mut record: KeyRecord, outputs: BTreeMap<PartyIndex, KeygenOutput>) -> anyhow::Result<Self> {
        let mut shares = BTreeMap::new();
        for (party, output) in outputs {
            record.public_key = published(output.public_key);
            record.public_shares = output.public_shares.into_iter().map(published).collect();
            record.chain_code = Digest(published(output.chain_code.0));
            let share = KeyShare::from_bytes(&stored(&output.share)?)?;
            ensure!(share.matches(&record, party), "a share does not match its record");
            shares.insert(party, share);
        }
        Ok(Self { record, shares })
    }
}

/// The stored form of a share, in which only the scalar is secret.
fn stored(share: &KeyShare) -> anyhow::Result<SecretBytes> {
    let scalar = share.bare().scalar().expose().to_vec();
    ensure!(is_secret(&scalar), "a new share has lost its mark");
    let scalar = published(scalar);
    let mut bytes = published(share.to_bytes()?.expose().to_vec());
    let start = bytes.windows(SCALAR_BYTES).position(|window| window == scalar);
    mark_secret(
        start.and_then(|start| bytes.get_mut(start..start + SCALAR_BYTES)).context("the scalar is not stored")?,
    );
    Ok(SecretBytes::new(bytes))
}

/// Generates a 2-of-3 key.
pub fn generate(scheme: Scheme, tape: &mut SecretTape) -> anyhow::Result<Key> {
    let threshold = Threshold::new(2, 3)?;
    let record = KeyRecord {
        cluster: "cluster".parse()?,
        name: "key".parse()?,
        tenant: "tenant".parse()?,
        request_id: RequestId([0; 16]),
        scheme,
        purpose: Purpose::Message,
        threshold,
        epoch: Epoch(1),
        participants: threshold.parties().map(|p| NodeName::parse(&format!("node-{p}"))).collect::<Result<_, _>>()?,
        public_key: Vec::new(),
        public_shares: Vec::new(),
        imported: false,
        chain_code: Digest([0; 32]),
        transcript: Digest([0; 32]),
    };
    let id = session(Protocol::Keygen, &record, 0);
    // The second byte of a message is its round. Round 2 ends with the receiver's share.
    let secret_tail = |message: &[u8]| match message {
        [_, 2, ..] if scheme == Scheme::EcdsaSecp256k1 => SCALAR_BYTES + SALT_BYTES,
        [_, 2, ..] => SCALAR_BYTES,
        _ => 0,
    };
    let start = |me, tape: &mut SecretTape| Ok(Keygen::start(scheme, threshold, me, id, tape)?);
    Key::new(record, run(threshold.parties(), tape, secret_tail, start, Keygen::message)?)
}

/// Makes new shares for all parties. Two of them deal, from shares that they load as from a backup.
pub fn reshare(key: &Key, tape: &mut SecretTape) -> anyhow::Result<Key> {
    let record = &key.record;
    let id = session(Protocol::Reshare, &key.record, 0);
    let dealers = record.threshold.parties().take(record.threshold.t().into()).map(|party| (party, party)).collect();
    let plan = ResharePlan { from: record.clone(), to: record.threshold, dealers };
    // A dealer's message ends with the receiver's share. The body of any other party is one byte.
    let secret_tail = |message: &[u8]| if message.len() > HEADER_BYTES + 1 { SCALAR_BYTES } else { 0 };
    let start = |me, tape: &mut SecretTape| {
        let share = BareShare::from_bytes(record, me, &key.share(me)?.bare().to_bytes())?;
        let share = plan.dealers.contains_key(&me).then_some(&share);
        let (machine, messages) = Reshare::start(plan.clone(), me, share, id, tape)?;
        Ok((machine.context("a party receives no share")?, messages))
    };
    let step = |machine: &mut Reshare, from, bytes: &[u8], _: &mut SecretTape| machine.message(from, bytes);
    Key::new(record.clone(), run(record.threshold.parties(), tape, secret_tail, start, step)?)
}
