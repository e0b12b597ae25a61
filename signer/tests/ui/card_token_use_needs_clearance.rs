use tally_domain::UnixMillis;
use tally_signer::request::Permit;
use tally_tokenization::TokenCall;

fn without_clearance(permit: Permit<TokenCall>, now: UnixMillis) {
    permit.open_stream_batch(now);
}

fn main() {}
