use tally_signer::reservations::{Clearance, HomeWork};

fn twice(clearance: Clearance, work: &HomeWork) {
    let first = clearance.consume(work);
    let second = clearance.consume(work);
    drop((first, second));
}

fn main() {}
