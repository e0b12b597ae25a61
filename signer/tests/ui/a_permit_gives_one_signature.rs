use tally_signer::hsm_sign::HsmSignRequest;
use tally_signer::request::{ClearedPermit, Permit};
use tally_signer::reservations::Clearance;

fn twice(permit: Permit<HsmSignRequest>, clearance: Clearance, again: Clearance) {
    let first = permit.start(clearance);
    let second = permit.start(again);
    drop((first, second));
}

fn signed_twice(signing: ClearedPermit<HsmSignRequest>, signature: Vec<Vec<u8>>) {
    let first = signing.complete(signature.clone());
    let second = signing.complete(signature);
    drop((first, second));
}

fn main() {}
