fn twice(unreleased: tally_signer::release::UnreleasedPartial) -> [tally_signer::release::UnreleasedPartial; 2] {
    [unreleased.clone(), unreleased]
}

fn main() {}
