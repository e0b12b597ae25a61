//! Fuzzes the frames that a helper process sends to its node, through a real socket.

use crate::target::Verdict;
use std::io::{self, ErrorKind};
use tally_channel::console::Submit;
use tally_channel::process::{LogLine, Ping, ReadFile};
use tally_channel::{Call, Channel, Handlers, Payload, Proto};
use tally_domain::Reason;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;

/// The node must read to the end or to a malformed frame, and its own call must not be left waiting.
pub fn stream(bytes: &[u8]) -> Verdict {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(exchange(bytes)).unwrap()
}

async fn exchange(bytes: &[u8]) -> io::Result<Verdict> {
    let handlers = Handlers::default();
    let (socket, mut helper) = UnixStream::pair()?;
    let (channel, driver) = Channel::new();
    let send = async {
        helper.write_all(bytes).await?;
        helper.shutdown().await
    };
    let (reply, _, end) = tokio::join!(channel.call(Ping), send, driver.run(socket, &handlers));
    let label = format!("{:?}", reply.map(drop).map_err(|refusal| refusal.reason));
    match end {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(Verdict::Accepted(label)),
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(Verdict::Refused(label)),
        other => Err(io::Error::other(format!("the channel ended with {other:?}"))),
    }
}

/// Calls, a reply and a refusal. A head starts with the position of its kind, and the call's number.
pub fn streams() -> Vec<Vec<u8>> {
    let refusal = (Reason::Malformed.as_str().to_owned(), vec![("field".to_owned(), "call".to_owned())]);
    vec![
        [call(LogLine::Info("text".into())), call(ReadFile("secret".into()))].concat(),
        call(Submit(Proto::default())),
        [part([1_u8, 0]), part("0.4.0".to_owned())].concat(),
        [part([2_u8, 0]), part(refusal)].concat(),
    ]
}

fn call<C: Call>(call: C) -> Vec<u8> {
    [part((0_u8, 7_u64, C::NAME.to_owned())), part(call)].concat()
}

fn part(value: impl Payload) -> Vec<u8> {
    let bytes = value.encode().unwrap();
    [u32::try_from(bytes.len()).unwrap().to_le_bytes().as_slice(), &bytes].concat()
}
