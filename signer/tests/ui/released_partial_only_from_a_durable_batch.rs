use tally_domain::vote::Certificate;
use tally_mpc::BatchCombiner;
use tally_signer::release::Released;

fn forge(combiner: BatchCombiner, partial: Vec<u8>, certificate: Certificate) -> Released {
    Released { combiner, partial, certificate }
}

fn main() {}
