use tally_mpc::{KeyShare, Presignatures};
use tally_signer::admit::{Permit, SignRequest};
use tally_signer::release::compute;

fn without(permit: Permit, presignature: Presignatures, share: &KeyShare, subject: &SignRequest) {
    let _ = compute(permit, presignature, share, subject);
}

fn main() {}
