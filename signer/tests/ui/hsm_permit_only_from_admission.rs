use tally_signer::admit::VerifiedIntent;
use tally_signer::hsm_sign::HsmSignRequest;
use tally_signer::request::{ClearedPermit, Permit};
use tally_signer::reservations::HomeWork;

fn forge(verified: VerifiedIntent, operation: HsmSignRequest, work: HomeWork) -> Permit<HsmSignRequest> {
    Permit { verified, operation, work }
}

fn without_clearance(permit: Permit<HsmSignRequest>) -> ClearedPermit<HsmSignRequest> {
    ClearedPermit { permit }
}

fn main() {}
