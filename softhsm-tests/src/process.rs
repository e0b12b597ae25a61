//! Runs each test in its own process, and lets it start other processes that act on its HSM.

use crate::kind::{Kind, Kryoptic, SoftHsm, TestHsm};
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::object::{Attribute, AttributeType};
use cryptoki::session::UserType;
use cryptoki::types::AuthPin;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};
use tally_hsm_adapter::Pkcs11Hsm;
use tally_hsm_adapter::testing::PIN;
use tally_ports::Pending;
use tally_ports::hsm::{Hsm as _, HsmError};

const DIR_ENV: &str = "TALLY_HSM_TEST_DIR";
const CASE_ENV: &str = "TALLY_HSM_TEST_CASE";
const ACTION_ENV: &str = "TALLY_HSM_TEST_DEED";

/// The last line that a successful test process prints. Exit code 0 is not enough, because a test name that matches
/// nothing also produces it.
const SUCCESS_MARKER: &str = "through";

/// Processes that run at the same time: they mostly sleep.
const PARALLEL: usize = 8;

/// Enough wrong PINs to lock any of these HSMs that locks at all.
const WRONG_PINS: usize = 12;

/// Longest that anything here takes on a loaded machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `test` with an empty directory, in a process of its own.
pub fn alone<K: Kind>(name: &str, test: impl FnOnce(&Path)) {
    match std::env::var_os(DIR_ENV).map(PathBuf::from) {
        Some(dir) => {
            match std::env::var(ACTION_ENV) {
                Ok(action) => run_action::<K>(&action),
                Err(_) => test(&dir),
            }
            exit_successfully();
        }
        None => {
            let dir = tempfile::tempdir().unwrap();
            assert_success(spawn_test_process::<K>(name, dir.path(), &[]), name);
        }
    }
}

/// Reruns the calling test in a child process for each of `cases`. In such a child, returns its case.
pub fn case<K: Kind>(name: &str, cases: &[&str]) -> Option<String> {
    if let Ok(case) = std::env::var(CASE_ENV) {
        return Some(case);
    }
    let queue = parking_lot::Mutex::new(cases.iter());
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL {
            scope.spawn(|| {
                loop {
                    let next = queue.lock().next();
                    let Some(case) = next else { return };
                    let dir = tempfile::tempdir().unwrap();
                    assert_success(spawn_test_process::<K>(name, dir.path(), &[(CASE_ENV, case)]), case);
                }
            });
        }
    });
    None
}

/// Runs an action on the HSM of the test `name` in another process, and waits for it.
pub fn in_another_process<K: Kind>(name: &str, dir: &Path, token: &TestHsm, action: &str) {
    let action = format!("{action} {}", token.serial);
    assert_success(spawn_test_process::<K>(name, dir, &[(ACTION_ENV, &action)]), &action);
}

/// Performs the requested action in the other process.
fn run_action<K: Kind>(action: &str) {
    let (action, serial) = action.split_once(' ').unwrap();
    let token = TestHsm { module: K::module(), real: K::module(), label: "node-1".into(), serial: serial.into() };
    match action {
        "be-refused" => {
            assert_eq!(Pkcs11Hsm::connect(token.config()).err(), Some(HsmError::PinRefused));
            return;
        }
        "sign" => {
            wait(Pkcs11Hsm::connect(token.config()).unwrap().sign_identity(b"vote".to_vec())).unwrap();
            return;
        }
        _ => {}
    }
    let context = Pkcs11::new(&token.real).unwrap();
    context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)).unwrap();
    let (context, slot) = token.raw();
    let pin = AuthPin::new(PIN.into());
    let other = AuthPin::new("another pin".into());
    let open = || context.open_rw_session(slot).unwrap();
    match action {
        "wrong-pin" => assert!(open().login(UserType::User, Some(&other)).is_err()),
        "wrong-pins" => {
            let session = open();
            for _ in 0..WRONG_PINS {
                assert!(session.login(UserType::User, Some(&other)).is_err());
            }
        }
        "unlock-pin" => {
            let session = open();
            session.login(UserType::So, Some(&pin)).unwrap();
            session.init_pin(&pin).unwrap();
        }
        "delete-all" | "delete-all-but-the-identity" => {
            let session = open();
            session.login(UserType::User, Some(&pin)).unwrap();
            for key in session.find_objects(&[Attribute::Token(true)]).unwrap() {
                let is_identity = session.get_attributes(key, &[AttributeType::Label]).unwrap()
                    == [Attribute::Label("tally-identity".into())];
                if action == "delete-all" || !is_identity {
                    session.destroy_object(key).unwrap();
                }
            }
        }
        "change-pin" => {
            let session = open();
            session.login(UserType::User, Some(&pin)).unwrap();
            session.set_pin(&pin, &other).unwrap();
        }
        "re-initialise" => {
            context.init_token(slot, &pin, "node-1").unwrap();
            let session = open();
            session.login(UserType::So, Some(&pin)).unwrap();
            session.init_pin(&pin).unwrap();
        }
        other => panic!("{other}"),
    }
}

/// Runs `child` in a forked process. Returns whether it returned `true`.
#[expect(unsafe_code, reason = "nothing else makes a process that has the module's state and none of its threads")]
pub fn fork(child: impl FnOnce() -> bool) -> bool {
    // SAFETY: no other thread in a test process holds an allocator or standard library lock that glibc does not reset
    // in the child. The child exits with `_exit`, which runs none of our code.
    let child = match unsafe { libc::fork() } {
        0 => {
            let passed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(child)).unwrap_or(false);
            // SAFETY: `_exit` takes only an integer.
            unsafe { libc::_exit(i32::from(!passed)) }
        }
        pid => pid,
    };
    assert!(child > 0, "no fork");
    let mut status = 0;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    // SAFETY: `status` is valid for writing one integer.
    while unsafe { libc::waitpid(child, &raw mut status, libc::WNOHANG) } != child {
        if Instant::now() >= deadline {
            // SAFETY: `kill` takes only integers. The child has not been reaped, so its PID has not been reused.
            unsafe { libc::kill(child, libc::SIGKILL) };
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0
}

fn spawn_test_process<K: Kind>(name: &str, dir: &Path, extra_env: &[(&str, &str)]) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture"])
        .env(DIR_ENV, dir)
        .env(SoftHsm::ENV, SoftHsm::configuration(dir))
        .env(Kryoptic::ENV, Kryoptic::configuration(dir))
        .env("P11FAULT_MODULE", K::module())
        .env("P11FAULT_FILE", dir.join("faults"))
        .env("P11FAULT_LOG", dir.join("faulted"))
        .envs(extra_env.iter().copied())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Exits a successful test process without returning from `main`. SoftHSM crashes in its own cleanup if a worker is
/// still closing its session.
#[expect(unsafe_code, reason = "nothing else ends a process without running what the module left for its end")]
#[expect(clippy::print_stdout, reason = "the process that waits reads it there")]
fn exit_successfully() -> ! {
    println!("{SUCCESS_MARKER}");
    // SAFETY: `_exit` takes only an integer and does not return.
    unsafe { libc::_exit(0) }
}

fn assert_success(child: Child, what: &str) {
    let output = child.wait_with_output().unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    let passed = output.status.success() && out.lines().any(|line| line.ends_with(SUCCESS_MARKER));
    assert!(passed, "{what}: {}\n{out}\n{err}", output.status);
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: std::sync::Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks on a future, without a timeout.
pub fn wait<T>(mut future: Pending<T>) -> T {
    let waker = Waker::from(std::sync::Arc::new(Unpark(std::thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => std::thread::park(),
        }
    }
}

/// Waits until something holds.
pub fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    wait_at_most(WAIT_TIMEOUT, what, condition);
}

/// The same, for something that is slow by design.
pub fn wait_at_most(timeout: Duration, what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + timeout;
    while !condition() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
