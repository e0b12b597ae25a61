//! Checks the HSM's random numbers for gross faults. No test can show that they are good.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use tally_hsm_adapter::internals::Fault;

/// A sample large enough to detect a bit bias of 1%.
const SAMPLE_BYTES: usize = 64 * 1024;

/// The most that Nitrokey's NetHSM returns in one call, according to its module's feature list. A node requests less.
const CALL_MAX_BYTES: usize = 1024;

/// The accepted fraction of one bits: about fifteen standard deviations for an unbiased source.
const ONE_BITS_FRACTION: std::ops::RangeInclusive<f64> = 0.49..=0.51;

pub fn check_randomness(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let draw = || {
        let mut bytes = vec![0; SAMPLE_BYTES];
        let fill = |chunk: &mut [u8]| target.call("C_GenerateRandom", |s| s.generate_random_slice(chunk));
        bytes.chunks_mut(CALL_MAX_BYTES).try_for_each(fill).map(|()| bytes)
    };
    let first = draw()?;
    let second = draw()?;
    let ones: u32 = first.iter().map(|byte| byte.count_ones()).sum();
    let ones_fraction = f64::from(ones) / (SAMPLE_BYTES * 8) as f64;
    Ok(vec![if first == second || !ONE_BITS_FRACTION.contains(&ones_fraction) {
        new_finding(
            Verdict::Wrong,
            format!("the output repeats or is biased ({ones_fraction:.3} of the bits are ones)"),
        )
        .with_advice("do not use this HSM: its keys can be guessed")
    } else {
        new_finding(Verdict::Ok, format!("two samples of {SAMPLE_BYTES} bytes"))
    }])
}
