//! Runs node sessions of the native ECDSA engine, mutating the other member's messages in transit. Their hellos and
//! commitments carry offers and openings, which the sessions of other schemes do not have.

use crate::edits::{Edits, no_op_edits};
use crate::fixture::{Fixture, Output, Session, SessionKind, handshakes};
use crate::paired::{FUZZED, HONEST, Link, SIDES, party};
use crate::sessions::{SessionOutput, check_failure};
use crate::target::Verdict;
use prost::Message as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::sync::{Arc, LazyLock};
use tally_domain::{EcdsaEngine, NodeName, Scheme};
use tally_mpc::Presigned;
use tally_signer::presign::{Pool, PoolScope, PresignInputs, PresignSession};
use tally_signer::result::check;
use tally_signer::sign_session::{SignInputs, SignSession};
use tally_sim::world::START_OF_TIME;
use tally_sim::{Genesis, World};

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    Fixture::from_genesis(Genesis::from_world(
        World::new(2, 1, None).with_native_engine(),
        Scheme::EcdsaSecp256k1,
        2,
        7,
    ))
});

/// A session that has started, and its first messages.
type Started = (Session, Vec<Vec<u8>>);

/// The first byte says whether a presigning session (1) comes before the signing session. The rest encodes edits.
///
/// The honest member may blame only the other member, and its peers must accept its result.
pub fn session(bytes: &[u8]) -> Verdict {
    let [selector @ (0 | 1), edits @ ..] = bytes else { return Verdict::from_message("no session") };
    Link::with_pairing(Edits(edits), |link| sign(*selector == 1, link).unwrap_or_else(|failure| failure))
}

fn sign(is_pooled: bool, link: &mut Link<'_>) -> Result<Verdict, Verdict> {
    let mut presigned = if is_pooled { presign(link)?.map(Some) } else { [None, None] };
    let started = SIDES.map(|side| {
        let mut rng = StdRng::seed_from_u64(side as u64);
        let (session, actions) = match presigned[side].take() {
            Some(presigned) => SignSession::start_presigned(inputs(side, link), presigned),
            None => SignSession::start(inputs(side, link), START_OF_TIME, &mut rng),
        };
        (Session::Sign(SessionKind::Sign, Box::new(session), rng), handshakes(actions))
    });
    let Some(SessionOutput::Signed(result)) = run(started, link)? else { return Err(Verdict::from_message("waits")) };
    let verified = check(&result.encode_to_vec(), &FIXTURE.sign_request(), FIXTURE.bundle.roster());
    assert_eq!(verified.as_ref(), Ok(&*result), "peers would reject this node's result");
    Ok(Verdict::Accepted(format!("signed, pooled: {is_pooled}")))
}

/// Makes one presignature for the fuzzed member, which leads, and takes it from both pools.
fn presign(link: &mut Link<'_>) -> Result<[Presigned; 2], Verdict> {
    let pools = SIDES.map(|side| Arc::new(Pool::new(node(side), 1)));
    let engine = EcdsaEngine::Native;
    let record = Arc::new(FIXTURE.record.clone());
    let scope = PoolScope::new(&record, engine, &node(FUZZED), &inputs(HONEST, link).members);
    let started = SIDES.map(|side| {
        let SignInputs { share, pairings, boot, members, signers, leader, .. } = inputs(side, link);
        let refill = pools[side].clone().begin_refill(scope.clone(), record.scheme).unwrap();
        let record = record.clone();
        let inputs = PresignInputs {
            record,
            share,
            engine,
            edition: tally_domain::Edition::Four,
            pairings,
            boot,
            members,
            signers,
            leader,
            count: 1,
            refill,
        };
        let mut rng = StdRng::seed_from_u64(10 + side as u64);
        let (session, actions) = PresignSession::start(inputs, START_OF_TIME, &mut rng);
        (Session::Presign(Box::new(session), rng), handshakes(actions))
    });
    run(started, link)?;
    let taken = pools[FUZZED].take_as_leader(&record, engine, START_OF_TIME, |_| true);
    let both = taken.and_then(|(other, _)| Some([pools[HONEST].take(&scope, other.binding(), START_OF_TIME)?, other]));
    both.ok_or_else(|| Verdict::from_message("no common presignature"))
}

/// Runs both members of a session. Returns the honest member's output, or the verdict on its failure.
fn run([own, other]: [Started; 2], link: &mut Link<'_>) -> Result<Option<SessionOutput>, Verdict> {
    let mut sessions = [own.0, other.0];
    let mut outputs = [None, None];
    let exchanged = link.exchange([own.1, other.1], |side, bytes| {
        let mut out = Output::default();
        sessions[side].message(&FIXTURE, &node(1 - side), bytes, &mut out).map(|done| {
            outputs[side] = outputs[side].take().or(done);
            out.sent
        })
    });
    let [session, _] = sessions;
    let [output, _] = outputs;
    exchanged.map(|()| output).map_err(|error| check_failure(session, &error, &node(FUZZED)))
}

fn node(side: usize) -> NodeName {
    Fixture::node(party(side).get())
}

fn inputs(side: usize, link: &Link<'_>) -> SignInputs {
    SignInputs { pairings: link.pairings[side].clone(), ..FIXTURE.sign_inputs(SessionKind::Sign, &node(side)) }
}

/// Both kinds of run, with no-op edits for the fuzzer to mutate.
pub fn runs() -> Vec<Vec<u8>> {
    [0, 1].map(no_op_edits).into()
}
