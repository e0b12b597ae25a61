fn twice(certified: tally_signer::reservations::CertifiedVote) -> [tally_signer::reservations::CertifiedVote; 2] {
    [certified.clone(), certified]
}

fn main() {}
