use tally_domain::Digest;
use tally_signer::admit::{Permit, SignRequest};

fn forge(subject: std::sync::Arc<SignRequest>) -> Permit {
    Permit { subject, rule: String::new(), approvals: Vec::new(), bundle: Digest([0; 32]), charges: Vec::new() }
}

fn main() {}
