//! `ExportService`. Its responses contain only ciphertext.

use super::serve::{RunMode, SignedRequest, serve, span};
use super::service::service;
use crate::features::export::Export;
use crate::net::deadline;
use crate::net::wire::reply::status;
use crate::node::Node;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::{Reason, Refusal};
use tally_proto::v1;
use tally_proto::v1::export_service_server::{ExportService, ExportServiceServer};
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Largest request: an intent.
const MESSAGE_MAX_BYTES: usize = 2 * ENVELOPE_MAX_BYTES;

/// The number of responses buffered for a client that is not reading.
const RESPONSES_MAX: usize = 2;

/// How long a client may read nothing. Its export is then dropped, and with it the cards that await encryption.
const STALL_MAX: Duration = Duration::from_secs(60);

type Responses = mpsc::Sender<Result<v1::ExportCardsResponse, Status>>;
type ResponseStream = ReceiverStream<Result<v1::ExportCardsResponse, Status>>;

pub struct ExportApi {
    node: Arc<Node>,
    /// Exports take turns, page by page. Together they use one core and one HSM session, and leave the rest to signing.
    turn: Arc<Mutex<()>>,
}

pub fn service(node: Arc<Node>) -> ExportServiceServer<ExportApi> {
    ExportServiceServer::new(ExportApi { node, turn: Arc::default() }).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

impl SignedRequest for v1::ExportCardsRequest {
    fn take_envelope(&mut self) -> Option<v1::Envelope> {
        self.intent.take()
    }
}

service!(ExportService for ExportApi {
    export_cards(v1::ExportCardsRequest) -> ResponseStream;
} with {
    type ExportCardsStream = ResponseStream;
});

impl ExportApi {
    async fn export_cards(&self, request: Request<v1::ExportCardsRequest>) -> Result<Response<ResponseStream>, Status> {
        let open = |call, _| Export::open(self.node.vault.clone(), call);
        let export = serve(&self.node, request, span!("export"), RunMode::UntilDeadline, open).await?.into_inner();
        let node = self.node.clone();
        let turn = self.turn.clone();
        let (responses, outbound) = mpsc::channel(RESPONSES_MAX);
        tokio::spawn(deadline::hold_slot(async move {
            if let Err(refusal) = send_all(&node, export, &turn, &responses).await {
                tracing::warn!(%refusal, "an export of cards stopped before its end");
                // A client that has hung up gets no answer.
                drop(responses.send_timeout(Err(status(&refusal)), STALL_MAX).await);
            }
        }));
        Ok(Response::new(ReceiverStream::new(outbound)))
    }
}

async fn send_all(node: &Node, mut export: Export, turn: &Mutex<()>, responses: &Responses) -> Result<(), Refusal> {
    let rule = export.rule();
    let home = node.name().to_string();
    let mut next = Some(v1::ExportCardsResponse { rule, home, ..v1::ExportCardsResponse::default() });
    while let Some(response) = next {
        send(responses, response).await?;
        // In a hybrid domain, a page never has to wait, so the task would otherwise keep its thread.
        tokio::task::yield_now().await;
        let _turn = turn.lock().await;
        next = export.next(&node.vault).await?;
    }
    send(responses, export.finish(&node.vault).await?).await
}

async fn send(responses: &Responses, response: v1::ExportCardsResponse) -> Result<(), Refusal> {
    let sent = responses.send_timeout(Ok(response), STALL_MAX).await;
    sent.map_err(|_| Refusal::new(Reason::Deadline).with("detail", "the client has stopped reading"))
}
