//! Secrets leave the heap and the stack when the engine is done with them. The test reads the memory of its own
//! process, so it is the only test of this program.

#![cfg(test)]
#![cfg(target_os = "linux")]

use k256::Scalar;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use rand_core::{CryptoRng, TryCryptoRng, TryRng};
use std::convert::Infallible;
use std::fs::File;
use std::hint::black_box;
use std::os::unix::fs::FileExt as _;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, KeyName, NodeName, PartyIndex, Threshold, UnixMillis};
use tally_ecdsa::presign::{self, Presignature, Request, Signer};
use tally_ecdsa::{Opened, Paired, Pairings, Received, Sent, keygen, on_wiped_stack};
use zeroize::Zeroizing;

/// Secret draws end with up to 24 of these bytes, so every copy contains 16 of them at an address that is a multiple
/// of 8, in either byte order. The test itself never holds such a run.
const MARK: u8 = 0xa7;

/// How much of the stack is examined after each step. It is several times what the engine wipes.
const PAINTED_BYTES: usize = 512 * 1024;
const PAINT: u8 = 0x5c;

/// The wipe itself calls `memset`, whose frame lies below the wiped area.
const WIPE_FRAME_BYTES: usize = 128;

/// A generator that marks all draws except those with the given numbers, which the protocol publishes.
struct Marking {
    rng: StdRng,
    draws: usize,
    public_draws: &'static [usize],
}

impl TryRng for Marking {
    type Error = Infallible;
    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        panic!("the engine draws bytes")
    }
    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        panic!("the engine draws bytes")
    }
    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.rng.fill_bytes(bytes);
        if !self.public_draws.contains(&self.draws) {
            bytes.iter_mut().rev().take(24).for_each(|byte| *byte = MARK);
        }
        self.draws += 1;
        Ok(())
    }
}

impl TryCryptoRng for Marking {}

fn marking(seed: usize, public_draws: &'static [usize]) -> Box<dyn CryptoRng> {
    Box::new(Marking { rng: StdRng::seed_from_u64(seed as u64), draws: 0, public_draws })
}

fn read_memory(address: usize, buffer: &mut [u8]) {
    File::open("/proc/self/mem").unwrap().read_exact_at(buffer, address as u64).unwrap();
}

/// Runs a step of the engine, and checks that it has used no stack below the area that it has wiped.
#[track_caller]
fn step<T>(work: impl FnOnce() -> T) -> T {
    #[inline(never)]
    fn paint() -> usize {
        black_box(&[black_box(PAINT); PAINTED_BYTES]).as_ptr().addr()
    }
    let mut stack = Zeroizing::new(vec![0; PAINTED_BYTES]);
    let bottom = paint();
    let result = work();
    read_memory(bottom, &mut stack);
    let deepest = stack.as_chunks().0.iter().position(|chunk| *chunk != [PAINT; 64]).unwrap() * 64;
    // The deepest thing that the step has written must be the long run of zeros that the wipe leaves.
    let is_wiped = stack[deepest..].get(64 + WIPE_FRAME_BYTES..).is_some_and(|rest| rest.starts_with(&[0; 32 * 1024]));
    assert!(is_wiped, "the step has used {} bytes of stack, more than it wipes", PAINTED_BYTES - deepest);
    result
}

/// The lower half of a scalar as it lies in memory, inverted so that the search does not find the test's own copy.
fn inverted(scalar: &Scalar) -> u128 {
    on_wiped_stack(|| !u128::from_be_bytes(*scalar.to_bytes().last_chunk().unwrap()))
}

/// Counts the places in writable memory that hold a marked draw, and then those that hold each `derived` secret.
fn search(derived: &[u128]) -> Vec<usize> {
    let mut counts = vec![0; 1 + derived.len()];
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    // The buffer is on the stack. On the heap, it would overwrite the freed memory that is to be searched.
    on_wiped_stack(|| {
        for line in maps.lines().filter(|line| line.contains(" rw")) {
            let mut range = line.split(['-', ' ']).map(|address| usize::from_str_radix(address, 16).unwrap());
            let start = range.next().unwrap();
            let end = range.next().unwrap();
            for page in (start..end).step_by(4096) {
                let mut buffer = [0; 4096 + 8];
                let buffer = &mut buffer[..(end - page).min(4096 + 8)];
                read_memory(page, buffer);
                if buffer[..4096] == [0; 4096] {
                    continue;
                }
                for window in buffer.windows(16).step_by(8) {
                    counts[0] += usize::from(window.iter().all(|byte| *byte == MARK));
                    let value = !u128::from_le_bytes(window.try_into().unwrap());
                    derived
                        .iter()
                        .zip(&mut counts[1..])
                        .for_each(|(secret, count)| *count += usize::from(value == *secret));
                }
            }
        }
    });
    counts
}

fn party(position: usize) -> PartyIndex {
    PartyIndex::new(position as u8 + 1).unwrap()
}

/// Runs a step at both parties.
fn both<S, T>(states: [S; 2], mut step: impl FnMut(usize, S) -> T) -> [T; 2] {
    let [first, second] = states;
    [step(0, first), step(1, second)]
}

fn split<S>([(first, to_second), (second, to_first)]: [(S, Sent); 2]) -> ([S; 2], [Sent; 2]) {
    ([first, second], [to_second, to_first])
}

fn received(sent: &[Sent; 2], me: usize) -> Received<'_> {
    [(party(1 - me), sent[1 - me][&party(me)].as_slice())].into()
}

fn generate() -> [keygen::NewKey; 2] {
    let threshold = Threshold::new(2, 2).unwrap();
    let start = |me| step(|| keygen::start(Digest([1; 32]), threshold, party(me), &mut *marking(me, &[2, 3])));
    let (states, sent) = split([0, 1].map(start));
    let (states, sent) = split(both(states, |me, state| step(|| state.open(&received(&sent, me)).unwrap())));
    assert_ne!(search(&[]), [0], "the search finds the polynomials");
    both(states, |me, state| step(|| state.finish(&received(&sent, me)).unwrap()))
}

fn pair() -> [Paired; 2] {
    let key = KeyName::parse("key").unwrap();
    let names = ["a", "b"].map(|name| NodeName::parse(name).unwrap());
    let mut handshakes = [0, 1].map(|me| {
        let peers = [(party(1 - me), &names[1 - me])];
        Pairings::default().handshake(&key, &names[me], peers, UnixMillis(0), &mut *marking(me, &[0]))
    });
    let offers = [0, 1].map(|me| handshakes[me].offer(party(1 - me)));
    let setups = [0, 1].map(|me| {
        handshakes[me].receive_offer(party(1 - me), &offers[1 - me]).unwrap();
        step(|| handshakes[me].setups(&mut *marking(2 + me, &[])).unwrap())
    });
    both(handshakes, |me, mut handshake| {
        step(|| handshake.receive_setup(party(1 - me), &setups[1 - me][&party(me)]).unwrap());
        handshake.paired().unwrap()
    })
}

fn presign(keys: &[keygen::NewKey; 2], paired: &[Paired; 2]) -> [Box<Opened>; 2] {
    let (states, sent) = split([0, 1].map(|me| {
        let share = &keys[me].share;
        let public_key = &keys[me].public_key;
        let request = Request::Later;
        let signer =
            Signer { session: Digest([2; 32]), me: party(me), share, public_key, paired: &paired[me], request };
        step(|| presign::start(&signer, &mut *marking(4 + me, &[2])).unwrap())
    }));
    let (states, sent) = split(both(states, |me, state| step(|| state.multiply(&received(&sent, me)).unwrap())));
    let hidden = both(states, |me, state| match step(|| state.finish(&received(&sent, me)).unwrap()) {
        Presignature::Hidden(hidden) => hidden,
        Presignature::Opened(_) => panic!("it was opened early"),
    });
    let openings = [0, 1].map(|me| hidden[me].opening(party(1 - me)));
    both(hidden, |me, hidden| step(|| hidden.open(&[(party(1 - me), &openings[1 - me][..])].into()).unwrap()))
}

#[test]
fn no_secret_stays_in_memory_after_its_owner_is_dropped() {
    let keys = generate();
    assert_eq!(search(&[]), [0], "after key generation");
    drop(pair());
    assert_eq!(search(&[]), [0], "after a pairing");

    let opened = presign(&keys, &pair());
    let bytes = step(|| keys[0].share.to_bytes());
    let share = on_wiped_stack(|| !u128::from_be_bytes(*bytes.expose().last_chunk().unwrap()));
    let [k, phi] = on_wiped_stack(|| {
        let mut rng = marking(4, &[]);
        [0, 1].map(|index| {
            let mut random = [0; 32];
            rng.fill_bytes(&mut random);
            let hash = TaggedHash::new("tally/v1/ecdsa/nonce").field(&random).field(bytes.expose());
            !u128::from_be_bytes(*hash.field(&[2; 32]).field(&[index]).finish().0.last_chunk().unwrap())
        })
    });
    let derived = [k, phi, share, inverted(&opened[0].u), inverted(&opened[1].v)];
    let found: Vec<_> = search(&derived).iter().map(|count| *count > 0).collect();
    assert_eq!(found, [false, false, true, true, true, true], "an opened presignature keeps neither a draw nor k");
    drop((keys, opened, bytes));
    assert_eq!(search(&derived), [0; 6], "after a presignature");
}
