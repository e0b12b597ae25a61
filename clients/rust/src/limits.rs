//! Reports the usage of velocity limits.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::{self, LimitsInfo};
use crate::timeouts::READ;
use tally_proto::v1;
use tally_proto::v1::limit_service_client::LimitServiceClient;

impl Client {
    /// Returns the usage of each velocity limit, as recorded by the first node that responds. Use [`Client::only`] to
    /// query a specific node.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn limits(&self) -> Result<LimitsInfo, ClientError> {
        let send = |c, r: v1::GetLimitsRequest| async move { LimitServiceClient::new(c).get_limits(r).await };
        self.call(READ, v1::GetLimitsRequest {}, send, response::limits).await
    }
}
