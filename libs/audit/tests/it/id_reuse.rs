//! Request IDs that are used again after their tombstones may have expired.

use crate::home_limits::{reservations, task};
use crate::support::approvals::{DAY, StubRules};
use crate::support::keks::*;
use crate::support::resumed::verify_partial;
use crate::support::world::*;
use tally_audit::event::{Event, EventBody};
use tally_audit_verify::verify::{BundleRules, KekProblem, Problem, TrustedInputs};
use tally_domain::*;

/// Entries of the first node, and the day on which it logs them.
type Day = (u64, Vec<EventBody>);

fn on(day: u64, intent: Intent) -> Intent {
    Intent { not_before: UnixMillis(day * DAY), expires_at: UnixMillis(day * DAY + 60_000), ..intent }
}

fn wrap_on(w: &World, day: u64) -> Intent {
    on(day, w.wrap_intent(1, generate_data_key()))
}

fn wrap(w: &World, intent: &Intent) -> Vec<EventBody> {
    vec![w.received(intent), w.permitted(intent), wrapped(intent, 1, None)]
}

/// A call under a limit, up to its quorum certificate.
fn certified(w: &World, intent: &Intent) -> Vec<EventBody> {
    let body = task(intent, intent.digest()).body(Attempt(1), reservations((intent.not_before.0 / DAY).into()));
    let certificate = w.certificate(&body, &[0, 1, 2]);
    let vote = w.vote(0, &body);
    vec![w.received(intent), w.permitted(intent), EventBody::Voted { vote }, EventBody::Certified { certificate }]
}

fn problems(w: &World, edition: Edition, days: Vec<Day>) -> Vec<Problem> {
    let start = [vec![w.boot(0), w.key_active(HOT)], w.kek_creation(0)].concat();
    let entries = [(0, start)].into_iter().chain(days).flat_map(|(day, bodies)| {
        let time = UnixMillis(day * DAY + 1_000);
        bodies
            .into_iter()
            .map(move |body| Event { node: node_name(0), incarnation: Incarnation(1), time, body }.to_entry())
    });
    let rules: [&dyn BundleRules; 1] = [&StubRules(edition)];
    let trusted = TrustedInputs::from(&w.roster).with_rules(&rules);
    let findings = verify_partial(trusted, &[w.sign_log(0, entries.collect())]).err().unwrap_or_default();
    findings.into_iter().map(|finding| finding.problem).collect()
}

#[test]
fn a_second_wrap_needs_edition_4_and_two_days_by_the_clocks_of_both_node_and_client() {
    let w = World::new();
    let again = |edition, signed, logged| {
        problems(&w, edition, vec![(0, wrap(&w, &wrap_on(&w, 0))), (logged, wrap(&w, &wrap_on(&w, signed)))])
    };
    assert_eq!(again(Edition::Four, 2, 2), []);
    for (edition, signed, logged) in
        [(Edition::Three, 2, 2), (Edition::Four, 1, 2), (Edition::Four, 2, 1), (Edition::Four, 0, 9)]
    {
        assert_eq!(again(edition, signed, logged), [KekProblem::TwoOutcomes { request: request(1) }.into()]);
    }
}

#[test]
fn a_new_intent_does_not_revive_the_old_one() {
    let w = World::new();
    let [old, new] = [0, 3].map(|day| wrap_on(&w, day));
    let days = vec![(0, wrap(&w, &old)), (3, vec![w.received(&new), w.permitted(&new)]), (6, wrap(&w, &old))];
    let problem = KekProblem::NotPermitted { request: request(1), kek: key_name(VAULT) };
    assert_eq!(problems(&w, Edition::Four, days), [problem.into()]);
}

#[test]
fn a_cancellation_stops_only_the_call_that_it_names() {
    let w = World::new();
    let [old, new] = [0, 9].map(|day| wrap_on(&w, day));
    let cancelled = |intent| vec![w.received(intent), w.cancelled(intent, None)];
    assert_eq!(problems(&w, Edition::Four, vec![(0, cancelled(&old)), (9, certified(&w, &new))]), []);
    let days = vec![(0, wrap(&w, &old)), (9, cancelled(&new)), (9, certified(&w, &new))];
    assert_eq!(problems(&w, Edition::Four, days), [Problem::AfterCancellation { request: request(1) }]);
}

#[test]
fn a_signature_may_take_the_id_of_a_call_under_a_limit() {
    let w = World::new();
    let payment = on(9, w.intent(1, HOT));
    for own_part in [w.request_at(0, &payment, &[0, 1]), Vec::new()] {
        let days = vec![(0, certified(&w, &wrap_on(&w, 0))), (9, own_part), (9, vec![w.completed(&payment)])];
        assert_eq!(problems(&w, Edition::Four, days), []);
    }
}

#[test]
fn the_permit_of_a_wrap_does_not_let_a_vote_for_a_signature_expire() {
    let w = World::new();
    let decoy = wrap_on(&w, 0);
    let [mut first, second] = [0, 9].map(|day| certified(&w, &on(day, w.intent(1, HOT))));
    first.retain(|entry| !matches!(entry, EventBody::Decided { .. }));
    let days = vec![(0, vec![w.received(&decoy), w.permitted(&decoy)]), (0, first), (9, second)];
    let found = problems(&w, Edition::Four, days);
    assert!(found.iter().any(|problem| matches!(problem, Problem::TwoDigests { .. })), "{found:?}");
}

#[test]
fn random_uses_of_one_id_pass_exactly_if_each_follows_a_call_that_can_have_expired() {
    let w = World::new();
    let plain = |action| Intent { action, ..w.intent(1, "cards") };
    let exact = |name, category| {
        let content = ExactAction::new(name, category).encode(vec![1]);
        Intent { kind: ExactAction::KIND, content, ..plain(category) }
    };
    let expiring = [wrap_on(&w, 0), plain(Action::Reveal), plain(Action::Tokenize), plain(Action::Unwrap)];
    let lasting = [
        plain(Action::Sign),
        exact("forward", Action::Reveal),
        exact("export", Action::Reveal),
        exact("update_card", Action::Tokenize),
    ];
    let mut outcomes = [0; 2];
    for seed in 0..40 {
        let mut days = Vec::new();
        let mut day = 0;
        let mut free_from = 0;
        let mut is_allowed = true;
        for dice in Digest::of(&[seed]).0.chunks(3).take(3) {
            day += 1 + u64::from(dice[0] % 4);
            is_allowed &= day >= free_from;
            let expires = dice[1] % 3 > 0;
            free_from = if expires { day + 2 } else { u64::MAX };
            let kinds = if expires { &expiring } else { &lasting };
            days.push((day, certified(&w, &on(day, kinds[usize::from(dice[2] % 4)].clone()))));
        }
        let found = problems(&w, Edition::Four, days);
        assert_eq!(found.is_empty(), is_allowed, "seed {seed}: {found:?}");
        outcomes[usize::from(is_allowed)] += 1;
    }
    assert!(outcomes.iter().all(|count| *count >= 5), "{outcomes:?}");
}
