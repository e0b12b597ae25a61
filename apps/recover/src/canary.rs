//! Rehearses a full recovery with a throwaway 2-of-3 key. The key is generated, backed up to the real recovery key and
//! discarded. It is then restored from two files and reshared. Finally, a restored party signs together with the party
//! whose backup was never decrypted.
//!
//! This test key is called the canary. All three parties run in this process, each as a protocol state machine. The
//! dealers of the reshare are the two restored parties. A bare share is the secret scalar alone, as a backup holds it.

use crate::{check, now};
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, VecDeque};
use tally_backup_dir::BackupDir;
use tally_backup_format::{Backup, BackupKind, Decryptor, RecoveryKey, share};
use tally_domain::key::KeyRecord;
use tally_domain::{
    Attempt, DerivationPath, Digest, EcdsaEngine, Epoch, NodeName, PartyIndex, Purpose, RequestId, Scheme, SignerSet,
    Threshold,
};
use tally_mpc::{
    BatchOffline, Handshake, Keygen, KeygenOutput, Outgoing, Pairings, Progress, Protocol, Reshare, ResharePlan,
    SessionContext, SessionId, SignInput, batch,
};

const NAME: &str = "canary";

/// Runs the rehearsal in `sandbox`, and returns a description of the key that signed.
pub fn rehearse(
    scheme: Scheme,
    sandbox: &BackupDir,
    key: &RecoveryKey,
    decryptor: &dyn Decryptor,
) -> anyhow::Result<String> {
    let record = generate_key(scheme, sandbox, key)?;
    let mut restored = BTreeMap::new();
    for (party, node) in record.threshold.parties().zip(&record.participants).take(record.threshold.t().into()) {
        let backup = sandbox.read(&share::label(BackupKind::Share, &record, node).file_name(key.id()))?;
        restored.insert(party, check::decrypt_share(&backup, decryptor)?);
    }
    let dealers = restored.keys().map(|party| (*party, *party)).collect();
    let plan = ResharePlan { from: record.clone(), to: record.threshold, dealers };
    let id = session_id(Protocol::Reshare, &record);
    let start = |own_index| {
        let (state_machine, first_messages) =
            Reshare::start(plan.clone(), own_index, restored.get(&own_index), id, &mut rand::rng())?;
        Ok((state_machine.context("a party receives no share in the canary reshare")?, first_messages))
    };
    let shares = run_protocol(record.threshold.parties(), start, |state_machine, from, bytes| {
        state_machine.message(from, bytes)
    })?;
    sign(&record, &shares)?;
    Ok(format!("2 of 3 shares restored and reshared; they sign under {}", hex::encode(&record.public_key)))
}

/// Generates the key and backs it up. Afterwards its shares exist only in the files.
fn generate_key(scheme: Scheme, sandbox: &BackupDir, key: &RecoveryKey) -> anyhow::Result<KeyRecord> {
    let threshold = Threshold::new(2, 3)?;
    let mut record = KeyRecord {
        cluster: NAME.parse()?,
        name: NAME.parse()?,
        tenant: NAME.parse()?,
        request_id: RequestId(rand::random()),
        scheme,
        purpose: Purpose::Message,
        threshold,
        epoch: Epoch(1),
        participants: threshold.parties().map(|p| NodeName::parse(&format!("{NAME}-{p}"))).collect::<Result<_, _>>()?,
        public_key: Vec::new(),
        public_shares: Vec::new(),
        imported: false,
        chain_code: Digest([0; 32]),
        transcript: Digest([0; 32]),
    };
    let id = session_id(Protocol::Keygen, &record);
    let start = |own_index| Ok(Keygen::start(scheme, threshold, own_index, id, &mut rand::rng())?);
    let outputs = run_protocol(threshold.parties(), start, |state_machine, from, bytes| {
        state_machine.message(from, bytes, &mut rand::rng())
    })?;
    for (party, KeygenOutput { share, public_key, public_shares, chain_code, transcript }) in outputs {
        record = KeyRecord { public_key, public_shares, chain_code, transcript, ..record };
        let draft = share::draft(&record, record.node(party).context("a party has no name")?, share.bare().scalar());
        sandbox.write(&Backup::seal(draft, key, now(), &mut rand::rng())?)?;
    }
    Ok(record)
}

/// Signs with the last two parties, and verifies under the key that was originally generated.
fn sign(record: &KeyRecord, shares: &BTreeMap<PartyIndex, KeygenOutput>) -> anyhow::Result<()> {
    let signers = SignerSet::new(record.threshold, &record.threshold.parties().skip(1).collect::<Vec<_>>())?;
    let share = |own_index| shares.get(&own_index).map(|output| &output.share).context("a party has no share");
    let id = session_id(Protocol::Sign, record);
    let mut handshakes = handshakes(record, &signers)?;
    let start = |own_index| {
        let (state_machine, first_messages) =
            BatchOffline::start(share(own_index)?, &signers, id, 1, handshakes.remove(&own_index), &mut rand::rng())?;
        Ok(((state_machine, share(own_index)?), first_messages))
    };
    let presignatures = run_protocol(signers.iter(), start, |(state_machine, share), from, bytes| {
        state_machine.message(share, from, bytes, &mut rand::rng())
    })?;
    let message = rand::random::<[u8; 32]>().to_vec();
    let path = DerivationPath::parse("m/0/1")?;
    let input = SignInput { message, path, merkle_root: None, entropy: Digest(rand::random()) };
    let mut partials = Vec::new();
    for (own_index, presignature) in presignatures {
        let inputs = std::slice::from_ref(&input);
        partials.push((own_index, batch::partials(presignature, share(own_index)?, &record.chain_code, inputs)?));
    }
    let ((_, (mut combiner, _)), (other, (_, partial))) =
        partials.pop().zip(partials.pop()).context("a party produced no partial signature")?;
    let signature = combiner
        .add(other, &partial)?
        .and_then(|mut signatures| signatures.pop())
        .context("combining the partial signatures produced no signature")?;
    let child = tally_mpc::derive(record.scheme, &record.public_key, &record.chain_code, &input.path)?;
    ensure!(
        tally_mpc::verify(record.scheme, &child.public_key, &input.message, &signature),
        "the signature fails verification"
    );
    Ok(())
}

/// Each signer's handshake, after the exchange of offers. Only ECDSA has handshakes.
fn handshakes(record: &KeyRecord, signers: &SignerSet) -> anyhow::Result<BTreeMap<PartyIndex, Handshake>> {
    let mut handshakes = BTreeMap::new();
    for me in signers.iter().filter(|_| record.scheme == Scheme::EcdsaSecp256k1) {
        let name = record.node(me).context("a party has no name")?;
        let peers = signers.others(me).filter_map(|peer| Some((peer, record.node(peer)?)));
        handshakes.insert(me, Pairings::default().handshake(&record.name, name, peers, now(), &mut rand::rng()));
    }
    for (from, to) in signers.iter().flat_map(|from| signers.others(from).map(move |to| (from, to))) {
        let offer = handshakes.get(&from).map(|handshake| handshake.offer(to)).unwrap_or_default();
        batch::receive_offer(handshakes.get_mut(&to), from, &offer)?;
    }
    Ok(handshakes)
}

/// Runs one protocol among parties in this thread, and returns each party's output.
fn run_protocol<M, O>(
    parties: impl Iterator<Item = PartyIndex>,
    mut start: impl FnMut(PartyIndex) -> anyhow::Result<(M, Vec<Outgoing>)>,
    step: impl Fn(&mut M, PartyIndex, &[u8]) -> Result<Progress<O>, tally_mpc::Fault>,
) -> anyhow::Result<BTreeMap<PartyIndex, O>> {
    let mut state_machines = BTreeMap::new();
    let mut queue = VecDeque::new();
    let mut outputs = BTreeMap::new();
    for party in parties {
        let (state_machine, first_messages) = start(party)?;
        state_machines.insert(party, state_machine);
        queue.extend(first_messages.into_iter().map(|message| (party, message)));
    }
    while let Some((from, Outgoing { to, bytes })) = queue.pop_front() {
        let outgoing = match step(
            state_machines.get_mut(&to).context("a message is addressed to an unknown party")?,
            from,
            &bytes,
        )? {
            Progress::Wait(outgoing) => outgoing,
            Progress::Done(outgoing, output) => {
                outputs.insert(to, output);
                outgoing
            }
        };
        queue.extend(outgoing.into_iter().map(|message| (to, message)));
    }
    Ok(outputs)
}

fn session_id(protocol: Protocol, record: &KeyRecord) -> SessionId {
    let context = SessionContext {
        protocol,
        scheme: record.scheme,
        engine: EcdsaEngine::Native,
        cluster: record.cluster.clone(),
        key: record.name.clone(),
        epoch: record.epoch,
        threshold: record.threshold,
        parties: record.threshold.parties().zip(record.participants.iter().cloned()).collect(),
        tenant: record.tenant.clone(),
        request: record.request_id,
        attempt: Attempt(1),
        digest: record.transcript,
        path: DerivationPath::default(),
        bundle: Digest([0; 32]),
        nonces: record.threshold.parties().map(|party| (party, rand::random())).collect(),
    };
    context.id()
}
