//! Generates AES-GCM IVs for HSMs that take the IV from the caller (S-4.3). An IV consists of 64 random bits, drawn
//! from the HSM after the adapter starts, and a 32-bit counter. This follows NIST SP 800-38D, section 8.2.1, with the
//! random bits as the fixed field.
//!
//! INVARIANT: an adapter never issues the same IV twice. No IV begins with 64 zero bits, because those IVs are reserved
//! for key check values (docs/adr/0006).

use crate::fault::Fault;
use parking_lot::Mutex;

/// The recommended IV length for GCM: 96 bits.
pub const IV_BYTES: usize = 12;

const PREFIX_BYTES: usize = 8;

/// Random bytes for one series: a prefix, and a second value that is compared with it to detect a stuck generator.
pub type RandomPrefixes = [[u8; PREFIX_BYTES]; 2];

/// A generator of unique IVs.
#[derive(Default)]
pub struct IvGenerator(Mutex<Series>);

/// The IVs that share one prefix. The initial series is empty.
#[derive(Default)]
struct Series {
    prefix: [u8; PREFIX_BYTES],
    /// The number of IVs left, which also serves as the counter.
    remaining: u64,
}

impl IvGenerator {
    /// Returns the next IV. `fill_random` supplies random bytes if a new series is needed.
    pub fn next(
        &self,
        fill_random: impl Fn(&mut RandomPrefixes) -> Result<(), Fault>,
    ) -> Result<[u8; IV_BYTES], Fault> {
        loop {
            if let Some(iv) = self.0.lock().next() {
                return Ok(iv);
            }
            // Not under the lock: the call may hang, and must not hold up others.
            let mut random = RandomPrefixes::default();
            fill_random(&mut random)?;
            self.0.lock().renew(random)?;
        }
    }
}

impl Series {
    /// The number of IVs in a series: one per counter value.
    const LENGTH: u64 = 1 << 32;

    fn next(&mut self) -> Option<[u8; IV_BYTES]> {
        self.remaining = self.remaining.checked_sub(1)?;
        let counter = u32::try_from(self.remaining).ok()?;
        let mut iv = [0; IV_BYTES];
        iv.iter_mut().zip(self.prefix.into_iter().chain(counter.to_be_bytes())).for_each(|(to, from)| *to = from);
        Some(iv)
    }

    /// Starts a series with a new prefix, unless another thread already has.
    fn renew(&mut self, [one, other]: RandomPrefixes) -> Result<(), Fault> {
        if self.remaining > 0 {
            return Ok(());
        }
        let prefix = if one == [0; PREFIX_BYTES] { other } else { one };
        // This happens by chance once in 2^63 draws, but always if the generator is stuck.
        if one == other || prefix == self.prefix {
            return Err(Fault::bad_result("C_GenerateRandom", "repeated random bytes"));
        }
        self.prefix = prefix;
        self.remaining = Self::LENGTH;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::sync::atomic::{AtomicU64, Ordering};

    const THREADS: u64 = 8;

    /// Some bytes that differ from call to call.
    fn fake_random(calls: &AtomicU64, random: &mut RandomPrefixes) -> Result<(), Fault> {
        let n = calls.fetch_add(1, Ordering::Relaxed) + 1;
        *random = [n.to_be_bytes(), (!n).to_be_bytes()];
        Ok(())
    }

    fn with_remaining(remaining: u64) -> IvGenerator {
        IvGenerator(Mutex::new(Series { prefix: [9; 8], remaining }))
    }

    #[test]
    fn s_4_3_ivs_are_unique_across_threads_and_series() {
        const IVS_PER_THREAD: u64 = 2_000;
        let ivs = with_remaining(THREADS * IVS_PER_THREAD / 2);
        let calls = AtomicU64::new(0);
        let all: Vec<_> = std::thread::scope(|scope| {
            let one =
                || (0..IVS_PER_THREAD).map(|_| ivs.next(|to| fake_random(&calls, to)).unwrap()).collect::<Vec<_>>();
            let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(one)).collect();
            threads.into_iter().flat_map(|t| t.join().unwrap()).collect()
        });
        assert_eq!(all.iter().collect::<HashSet<_>>().len() as u64, THREADS * IVS_PER_THREAD);
        let prefixes: HashSet<_> = all.iter().map(|iv| &iv[..8]).collect();
        assert_eq!(prefixes.len(), 2, "one series was used up, and one begun");
        assert!(
            ivs.0.lock().remaining > Series::LENGTH - THREADS * IVS_PER_THREAD,
            "what is left of a series was thrown away"
        );
    }

    #[test]
    fn s_4_3_iv_series_uses_each_counter_value_once() {
        let ivs = with_remaining(0);
        let first = ivs.next(|to| fake_random(&AtomicU64::new(0), to)).unwrap();
        assert_eq!(first, [0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff]);
        ivs.0.lock().remaining = 1;
        let unused = |_: &mut RandomPrefixes| panic!("the series is not used up");
        assert_eq!(ivs.next(unused).unwrap(), [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0]);
    }

    #[test]
    fn s_4_3_no_iv_begins_with_zeros_and_a_stuck_generator_is_noticed() {
        let iv_from_random = |one: u64, other: u64| {
            with_remaining(0).next(|to| {
                *to = [one.to_be_bytes(), other.to_be_bytes()];
                Ok(())
            })
        };
        assert_eq!(iv_from_random(0, 7).unwrap()[..8], [0, 0, 0, 0, 0, 0, 0, 7]);
        let last = u64::from_be_bytes([9; 8]);
        for (one, other) in [(0, 0), (5, 5), (last, 5), (0, last)] {
            assert!(iv_from_random(one, other).is_err(), "{one} {other}");
        }
    }
}
