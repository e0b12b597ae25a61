use tally_signer::admit::Permit;
use tally_signer::reservations::ReservedPermit;

fn forge(permit: Permit) -> ReservedPermit {
    ReservedPermit { permit, reservations: None }
}

fn main() {}
