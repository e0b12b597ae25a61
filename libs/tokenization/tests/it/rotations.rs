//! Rotations only move forward, can be paused, and resume from the stored cursor.

use crate::helpers::acme;
use proptest::prelude::*;
use tally_domain::UnixMillis;
use tally_domain::token::CardToken;
use tally_domain::token::{CursorWrite, RotationKind, RotationRow, RotationState};
use tally_tokenization::rotation::{PageOutOfOrder, Rotation, Running};

const AT: UnixMillis = UnixMillis(5);

fn row(state: RotationState, after: Option<&str>) -> RotationRow {
    let after = after.map(|text| CardToken::parse(text).unwrap());
    RotationRow {
        kind: RotationKind::DataKey,
        target_version: 2,
        state,
        last_token: after,
        tokens_done: 0,
        shred: false,
        updated_at: UnixMillis(0),
    }
}

fn running(after: Option<&str>) -> Running {
    match Rotation::from_row(acme(), row(RotationState::Running, after)) {
        Rotation::Running(running) => running,
        other => panic!("{other:?}"),
    }
}

fn token(text: &str) -> CardToken {
    CardToken::parse(text).unwrap()
}

#[test]
fn page_advances_the_cursor_and_returns_the_write() {
    let (running, write) = running(None).finish_page(token("b"), 2, AT).unwrap();
    assert_eq!(running.after(), Some(&token("b")));
    let expected =
        CursorWrite::Rotated { domain: acme(), kind: RotationKind::DataKey, last_token: token("b"), tokens: 2, at: AT };
    assert_eq!(write, expected);
    assert_eq!(running.finish_page(token("b"), 1, AT), Err(PageOutOfOrder));
}

#[test]
fn rotation_pauses_resumes_and_finishes() {
    let (paused, write) = running(Some("m")).pause(AT);
    let set = |state| CursorWrite::SetRotation { domain: acme(), kind: RotationKind::DataKey, state, at: AT };
    assert_eq!(write, set(RotationState::Paused));
    let (running, write) = paused.resume(AT);
    assert_eq!((running.after(), write), (Some(&token("m")), set(RotationState::Running)));
    let (finished, write) = running.finish(AT);
    assert_eq!((finished.target_version(), write), (2, set(RotationState::Finished)));
}

#[test]
fn rotation_is_restored_from_its_stored_row() {
    for state in [RotationState::Running, RotationState::Paused, RotationState::Finished] {
        assert_eq!(Rotation::from_row(acme(), row(state, Some("x"))).row(), &row(state, Some("x")));
    }
}

proptest! {
    /// Pages of any size, with stops anywhere: every token is done once.
    #[test]
    fn every_token_is_processed_exactly_once(tokens in prop::collection::btree_set("[a-z]{1,4}", 0..60), sizes in prop::collection::vec(1_usize..9, 60)) {
        let mut stored = row(RotationState::Running, None);
        let mut done = Vec::new();
        for size in sizes {
            let running = match Rotation::from_row(acme(), stored.clone()) {
                Rotation::Running(running) => running,
                _ => break,
            };
            let behind = |text: &&String| running.after().is_none_or(|after| token(text) > *after);
            let page: Vec<_> = tokens.iter().filter(behind).take(size).cloned().collect();
            stored = match page.last() {
                None => Rotation::Finished(running.finish(AT).0).row().clone(),
                Some(last) => {
                    let next = running.finish_page(token(last), u32::try_from(page.len()).unwrap(), AT).unwrap().0;
                    Rotation::Running(next).row().clone()
                }
            };
            done.extend(page);
        }
        prop_assert_eq!(stored.tokens_done, done.len() as u64);
        if stored.state == RotationState::Finished {
            prop_assert!(done.iter().eq(tokens.iter()));
        }
    }
}
