use tally_mpc::{KeyShare, Presignatures};
use tally_signer::admit::SignRequest;
use tally_signer::release::compute;
use tally_signer::reservations::CertifiedVote;

fn twice(certified: CertifiedVote, nonces: [Presignatures; 2], share: &KeyShare, subject: &SignRequest) {
    for nonce in nonces {
        let _ = compute(certified, nonce, share, subject);
    }
}

fn main() {}
