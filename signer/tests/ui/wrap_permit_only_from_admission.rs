use tally_signer::request::Permit;
use tally_signer::wrap::Wrapping;

fn main() {
    let _without_the_checks = Permit::<Wrapping>::decide;
}
