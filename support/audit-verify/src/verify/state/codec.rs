//! The encoding of the state's keys and values.
//!
//! No encoding is a prefix of another of the same type, and numbers, names and tuples sort in the order of their
//! values. Range scans depend on both properties, which protobuf and postcard do not have.

use prost::Message as _;
use tally_audit::event::{BootQuote, LoggedSignature};
use tally_audit::merkle::Frontier;
use tally_domain::activation::BundleName;
use tally_domain::approval::Verdict;
use tally_domain::dsse::Envelope;
use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::key::KeyRecord;
use tally_domain::key::end::RetirementState;
use tally_domain::restored::Start;
use tally_domain::{
    Approval, ApproverName, Attempt, ClusterId, DerivationPath, Digest, Epoch, FreezeId, FreezeName, HsmKeyRecord,
    Incarnation, Intent, KekNumber, KekState, KeyName, NodeName, RequestId, Scheme, Tenant, UnixMillis,
};

/// A type that can be stored.
pub(in crate::verify) trait Codec: Sized {
    fn write(&self, out: &mut Vec<u8>);

    /// Reads a value from the start of `input`, and advances it.
    fn read(input: &mut &[u8]) -> Option<Self>;
}

pub(in crate::verify) fn encode(value: &impl Codec) -> Vec<u8> {
    let mut out = Vec::with_capacity(64);
    value.write(&mut out);
    out
}

/// Implements [`Codec`] for a struct, for an enum with numbered variants, or by conversion to another type.
macro_rules! codec {
    (struct $name:ty { $($field:tt),* }) => {
        impl $crate::verify::state::Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                $($crate::verify::state::Codec::write(&self.$field, out);)*
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(Self { $($field: $crate::verify::state::Codec::read(input)?),* })
            }
        }
    };
    (enum $name:ty { $($number:literal $variant:ident { $($field:ident),* }),* $(,)? }) => {
        impl $crate::verify::state::Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant { $($field),* } => {
                        out.push($number);
                        $($crate::verify::state::Codec::write($field, out);)*
                    })*
                }
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                match *input.split_off_first()? {
                    $($number => Some(Self::$variant { $($field: $crate::verify::state::Codec::read(input)?),* }),)*
                    _ => None,
                }
            }
        }
    };
    ($name:ty as $stored:ty, $to:expr, $from:expr) => {
        impl $crate::verify::state::Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                let to: fn(&Self) -> $stored = $to;
                $crate::verify::state::Codec::write(&to(self), out);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                <$stored as $crate::verify::state::Codec>::read(input).and_then($from)
            }
        }
    };
}
pub(in crate::verify) use codec;

/// Numbers up to this take one byte. A larger first byte says how many big-endian bytes follow.
const SMALL_MAX: u8 = u8::MAX - 16;

impl Codec for u128 {
    fn write(&self, out: &mut Vec<u8>) {
        if *self <= Self::from(SMALL_MAX) {
            return out.push(*self as u8);
        }
        let zeros = (self.leading_zeros() / 8) as u8;
        out.push(u8::MAX - zeros);
        out.extend_from_slice(self.to_be_bytes().get(usize::from(zeros)..).unwrap_or_default());
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let first = *input.split_off_first()?;
        if first <= SMALL_MAX {
            return Some(first.into());
        }
        let digits = input.split_off(..usize::from(first - SMALL_MAX))?;
        Some(digits.iter().fold(0, |number, digit| number << 8 | Self::from(*digit)))
    }
}

/// Bytes of any length.
#[derive(Clone)]
pub(in crate::verify) struct Blob(pub(in crate::verify) Vec<u8>);

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    bytes.len().write(out);
    out.extend_from_slice(bytes);
}

pub(super) fn read_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    // The short form is read directly, because every search of a group comes here for each of its fields.
    let (length, rest) = match **input {
        [length @ ..=SMALL_MAX, ref rest @ ..] => (length as usize, rest),
        _ => (usize::read(input)?, *input),
    };
    let (bytes, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some(bytes)
}

impl Codec for Blob {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(&self.0, out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        read_bytes(input).map(|bytes| Self(bytes.to_vec()))
    }
}

/// The last part of a key, already encoded.
pub(in crate::verify) struct Raw(pub(in crate::verify) Vec<u8>);

impl Codec for Raw {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Some(Self(std::mem::take(input).to_vec()))
    }
}

impl<const N: usize> Codec for [u8; N] {
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        input.split_off(..N)?.try_into().ok()
    }
}

impl Codec for () {
    fn write(&self, _: &mut Vec<u8>) {}

    fn read(_: &mut &[u8]) -> Option<Self> {
        Some(())
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        if bool::read(input)? { T::read(input).map(Some) } else { Some(None) }
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.len().write(out);
        self.iter().for_each(|item| item.write(out));
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        (0..usize::read(input)?).map(|_| T::read(input)).collect()
    }
}

macro_rules! tuple {
    ($($index:tt $part:ident),*) => {
        impl<$($part: Codec),*> Codec for ($($part,)*) {
            fn write(&self, out: &mut Vec<u8>) {
                $(self.$index.write(out);)*
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(($($part::read(input)?,)*))
            }
        }
    };
}
tuple!(0 A, 1 B);
tuple!(0 A, 1 B, 2 C);
tuple!(0 A, 1 B, 2 C, 3 D);

/// A name ends with a zero byte, which it cannot contain.
macro_rules! names {
    ($($name:ty),*) => {$(
        impl Codec for $name {
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_str().as_bytes());
                out.push(0);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                let length = input.iter().position(|byte| *byte == 0)?;
                let (_, name) = input.split_off(..=length)?.split_last()?;
                Self::parse(std::str::from_utf8(name).ok()?).ok()
            }
        }
    )*};
}
names!(ApproverName, ClusterId, KeyName, NodeName, Scheme, Tenant);

codec!(u64 as u128, |n| (*n).into(), |n| n.try_into().ok());
codec!(u32 as u128, |n| (*n).into(), |n| n.try_into().ok());
codec!(usize as u128, |n| *n as u128, |n| n.try_into().ok());
codec!(bool as u128, |b| (*b).into(), |n| (n < 2).then_some(n == 1));
codec!(String as Blob, |text| Blob(text.clone().into_bytes()), |blob| Self::from_utf8(blob.0).ok());
codec!(Envelope as Blob, |envelope| Blob(envelope.encode_to_vec()), |blob| Self::decode(blob.0.as_slice()).ok());
codec!(Frontier as Blob, |frontier| Blob(frontier.to_bytes()), |blob| Self::from_bytes(&blob.0).ok());
codec!(KeyRecord as Blob, |record| Blob(record.to_bytes()), |blob| Self::from_bytes(&blob.0).ok());
codec!(HsmKeyRecord as Blob, |record| Blob(record.to_bytes()), |blob| Self::from_bytes(&blob.0).ok());
codec!(Intent as Blob, |intent| Blob(intent.to_bytes()), |Blob(payload)| {
    Self::read_unverified(&Envelope { payload, ..Envelope::default() }).ok()
});
codec!(DerivationPath as Vec<u32>, |path| path.steps().to_vec(), |steps| Self::new(steps).ok());
codec!(
    LoggedSignature as (DerivationPath, Blob, Blob, Blob),
    |s| (s.path.clone(), Blob(s.signature.clone()), Blob(s.public_key.clone()), Blob(s.to_sign.clone())),
    |(path, Blob(signature), Blob(public_key), Blob(to_sign))| Some(Self { path, signature, public_key, to_sign })
);
codec!(
    BootQuote as (Option<Blob>, Option<String>),
    |quote| match quote {
        Self::Output(output) => (Some(Blob(output.clone())), None),
        Self::Failure(cause) => (None, Some(cause.clone())),
    },
    |(output, cause)| output.map(|blob| Self::Output(blob.0)).or(cause.map(Self::Failure))
);
codec!(struct Attempt { 0 });
codec!(struct Digest { 0 });
codec!(struct Epoch { 0 });
codec!(struct FreezeId { 0 });
codec!(struct Incarnation { 0 });
codec!(struct KekId { 0 });
codec!(struct KekNumber { 0 });
codec!(struct KeyCheckValue { 0 });
codec!(struct RequestId { 0 });
codec!(struct UnixMillis { 0 });
codec!(struct BundleName { version, digest });
codec!(struct FreezeName { by, id });
codec!(struct Start { incarnation, boot_key_digest });
codec!(struct Approval {
    cluster, tenant, request_id, intent_digest, summary_digest, bundle, verdict, approver, expires_at
});
codec!(enum Verdict { 0 Approve {}, 1 Reject {} });
codec!(enum RetirementState { 0 Retired {}, 1 Destroying {}, 2 Destroyed {} });
codec!(enum KekState { 0 Enabled {}, 1 Disabled {}, 2 PendingDestruction { at }, 3 Destroying {}, 4 Destroyed {} });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip_and_sort_by_value() {
        let mut numbers: Vec<u128> = (0..300).chain((9..128).flat_map(|bit| [(1 << bit) - 1, 1 << bit])).collect();
        numbers.push(u128::MAX);
        assert!(numbers.iter().map(encode).is_sorted_by(|a, b| a < b && !b.starts_with(a)));
        assert!(numbers.iter().all(|n| u128::read(&mut encode(n).as_slice()) == Some(*n)));
    }
}
