//! Cheaters in the role of Bob of the OT extension. An error in column i reaches Alice only if bit i of Δ is set, so
//! each error is a guess about Δ. These cheaters guess wrongly.

use super::{Outcome, TWO, among, complete};
use crate::block::{Checksum, Column};
use crate::extension::ExtensionId;
use crate::presign::{AwaitingExtensions, Request};
use crate::tests::rounds::{CHEATER, Round, Signers, VICTIM, party, with_secrets};
use std::ops::Range;
use tally_domain::Digest;

/// The matrix U in a body of round 1. The checksums follow it.
pub const COLUMNS: Range<usize> = 64..64 + 128 * 80;

/// A cheater that rewrites its body of round 1.
pub struct Bob<'a> {
    signers: &'a Signers,
    round: &'a mut Round<AwaitingExtensions>,
    id: ExtensionId,
}

impl<'a> Bob<'a> {
    pub fn new(signers: &'a Signers, round: &'a mut Round<AwaitingExtensions>) -> Self {
        let pairing = with_secrets(signers.pairing(CHEATER, VICTIM), |secrets| secrets.id);
        let id = ExtensionId::new(&round.state(CHEATER).0.session, &pairing, party(CHEATER), party(VICTIM));
        Self { signers, round, id }
    }

    /// Uses x plus `error` in the given columns, and is otherwise honest.
    pub fn use_another_x(&mut self, columns: &[usize], error: Column) {
        columns.iter().for_each(|index| self.add(*index, error));
        let checksum = self.challenge();
        self.respond(&checksum);
    }

    fn add(&mut self, index: usize, error: Column) {
        let column = &mut self.round.body(CHEATER, VICTIM)[COLUMNS][80 * index..];
        column.iter_mut().zip(error.into_iter().flat_map(u128::to_le_bytes)).for_each(|(byte, error)| *byte ^= error);
    }

    fn challenge(&mut self) -> Checksum {
        self.id.challenge(&self.round.body(CHEATER, VICTIM)[COLUMNS]).1
    }

    fn respond(&mut self, checksum: &Checksum) {
        let x = self.round.state(CHEATER).0.peers[&party(VICTIM)].ots.x;
        let seeds = with_secrets(self.signers.pairing(CHEATER, VICTIM), |secrets| secrets.bob.0.clone());
        let t = self.id.expand(seeds.into_iter().map(|[seed, _]| seed)).to_vec();
        let checksums: Vec<u8> = [x].into_iter().chain(t).flat_map(|v| checksum.of(&v).to_le_bytes()).collect();
        self.round.forge(COLUMNS.end, &checksums);
    }
}

fn as_bob(cheat: impl FnOnce(&mut Bob<'_>)) -> Outcome {
    among(TWO, |signers| {
        let mut round = signers.start(Request::Later);
        cheat(&mut Bob::new(signers, &mut round));
        complete(round)
    })
}

pub fn first_column_with_another_x() -> Outcome {
    as_bob(|bob| bob.use_another_x(&[0], [0, 0, 0, 1 << 127, 0]))
}

pub fn last_column_with_another_mask() -> Outcome {
    as_bob(|bob| bob.use_another_x(&[127], [0, 0, 0, 0, 1]))
}

/// This would pass if the equations of the columns were added up to one.
pub fn two_columns_whose_errors_cancel() -> Outcome {
    as_bob(|bob| bob.use_another_x(&[0, 127], [1, 0, 0, 0, 0]))
}

/// Adds an error whose checksum is zero. This would pass if the factors ω did not depend on U.
pub fn column_changed_after_the_challenge() -> Outcome {
    as_bob(|bob| {
        let checksum = bob.challenge();
        let error = [1, 0, 0, 0, checksum.of(&[1, 0, 0, 0, 0])];
        assert_eq!(checksum.of(&error), 0);
        bob.add(127, error);
    })
}

/// This would pass if the factors ω depended on U alone.
pub fn challenge_of_another_extension() -> Outcome {
    as_bob(|bob| {
        let (_, checksum) = ExtensionId(Digest([0; 32])).challenge(&bob.round.body(CHEATER, VICTIM)[COLUMNS]);
        bob.respond(&checksum);
    })
}

pub fn false_checksum_of_x() -> Outcome {
    as_bob(|bob| bob.round.body(CHEATER, VICTIM)[COLUMNS.end] ^= 1)
}
