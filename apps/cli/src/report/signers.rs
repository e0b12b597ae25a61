//! Reads the CSV export of one node, or merges those of all nodes in the profile.

use crate::request::list::{Gaps, when_indexed};
use anyhow::Context as _;
use std::collections::BTreeMap;
use std::ops::Range;
use tally_cli_support::clock::now;
use tally_cli_support::every_node::endpoints;
use tally_cli_support::output::Printer;
use tally_client::{Client, RequestFilter, Tenants};
use tally_domain::UnixMillis;
use tally_domain::approval::APPROVAL_WINDOW_MAX_MS;
use tally_search_index::{Coverage, Language, Merge, MergeError, Merged, Source, Window};

/// How far a merge looks beyond each end of its period. A node can learn of a request for as long as that is valid.
const MARGIN_MS: u64 = APPROVAL_WINDOW_MAX_MS;

/// A merge reports its progress after this many parts of an export, which is about every 20,000 requests.
const PROGRESS_PARTS: usize = 100;

/// Which requests to read.
#[derive(Clone, Copy)]
pub(super) struct Export<'a> {
    pub(super) tenants: Tenants,
    pub(super) language: &'a str,
    /// Whether to read the payments that were signed in a period, or the requests that were made in it.
    pub(super) signed_payments: bool,
}

impl Export<'_> {
    pub(super) fn language(self) -> Language {
        Language::parse(self.language).unwrap_or_default()
    }

    /// Passes each part of one node's export to `take`.
    pub(super) async fn read(
        self,
        client: &Client,
        out: Printer,
        period: &Range<UnixMillis>,
        mut take: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Gaps> {
        let Self { tenants, language, signed_payments } = self;
        let filter = RequestFilter { since_ms: period.start.0, until_ms: period.end.0, ..RequestFilter::default() };
        let mut gaps = Gaps::default();
        let mut page = Some(String::new());
        while let Some(next) = page {
            let fetch = async || match signed_payments {
                true => client.export_signed_payments(tenants, filter.clone(), language, Some(&next)).await,
                false => client.export_requests(tenants, filter.clone(), language, Some(&next)).await,
            };
            let part = when_indexed(out, fetch).await?;
            take(&part.found)?;
            gaps.add(&part);
            anyhow::ensure!(part.next.as_ref() != Some(&next), "the node repeats a part of its export");
            page = part.next;
        }
        Ok(gaps)
    }

    /// Merges the exports of every endpoint. The error completes the sentence "The logs are not merged, because".
    pub(super) async fn merge(
        self,
        client: &Client,
        out: Printer,
        period: &Range<UnixMillis>,
    ) -> Result<Merged, String> {
        let endpoints = endpoints(client);
        if endpoints.len() < 2 {
            return Err("the profile has only one endpoint".into());
        }

        let mut merge = Merge::new(self.language());
        let mut sources = BTreeMap::new();
        let mut read = Vec::new();
        for (index, endpoint) in endpoints {
            let Some(node) = client.pinned(index) else { continue };
            match self.add_node(&mut merge, &node, out, period).await {
                Ok((Coverage { node: name, signers, .. }, source)) => {
                    read.push((name.clone(), node));
                    sources.insert(name, source);
                    for signer in signers {
                        sources.entry(signer).or_insert(Source::Unread);
                    }
                }
                Err(error) if matches!(error.downcast_ref(), Some(MergeError::TooLarge)) => {
                    return Err(error.to_string());
                }
                Err(error) => out.note(&format!("cannot read the log of {endpoint}: {error:#}")),
            }
        }

        let later = period.end.plus(MARGIN_MS)..now().plus(MARGIN_MS);
        let earlier = UnixMillis(0)..period.start.minus(MARGIN_MS);
        for (window, times) in [(Window::Later, later), (Window::Earlier, earlier)] {
            if !merge.lacks_replacement() {
                break;
            }
            for (name, node) in &read {
                if let Err(error) = self.add_window(&mut merge, node, out, window, &times).await {
                    out.note(&format!("cannot search the log of {name} for replacements: {error:#}"));
                    sources.insert(name.clone(), Source::Unread);
                }
            }
        }

        if sources.is_empty() { Err("no node's export could be merged".into()) } else { Ok(merge.finish(sources)) }
    }

    /// Reads the earliest window first. If the node then fails, none of its requests is in a period too late.
    async fn add_node(
        self,
        merge: &mut Merge,
        node: &Client,
        out: Printer,
        period: &Range<UnixMillis>,
    ) -> anyhow::Result<(Coverage, Source)> {
        let before = period.start.minus(MARGIN_MS)..period.start;
        self.add_window(merge, node, out, Window::Before, &before).await?;
        let gaps = self.add_window(merge, node, out, Window::Within, period).await?;
        self.add_window(merge, node, out, Window::After, &(period.end..period.end.plus(MARGIN_MS))).await?;

        let source = gaps.complete_since.filter(|time| period.start <= *time).map_or(Source::Whole, Source::From);
        Ok((gaps.coverage.context("the node is older than version 0.5")?, source))
    }

    async fn add_window(
        self,
        merge: &mut Merge,
        node: &Client,
        out: Printer,
        window: Window,
        times: &Range<UnixMillis>,
    ) -> anyhow::Result<Gaps> {
        // A filter that ends at zero would have no end.
        if times.is_empty() {
            return Ok(Gaps::default());
        }

        let mut parts = 0;
        let take = |csv: &[u8]| {
            parts += 1;
            if parts % PROGRESS_PARTS == 0 {
                out.note(&format!("merging the nodes' logs: {} requests so far", merge.request_count()));
            }
            Ok(merge.add(window, str::from_utf8(csv).map_err(|_| MergeError::Format)?)?)
        };
        self.read(node, out, times, take).await
    }
}
