//! Proofs from stored hashes, compared with those from all leaves.

use proptest::prelude::*;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;
use std::sync::LazyLock;
use tally_audit::merkle::{self, BLOCK_ENTRIES, BadProof, Frontier, HashSource, StoredTree, level_entries};
use tally_domain::Digest;

/// Large enough for a hash of level 2.
const SIZE: u64 = 67_000;

#[derive(Default)]
struct Log {
    leaves: Vec<Digest>,
    hashes: BTreeMap<(u32, u64), Digest>,
    frontier: Frontier,
}

static LOG: LazyLock<Log> = LazyLock::new(|| {
    let mut log = Log::default();
    for leaf in (0..SIZE).map(|n| Digest::of(&n.to_be_bytes())) {
        log.leaves.push(leaf);
        log.frontier.append_with(leaf, |level, index, hash| assert!(log.hashes.insert((level, index), hash).is_none()));
    }
    log
});

fn leaves(range: Range<u64>) -> &'static [Digest] {
    &LOG.leaves[usize::try_from(range.start).unwrap()..usize::try_from(range.end).unwrap()]
}

/// A store that began to keep hashes when its log had this size.
struct UpgradedAt(u64);

impl HashSource for UpgradedAt {
    type Error = Infallible;

    fn leaf_hashes(&self, range: Range<u64>) -> Result<Vec<Digest>, Infallible> {
        assert_eq!(range.start / BLOCK_ENTRIES, (range.end - 1) / BLOCK_ENTRIES);
        Ok(leaves(range).to_vec())
    }

    fn stored_hashes(&self, level: u32, indexes: Range<u64>) -> Result<Option<Vec<Digest>>, Infallible> {
        Ok(indexes.map(|i| ((i + 1) * level_entries(level) > self.0).then(|| LOG.hashes[&(level, i)])).collect())
    }
}

/// An endless log of equal leaves, which counts what is read.
#[derive(Default)]
struct Uniform {
    blocks_read: RefCell<BTreeSet<u64>>,
    hashes_read: Cell<u64>,
}

static UNIFORM_LEVELS: LazyLock<Vec<Digest>> = LazyLock::new(|| {
    std::iter::successors(Some(Digest([1; 32])), |below| Some(merkle::root(&[*below; 256]))).take(7).collect()
});

impl HashSource for &Uniform {
    type Error = Infallible;

    fn leaf_hashes(&self, range: Range<u64>) -> Result<Vec<Digest>, Infallible> {
        self.blocks_read.borrow_mut().insert(range.start / BLOCK_ENTRIES);
        Ok(range.map(|_| UNIFORM_LEVELS[0]).collect())
    }

    fn stored_hashes(&self, level: u32, indexes: Range<u64>) -> Result<Option<Vec<Digest>>, Infallible> {
        self.hashes_read.set(self.hashes_read.get() + indexes.end - indexes.start);
        Ok(Some(indexes.map(|_| UNIFORM_LEVELS[usize::try_from(level).unwrap()]).collect()))
    }
}

fn position() -> impl Strategy<Value = u64> {
    prop_oneof![2 => 0..4_u64, 3 => 254..259_u64, 6 => 0..3_000_u64, 1 => 65_534..65_539_u64, 1 => 65_536..SIZE]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn stored_hashes_give_the_same_proofs_as_all_leaves(
        (a, b) in (position(), position()), upgraded_at in position(), known in position(),
    ) {
        let index = a.min(b);
        let size = a.max(b) + 1;
        let known = StoredTree::new(UpgradedAt(0), &Frontier::new()).frontier(known).unwrap();
        let tree = StoredTree::new(UpgradedAt(upgraded_at), &known);
        let all = leaves(0..size);
        prop_assert_eq!(tree.frontier(size).unwrap().root(), merkle::root(all));
        prop_assert_eq!(tree.inclusion(index, size).unwrap(), merkle::inclusion_proof(all, index).unwrap());
        prop_assert_eq!(tree.consistency(index, size).unwrap(), merkle::consistency_proof(all, index).unwrap());
    }

    #[test]
    fn a_proof_over_any_distance_reads_two_blocks_and_few_hashes(a in 0..1_u64 << 40, b in 0..1_u64 << 40) {
        let from = a.min(b);
        let size = a.max(b) + 1;
        let source = Uniform::default();
        let tree = StoredTree::new(&source, &Frontier::new());
        let proof = tree.consistency(from, size).unwrap();
        prop_assert!(source.blocks_read.borrow().len() <= 2 && source.hashes_read.get() <= 4 * 2 * 256);
        let [old, new] = [from, size].map(|size| tree.frontier(size).unwrap().root());
        prop_assert_eq!(merkle::verify_consistency(from, &old, size, &new, &proof), Ok(()));
        let path = tree.inclusion(from, size).unwrap();
        prop_assert_eq!(merkle::verify_inclusion(&UNIFORM_LEVELS[0], from, size, &path, &new), Ok(()));
    }

    #[test]
    fn changed_or_moved_block_hashes_do_not_match_the_signed_frontier(
        a in 0..SIZE / BLOCK_ENTRIES, b in 0..SIZE / BLOCK_ENTRIES, changed in any::<prop::sample::Index>(),
    ) {
        let first = a.min(b);
        let tree = StoredTree::new(UpgradedAt(0), &Frontier::new());
        let mut hashes = UpgradedAt(0).stored_hashes(1, first..a.max(b) + 1).unwrap().unwrap();
        prop_assert_eq!(tree.verify_blocks(&LOG.frontier, first, &hashes).unwrap(), Ok(()));
        prop_assert_eq!(tree.verify_blocks(&LOG.frontier, first + 1, &hashes).unwrap(), Err(BadProof));
        changed.get_mut(&mut hashes).0[0] ^= 1;
        prop_assert_eq!(tree.verify_blocks(&LOG.frontier, first, &hashes).unwrap(), Err(BadProof));
    }
}
