//! Pairings, presignatures, openings and partial signatures.

use crate::keys::Key;
use crate::memcheck::{SecretTape, is_secret};
use crate::network::{published, run, session};
use anyhow::{Context as _, ensure};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::collections::BTreeMap;
use tally_domain::key::KeyRecord;
use tally_domain::{DerivationPath, Digest, PartyIndex, Scheme, SignerSet, UnixMillis};
use tally_mpc::{BatchOffline, Handshake, Pairings, Presignatures, Presigned, Protocol, Seed, SignInput, batch};

/// The signatures per key, each with another child key. Taproot negates shares and nonces depending on the parities of
/// public points, and several signatures are needed to take each of those paths.
const SIGNATURES: u8 = 8;

/// The first byte of a pairing's setup.
const SETUP: u8 = 0xff;

/// The length of the secret that ends a setup, from which both nodes derive their shares of zero.
const ZERO_SECRET_BYTES: usize = 32;

type ByParty<T> = BTreeMap<PartyIndex, T>;

/// Signs with two parties, alternately with a presignature for a fixed request and with one for a pool.
pub fn sign(key: &Key, tape: &mut SecretTape) -> anyhow::Result<()> {
    let record = &key.record;
    let signers = SignerSet::new(record.threshold, &Vec::from_iter(record.threshold.parties().skip(1)))?;
    let pairings = signers.iter().map(|party| (party, Pairings::default())).collect();
    for (number, protocol) in (0..SIGNATURES).zip([Protocol::Sign, Protocol::Presign].into_iter().cycle()) {
        let id = session(protocol, record, number);
        let mut handshakes = handshakes(record, &signers, &pairings)?;
        let secret_tail = |message: &[u8]| if message.first() == Some(&SETUP) { ZERO_SECRET_BYTES } else { 0 };
        let start = |me, tape: &mut SecretTape| {
            let share = key.share(me)?;
            let (machine, messages) = BatchOffline::start(share, &signers, id, 1, handshakes.remove(&me), tape)?;
            Ok(((machine, share), messages))
        };
        let mut presignatures =
            run(signers.iter(), tape, secret_tail, start, |(machine, share), from, bytes, tape| {
                machine.message(share, from, bytes, tape)
            })?;
        if protocol == Protocol::Presign {
            presignatures = pool_and_open(record.scheme, presignatures, tape)?;
        }
        let path = if number == 0 { DerivationPath::default() } else { DerivationPath::parse(&format!("m/{number}"))? };
        let inputs = [SignInput { message: vec![number; 32], path, merkle_root: None, entropy: Digest([number; 32]) }];
        let mut partials = BTreeMap::new();
        for (me, presignature) in presignatures {
            let (_, partial) = batch::partials(presignature, key.share(me)?, &record.chain_code, &inputs)?;
            ensure!(partial.last_chunk::<32>().is_some_and(|scalar| is_secret(scalar)), "a partial has lost its mark");
            partials.insert(me, published(partial));
        }
        // Combining verifies the signature.
        batch::combine(&partials, record, &signers, &inputs)?;
    }
    Ok(())
}

/// Each signer's handshake, after the exchange of offers. Only ECDSA has handshakes.
fn handshakes(
    record: &KeyRecord,
    signers: &SignerSet,
    pairings: &ByParty<Pairings>,
) -> anyhow::Result<ByParty<Handshake>> {
    // A handshake draws only the nonces of its offers, which are public.
    let public_tape = &mut StdRng::seed_from_u64(2);
    let mut handshakes = BTreeMap::new();
    for (me, pairings) in pairings.iter().filter(|_| record.scheme == Scheme::EcdsaSecp256k1) {
        let name = record.node(*me).context("a party has no name")?;
        let peers = signers.others(*me).filter_map(|peer| Some((peer, record.node(peer)?)));
        handshakes.insert(*me, pairings.handshake(&record.name, name, peers, UnixMillis(0), public_tape));
    }
    for (from, to) in signers.iter().flat_map(|from| signers.others(from).map(move |to| (from, to))) {
        let offer = handshakes.get(&from).map(|handshake| handshake.offer(to)).unwrap_or_default();
        batch::receive_offer(handshakes.get_mut(&to), from, &offer)?;
    }
    Ok(handshakes)
}

/// Commits to seeds, as for a pool, and opens the presignature. The seeds stay secret, because only signers may know
/// the nonce shift.
fn pool_and_open(
    scheme: Scheme,
    presignatures: ByParty<Presignatures>,
    tape: &mut SecretTape,
) -> anyhow::Result<ByParty<Presignatures>> {
    let seeds = Vec::from_iter(presignatures.keys().map(|party| (*party, Seed::random(tape))));
    let commit = |(party, seed): &(PartyIndex, Seed)| (*party, vec![Digest(published(seed.commitment(*party).0))]);
    let commitments = seeds.iter().map(commit).collect();
    let mut pooled = BTreeMap::new();
    for ((party, seed), presignature) in seeds.into_iter().zip(presignatures.into_values()) {
        let presigned = Presigned::from_batch(presignature, scheme, vec![seed], &commitments)?.pop();
        pooled.insert(party, presigned.context("a batch is empty")?);
    }
    let seeds = pooled.iter().map(|(party, presigned)| (*party, presigned.opening())).collect();
    let openings_for = |to: &PartyIndex| -> ByParty<Vec<u8>> {
        pooled.iter().map(|(from, presigned)| (*from, published(presigned.nonce_opening(*to)))).collect()
    };
    let openings = Vec::from_iter(pooled.keys().map(openings_for));
    pooled.into_iter().zip(openings).map(|((me, own), openings)| Ok((me, own.open(&seeds, &openings)?))).collect()
}
