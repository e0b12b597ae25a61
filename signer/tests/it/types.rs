//! Types enforce the order of the steps of signing: no intermediate state can be forged, copied or skipped. The
//! compiler checks this file. `cargo xtask compile-fail` checks the programs in `tests/ui`.

use tally_signer::hsm_sign::{HsmSignRequest, HsmSignResult};
use tally_signer::release::{ReleasedPartial, UnreleasedPartial};
use tally_signer::request::{ClearedPermit, Permit};
use tally_signer::reservations::CertifiedVote;
use tally_signer::sign_session::SignSession;
use tally_signer::wrap::{Job, WrapInProgress, WrapOperation, WrapOutcome};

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
    <CertifiedVote as Probe<_>>::probe();
    <UnreleasedPartial as Probe<_>>::probe();
    <ReleasedPartial as Probe<_>>::probe();
    <Permit<HsmSignRequest> as Probe<_>>::probe();
    <HsmSignResult as Probe<_>>::probe();
    <SignSession as Probe<_>>::probe();
    <Permit<WrapOperation> as Probe<_>>::probe();
    <ClearedPermit<HsmSignRequest> as Probe<_>>::probe();
    <Job as Probe<_>>::probe();
    <WrapInProgress as Probe<_>>::probe();
    <WrapOutcome as Probe<_>>::probe();
};
