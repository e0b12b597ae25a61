//! `tally bench wrap`: measures wrapping with a KEK. In JSON output, `floor` is the baseline of health check calls.

use super::{CONCURRENCY_MAX, Load, measure_with_baseline, ratio_to_baseline, render};
use serde_json::json;
use std::sync::Arc;
use tally_cli_support::output::CommandOutput;
use tally_client::{BoundPlaintext, Client, RequestParams};
use tally_domain::{EncryptionContext, KeyName, SecretBytes};

/// `tally bench wrap`
#[derive(Debug, clap::Args)]
pub struct Wrap {
    /// The name of the key-encryption key (KEK).
    kek: KeyName,
    /// The duration of the measurement, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// The number of concurrent workers. Each worker sends one request at a time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=i64::from(CONCURRENCY_MAX)))]
    concurrency: u16,
    /// The length of each plaintext to wrap, in bytes.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=4_096))]
    bytes: u16,
}

impl Wrap {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let kek = client.kek(&self.kek).await?.name;
        let context = EncryptionContext::from_pairs([("app".to_owned(), "demo".to_owned())])?;
        let target = Arc::new((kek, context));
        let bytes = self.bytes;
        let (baseline, wrapping) =
            measure_with_baseline(client, Load::new(self.seconds, self.concurrency), move |c: Client, number| {
                let target = Arc::clone(&target);
                async move {
                    let plain = BoundPlaintext::with_random_salt(sample_plaintext(number, bytes))?;
                    let params = RequestParams::wrap(target.0.clone(), target.1.clone(), &plain);
                    c.wrap(&c.seal(params)?, &plain).await.map(|_| ())
                }
            })
            .await;
        let headline = format!(
            "{} wraps of {bytes} bytes with {} by {} workers",
            wrapping.successes(),
            self.kek,
            self.concurrency
        );
        let json = json!({
            "kek": self.kek.as_str(), "concurrency": self.concurrency, "bytes": bytes,
            "wrapping": wrapping.to_json(), "floor": baseline.to_json(), "p50_to_floor": ratio_to_baseline(&baseline, &wrapping),
        });
        Ok(render(headline, &baseline, &wrapping, json))
    }
}

fn sample_plaintext(number: u64, bytes: u16) -> SecretBytes {
    SecretBytes::new(number.to_be_bytes().into_iter().cycle().take(usize::from(bytes)).collect())
}
