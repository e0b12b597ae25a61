//! Fuzzes the frames between a node and its PKCS#11 module process. Either side may be faulty.

use crate::target::Verdict;
use tally_hsm_adapter::testing::frames;

/// Reads frames until the end of the input or the first invalid frame.
pub fn stream(bytes: &[u8]) -> Verdict {
    let (read, read_to_end) = frames::read_all(bytes);
    let written: Vec<u8> = read.iter().flat_map(|(id, body)| frames::encode_frame(*id, body)).collect();
    assert!(bytes.starts_with(&written), "re-encoding differs");
    assert_eq!(read_to_end, written.len() == bytes.len(), "bytes that are no frame were passed over");
    if read_to_end {
        Verdict::Accepted(format!("{} frames", read.len().min(4)))
    } else {
        Verdict::refused(&read.len().min(4))
    }
}

/// Two frames, and none.
pub fn streams() -> Vec<Vec<u8>> {
    let all = bodies().into_iter().take(2).flat_map(|body| frames::encode_frame(7, &body[1..])).collect();
    vec![all, Vec::new()]
}

/// The first byte selects the message type. A decoded message must re-encode to no more bytes, and that encoding must
/// be stable.
pub fn body(bytes: &[u8]) -> Verdict {
    let Some((selector, body)) = bytes.split_first() else { return Verdict::from_message("nothing") };
    let Some(reencoded) = frames::round_trip(*selector, body) else {
        return Verdict::Refused(format!("not a {selector}"));
    };
    assert!(reencoded.len() <= body.len(), "{selector} grows");
    assert_eq!(frames::round_trip(*selector, &reencoded).as_ref(), Some(&reencoded), "{selector} has two readings");
    // The first byte is the variant number of the request or response.
    Verdict::Accepted(format!("{selector} {:?}", reencoded.first()))
}

/// Example requests of a node, and responses of its HSM process.
pub fn bodies() -> Vec<Vec<u8>> {
    frames::examples().into_iter().map(|(selector, body)| [&[selector], body.as_slice()].concat()).collect()
}
