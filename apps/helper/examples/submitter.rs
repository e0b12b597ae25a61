//! Stands in for the console in tests, and makes none of its checks.
//!
//! Each connection to the console's port sends one envelope. The program passes it to the node, and answers `OK` or the
//! reason of the node's error.

use prost::Message as _;
use tally_channel::console::{Propose, ServeConsole, Submit};
use tally_channel::{Channel, Proto};
use tally_domain::dsse::Envelope;
use tally_helper::process::{self, Port};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

fn main() -> anyhow::Result<()> {
    process::run(|process| {
        process.handlers.on(process, |_, _: ServeConsole| async { Ok(()) });
        if let Some(listener) = process.take_listener(Port::Console) {
            tokio::spawn(serve(listener, process.node.clone()));
        }
    })
}

async fn serve(listener: TcpListener, node: Channel) -> anyhow::Result<()> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await?;
        let envelope = Envelope::decode(bytes.as_slice())?;
        let refusal = match envelope.payload_type.as_str() {
            tally_policy::BUNDLE_TYPE => node.call(Propose(Proto(bytes))).await.err(),
            _ => node.call(Submit(Proto(envelope))).await.err(),
        };
        stream.write_all(refusal.map_or("OK", |refusal| refusal.reason.as_str()).as_bytes()).await?;
    }
}
