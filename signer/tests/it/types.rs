//! Types enforce the order of the steps of signing: no intermediate state can be forged, copied or skipped. The
//! compiler checks this file. `cargo xtask compile-fail` checks the programs in `tests/ui`.

use tally_signer::claims::Certified;
use tally_signer::hsm_sign::{Completed, HsmSubject};
use tally_signer::release::{Released, Unreleased};
use tally_signer::request::{Permit, Started};
use tally_signer::sign_session::SignSession;
use tally_signer::wrap::{Job, WrapDone, WrapInProgress, Wrapping};

/// `probe` is ambiguous, and so does not compile, for a type that has the trait.
trait Probe<Case> {
    fn probe() {}
}
struct CanClone;
struct CanSerialize;
impl<T> Probe<()> for T {}
impl<T: Clone> Probe<CanClone> for T {}
impl<T: serde::Serialize> Probe<CanSerialize> for T {}

const _: fn() = || {
    <Certified as Probe<_>>::probe();
    <Unreleased as Probe<_>>::probe();
    <Released as Probe<_>>::probe();
    <Permit<HsmSubject> as Probe<_>>::probe();
    <Completed as Probe<_>>::probe();
    <SignSession as Probe<_>>::probe();
    <Permit<Wrapping> as Probe<_>>::probe();
    <Started<HsmSubject> as Probe<_>>::probe();
    <Job as Probe<_>>::probe();
    <WrapInProgress as Probe<_>>::probe();
    <WrapDone as Probe<_>>::probe();
};
