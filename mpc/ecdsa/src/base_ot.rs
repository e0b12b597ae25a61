//! The base oblivious transfers of a pairing (section 8.1): MRR21 (ePrint 2021/682) with the Masny-Rindal construction.
//!
//! Bob of the extension is the sender here, and gets two seeds for each of 128 transfers. Alice is the receiver, and
//! gets the one that a bit of her secret Δ selects.

use crate::block::{BASE_OTS, Block, bits, halves};
use crate::check::{Abort, Check};
use crate::curve::{POINT_BYTES, encode_point, random_bytes, random_scalar, times_generator};
use crate::wire::Reader;
use k256::elliptic_curve::Group as _;
use k256::hash2curve::GroupDigest as _;
use k256::{ProjectivePoint, Scalar, Secp256k1};
use rand_core::CryptoRng;
use subtle::ConditionallySelectable as _;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// The length of a node's points: its one as Bob, and two for each transfer as Alice.
pub(crate) const POINTS_BYTES: usize = (1 + 2 * BASE_OTS) * POINT_BYTES;

/// The IDs of a pairing's two directions.
#[derive(Clone, Copy)]
pub(crate) struct Directions {
    pub(crate) as_alice: Digest,
    pub(crate) as_bob: Digest,
}

/// The secrets of a node that has made its points and waits for its peer's. It needs a as Bob, and Δ and the y_i as
/// Alice.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct Pending {
    pub(crate) a: Scalar,
    pub(crate) delta: Block,
    pub(crate) y: Vec<Scalar>,
}

/// The result of the transfers in which this node is Alice.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct AliceSeeds {
    pub(crate) delta: Block,
    pub(crate) seeds: Vec<Block>,
}

/// The result of the transfers in which this node is Bob.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct BobSeeds(pub(crate) Vec<[Block; 2]>);

/// A peer's points, after all checks that they need.
pub(crate) struct PeerPoints {
    /// A, the peer's point as Bob.
    big_a: ProjectivePoint,
    /// For each transfer, the two points Y. The peer knows the discrete logarithm of at most one.
    pairs: Vec<[ProjectivePoint; 2]>,
}

impl PeerPoints {
    /// Reads A and the pairs `P_i[0]` and `P_i[1]` of a peer's setup.
    pub(crate) fn read(reader: &mut Reader<'_>, peer: PartyIndex, directions: &Directions) -> Result<Self, Abort> {
        let big_a = reader.point()?;

        let pair = |index| {
            let first = reader.with_bytes(Reader::point)?;
            let second = reader.with_bytes(Reader::point)?;

            // Y = P_i[b] + C(d, i, b, P_i[1−b]). Each point enters the other's hash, so Alice can choose only one Y.
            let pair = [
                first.0 + hash_to_curve(&directions.as_bob, index, 0, second.1)?,
                second.0 + hash_to_curve(&directions.as_bob, index, 1, first.1)?,
            ];

            // If Y were the identity, its seed would not depend on this node's secret a.
            pair.iter().try_for_each(|point| Check::BaseOtPoint.require(peer, !point.is_identity())).map(|()| pair)
        };

        Ok(Self { big_a, pairs: (0..=u8::MAX).take(BASE_OTS).map(pair).collect::<Result<_, _>>()? })
    }
}

impl Pending {
    /// Draws the secrets of both roles, and returns the points for the peer.
    pub(crate) fn draw<R: CryptoRng + ?Sized>(
        directions: &Directions,
        rng: &mut R,
    ) -> Result<(Box<Self>, Vec<u8>), Abort> {
        let a = random_scalar(rng);
        let delta = Block::from_le_bytes(random_bytes(rng));
        let mut this = Box::new(Self { a, delta, y: Vec::with_capacity(BASE_OTS) });
        let mut points = Vec::with_capacity(POINTS_BYTES);

        // Setup, step 1, as Bob: A = a·G.
        points.extend(encode_point(&times_generator(&a)));

        // Setup, step 2, as Alice, with c as bit i of Δ: P_i[1−c] = r_i·G, and P_i[c] = y_i·G − C(d, i, c, P_i[1−c]).
        for (index, choice) in (0..=u8::MAX).zip(bits(delta)) {
            let y = random_scalar(rng);
            let mut other = encode_point(&times_generator(&random_scalar(rng)));
            let hashed = hash_to_curve(&directions.as_alice, index, choice.unwrap_u8(), &other)?;
            let mut chosen = encode_point(&(times_generator(&y) - hashed));

            // The swap puts the pair into the order P_i[0], P_i[1], without a branch on the secret c.
            <[u8; POINT_BYTES]>::conditional_swap(&mut chosen, &mut other, choice);
            points.extend(chosen.iter().chain(&other));
            this.y.push(y);
        }

        Ok((this, points))
    }

    /// `seed_i = seed(d, A, i, c, y_i·A)`, with the peer's A. It equals Bob's `seed_i[c]`, where c is bit i of Δ.
    pub(crate) fn alice_seeds(&self, directions: &Directions, peer: &PeerPoints) -> AliceSeeds {
        let big_a = encode_point(&peer.big_a);
        let mut seeds = Vec::with_capacity(BASE_OTS);
        for ((index, choice), y) in (0..=u8::MAX).zip(bits(self.delta)).zip(&self.y) {
            seeds.push(seed(&directions.as_alice, &big_a, index, choice.unwrap_u8(), &(peer.big_a * y)));
        }
        AliceSeeds { delta: self.delta, seeds }
    }

    /// `seed_i[b] = seed(d, A, i, b, a·Y)` for both values of b, with this node's own A.
    pub(crate) fn bob_seeds(&self, directions: &Directions, peer: &PeerPoints) -> BobSeeds {
        let big_a = encode_point(&times_generator(&self.a));
        let mut seeds = Vec::with_capacity(BASE_OTS);
        for (index, [first, second]) in (0..=u8::MAX).zip(&peer.pairs) {
            let seed = |bit, point: &ProjectivePoint| seed(&directions.as_bob, &big_a, index, bit, &(*point * self.a));
            seeds.push([seed(0, first), seed(1, second)]);
        }
        BobSeeds(seeds)
    }
}

/// C of section 8.1. Nobody may know the discrete logarithm of the result. With a hash times the generator in its
/// place, Alice would learn both seeds, and from them the key, while every signature still verified.
pub(crate) fn hash_to_curve(direction: &Digest, index: u8, bit: u8, point: &[u8]) -> Result<ProjectivePoint, Abort> {
    let tag: &[u8] = b"tally/v1/ecdsa/pairing/curve";
    Secp256k1::hash_from_bytes(&[&direction.0, &[index, bit], point], &[tag]).map_err(|_| Abort::Misuse)
}

/// `seed(d, A, i, b, K)` of section 8.1. The hash covers the direction, the index and the bit, so a peer that repeats a
/// point does not get equal seeds.
pub(crate) fn seed(direction: &Digest, big_a: &[u8], index: u8, bit: u8, shared: &ProjectivePoint) -> Block {
    let hash = TaggedHash::new("tally/v1/ecdsa/pairing/seed").field(&direction.0).field(big_a).field(&[index, bit]);
    let [seed, _] = halves(hash.field(&encode_point(shared)).finish().0);
    seed
}
