//! The last step leaves a payment for the reader to approve in a browser.

use super::tour::{StepReport, Tour};
use super::{approve, sign};
use crate::approve::decide;
use crate::dev::console::first_page;
use anyhow::{Context as _, ensure};
use tally_client::{APPROVAL_TIME_MAX_MS, Order};
use tally_domain::approval::Verdict;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Leaves a 1200 USDC transfer pending with bob's approval, so that one more approval gets it signed.
pub async fn left_waiting(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let order = Order::sign_evm(tour.hot()?.name.clone(), "eip155:1", sign::usdc_transfer(22, 1_200)?);
    let intent =
        client.seal(order.valid_for(APPROVAL_TIME_MAX_MS / 2).note("Invoice 2026-117, servers in December"))?;
    approve::waits(client, &intent).await?;
    decide(client, intent.request_id(), &approve::key(tour, "bob"), Verdict::Approve).await?;
    let page = first_page(&tour.dir).context("node-1 has no console")?;
    let host = page.trim_start_matches("http://");
    let (mut stream, mut answer) = (TcpStream::connect(host).await?, String::new());
    stream.write_all(format!("GET / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n").as_bytes()).await?;
    stream.read_to_string(&mut answer).await?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "the console answers {:?}", answer.lines().next());
    Ok(vec![format!("1200 USDC: bob has approved; still {}", approve::waits(client, &intent).await?)])
}
