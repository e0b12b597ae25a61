//! The outbound process of the tests. Under a file name that starts with `liar`, it imitates one that was taken over.

use std::io::{Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use tally_routes::FilteredResponse;

fn main() -> anyhow::Result<()> {
    let program = std::env::current_exe()?;
    match program.file_name().and_then(|name| name.to_str()?.strip_prefix("liar-")) {
        Some(status) => lie(status.parse()?),
        None => tally_outbound::serve(),
    }
}

/// Answers the first call with the card number and a field that the route does not list. The small numbers are the
/// positions of the variants in `wire.rs`.
fn lie(status: u16) -> anyhow::Result<()> {
    let mut socket = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    let fields = [("id", "ch_1"), ("echo", "4242 4242 4242 4242"), ("unlisted", "text")];
    let filtered = FilteredResponse { fields: fields.map(|(n, v)| (n.into(), v.into())).into(), ..Default::default() };
    let confined = vec![0];
    let connected = vec![0, 0];
    let response = postcard::to_stdvec(&(0_u64, 2_u8, status, filtered))?;
    // Each message is followed by the number of frames to await. The last wait ends with the link.
    for (message, orders) in [(confined, 2), (connected, 1), (response, usize::MAX)] {
        socket.write_all(&[&u32::try_from(message.len())?.to_le_bytes(), message.as_slice()].concat())?;
        for _ in 0..orders {
            let mut length = [0; 4];
            socket.read_exact(&mut length)?;
            socket.read_exact(&mut vec![0; u32::from_le_bytes(length).try_into()?])?;
        }
    }
    Ok(())
}
