use super::rig::{CHILD, Rig, route, secret, send, wait_for};
use crate::test_processor::{Behavior, Tls};
use rustix::process::{Pid, Signal, kill_process};
use std::io::ErrorKind;
use tally_outbound::{InDoubt, NotSent, Outbound};

fn children() -> Vec<Pid> {
    let threads = std::fs::read_dir("/proc/self/task").unwrap().flatten();
    let lists: String = threads.flat_map(|thread| std::fs::read_to_string(thread.path().join("children"))).collect();
    lists.split_whitespace().map(|pid| Pid::from_raw(pid.parse().unwrap()).unwrap()).collect()
}

/// The current outbound process, once the earlier ones have exited. Call this after a connection has succeeded.
async fn only_child() -> Pid {
    wait_for(|| <[Pid; 1]>::try_from(children()).ok()).await[0]
}

#[tokio::test]
async fn the_process_inherits_nothing_and_is_protected() {
    let rig = Rig::unconfigured(Tls::Modern).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let _inheritable = rustix::io::dup(&file).unwrap();
    rig.configure(|_, _| {});
    rig.forward().await.unwrap();
    let pid = only_child().await;
    let connection = rig.connect().await;
    [Signal::HUP, Signal::TERM].into_iter().for_each(|signal| kill_process(pid, signal).unwrap());
    assert_eq!(send(connection, rig.route.clone()).await.unwrap().status, 200);
    let path = |name: &str| format!("/proc/{}/{name}", pid.as_raw_nonzero());
    let read = |name: &str| std::fs::read_to_string(path(name));
    assert_eq!(read("comm").unwrap(), "tallyd-outbound\n");
    let limits = read("limits").unwrap();
    assert!(limits.split_whitespace().collect::<Vec<_>>().join(" ").contains("core file size 0 0"), "{limits}");
    let niceness = |pid| rustix::process::getpriority_process(pid).unwrap();
    assert_eq!(niceness(Some(pid)), (niceness(None) + 5).min(19));
    // Only root can look into a process that is not dumpable.
    if rustix::process::geteuid().is_root() {
        assert_eq!(read("environ").unwrap(), "");
        let mut open = std::fs::read_dir(path("fd")).unwrap().flat_map(|fd| std::fs::read_link(fd.unwrap().path()));
        assert!(open.all(|target| target != file.path()));
    } else {
        assert_eq!(read("environ").unwrap_err().kind(), ErrorKind::PermissionDenied);
    }
    rig.outbound.configure(Vec::new());
    wait_for(|| children().is_empty().then_some(())).await;
}

#[tokio::test]
async fn the_death_of_the_process_leaves_its_calls_in_doubt_and_the_next_call_starts_another() {
    let rig = Rig::start().await;
    rig.server.set(Behavior::Stall);
    let call = tokio::spawn(send(rig.connect().await, rig.route.clone()));
    rig.wait_for_requests(1).await;
    kill_process(only_child().await, Signal::KILL).unwrap();
    assert_eq!(call.await.unwrap(), Err(InDoubt::ProcessFailed));
    rig.server.set(Behavior::Approve);
    assert_eq!(rig.forward().await.unwrap().filtered.fields["id"], "ch_2");
}

#[tokio::test]
async fn a_paused_process_is_replaced_and_sends_nothing_after_the_timeout() {
    let rig = Rig::start().await;
    let hurried = route("127.0.0.1", rig.server.port, "1s");
    // The second connection keeps the process from being killed.
    let connection = rig.outbound.connect(&hurried).await.unwrap();
    let _other = rig.connect().await;
    let paused = only_child().await;
    kill_process(paused, Signal::STOP).unwrap();
    assert_eq!(send(connection, hurried).await, Err(InDoubt::TimedOut));
    assert_eq!(rig.forward().await.unwrap().status, 200);
    kill_process(paused, Signal::CONT).unwrap();
    wait_for(|| (rig.server.closed_unused() == 1).then_some(())).await;
    assert_eq!(rig.server.count(), 1);
}

#[tokio::test]
async fn a_reload_applies_to_new_calls_and_ends_the_old_process_after_its_last_call() {
    let rig = Rig::start().await;
    let earlier = rig.connect().await;
    let old = only_child().await;
    rig.configure(|_, secrets| secrets.auth = secret("sk_renewed"));
    rig.forward().await.unwrap();
    assert_eq!(send(earlier, rig.route.clone()).await.unwrap().status, 200);
    let sent: Vec<_> = rig.server.received().iter().map(|request| request.headers["authorization"].clone()).collect();
    assert_eq!(sent, ["Bearer sk_renewed", "Bearer sk_test_0123456789"]);
    assert_ne!(only_child().await, old);
}

#[tokio::test]
async fn the_node_checks_what_the_process_replies() {
    let mut rig = Rig::unconfigured(Tls::Modern).await;
    let dir = tempfile::tempdir_in(tally_checkout::scratch()).unwrap();
    let run_as = |rig: &mut Rig, name: &str| {
        std::fs::hard_link(tally_checkout::program(CHILD), dir.path().join(name)).unwrap();
        rig.outbound = Outbound::with_program(dir.path().join(name));
        rig.configure(|_, _| {});
    };
    run_as(&mut rig, "liar-200");
    let filtered = rig.forward().await.unwrap().filtered;
    assert_eq!((filtered.fields, filtered.withheld), ([("id".into(), "ch_1".into())].into(), vec!["echo".into()]));
    run_as(&mut rig, "liar-4242");
    assert_eq!(rig.forward().await, Err(InDoubt::ProcessFailed));
    run_as(&mut rig, "liar-that-exits");
    assert!(matches!(rig.not_sent().await, NotSent::Failed(_)));
}
