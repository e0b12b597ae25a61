//! Seeded random mutations of the kinds that tend to break parsers.

/// SplitMix64 (Steele, Lea, Flood 2014): a small generator with a different sequence for each seed.
pub struct Mutator(pub u64);

/// The maximum length of a mutated input. Parsers reject longer input immediately.
const LENGTH_MAX: usize = 256 * 1024;

/// Boundary bytes: the ends of ranges in RLP, varints and UTF-8, and quoting and nesting characters.
const BOUNDARY_BYTES: [u8; 20] =
    [0, 1, 7, 8, 0x0a, 0x20, 0x22, 0x2d, 0x30, 0x5b, 0x7b, 0x7f, 0x80, 0xb7, 0xb8, 0xc0, 0xe2, 0xf7, 0xf8, 0xff];

/// The maximum number of copies of a slice in one mutation. Copies produce deep nesting and long lists.
const COPIES_MAX: usize = 200;

impl Mutator {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number less than `n`, or 0 if `n` is 0.
    pub fn below(&mut self, n: usize) -> usize {
        (self.next_u64() % n.max(1) as u64) as usize
    }

    /// Applies one to three mutations.
    pub fn mutate(&mut self, bytes: &mut Vec<u8>, other: &[u8], dictionary: &[&str]) {
        for _ in 0..=self.below(3) {
            self.mutate_once(bytes, other, dictionary);
        }
        bytes.truncate(LENGTH_MAX);
    }

    fn mutate_once(&mut self, bytes: &mut Vec<u8>, other: &[u8], dictionary: &[&str]) {
        let offset = self.below(bytes.len());
        let max_length = [4, 40, 400][self.below(3)];
        let length = 1 + self.below(max_length);
        let end = (offset + length).min(bytes.len());
        match self.below(12) {
            0 if !bytes.is_empty() => bytes[offset] ^= 1 << self.below(8),
            1 if !bytes.is_empty() => bytes[offset] = BOUNDARY_BYTES[self.below(BOUNDARY_BYTES.len())],
            2 if !bytes.is_empty() => bytes[offset] = bytes[offset].wrapping_add([1, 0xff][self.below(2)]),
            3 => drop(bytes.drain(offset..end)),
            4 => bytes.extend_from_within(offset..end),
            5 => bytes.truncate(offset),
            6 => {
                let from = self.below(other.len());
                let slice = other[from..(from + length).min(other.len())].to_vec();
                drop(bytes.splice(offset..end, slice));
            }
            7 => {
                let slice = bytes[offset..end].repeat(1 + self.below(COPIES_MAX));
                drop(bytes.splice(offset..offset, slice));
            }
            8 | 9 if !dictionary.is_empty() => {
                let word = dictionary[self.below(dictionary.len())];
                let end = if self.below(2) == 0 { offset } else { end };
                drop(bytes.splice(offset..end, word.bytes()));
            }
            10 if !bytes.is_empty() => {
                let to = self.below(bytes.len());
                let slice: Vec<u8> = bytes.drain(offset..end).collect();
                let to = to.min(bytes.len());
                drop(bytes.splice(to..to, slice));
            }
            _ => {
                let byte = self.next_u64() as u8;
                bytes.insert(offset, byte);
            }
        }
    }
}
