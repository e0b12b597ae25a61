//! The doctor on devices with random sets of habits. `TALLY_HSM_SEED` names the first seed.

use crate::doctor::{Objects, assert_verdicts_hold};
use crate::imitation::{CLOUDHSM, LUNA, LUNA_FOR_EXPORT, ONLY_MODIFIABLE};
use sha2::{Digest as _, Sha256};

/// Each seed takes seconds, mostly for RSA keys.
const SEEDS: u64 = 8;

/// The seeds take the devices in turn, so that each run meets all of them.
const DEVICES: [&str; 4] = ["", CLOUDHSM, LUNA, LUNA_FOR_EXPORT];

/// One line is drawn from each row. Empty lines keep the habits rare that would hide all others.
const CHOICES: [&[&str]; 8] = [
    &["", "", ONLY_MODIFIABLE],
    &["", "", "habit no-plain-keys", "habit no-plain-keys 0x6", "habit no-plain-keys 0x80000001"],
    &["", "", "", "", "habit no-private-wrap", "habit no-wrap", "habit no-extraction"],
    &["", "", "habit no-kw", "habit kw 0x2109"],
    &["", "", "habit no-kwp", "habit kwp 0x210B"],
    &["", "habit odd-clock"],
    &["", "", "habit slow-signatures 2"],
    &["", "", "", "", "", "", "", "", "", "", "", "habit no-session-objects"],
];

#[test]
fn the_doctors_verdicts_are_what_the_adapter_does() {
    let first: u64 = std::env::var("TALLY_HSM_SEED").map_or(0, |seed| seed.parse().unwrap());
    for seed in first..first + SEEDS {
        let dice = Sha256::digest(seed.to_be_bytes()).to_vec();
        let mut lines: Vec<_> =
            CHOICES.iter().zip(&dice).map(|(row, die)| row[usize::from(*die) % row.len()]).collect();
        lines.push(DEVICES[seed as usize % DEVICES.len()]);
        let objects = [Objects::Session, Objects::Token][usize::from(dice[CHOICES.len()] % 2)];

        eprintln!("TALLY_HSM_SEED={seed}: {lines:?}, {objects:?}");
        assert_verdicts_hold(&lines.join("\n"), objects);
    }
}
