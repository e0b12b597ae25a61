use tally_domain::vote::QuorumCertificate;
use tally_mpc::BatchCombiner;
use tally_signer::release::ReleasedPartial;

fn forge(combiner: BatchCombiner, partial: Vec<u8>, certificate: QuorumCertificate) -> ReleasedPartial {
    ReleasedPartial { combiner, partial, certificate }
}

fn main() {}
