use tally_domain::vote::HomeTask;
use tally_signer::reservations::{Clearance, HomeWork};

fn forge(task: HomeTask) -> Clearance {
    Clearance { task }
}

fn uncharged(task: HomeTask) -> HomeWork {
    HomeWork { task, charges: Vec::new(), buckets: Vec::new(), approvals: Vec::new() }
}

fn main() {}
