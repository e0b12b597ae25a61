use tally_signer::admit::Opened;
use tally_signer::claims::HomeWork;
use tally_signer::hsm_sign::HsmSubject;
use tally_signer::request::{Permit, Started};

fn forge(opened: Opened, ask: HsmSubject, work: HomeWork) -> Permit<HsmSubject> {
    Permit { opened, ask, work }
}

fn without_leave(permit: Permit<HsmSubject>) -> Started<HsmSubject> {
    Started { permit }
}

fn main() {}
