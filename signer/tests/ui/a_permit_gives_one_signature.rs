use tally_signer::claims::Cleared;
use tally_signer::hsm_sign::HsmSubject;
use tally_signer::request::{Permit, Started};

fn twice(permit: Permit<HsmSubject>, leave: Cleared, again: Cleared) {
    let first = permit.start(leave);
    let second = permit.start(again);
    drop((first, second));
}

fn signed_twice(signing: Started<HsmSubject>, signature: Vec<Vec<u8>>) {
    let first = signing.complete(signature.clone());
    let second = signing.complete(signature);
    drop((first, second));
}

fn main() {}
