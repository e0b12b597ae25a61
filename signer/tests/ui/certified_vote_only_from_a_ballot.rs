use tally_domain::vote::{QuorumCertificate, VoteBody};

fn forge(body: VoteBody, certificate: QuorumCertificate) -> tally_signer::reservations::CertifiedVote {
    tally_signer::reservations::CertifiedVote { body, certificate }
}

fn main() {}
