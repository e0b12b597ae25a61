//! Supervises background tasks. A node whose backups or housekeeping have crashed must not keep reporting itself as
//! healthy.

use futures_util::FutureExt as _;
use std::panic::AssertUnwindSafe;
use tokio::task::JoinSet;

/// A background task has panicked. The panic's message is omitted, because it may contain request data.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the background task `{0}` crashed")]
pub struct TaskCrashed(&'static str);

/// A set of named tasks. Dropping it aborts them.
#[derive(Default)]
pub struct Supervisor(JoinSet<Result<(), TaskCrashed>>);

impl Supervisor {
    /// Starts a task. The task may return when it has no more work to do.
    pub fn spawn(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let task = AssertUnwindSafe(task.boxed()).catch_unwind();
        self.0.spawn(task.map(move |outcome| outcome.map_err(|_| TaskCrashed(name))));
    }

    /// Waits until a task panics.
    pub async fn crashed(&mut self) -> TaskCrashed {
        while let Some(outcome) = self.0.join_next().await {
            if let Ok(Err(crashed)) = outcome {
                return crashed;
            }
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_is_reported_with_the_name_of_its_task() {
        let mut tasks = Supervisor::default();
        tasks.spawn("finished", async {});
        tasks.spawn("running", std::future::pending());
        tasks.spawn("backup", async { panic!("request data") });
        assert_eq!(tasks.crashed().await.to_string(), "the background task `backup` crashed");
    }

    #[tokio::test]
    async fn task_that_returns_is_not_a_crash() {
        let mut tasks = Supervisor::default();
        tasks.spawn("finished", async {});
        while !tasks.0.is_empty() {
            tokio::task::yield_now().await;
            assert_eq!(tasks.crashed().now_or_never(), None);
        }
    }
}
