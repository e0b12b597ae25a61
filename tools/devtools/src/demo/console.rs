//! The last step leaves a payment for the reader to approve in a browser.

use super::tour::{StepReport, Tour};
use super::{approve, sign};
use crate::dev::console::first_url;
use crate::dev::files::{SECOND_VENDOR, VENDORS};
use anyhow::{Context as _, ensure};
use std::path::Path;
use tally_cli_support::approve::decide;
use tally_client::{APPROVAL_TIME_MAX_MS, RequestParams};
use tally_domain::approval::Verdict;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Names the vendor whose limit the demo uses up, so that the console shows a name beside its address.
pub fn name_second_vendor(dir: &Path) -> anyhow::Result<()> {
    let list = dir.join("policy/lists/vendors.txt");
    let named = VENDORS.replace(SECOND_VENDOR, &format!("{SECOND_VENDOR} = Support vendor"));
    std::fs::write(&list, named).with_context(|| format!("cannot write {}", list.display()))
}

/// Leaves a 1200 USDC transfer pending with bob's approval, so that one more approval gets it signed.
pub async fn leave_pending(tour: &Tour) -> StepReport {
    let client = tour.client()?;
    let params = RequestParams::sign_evm(tour.hot_key()?.name.clone(), "eip155:1", sign::usdc_transfer(22, 1_200)?);
    let intent =
        client.sign_intent(params.valid_for(APPROVAL_TIME_MAX_MS / 2).note("Invoice 2026-117, servers in December"))?;
    approve::expect_pending(client, &intent).await?;
    decide(client, intent.request_id(), &approve::approver_key(tour, "bob"), Verdict::Approve).await?;
    let console_url = first_url(&tour.dir).context("node-1 has no console")?;
    let host = console_url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(host).await?;
    let mut response = String::new();
    stream.write_all(format!("GET / HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n").as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.1 200"), "the console answers {:?}", response.lines().next());
    Ok(vec![format!("1200 USDC: bob has approved; still {}", approve::expect_pending(client, &intent).await?)])
}
