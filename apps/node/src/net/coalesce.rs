//! Sends a gRPC message in one write.
//!
//! `h2` flushes after a call's headers, after each piece of data of a KiB or more, and after the call's end (its
//! `FramedWrite`). A message between nodes would take four TLS records, system calls and packets.

use std::io::Result;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// Maximum times that a flush yields to other tasks: once for a message's data and once for its end. More would let a
/// busy connection delay its bytes.
const YIELDS_MAX: u8 = 2;

/// A stream whose flush first yields to ready tasks, and then includes their writes. It uses no timer.
pub struct CoalescingStream<S> {
    inner: BufWriter<S>,
    /// Whether something was written since a flush was last asked for.
    has_more: bool,
    yields: u8,
}

impl<S: AsyncWrite> CoalescingStream<S> {
    pub fn new(inner: S) -> Self {
        Self { inner: BufWriter::new(inner), has_more: false, yields: 0 }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<Result<usize>> {
        self.has_more = true;
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        if std::mem::take(&mut self.has_more) && self.yields < YIELDS_MAX {
            self.yields += 1;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.yields = 0;
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;

    /// Records each write separately.
    #[derive(Default)]
    struct Writes(Vec<Vec<u8>>);

    impl AsyncWrite for Writes {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &[u8]) -> Poll<Result<usize>> {
            self.0.push(buf.to_vec());
            Poll::Ready(Ok(buf.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Writes each piece, and tries a flush once after it, as `h2` does.
    async fn write_each(stream: &mut CoalescingStream<Writes>, bytes: &str) {
        for byte in bytes.bytes() {
            stream.write_u8(byte).await.unwrap();
            stream.flush().now_or_never().transpose().unwrap();
        }
    }

    #[tokio::test]
    async fn writes_are_coalesced_and_all_are_flushed() {
        let mut stream = CoalescingStream::new(Writes::default());
        write_each(&mut stream, "abcdefg").await;
        assert_eq!(stream.inner.get_ref().0, [b"abc", b"def"], "continuous writes are still flushed");
        stream.write_u8(b'h').await.unwrap();
        stream.flush().await.unwrap();
        write_each(&mut stream, "ij").await;
        stream.shutdown().await.unwrap();
        assert_eq!(stream.inner.get_ref().0[2..], [b"gh", b"ij"]);
    }
}
