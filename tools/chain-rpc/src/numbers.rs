//! Numbers and bytes as nodes write them.

use alloy_primitives::{Address, B256, Bytes, U256, hex};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::marker::PhantomData;

const SATOSHIS_PER_BITCOIN: f64 = 1e8;

/// No amount exceeds the supply. Up to here, a 64-bit float tells all amounts with 8 decimals apart.
const MAX_BITCOIN: f64 = 21e6;

/// An amount that Bitcoin Core writes in bitcoins, such as `0.00000546`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Satoshis(pub u64);

impl<'de> Deserialize<'de> for Satoshis {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bitcoins = f64::deserialize(from)?;
        // Reading and multiplying each err by at most 2^-53 of 2.1e15, so together by less than half a satoshi.
        let satoshis = (bitcoins * SATOSHIS_PER_BITCOIN).round();
        if !(0.0..=MAX_BITCOIN).contains(&bitcoins) || satoshis / SATOSHIS_PER_BITCOIN != bitcoins {
            return Err(D::Error::custom("expected an amount of 0 to 21 million bitcoins, with at most 8 decimals"));
        }
        Ok(Self(satoshis as u64))
    }
}

/// A block number, nonce or other small number, such as `"0x1b4"`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Quantity(pub u64);

impl Serialize for Quantity {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Hex(self.0).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Hex::deserialize(from).map(|Hex(number)| Self(number))
    }
}

/// A number or bytes as a string of `0x` and hexadecimal digits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hex<T>(pub T);

/// A type that [`Hex`] can hold.
pub trait HexDigits: Sized {
    /// Reads the digits after `0x`.
    fn from_digits(digits: &str) -> Option<Self>;
    /// The digits after `0x`.
    fn to_digits(&self) -> String;
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl HexDigits for $number {
            fn from_digits(digits: &str) -> Option<Self> {
                Self::from_str_radix(digits, 16).ok().filter(|_| !digits.is_empty())
            }

            fn to_digits(&self) -> String {
                format!("{self:x}")
            }
        }
    )*};
}
numbers!(u64, u128, U256);

macro_rules! bytes {
    ($($bytes:ty),*) => {$(
        impl HexDigits for $bytes {
            fn from_digits(digits: &str) -> Option<Self> {
                hex::FromHex::from_hex(digits).ok()
            }

            fn to_digits(&self) -> String {
                hex::encode(self)
            }
        }
    )*};
}
bytes!(B256, Address, Bytes, Vec<u8>);

impl<T: HexDigits> Serialize for Hex<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&format_args!("0x{}", self.0.to_digits()))
    }
}

impl<'de, T: HexDigits> Deserialize<'de> for Hex<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(HexVisitor(PhantomData))
    }
}

struct HexVisitor<T>(PhantomData<T>);

impl<T: HexDigits> Visitor<'_> for HexVisitor<T> {
    type Value = Hex<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a hexadecimal string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Hex<T>, E> {
        // The libraries would also accept a sign, underscores or a second prefix.
        let digits = text.strip_prefix("0x").filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
        let value = digits.and_then(T::from_digits);
        value.map(Hex).ok_or_else(|| E::custom("expected 0x and the right number of hexadecimal digits"))
    }
}
