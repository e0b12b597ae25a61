//! Connects a type's handlers to the trait that tonic generates for a gRPC service.

/// Implements a service trait by delegating each method to the type's inherent `async fn`s of the same names.
///
/// `#[tonic::async_trait]` would do the same, but it gives every method lifetime bounds of its own. The compiler then
/// cannot reuse its proof that `Node` and the shared futures are `Send`, and repeats it for each handler, which doubles
/// the time to compile this crate. Here the proof is made in `boxed`, which has no bounds.
macro_rules! service {
    (
        $service:ident for $api:ty { $($method:ident($request:ty) -> $response:ty;)* }
        $(with { $(type $stream:ident = $stream_type:ty;)* })?
    ) => {
        impl $service for $api {
            $($(type $stream = $stream_type;)*)?
            $(fn $method<'api, 'call>(
                &'api self,
                request: tonic::Request<$request>,
            ) -> $crate::api::grpc::service::ResponseFuture<'call, $response>
            where
                'api: 'call,
            {
                fn boxed(api: &$api, request: tonic::Request<$request>) -> $crate::api::grpc::service::ResponseFuture<'_, $response> {
                    // An inherent method takes precedence over the trait's.
                    Box::pin(api.$method(request))
                }
                boxed(self, request)
            })*
        }
    };
}
pub(super) use service;

/// The future that tonic expects from a handler.
pub(super) type ResponseFuture<'a, T> = futures_util::future::BoxFuture<'a, Result<tonic::Response<T>, tonic::Status>>;
