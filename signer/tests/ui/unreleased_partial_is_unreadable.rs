use tally_signer::release::UnreleasedPartial;

fn read(unreleased: &UnreleasedPartial) -> &[u8] {
    &unreleased.partial
}

fn skip(unreleased: UnreleasedPartial) -> Vec<u8> {
    unreleased.persisted().partial
}

fn main() {}
