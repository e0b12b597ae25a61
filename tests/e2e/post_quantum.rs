//! The key exchange between nodes.

use crate::harness::cluster::Cluster;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// The start of the extension `key_share` (51), of 1,124 bytes, for the group X25519MLKEM768 (0x11ec).
const HYBRID_KEY_SHARE: [u8; 6] = [0x00, 0x33, 0x04, 0x64, 0x11, 0xec];

async fn read_record(stream: &mut TcpStream) -> Vec<u8> {
    let mut header = [0; 5];
    stream.read_exact(&mut header).await.unwrap();
    let mut body = vec![0; u16::from_be_bytes([header[3], header[4]]).into()];
    stream.read_exact(&mut body).await.unwrap();
    [header.as_slice(), &body].concat()
}

/// Receives the first node's `ClientHello` at the second node's address, and passes it on once that node runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_negotiate_x25519mlkem768() {
    let mut cluster = Cluster::prepare(2);
    let address = ("127.0.0.1", cluster.nodes[1].port);
    let listener = TcpListener::bind(address).await.unwrap();
    cluster.launch(0, &[]);
    let client_hello = read_record(&mut listener.accept().await.unwrap().0).await;
    drop(listener);

    cluster.launch(1, &[]);
    cluster.wait_serving(1).await;
    let mut second = TcpStream::connect(address).await.unwrap();
    second.write_all(&client_hello).await.unwrap();
    let server_hello = read_record(&mut second).await;
    assert!(server_hello.windows(6).any(|bytes| bytes == HYBRID_KEY_SHARE), "{}", hex::encode(&server_hello));
}
