//! A clock that runs at a fixed distance from this machine's, so that nothing depends on the date of a test.

use crate::harness::admins::now;
use crate::harness::cluster::Cluster;
use tally_domain::UnixMillis;

#[derive(Clone, Copy)]
pub struct Clock {
    offset_ms: i64,
}

impl Clock {
    pub fn starting_at(time: UnixMillis) -> Self {
        Self { offset_ms: time.0.cast_signed() - now().0.cast_signed() }
    }

    pub fn now(self) -> UnixMillis {
        UnixMillis(now().0.checked_add_signed(self.offset_ms).unwrap())
    }

    /// Starts these nodes with this clock, and waits until they serve.
    pub async fn start_nodes(self, cluster: &mut Cluster, nodes: &[usize]) {
        for &i in nodes {
            cluster.launch(i, &[("TALLY_TEST_CLOCK_OFFSET_MS", &self.offset_ms.to_string())]);
        }
        for &i in nodes {
            cluster.wait_serving(i).await;
        }
    }
}
