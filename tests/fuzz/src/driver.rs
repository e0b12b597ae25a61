//! Runs a fuzz target: first on its examples, then on seeded mutations of them.

use crate::corpus;
use crate::mutator::Mutator;
use crate::target::{Target, Verdict};
use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// The maximum size of the mutation pool. Once it is full, new inputs replace old ones.
const POOL_MAX: usize = 2_000;

/// The maximum length of an input in the pool, unless an example is longer. Mutations tend to lengthen inputs, and long
/// inputs are slow.
const POOL_INPUT_MAX_BYTES: usize = 8 * 1024;

/// The maximum number of attempts to shrink a failing input.
const SHRINK_ATTEMPTS: usize = 2_000;

/// When to stop.
#[derive(Debug, Clone, Copy)]
pub enum Budget {
    /// After this many cases.
    Cases(u64),
    /// After this much time.
    Time(Duration),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunStats {
    /// The number of inputs tried.
    pub cases: u64,
    /// The number of inputs accepted.
    pub accepted: u64,
    /// The number of distinct verdicts.
    pub verdicts: usize,
}

/// An input that violates a property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub input: Vec<u8>,
    /// The case number within the seed's run. `None` for an unmodified example.
    pub case: Option<u64>,
}

/// Runs a target. The same seed produces the same inputs.
///
/// # Errors
/// The first [`Failure`]. Its panic message has already been printed.
pub fn run_target(target: &Target, seed: u64, budget: Budget) -> Result<RunStats, Failure> {
    let (mut pool, builtin_count) = corpus::examples(target);
    let mut verdicts: HashSet<Verdict> = HashSet::new();
    let mut stats = RunStats { cases: 0, accepted: 0, verdicts: 0 };
    for (i, example) in pool.iter().enumerate() {
        let verdict = verdict(target, example).ok_or_else(|| Failure { input: example.clone(), case: None })?;
        // An example that is no longer accepted would not exercise the checks on accepted input.
        assert!(i >= builtin_count || verdict.is_accepted(), "{}: example {i} is not read: {verdict:?}", target.name);
        verdicts.insert(verdict);
    }
    assert!(!pool.is_empty(), "{} has no examples", target.name);
    let input_max = pool.iter().map(Vec::len).max().unwrap_or_default().max(POOL_INPUT_MAX_BYTES);
    let began = Instant::now();
    let has_budget = |case| match budget {
        Budget::Cases(cases) => case < cases,
        Budget::Time(time) => began.elapsed() < time,
    };
    while has_budget(stats.cases) {
        let case = stats.cases;
        let mut mutator = Mutator(seed.wrapping_add(case.wrapping_mul(0x2545_f491_4f6c_dd1d)));
        let mut input = pool[mutator.below(pool.len())].clone();
        let other = mutator.below(pool.len());
        mutator.mutate(&mut input, &pool[other], target.dictionary);
        let Some(verdict) = verdict(target, &input) else { return Err(Failure { input, case: Some(case) }) };
        stats.cases += 1;
        stats.accepted += u64::from(verdict.is_accepted());
        if verdicts.insert(verdict) && input.len() <= input_max {
            let full = pool.len() >= POOL_MAX;
            if full {
                let at = mutator.below(pool.len());
                pool[at] = input;
            } else {
                pool.push(input);
            }
        }
    }
    stats.verdicts = verdicts.len();
    Ok(stats)
}

fn verdict(target: &Target, input: &[u8]) -> Option<Verdict> {
    catch_unwind(AssertUnwindSafe(|| (target.run)(input))).ok()
}

/// Shrinking tries every slice length up to this one, because a length prefix and its data must be removed together.
const FINE_SHRINK_BYTES: usize = 16;

/// Shrinks a failing input to the smallest one found that still fails. Panic messages are suppressed.
pub fn shrink(target: &Target, failing: &[u8]) -> Vec<u8> {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let mut best = failing.to_vec();
    let mut tries = 0;
    let mut chunk = best.len() / 2;
    while chunk > 0 && tries < SHRINK_ATTEMPTS {
        let mut at = 0;
        while at < best.len() && tries < SHRINK_ATTEMPTS {
            let without = [&best[..at], &best[(at + chunk).min(best.len())..]].concat();
            tries += 1;
            if verdict(target, &without).is_none() {
                best = without;
            } else {
                at += chunk;
            }
        }
        chunk = if chunk > FINE_SHRINK_BYTES { chunk / 2 } else { chunk - 1 };
    }
    std::panic::set_hook(hook);
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A target with a planted bug. It parses length-prefixed items, and panics on a nine-byte item that starts with
    /// zero.
    fn planted() -> Target {
        fn run(bytes: &[u8]) -> Verdict {
            let mut rest = bytes;
            let mut pieces = 0;
            while let Some((length, behind)) = rest.split_first() {
                let Some((piece, behind)) = behind.split_at_checked(usize::from(*length)) else {
                    return Verdict::Refused(format!("cut after {pieces}"));
                };
                assert!(piece.len() != 9 || piece[0] != 0, "planted");
                rest = behind;
                pieces = (pieces + 1).min(9);
            }
            Verdict::Accepted(format!("{pieces} pieces"))
        }
        Target { name: "planted", run, examples: || vec![vec![3, 1, 2, 3, 8, 1, 2, 3, 4, 5, 6, 7, 8]], dictionary: &[] }
    }

    #[test]
    fn failure_is_reproduced_from_its_seed_and_minimised() {
        let target = planted();
        let found = run_target(&target, 7, Budget::Cases(200_000)).unwrap_err();
        assert_eq!(run_target(&target, 7, Budget::Cases(200_000)).unwrap_err(), found);
        let small = shrink(&target, &found.input);
        assert_eq!((small.len(), small[0], small[1]), (10, 9, 0), "{small:?}");
        assert!(verdict(&target, &small).is_none());
    }

    #[test]
    fn inputs_with_a_new_verdict_are_mutated_further() {
        fn run(bytes: &[u8]) -> Verdict {
            let right = bytes.iter().zip(b"PLANTED").take_while(|(a, b)| a == b).count();
            assert!(right < 7, "planted");
            Verdict::Accepted(right.to_string())
        }
        let words = &["P", "L", "A", "N", "T", "E", "D"];
        let target = Target { name: "planted", run, examples: || vec![b"........".to_vec()], dictionary: words };
        let found = run_target(&target, 1, Budget::Cases(500_000)).unwrap_err();
        // No single mutation can produce this whole prefix.
        assert!(found.input.starts_with(b"PLANTED"));
    }
}
