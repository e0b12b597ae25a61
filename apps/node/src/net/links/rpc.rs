//! The calls to peers that can travel on a multiplexed stream, as types.

use super::PeerClient;
use prost::Message;
use tally_proto::v1;
use tonic::{Request, Response, Status};

/// A method of `PeerService`.
pub trait Method: 'static {
    const NAME: &'static str;
    type Request: PeerMessage;
    type Response: PeerMessage;

    /// Makes the call without a stream.
    fn unary(
        client: PeerClient,
        request: Request<Self::Request>,
    ) -> impl Future<Output = Result<Response<Self::Response>, Status>> + Send;
}

/// The request or response of a [`Method`].
pub trait PeerMessage: Message + Default + 'static {
    /// The field for the sender's signed log position, if this message must be accompanied by one. The transport fills
    /// it in, or sends one position for all messages of a batch.
    fn leaf(&mut self) -> Option<&mut Option<v1::Statement>>;
}

macro_rules! methods {
    ($($name:ident: $function:ident($request:ident) -> $response:ident;)*) => {$(
        #[doc = concat!("`PeerService.", stringify!($name), "`.")]
        pub struct $name;

        impl Method for $name {
            const NAME: &'static str = stringify!($name);
            type Request = v1::$request;
            type Response = v1::$response;

            async fn unary(
                mut client: PeerClient,
                request: Request<v1::$request>,
            ) -> Result<Response<v1::$response>, Status> {
                client.$function(request).await
            }
        }
    )*};
}

methods! {
    ProposeSign: propose_sign(ProposeSignRequest) -> ProposeSignResponse;
    Vote: vote(VoteRequest) -> VoteResponse;
    ExchangePartials: exchange_partials(ExchangePartialsRequest) -> ExchangePartialsResponse;
    CheckReservations: check_reservations(CheckReservationsRequest) -> CheckReservationsResponse;
    Recover: recover(RecoverRequest) -> RecoverResponse;
    Deliver: deliver(DeliverRequest) -> DeliverResponse;
    Complete: complete(CompleteRequest) -> CompleteResponse;
    HandResult: hand_result(CompleteRequest) -> CompleteResponse;
}

macro_rules! messages {
    ($($message:ident: |$this:pat_param| $leaf:expr;)*) => {$(
        impl PeerMessage for v1::$message {
            fn leaf(&mut self) -> Option<&mut Option<v1::Statement>> {
                let $this = self;
                $leaf
            }
        }
    )*};
}

messages! {
    ProposeSignRequest: |request| request.offer.as_mut().map(|offer| &mut offer.leaf);
    ProposeSignResponse: |response| response.offer.as_mut().map(|offer| &mut offer.leaf);
    VoteRequest: |_| None;
    VoteResponse: |response| response.vote.is_some().then_some(&mut response.leaf);
    ExchangePartialsRequest: |request| Some(&mut request.leaf);
    ExchangePartialsResponse: |response| Some(&mut response.leaf);
    CheckReservationsRequest: |_| None;
    CheckReservationsResponse: |_| None;
    RecoverRequest: |_| None;
    RecoverResponse: |response| Some(&mut response.leaf);
    DeliverRequest: |request| Some(&mut request.leaf);
    DeliverResponse: |_| None;
    CompleteRequest: |request| Some(&mut request.leaf);
    CompleteResponse: |_| None;
}
