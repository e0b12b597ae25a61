//! One HTTP exchange on a new connection to a Unix socket, with blocking I/O.

use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

/// The largest response is a key with its certificate chain, which has a few kilobytes.
const RESPONSE_MAX: usize = 1 << 20;
/// The agent sends fewer than ten headers.
const HEADERS_MAX: usize = 32;
/// Connecting and sending block only if the agent has stopped accepting connections.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq)]
pub struct Response {
    pub status: u16,
    pub body: Vec<u8>,
}

pub fn connect(socket: &Path) -> io::Result<UnixStream> {
    // `UnixStream::connect` has no timeout, and waits forever if the listener's queue is full.
    let descriptor = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    let stream = UnixStream::from(descriptor);
    let address = SocketAddrUnix::new(socket)?;
    stream.set_write_timeout(Some(SEND_TIMEOUT))?;
    rustix::io::retry_on_intr(|| rustix::net::connect(&stream, &address))?;
    Ok(stream)
}

/// Sends a request and reads its response. `target` is the method and the path.
pub fn exchange(mut stream: UnixStream, target: &str, body: &str, timeout: Duration) -> io::Result<Response> {
    let deadline = Instant::now() + timeout;
    let headers = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json";
    let request = format!("{target} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    // `UnixStream` writes with MSG_NOSIGNAL, so a closed connection does not kill the host with SIGPIPE.
    stream.write_all(request.as_bytes())?;
    let mut received = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Err(io::Error::other(format!("no response within {} seconds", timeout.as_secs())));
        }
        stream.set_read_timeout(Some(remaining))?;
        match stream.read(&mut buffer) {
            Ok(0) => return Err(io::Error::other("the connection was closed before the response was complete")),
            Ok(count) => received.extend(buffer.iter().take(count)),
            // The host's signal handlers interrupt a read that has a timeout, even with SA_RESTART.
            Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => continue,
            Err(error) => return Err(error),
        }
        if let Some(response) = parse(&received).map_err(io::Error::other)? {
            return Ok(response);
        }
    }
}

/// Returns `None` if the response is incomplete.
fn parse(received: &[u8]) -> Result<Option<Response>, &'static str> {
    const TOO_LARGE: &str = "the response is too large";
    if received.len() > RESPONSE_MAX {
        return Err(TOO_LARGE);
    }
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut headers);
    let parsed = head.parse(received).map_err(|_| "the response is not HTTP")?;
    let (httparse::Status::Complete(start), Some(status)) = (parsed, head.code) else { return Ok(None) };
    let mut lengths = head.headers.iter().filter(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = lengths.next().filter(|_| lengths.next().is_none());
    let length = length.and_then(|header| str::from_utf8(header.value).ok()?.parse::<usize>().ok());
    let length = length.ok_or("the response has no valid Content-Length")?;
    let end = start.checked_add(length).filter(|end| *end <= RESPONSE_MAX).ok_or(TOO_LARGE)?;
    Ok(received.get(start..end).map(|body| Response { status, body: body.to_vec() }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn encode(status: u16, body: &[u8]) -> Vec<u8> {
        [format!("HTTP/1.1 {status} X\r\ndate: now\r\ncontent-length: {}\r\n\r\n", body.len()).as_bytes(), body]
            .concat()
    }

    proptest! {
        #[test]
        fn a_response_is_returned_only_when_it_is_complete(status in 200..600_u16, body in vec(any::<u8>(), 0..60)) {
            let bytes = encode(status, &body);
            for cut in 0..bytes.len() {
                prop_assert_eq!(parse(&bytes[..cut]), Ok(None));
            }
            prop_assert_eq!(parse(&bytes), Ok(Some(Response { status, body })));
        }

        #[test]
        fn a_damaged_response_never_yields_bytes_that_were_not_received(edits in vec((0..70_usize, any::<u8>()), 1..4)) {
            let mut bytes = encode(200, &[b'x'; 30]);
            for (index, byte) in edits {
                bytes[index] = byte;
            }
            if let Ok(Some(Response { body, .. })) = parse(&bytes) {
                prop_assert!(body.is_empty() || bytes.windows(body.len()).any(|window| window == body));
            }
        }
    }

    #[test]
    fn a_missing_ambiguous_or_excessive_length_is_rejected_before_the_body_arrives() {
        for header in [
            "Transfer-Encoding: chunked",
            "Content-Length: 1\r\nContent-Length: 2",
            "Content-Length: -1",
            "Content-Length: 1048576",
            "Content-Length: 18446744073709551615",
        ] {
            assert!(parse(format!("HTTP/1.1 200 OK\r\n{header}\r\n\r\n").as_bytes()).is_err(), "{header}");
        }
        assert!(parse(&[b"HTTP/1.1 200 OK\r\nx: ".as_slice(), &vec![b'x'; RESPONSE_MAX]].concat()).is_err());
    }

    #[test]
    fn a_silent_or_closed_peer_is_an_error() {
        let error = |stream| exchange(stream, "GET /", "", Duration::from_millis(1)).unwrap_err();
        let (stream, _silent) = UnixStream::pair().unwrap();
        assert!(error(stream).to_string().starts_with("no response within"));
        let (stream, closed) = UnixStream::pair().unwrap();
        closed.shutdown(std::net::Shutdown::Both).unwrap();
        assert_eq!(error(stream).kind(), ErrorKind::BrokenPipe);
    }
}
