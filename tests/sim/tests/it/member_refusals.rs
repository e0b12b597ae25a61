//! Messages that a member must refuse, and that the simulator's malicious nodes do not send. These tests therefore call
//! the member directly, through a host of their own.

use crate::limits::LIMIT;
use crate::{THREE_OF_FIVE, TWO_OF_THREE, request};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng as _};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tally_audit::event::IntentSender;
use tally_domain::approval::Verdict::Approve;
use tally_domain::boot::SignedMessage;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::reservation::BucketLedger;
use tally_domain::*;
use tally_mpc::{KeyShare, Pairings};
use tally_policy::Bundle;
use tally_ports::store::{AttemptRow, BanRow, Write, WriteBatch};
use tally_signer::admit::{self, Permit, SignRequest, VerifiedIntent};
use tally_signer::boot::{BootIdentity, UncertifiedBootKey};
use tally_signer::direct::Offer;
use tally_signer::freeze::Freezes;
use tally_signer::host::{Host, KeyWithState, SessionKey};
use tally_signer::member::{self, JoinedSession, Proposal, ProposalResponse, ProposedPresignature};
use tally_signer::presign::Pool;
use tally_signer::reservations::FreeBudget;
use tally_signer::reservations::buckets::LimitBuckets;
use tally_signer::reservations::holds::Holds;
use tally_signer::session::{Action, Failure, Members, SessionError};
use tally_signer::sign_session::{Event, SignSession};
use tally_sim::world::{START_OF_TIME, identity};
use tally_sim::{Cluster, Faults, Genesis, World};

/// The first bytes of an `IssuedAt` message: the version of the session messages, and this message's tag.
const ISSUED_AT: [u8; 2] = [1, 10];

#[test]
fn member_refuses_a_direct_offer_for_a_request_with_approvals_or_three_signers() {
    let genesis = &*TWO_OF_THREE;
    let envelope = genesis.world.message_request_needing_approval(1, "note");
    let approve = |name| genesis.world.sign_verdict(&genesis.created.record, &envelope, (name, Approve), name);
    let approved = verify(genesis, envelope.clone()).with_approvals(vec![approve("alice"), approve("bob")]);
    let of_three_signers = verify(&THREE_OF_FIVE, request(&THREE_OF_FIVE, 1));

    let expected = Refusal::new(Reason::ProtocolViolation)
        .with("detail", "this request needs a signing session and cannot be signed in one call");
    assert_eq!(refusal_of_direct_offer(genesis, &approved), Some(expected.clone()));
    assert_eq!(refusal_of_direct_offer(&THREE_OF_FIVE, &of_three_signers), Some(expected));
}

#[test]
fn member_refuses_an_issue_time_from_a_signer_that_is_not_the_leader() {
    let world = World::new(3, 0, Some(LIMIT)).with_newest_edition();
    let genesis = Genesis::from_world(world, Scheme::Ed25519, 3, 7);
    let [leader, other_member, _] = genesis.world.names.as_slice() else { panic!("three nodes") };

    run_until_the_votes(&genesis, leader).expect("the members accept the leader's issue time");

    let error = run_until_the_votes(&genesis, other_member).unwrap_err();
    let SessionError::Violation { from, what, .. } = error else { panic!("{error:?}") };
    assert_eq!(from, *other_member);
    assert_eq!(what, "only the leader issues limit reservations");
}

/// The first node offers to sign directly, with a presignature that the member has. The offer contains no vote, because
/// the member must refuse before it reads one.
fn refusal_of_direct_offer(genesis: &Genesis, verified: &VerifiedIntent) -> Option<Refusal> {
    let leader = &genesis.world.names[0];
    let record = &genesis.created.record;
    let mut cluster = Cluster::new(genesis, 1, Faults::NONE);
    cluster.presign();
    let engine = genesis.world.bundle.ecdsa_engine();
    let (presigned, peers) = cluster.pool_of(leader).take_as_leader(record, engine, cluster.now(), |_| true).unwrap();

    let offer = Offer { vote: SignedMessage::default(), opening: presigned.opening(), nonce_opening: Vec::new() };
    let pooled = ProposedPresignature { presignature: presigned.binding(), direct_signing_offer: Some(offer) };
    let signers = [leader].into_iter().chain(&peers);
    let proposal = Proposal { pooled_presignature: Some(pooled), ..proposal(record, signers) };

    let member = Member { pool: cluster.pool_of(&peers[0]), now: cluster.now(), ..Member::new(genesis, &peers[0]) };
    member.join(leader, verified, &proposal).err()
}

/// Runs a session of all nodes under the limit, which the first node leads. The last node receives the leader's issue
/// time as a message from `issuer`. No write is confirmed, so the session stops before the votes are sent.
fn run_until_the_votes(genesis: &Genesis, issuer: &NodeName) -> Result<(), SessionError> {
    let names = &genesis.world.names;
    let record = &genesis.created.record;
    let verified = verify(genesis, request(genesis, 1));
    let sign_request = admit::decode_sign_request(verified.clone(), Some((record, KeyState::Active))).unwrap();
    let charge = genesis.world.charges(&sign_request).unwrap().remove(0);
    let bucket = BucketReservation::new(&charge, vec![Interval::new(0, charge.amount).unwrap()]).unwrap();
    let reservations = Reservations::new(START_OF_TIME, vec![bucket]).unwrap().to_bytes();
    let proposal = Proposal { reservations, ..proposal(record, names) };

    let mut rng = StdRng::seed_from_u64(1);
    let mut sessions = BTreeMap::new();
    let mut pending = VecDeque::new();
    for name in names {
        let response = Member::new(genesis, name).join(&names[0], &verified, &proposal).unwrap();
        let ProposalResponse::Joined(joined) = response else { panic!("{name} does not join") };
        let (session, actions) = SignSession::start(joined.inputs, START_OF_TIME, &mut rng);
        sessions.insert(name.clone(), session);
        pending.extend(actions.into_iter().map(|action| (name.clone(), action)));
    }

    while let Some((sender, action)) = pending.pop_front() {
        let Action::Send { to, bytes } = action else { continue };
        let from = if bytes.starts_with(&ISSUED_AT) && names.last() == Some(&to) { issuer } else { &sender };
        let session = sessions.get_mut(&to).unwrap();
        let actions = session.handle(Event::Message { from, bytes: &bytes }, START_OF_TIME, &mut rng)?;
        pending.extend(actions.into_iter().map(|action| (to.clone(), action)));
    }
    Ok(())
}

fn verify(genesis: &Genesis, envelope: dsse::Envelope) -> VerifiedIntent {
    admit::verify_intent(&genesis.world.bundle, envelope).unwrap()
}

/// Proposes a first attempt, without reservations or a presignature.
fn proposal<'a>(record: &KeyRecord, signers: impl IntoIterator<Item = &'a NodeName>) -> Proposal {
    let parties: Vec<_> = signers.into_iter().map(|name| record.party(name).unwrap()).collect();
    Proposal {
        session: SessionKey::default(),
        attempt: Attempt(1),
        signers: SignerSet::new(record.threshold, &parties).unwrap().to_bytes(),
        reservations: Vec::new(),
        abandonments: Vec::new(),
        pooled_presignature: None,
    }
}

/// A node that has its share and no history. It accepts every write and stores nothing.
struct Member<'a> {
    genesis: &'a Genesis,
    boot: Arc<BootIdentity>,
    pool: Arc<Pool>,
    now: UnixMillis,
}

impl<'a> Member<'a> {
    fn new(genesis: &'a Genesis, name: &NodeName) -> Self {
        let cluster = genesis.created.record.cluster.clone();
        let boot_key = UncertifiedBootKey::new(cluster, name.clone(), Incarnation(9), &[9; 32]);
        let signature = identity(name).sign(&boot_key.to_sign());
        let boot = boot_key.certify(identity(name).verifying_key().to_string(), signature);
        Self { genesis, boot: Arc::new(boot), pool: Arc::new(Pool::new(name.clone(), 0)), now: START_OF_TIME }
    }

    fn join(
        &self,
        leader: &NodeName,
        verified: &VerifiedIntent,
        proposal: &Proposal,
    ) -> Result<ProposalResponse<JoinedSession<Self>>, Refusal> {
        let joining = std::pin::pin!(member::join(self, leader.clone(), verified, proposal));
        let Poll::Ready(response) = joining.poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("nothing blocks")
        };
        response
    }
}

impl Host for Member<'_> {
    type Guard = ();
    type Inbox = ();

    fn boot(&self) -> &Arc<BootIdentity> {
        &self.boot
    }
    fn now(&self) -> UnixMillis {
        self.now
    }
    fn rng(&self) -> impl Rng {
        StdRng::seed_from_u64(1)
    }
    fn check_deadline(&self) -> Result<(), Refusal> {
        Ok(())
    }
    fn bundle(&self) -> Arc<Bundle> {
        self.genesis.world.bundle.clone()
    }
    fn freezes(&self) -> Arc<Freezes> {
        Arc::default()
    }
    fn key(&self, _: &KeyName) -> Option<KeyWithState> {
        Some((Arc::new(self.genesis.created.record.clone()), KeyState::Active))
    }
    async fn share(&self, _: &KeyRecord) -> Result<Arc<KeyShare>, Refusal> {
        let (_, key) = self.genesis.journals[self.name()].keys().next().unwrap();
        Ok(Arc::new(KeyShare::from_bytes(&SecretBytes::new(key.share.clone())).unwrap()))
    }
    fn pool(&self) -> Arc<Pool> {
        self.pool.clone()
    }
    fn pairings(&self) -> Arc<Pairings> {
        Arc::default()
    }
    async fn compute<T>(&self, work: impl FnOnce() -> T) -> Result<T, Refusal> {
        Ok(work())
    }
    fn note_failure(&self, _: &Failure) {}
    fn retry_ban_write(&self, _: BanRow) {}
    fn is_banned(&self, _: &KeyName, _: &NodeName) -> bool {
        false
    }
    fn is_fenced(&self, _: &NodeName) -> bool {
        false
    }
    fn charges(&self, _: &Bundle, sign_request: &SignRequest) -> Result<Vec<Charge>, Refusal> {
        self.genesis.world.charges(sign_request)
    }
    fn buckets(&self) -> &impl LimitBuckets {
        self
    }
    fn holds(&self) -> Arc<Holds> {
        Arc::default()
    }
    fn try_lock(&self, _: &Intent) -> Option<()> {
        Some(())
    }
    fn open_inbox(&self, _: SessionKey, _: &Members) -> Result<(), Refusal> {
        Ok(())
    }
    fn check_not_blocked(&self, _: &KeyRecord, _: &NodeName) -> Result<(), Refusal> {
        Ok(())
    }
    fn mark_check_pending(&self, _: &mut (), _: &KeyRecord, _: &[NodeName]) -> Result<Digest, Refusal> {
        Ok(Digest([0; 32]))
    }
    fn stored_result(&self, _: &VerifiedIntent) -> Result<Option<Vec<u8>>, Refusal> {
        Ok(None)
    }
    fn attempts(&self, _: &Intent) -> Result<Vec<AttemptRow>, Refusal> {
        Ok(Vec::new())
    }
    fn inherited_request(&self, _: &Intent) -> Result<Option<InheritedRequest>, Refusal> {
        Ok(None)
    }
    fn check_not_cancelled(&self, _: &Intent) -> Result<(), Refusal> {
        Ok(())
    }
    fn restored_at(&self) -> Option<UnixMillis> {
        None
    }
    async fn commit(&self, _: WriteBatch) -> Result<(), Refusal> {
        Ok(())
    }
    fn permit_batch(&self, _: &Permit, _: &IntentSender, writes: Vec<Write>) -> WriteBatch {
        WriteBatch { writes, log_entries: Vec::new() }
    }
    async fn commit_permit(&self, _: &Permit, _: &IntentSender, _: WriteBatch) -> Result<(), Refusal> {
        Ok(())
    }
    async fn log_refusal(&self, _: &VerifiedIntent, _: &IntentSender, refusal: Refusal) -> Refusal {
        refusal
    }
    async fn store_approvals(&self, _: &Permit) -> Result<(), Refusal> {
        Ok(())
    }
}

impl LimitBuckets for Member<'_> {
    fn with_ledger<T>(&self, _: BucketId, read: impl FnOnce(&BucketLedger) -> T) -> Result<T, Refusal> {
        Ok(read(&BucketLedger::default()))
    }

    fn with_budget<T>(
        &self,
        _: &Charge,
        _: UnixMillis,
        _: impl FnOnce(&BucketLedger, &mut FreeBudget) -> T,
    ) -> Result<T, Refusal> {
        panic!("only a leader searches for budget")
    }
}
