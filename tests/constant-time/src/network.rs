//! Runs a protocol among parties in one thread, and decides which bytes of a message its receiver may treat as public.

use crate::memcheck::{SecretTape, is_secret, mark_public};
use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, VecDeque};
use tally_domain::key::KeyRecord;
use tally_domain::{Attempt, DerivationPath, Digest, EcdsaEngine, PartyIndex};
use tally_mpc::{Fault, Outgoing, Progress, Protocol, SessionContext, SessionId};

/// Runs one protocol, and returns each party's output. `secret_tail` gives the number of bytes at the end of a message
/// that stay secret at its receiver. The rest becomes public, because an attacker may be its sender.
pub fn run<M, O>(
    parties: impl Iterator<Item = PartyIndex>,
    tape: &mut SecretTape,
    secret_tail: impl Fn(&[u8]) -> usize,
    mut start: impl FnMut(PartyIndex, &mut SecretTape) -> anyhow::Result<(M, Vec<Outgoing>)>,
    step: impl Fn(&mut M, PartyIndex, &[u8], &mut SecretTape) -> Result<Progress<O>, Fault>,
) -> anyhow::Result<BTreeMap<PartyIndex, O>> {
    let mut machines = BTreeMap::new();
    let mut queue = VecDeque::new();
    let mut outputs = BTreeMap::new();
    for party in parties {
        let (machine, messages) = start(party, tape)?;
        machines.insert(party, machine);
        queue.extend(messages.into_iter().map(|message| (party, message)));
    }
    while let Some((from, Outgoing { to, mut bytes })) = queue.pop_front() {
        let public_length = bytes.len() - secret_tail(&bytes);
        let (public, secret) = bytes.split_at_mut(public_length);
        mark_public(public);
        ensure!(is_secret(secret), "the secret part of a message has lost its mark");
        let messages = match step(machines.get_mut(&to).context("unknown receiver")?, from, &bytes, tape)? {
            Progress::Wait(messages) => messages,
            Progress::Done(messages, output) => {
                outputs.insert(to, output);
                messages
            }
        };
        queue.extend(messages.into_iter().map(|message| (to, message)));
    }
    ensure!(outputs.len() == machines.len(), "a party has not finished");
    Ok(outputs)
}

/// Returns a value that a node publishes.
pub fn published<T: AsMut<[u8]>>(mut bytes: T) -> T {
    mark_public(bytes.as_mut());
    bytes
}

/// The ID of a session with the native ECDSA engine. `number` distinguishes the sessions of one protocol.
pub fn session(protocol: Protocol, record: &KeyRecord, number: u8) -> SessionId {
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
        digest: Digest([number; 32]),
        path: DerivationPath::default(),
        bundle: Digest([0; 32]),
        nonces: BTreeMap::new(),
    };
    context.id().under(tally_domain::Edition::Four)
}
