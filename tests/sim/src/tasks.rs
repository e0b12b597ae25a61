//! Runs the nodes' futures without a runtime. After each event all tasks are polled in a fixed order until none makes
//! progress. A task waits only for events that the scheduler picks: a packet, a timeout or the end of a pause.

use crate::cluster::{Cluster, Interruption};
use rand::RngExt as _;
use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tally_domain::{NodeName, Refusal};
use tally_signer::boot::BootIdentity;

/// A node's work in progress; a crash drops it.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()>>>;

/// Holds the cluster while tasks are polled, so that they can reach it.
#[derive(Clone, Default)]
pub(crate) struct SharedCluster(Rc<RefCell<Option<Cluster>>>);

impl SharedCluster {
    fn with<T>(&self, work: impl FnOnce(&mut Cluster) -> T) -> T {
        work(self.0.borrow_mut().as_mut().expect("tasks run only while the cluster is lent"))
    }
}

/// The pending timers. A timer is dropped with the future that set it.
#[derive(Default)]
pub(crate) struct Timers(Vec<Weak<()>>);

struct Timer(Rc<()>);

impl Timers {
    fn set(&mut self) -> Timer {
        let timer = Rc::new(());
        self.0.push(Rc::downgrade(&timer));
        Timer(timer)
    }

    /// The number of pending timers.
    pub(crate) fn count(&mut self) -> usize {
        self.0.retain(|timer| timer.strong_count() > 0);
        self.0.len()
    }

    /// Fires one of the timers that were counted.
    pub(crate) fn fire(&mut self, which: usize) {
        self.0.remove(which);
    }
}

impl Timer {
    fn has_fired(&self) -> bool {
        Rc::weak_count(&self.0) == 0
    }
}

/// One start of one node, as its tasks see it.
#[derive(Clone)]
pub(crate) struct SimHost {
    pub(crate) boot: Arc<BootIdentity>,
    shared: SharedCluster,
}

impl SimHost {
    /// Gives `work` the cluster and this node's name.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Cluster, &NodeName) -> T) -> T {
        self.shared.with(|cluster| work(cluster, &self.boot.node))
    }

    /// Waits until `ready` returns a value.
    pub(crate) async fn until<T>(&self, mut ready: impl FnMut(&mut Cluster, &NodeName) -> Option<T>) -> T {
        let found = poll_fn(|_| self.with(&mut ready).map_or(Poll::Pending, Poll::Ready)).await;
        self.with(|cluster, _| cluster.progress = true);
        found
    }

    /// As [`Self::until`]; `None` if the scheduler draws the time-out first.
    pub(crate) async fn until_or_timeout<T>(
        &self,
        mut ready: impl FnMut(&mut Cluster, &NodeName) -> Option<T>,
    ) -> Option<T> {
        let timer = self.with(|cluster, _| cluster.timeouts.set());
        self.until(|cluster, node| ready(cluster, node).map(Some).or(timer.has_fired().then_some(None))).await
    }

    /// Lets other events happen first.
    pub(crate) async fn sleep(&self) {
        let timer = self.with(|cluster, _| cluster.pauses.set());
        self.until(|_, _| timer.has_fired().then_some(())).await;
    }

    /// Does work that writes to the disk, which may be slow. If the node crashes at a write, this never returns.
    pub(crate) async fn write<T>(
        &self,
        work: impl FnOnce(&mut Cluster, &NodeName) -> Result<T, Interruption>,
    ) -> Result<T, Refusal> {
        if self.with(|cluster, _| cluster.rng.random_bool(cluster.faults.slow_write)) {
            self.sleep().await;
        }
        match self.with(work) {
            Ok(done) => Ok(done),
            Err(Interruption::Refused(refusal)) => Err(refusal),
            Err(Interruption::Crashed) => pending().await,
        }
    }
}

impl Cluster {
    /// Starts a task at a node that is up.
    pub(crate) fn spawn(&mut self, node: &NodeName, work: impl AsyncFnOnce(SimHost) + 'static) {
        let host = SimHost { boot: self.running_node(node).boot.clone(), shared: self.shared.clone() };
        self.running_node(node).tasks.push(Box::pin(work(host)));
        self.progress = true;
    }

    /// Polls all tasks until each has ended or waits.
    pub(crate) fn run_tasks(&mut self) {
        let shared = self.shared.clone();
        let world = self.world.clone();
        shared.0.replace(Some(std::mem::replace(self, Self::without_nodes(world.clone(), 0))));
        loop {
            shared.with(|cluster| cluster.progress = false);
            world.names.iter().for_each(|node| poll_node(&shared, node));
            if !shared.with(|cluster| cluster.progress) {
                break;
            }
        }
        *self = shared.0.take().expect("the cluster that was lent");
    }
}

fn poll_node(shared: &SharedCluster, node: &NodeName) {
    let tasks =
        shared.with(|cluster| cluster.is_up(node).then(|| std::mem::take(&mut cluster.running_node(node).tasks)));
    for mut task in tasks.into_iter().flatten() {
        let waits = task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
        if !shared.with(|cluster| cluster.is_up(node)) {
            return;
        }
        shared
            .with(|cluster| if waits { cluster.running_node(node).tasks.push(task) } else { cluster.progress = true });
    }
}
