//! Searches, exports and reports, and reporting outcomes and balances.

use crate::client::Client;
use crate::error::ClientError;
use crate::exact_key::known_schemes;
use crate::liveness::ProbeTimeouts;
use crate::response::{self, BadField, RequestInfo};
use crate::timeouts::{READ, Timeouts};
use std::ops::Range;
use tally_domain::balances::{BALANCES_TYPE, Balance, Balances};
use tally_domain::dsse::Envelope;
use tally_domain::outcome::{OUTCOME_TYPE, Outcome, Progress};
use tally_domain::{RequestId, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::activity_service_client::ActivityServiceClient;

pub use v1::{ReportTable, RequestDetails, RequestFilter, RequestPayment};

/// The timeouts are long, because a report reads all events of its period.
const QUERY: Timeouts = Timeouts::new(60, 120, ProbeTimeouts::LONG);

/// The maximum response size. It fits the CSV of the largest payroll, which is returned in one part.
const RESPONSE_MAX_BYTES: usize = 32 * 1024 * 1024;

/// A response from a node's audit log index. The node starts building the index at the first query.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Indexed<T> {
    /// The result.
    pub found: T,
    /// The cursor to pass as `page` to get more results. `None` after the last page.
    pub next: Option<String>,
    /// The number of audit log entries that are not indexed yet. Repeat the query until it is zero.
    pub behind: u64,
    /// Set if the node has dropped old requests, or if its machine is new or was restored. Results are complete after
    /// this time. Reports still count dropped requests, from daily totals.
    pub complete_since: Option<UnixMillis>,
    /// What else the node's log lacks in the period of the query. Nodes before version 0.5 do not say.
    pub coverage: Option<Coverage>,
}

/// What a node's log lacks in the period of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// The node.
    pub node: String,
    /// Whether it is or was a witness, which sees only requests that need a limit or an approval.
    pub witness: bool,
    /// The periods in which it may have missed requests because it was stopped, oldest first.
    pub downtimes: Vec<Range<UnixMillis>>,
    /// The signers in its active bundle. Their logs together have every payment.
    pub signers: Vec<String>,
    /// The time before which it has dropped single requests.
    pub retained_from: Option<UnixMillis>,
}

fn read_coverage(v1::Coverage { node, witness, downtimes, signers, retained_from_ms }: v1::Coverage) -> Coverage {
    let downtimes = downtimes.iter().map(|down| UnixMillis(down.since_ms)..UnixMillis(down.until_ms)).collect();
    let retained_from = Some(UnixMillis(retained_from_ms)).filter(|time| time.0 > 0);
    Coverage { node, witness, downtimes, signers, retained_from }
}

/// A report.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// Its heading.
    pub title: String,
    /// Its tables.
    pub tables: Vec<ReportTable>,
    /// The report as one HTML file, with charts.
    pub html: String,
}

/// The tenants that an export or a report covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tenants {
    /// The profile's tenant only.
    Own,
    /// All tenants. Only auditors may use this.
    All,
}

fn indexed<T>(
    found: T,
    next: String,
    behind: u64,
    complete_since_ms: u64,
    coverage: Option<v1::Coverage>,
) -> Result<Indexed<T>, BadField> {
    let coverage = coverage.map(read_coverage);
    let complete_since = Some(UnixMillis(complete_since_ms)).filter(|since| since.0 > 0);
    Ok(Indexed { found, next: Some(next).filter(|next| !next.is_empty()), behind, complete_since, coverage })
}

/// An older node ignores the choice of the signature's time, and would answer another question.
fn check_understood(by_signature: bool, coverage: Option<&v1::Coverage>) -> Result<(), BadField> {
    if by_signature && coverage.is_none() {
        Err(BadField("coverage, which needs a node of version 0.5"))
    } else {
        Ok(())
    }
}

impl Client {
    /// Returns a page of the tenant's requests that match a filter, newest first, with amounts and payees.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn search_requests(
        &self,
        filter: RequestFilter,
        limit: u32,
        page: Option<&str>,
    ) -> Result<Indexed<Vec<(RequestInfo, Option<RequestDetails>)>>, ClientError> {
        self.search_page(filter, false, limit, page).await
    }

    /// Like [`Client::search_requests`], but finds only signed requests, and applies the filter's times to their
    /// signature.
    ///
    /// # Errors
    /// [`ClientError`], also if the node is older than version 0.5.
    pub async fn search_signed(
        &self,
        filter: RequestFilter,
        limit: u32,
        page: Option<&str>,
    ) -> Result<Indexed<Vec<(RequestInfo, Option<RequestDetails>)>>, ClientError> {
        self.search_page(filter, true, limit, page).await
    }

    async fn search_page(
        &self,
        filter: RequestFilter,
        by_signature: bool,
        limit: u32,
        page: Option<&str>,
    ) -> Result<Indexed<Vec<(RequestInfo, Option<RequestDetails>)>>, ClientError> {
        let tenant = self.tenant_filter(Tenants::Own);
        let page_token = page.unwrap_or_default().into();
        let request = v1::SearchRequestsRequest {
            tenant,
            filter: Some(filter),
            page_size: limit,
            page_token,
            by_signature,
            known_schemes: known_schemes(),
        };
        let send = |c, r: v1::SearchRequestsRequest| async move {
            ActivityServiceClient::new(c).max_decoding_message_size(RESPONSE_MAX_BYTES).search_requests(r).await
        };
        let read = |page: v1::SearchRequestsResponse| {
            check_understood(by_signature, page.coverage.as_ref())?;
            let found = page.requests.into_iter().map(|one| Ok((response::request(one.request)?, one.details)));
            indexed(
                found.collect::<Result<_, BadField>>()?,
                page.next_page_token,
                page.behind_leaves,
                page.complete_since_ms,
                page.coverage,
            )
        };
        self.call(QUERY, request, send, read).await
    }

    /// Returns one part of the CSV export of the requests that match a filter. `language` is `en` or `zh`.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn export_requests(
        &self,
        tenants: Tenants,
        filter: RequestFilter,
        language: &str,
        page: Option<&str>,
    ) -> Result<Indexed<Vec<u8>>, ClientError> {
        self.export_part(tenants, filter, false, language, page).await
    }

    /// Like [`Client::export_requests`], for the payments that were signed within the filter's times. A report for the
    /// same period counts exactly these.
    ///
    /// # Errors
    /// [`ClientError`], also if the node is older than version 0.5.
    pub async fn export_signed_payments(
        &self,
        tenants: Tenants,
        filter: RequestFilter,
        language: &str,
        page: Option<&str>,
    ) -> Result<Indexed<Vec<u8>>, ClientError> {
        self.export_part(tenants, filter, true, language, page).await
    }

    async fn export_part(
        &self,
        tenants: Tenants,
        filter: RequestFilter,
        signed_payments: bool,
        language: &str,
        page: Option<&str>,
    ) -> Result<Indexed<Vec<u8>>, ClientError> {
        let tenant = self.tenant_filter(tenants);
        let page_token = page.unwrap_or_default().into();
        let request = v1::ExportRequestsRequest {
            tenant,
            filter: Some(filter),
            language: language.into(),
            page_token,
            signed_payments,
        };
        let send = |c, r: v1::ExportRequestsRequest| async move {
            ActivityServiceClient::new(c).max_decoding_message_size(RESPONSE_MAX_BYTES).export_requests(r).await
        };
        self.call(QUERY, request, send, |part| {
            check_understood(signed_payments, part.coverage.as_ref())?;
            indexed(part.csv, part.next_page_token, part.behind_leaves, part.complete_since_ms, part.coverage)
        })
        .await
    }

    /// The report of a period, from the log of the first node that answers.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn report(
        &self,
        tenants: Tenants,
        period: Range<UnixMillis>,
        language: &str,
    ) -> Result<Indexed<Report>, ClientError> {
        let request = v1::GetReportRequest {
            tenant: self.tenant_filter(tenants),
            since_ms: period.start.0,
            until_ms: period.end.0,
            language: language.into(),
        };
        let send = |c, r: v1::GetReportRequest| async move {
            ActivityServiceClient::new(c).max_decoding_message_size(RESPONSE_MAX_BYTES).get_report(r).await
        };
        let read = |v1::GetReportResponse { title, tables, html, behind_leaves, complete_since_ms, coverage }| {
            indexed(Report { title, tables, html }, String::new(), behind_leaves, complete_since_ms, coverage)
        };
        self.call(QUERY, request, send, read).await
    }

    /// Reports to every node what happened to a signed payment at the chain or bank. Returns the endpoints that did not
    /// accept it, with their errors. The call is safe to repeat.
    ///
    /// # Errors
    /// [`ClientError`] if no node accepted the report.
    pub async fn report_outcome(
        &self,
        id: RequestId,
        progress: Progress,
        transaction: &str,
        at: UnixMillis,
    ) -> Result<Vec<(String, ClientError)>, ClientError> {
        if !Outcome::is_valid_transaction_id(transaction) {
            return Err(ClientError::Order {
                field: "transaction",
                want: "it must be up to 128 letters, digits and ._:/-",
            });
        }
        let profile = self.profile();
        let intent_digest = self.find_request(id).await?.intent_digest;
        let cluster = profile.cluster.clone();
        let tenant = profile.tenant.clone();
        let client = profile.client.clone();
        let outcome = Outcome {
            cluster,
            tenant,
            client,
            request_id: id,
            intent_digest,
            progress,
            transaction: transaction.into(),
            at,
        };
        let envelope = profile.intent_key()?.seal(OUTCOME_TYPE, outcome.to_bytes())?;
        let request = v1::ReportOutcomeRequest { outcome: Some(crate::params::to_wire(&envelope)) };
        let send =
            |c, r: v1::ReportOutcomeRequest| async move { ActivityServiceClient::new(c).report_outcome(r).await };
        self.tell_all(|one| {
            let request = request.clone();
            async move { one.call(READ, request, send, |_| Ok(())).await }
        })
        .await
    }

    /// Hands every node a summary of what the tenant's keys hold, for display. It replaces this client's earlier
    /// summary. Returns the endpoints that did not accept it, with their errors. Requires bundle edition 3.
    ///
    /// # Errors
    /// [`ClientError`] if no node accepted the summary.
    pub async fn report_balances(
        &self,
        mut balances: Vec<Balance>,
        at: UnixMillis,
    ) -> Result<Vec<(String, ClientError)>, ClientError> {
        balances.sort_by(|a, b| a.subject().cmp(&b.subject()));
        let profile = self.profile();
        let cluster = profile.cluster.clone();
        let tenant = profile.tenant.clone();
        let client = profile.client.clone();
        let summary = Balances { cluster, tenant, client, at, balances };
        let envelope = profile.intent_key()?.seal(BALANCES_TYPE, summary.to_bytes())?;
        if Balances::read_unverified(&envelope).is_none() {
            let want = "it must list up to 4,096 decimal amounts, one for each key, chain and asset";
            return Err(ClientError::Order { field: "balances", want });
        }
        let request = v1::ReportBalancesRequest { balances: Some(crate::params::to_wire(&envelope)) };
        let send =
            |c, r: v1::ReportBalancesRequest| async move { ActivityServiceClient::new(c).report_balances(r).await };
        self.tell_all(|one| {
            let request = request.clone();
            async move { one.call(READ, request, send, |_| Ok(())).await }
        })
        .await
    }

    /// The latest summary of balances from each client of the tenant, newest first, at the first node that answers.
    /// That node has verified their signatures.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn balances(&self) -> Result<Vec<Balances>, ClientError> {
        let request = v1::GetBalancesRequest { tenant: self.tenant_filter(Tenants::Own) };
        let send = |c, r: v1::GetBalancesRequest| async move { ActivityServiceClient::new(c).get_balances(r).await };
        let summary = |v1::Envelope { payload, payload_type, .. }| {
            let envelope = Envelope { payload, payload_type, signatures: Vec::new() };
            Balances::read_unverified(&envelope).ok_or(BadField("summaries"))
        };
        self.call(READ, request, send, |r| r.summaries.into_iter().map(summary).collect()).await
    }

    /// Makes one call to each endpoint, concurrently. Fails only if all of them fail.
    async fn tell_all<F: Future<Output = Result<(), ClientError>>>(
        &self,
        tell: impl Fn(Self) -> F,
    ) -> Result<Vec<(String, ClientError)>, ClientError> {
        let calls = (0..).map_while(|index| self.only(index)).map(|one| tell(one.once()));
        let results = self.endpoints().zip(futures_util::future::join_all(calls).await);
        let failures: Vec<_> =
            results.filter_map(|(endpoint, result)| Some((endpoint.into(), result.err()?))).collect();
        if failures.len() < self.endpoints().count() {
            Ok(failures)
        } else {
            failures.into_iter().next().map_or(Ok(Vec::new()), |(_, error)| Err(error))
        }
    }

    fn tenant_filter(&self, tenants: Tenants) -> String {
        match tenants {
            Tenants::Own => self.profile().tenant.to_string(),
            Tenants::All => "*".into(),
        }
    }
}
