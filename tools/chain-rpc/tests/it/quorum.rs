//! Properties of a quorum, for every setting and every combination of answers of up to five endpoints.

use tally_chain_rpc::{NoAgreement, Quorum};

const NAMES: [&str; 5] = ["0", "1", "2", "3", "4"];

/// Calls `check` with a quorum, its size, and the answers. `None` is silence.
fn for_all(check: impl Fn(Quorum, usize, &[Option<usize>])) {
    for endpoints in 1..=NAMES.len() {
        for setting in (0..=endpoints).map(Some).chain([None]) {
            let Ok(quorum) = Quorum::new(setting, endpoints) else { continue };
            for bits in 0..1_usize << (2 * endpoints) {
                let answers: Vec<_> = (0..endpoints).map(|one| ((bits >> (2 * one)) & 3).checked_sub(1)).collect();
                check(quorum, setting.unwrap_or(endpoints), &answers);
            }
        }
    }
}

#[test]
fn only_a_majority_of_at_least_two_can_be_set() {
    let valid = |endpoints| (0..9).filter(|needed| Quorum::new(Some(*needed), endpoints).is_ok()).collect::<Vec<_>>();
    assert_eq!([1, 2, 3, 4, 5].map(valid), [vec![], vec![2], vec![2, 3], vec![3, 4], vec![3, 4, 5]]);
}

#[test]
fn silence_is_left_out_and_a_contradiction_is_never_outvoted() {
    for_all(|quorum, needed, answers| {
        let given: Vec<_> = answers.iter().flatten().copied().collect();
        let are_alike = given.iter().min() == given.iter().max();
        let answer_of = |name: String| answers[name.parse::<usize>().unwrap()].unwrap();
        match quorum.agree(NAMES.into_iter().zip(answers.iter().map(|answer| answer.ok_or(())))) {
            Ok(value) => assert!(are_alike && given.len() >= needed && value == given[0], "{answers:?}"),
            Err(NoAgreement::Contradiction(one, other)) => assert_ne!(answer_of(one), answer_of(other)),
            Err(NoAgreement::TooFew(reasons)) => {
                assert!(are_alike && given.len() < needed, "{answers:?}");
                assert_eq!(reasons.len(), answers.len() - given.len());
            }
        }
    });
}

#[test]
fn the_reached_block_is_the_highest_that_enough_endpoints_have() {
    for_all(|quorum, needed, heads| {
        let is_reached = |block: &usize| heads.iter().flatten().filter(|head| *head >= block).count() >= needed;
        assert_eq!(quorum.reached(heads.iter().flatten().copied()), (0..3).rfind(is_reached), "{heads:?}");
    });
}
