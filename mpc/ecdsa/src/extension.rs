//! The extension of 128 base OTs to 512 OTs (section 8.2): the revised protocol of KOS (ePrint 2015/546), with its
//! challenge taken from a hash.

use crate::base_ot::{AliceSeeds, BobSeeds};
use crate::block::{BASE_OTS, BLOCK_BYTES, Block, Checksum, Column, OT_BLOCKS, bits, halves, transpose};
use crate::check::{Abort, Check};
use crate::curve::reduce;
use crate::keyed_hash::keyed_hashes;
use crate::secrets::declassify;
use crate::wire::Reader;
use k256::Scalar;
use subtle::{Choice, ConditionallySelectable as _, ConstantTimeEq as _};
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// The number of OTs in one multiplication. The bound of section 13.1 needs 487 for 80 bits of statistical security.
pub(crate) const OTS: usize = OT_BLOCKS * BASE_OTS;

/// The scalars that one OT transfers: one for each of Alice's two inputs, and one for her mask.
pub(crate) type Pads = [Scalar; 3];

const COLUMN_BYTES: usize = size_of::<Column>();
const COLUMNS_BYTES: usize = BASE_OTS * COLUMN_BYTES;
const CHECKSUMS_BYTES: usize = (1 + BASE_OTS) * BLOCK_BYTES;

/// The ID of one extension. It must never repeat under one pairing, because two matrices U with the same pads reveal
/// the difference of Bob's choices. Each node's own fresh nonce in the session ID ensures that.
pub(crate) struct ExtensionId(pub(crate) Digest);

impl ExtensionId {
    pub(crate) fn new(session: &Digest, pairing: &Digest, bob: PartyIndex, alice: PartyIndex) -> Self {
        let hash = TaggedHash::new("tally/v1/ecdsa/extension").field(&session.0).field(&pairing.0);
        Self(hash.field(&[bob.get(), alice.get()]).finish())
    }

    /// PRG of section 8.2, the pseudorandom generator that expands the seed of each base OT to a column.
    pub(crate) fn expand(&self, seeds: impl ExactSizeIterator<Item = Block>) -> Zeroizing<Vec<Column>> {
        let key = TaggedHash::new("tally/v1/ecdsa/extension/prg").field(&self.0.0).finish();
        keyed_hashes(&key, seeds, |parts| {
            let [[v1, v2], [v3, v4], [v5, _]] = parts.map(halves);
            [v1, v2, v3, v4, v5]
        })
    }

    /// Hashes the matrix U, and derives the checksum from it. Bob must not know the checksum before U is fixed.
    pub(crate) fn challenge(&self, columns: &[u8]) -> (Digest, Checksum) {
        let hash = TaggedHash::new("tally/v1/ecdsa/extension/columns").field(&self.0.0).field(columns).finish();
        let hash = Digest(hash.0.map(declassify));

        // These are the factors ω_1 to ω_4.
        let factor = |n: u8| {
            let [factor, _] =
                halves(TaggedHash::new("tally/v1/ecdsa/extension/omega").field(&hash.0).field(&[n]).finish().0);
            factor
        };
        (hash, Checksum::new([1, 2, 3, 4].map(factor)))
    }
}

/// Bob's message.
pub(crate) struct Message<'a> {
    columns: &'a [u8; COLUMNS_BYTES],
    checksums: &'a [u8; CHECKSUMS_BYTES],
}

impl<'a> Message<'a> {
    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Abort> {
        Ok(Self { columns: reader.bytes()?, checksums: reader.bytes()? })
    }
}

/// One side's rows of the extended matrix, from which its pads are hashed.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct Rows {
    /// e of section 8.2, which covers Bob's whole message.
    #[zeroize(skip)]
    pub(crate) transcript: Digest,
    pub(crate) rows: Vec<Block>,
}

impl Rows {
    /// Step 4: row j is the block whose bit i is bit j of column i.
    pub(crate) fn new(columns: &[Column], columns_hash: &Digest, checksums: &[u8]) -> Self {
        let hash = TaggedHash::new("tally/v1/ecdsa/extension/transcript").field(&columns_hash.0).field(checksums);

        // There are only four squares, so the fifth block of each column, which masks the checksum, gives no OTs.
        let mut rows = vec![0; OTS];
        for (n, square) in rows.as_chunks_mut::<BASE_OTS>().0.iter_mut().enumerate() {
            for (row, block) in square.iter_mut().zip(columns.iter().filter_map(|column| column.get(n))) {
                *row = *block;
            }
            transpose(square);
        }

        Self { transcript: hash.finish(), rows }
    }

    /// The pads `scalar(F(e, j, n, row ⊕ offset))` of each row j. The offset is Δ for Alice's a1, and otherwise zero.
    pub(crate) fn pads(&self, offset: Block) -> Zeroizing<Vec<Pads>> {
        let rows = self.rows.iter().map(|row| row ^ offset);
        keyed_hashes(&self.transcript, rows, |[first, second, mask]| [reduce(*first), reduce(*second), reduce(*mask)])
    }
}

/// Bob's result: for each OT, his choice and the pads that it selects.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct BobOts {
    pub(crate) x: Column,
    pub(crate) rows: Rows,
}

impl BobOts {
    /// The choice of each OT. The last block of x is left out, because the checksum of x has revealed it in part.
    pub(crate) fn choices(&self) -> impl Iterator<Item = Choice> + use<> {
        self.x.into_iter().take(OT_BLOCKS).flat_map(bits)
    }
}

/// Alice's result. Her pads for choice 0 are those of the rows, and for choice 1 those of the rows plus Δ.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct AliceOts {
    pub(crate) delta: Block,
    pub(crate) rows: Rows,
}

/// Reads a column from its 80 bytes.
pub(crate) fn column(bytes: &[u8; COLUMN_BYTES]) -> Column {
    let mut column = Column::default();
    for (block, bytes) in column.iter_mut().zip(bytes.as_chunks().0) {
        *block = Block::from_le_bytes(*bytes);
    }
    column
}

/// Bob's step, with the random column `x`. Returns his OTs and his message.
pub(crate) fn extend(id: &ExtensionId, seeds: &BobSeeds, x: Column) -> (Box<BobOts>, Vec<u8>) {
    // Step 1: t_i = PRG(i, seed_i[0]), and U_i = t_i ⊕ PRG(i, seed_i[1]) ⊕ x.
    let t = id.expand(seeds.0.iter().map(|[first, _]| *first));
    let others = id.expand(seeds.0.iter().map(|[_, second]| *second));
    let mut message = Vec::with_capacity(COLUMNS_BYTES + CHECKSUMS_BYTES);
    for (kept, other) in t.iter().zip(others.iter()) {
        for ((kept, other), x) in kept.iter().zip(other).zip(&x) {
            message.extend_from_slice(&(kept ^ other ^ x).to_le_bytes());
        }
    }

    // Step 2: the checksums h(x) and h(t_i). At this point the message is exactly U, which the challenge hashes.
    let (columns_hash, checksum) = id.challenge(&message);
    let checksums: Vec<u8> = [&x].into_iter().chain(t.iter()).flat_map(|v| checksum.of(v).to_le_bytes()).collect();
    message.extend(&checksums);

    // Step 4: Bob's rows t^j.
    (Box::new(BobOts { x, rows: Rows::new(&t, &columns_hash, &checksums) }), message)
}

/// Alice's step: checks Bob's message, and returns her OTs.
///
/// Each column has its own equation. One equation over the rows would be the first version of KOS, whose proof is
/// wrong. The verdict tells Bob whether his guesses about Δ were right, so the caller must never use these seeds again
/// after a failure.
pub(crate) fn receive(
    id: &ExtensionId,
    seeds: &AliceSeeds,
    bob: PartyIndex,
    message: &Message<'_>,
) -> Result<AliceOts, Abort> {
    // Step 2: Alice computes the challenge from U herself (deviation D5 in section 13.1).
    let (columns_hash, checksum) = id.challenge(message.columns);
    let mut checksums = message.checksums.as_chunks().0.iter().map(|bytes| Block::from_le_bytes(*bytes));
    let checksum_of_x = checksums.next().ok_or(Abort::Misuse)?;
    let received = message.columns.as_chunks().0.iter().map(column).zip(checksums);

    // Step 3: q_i = PRG(i, seed_i) ⊕ Δ_i·U_i must satisfy h(q_i) = h(t_i) ⊕ Δ_i·h(x), where Δ_i is bit i of Δ.
    // The loop never stops early. The position of a failed column would tell Bob more about Δ than one verdict does.
    let mut q = id.expand(seeds.seeds.iter().copied());
    let mut differences = 0;
    for ((column, bit), (u, checksum_of_t)) in q.iter_mut().zip(bits(seeds.delta)).zip(received) {
        let if_set = |block: Block| Block::conditional_select(&0, &block, bit);
        column.iter_mut().zip(u).for_each(|(block, u)| *block ^= if_set(u));
        differences |= checksum.of(column) ^ checksum_of_t ^ if_set(checksum_of_x);
    }
    Check::Extension.require(bob, differences.ct_eq(&0))?;

    // Step 4: Alice's rows q^j, which equal t^j ⊕ x_j·Δ. They exist only after the check has passed.
    Ok(AliceOts { delta: seeds.delta, rows: Rows::new(&q, &columns_hash, message.checksums) })
}
