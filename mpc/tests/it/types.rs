//! S-3.1: secret and single-use types lack the traits that would copy or leak them.
//! The compiler checks this file. `cargo xtask compile-fail` checks the programs in `tests/ui`.

use serde::Serialize;
use tally_mpc::{KeyShare, KeygenOutput, Outgoing, Presignature, Presignatures, Presigned, Seed};
use zeroize::ZeroizeOnDrop;

const _: fn() = || {
    fn zeroed<T: ZeroizeOnDrop>() {}
    zeroed::<Presignature>();
};

/// `probe` is ambiguous, and so does not compile, for a type that has one of the traits.
trait Probe<Case> {
    fn probe() {}
}
struct CanClone;
struct CanSerialize;
struct CanCompare;
impl<T> Probe<()> for T {}
impl<T: Clone> Probe<CanClone> for T {}
impl<T: Serialize> Probe<CanSerialize> for T {}
impl<T: PartialEq> Probe<CanCompare> for T {}

const _: fn() = || {
    <KeyShare as Probe<_>>::probe();
    <KeygenOutput as Probe<_>>::probe();
    <Presignature as Probe<_>>::probe();
    <Presignatures as Probe<_>>::probe();
    <Presigned as Probe<_>>::probe();
    <Seed as Probe<_>>::probe();
    <Outgoing as Probe<_>>::probe();
};
