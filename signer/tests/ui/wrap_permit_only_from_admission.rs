use tally_signer::request::Permit;
use tally_signer::wrap::WrapOperation;

fn main() {
    let _without_the_checks = Permit::<WrapOperation>::decide;
}
