use super::*;
use std::fs::{self, Permissions};
use std::net::{TcpListener, TcpStream, ToSocketAddrs as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};

const PROFILES: [Profile; 4] = [Profile::Console, Profile::Outgoing, Profile::Relay, Profile::Processors];

/// Runs `work` on a confined thread, if the kernel can confine it.
fn confined(profile: Profile, folder: Option<&Path>, work: impl FnOnce() + Send) {
    let attempt = || match confine(profile, None, folder).unwrap().missing() {
        None => work(),
        Some(missing) => eprintln!("skipped: the kernel lacks {missing}"),
    };
    std::thread::scope(|scope| scope.spawn(attempt).join().unwrap());
}

#[test]
fn no_profile_reaches_the_files_or_sockets_of_its_user() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    fs::write(path("pin"), "1234").unwrap();
    fs::create_dir(path("own")).unwrap();
    let _listener = UnixListener::bind(path("socket")).unwrap();
    for profile in PROFILES {
        assert!(!profile.can_read(&path("pin")));
        confined(profile, Some(&path("own")), || {
            let outcomes = [
                fs::read(path("pin")).map(drop),
                fs::write(path("pin"), ""),
                fs::write(path("new"), ""),
                fs::remove_file(path("pin")),
                fs::read_dir(&dir).map(drop),
                fs::set_permissions(path("pin"), Permissions::from_mode(0o644)),
                fs::rename(path("pin"), path("own/pin")),
                fs::hard_link(path("pin"), path("own/pin")),
                symlink(path("pin"), path("own/pin")),
                fs::remove_dir(path("own")),
                UnixStream::connect(path("socket")).map(drop),
                UnixDatagram::pair().map(drop),
                TcpListener::bind("127.0.0.1:0").map(drop),
                std::process::Command::new("/bin/true").status().map(drop),
            ];
            assert!(outcomes.iter().all(Result::is_err), "{profile:?}: {outcomes:?}");
        });
    }
    assert_eq!(fs::read(path("pin")).unwrap(), b"1234");
}

#[test]
fn the_folder_and_threads_stay_usable() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    confined(Profile::Console, Some(dir.path()), || {
        fs::create_dir(path("drafts")).unwrap();
        fs::write(path("drafts/new"), "text").unwrap();
        fs::rename(path("drafts/new"), path("drafts/one")).unwrap();
        fs::File::open(path("drafts/one")).unwrap().sync_all().unwrap();
        fs::remove_dir_all(path("drafts")).unwrap();
        std::thread::spawn(|| ()).join().unwrap();
    });
}

#[test]
fn each_profile_connects_or_accepts_as_its_work_needs() {
    for profile in PROFILES {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _waiting = TcpStream::connect(address).unwrap();
        confined(profile, None, || {
            let connects = profile != Profile::Console;
            assert_eq!(listener.accept().is_ok(), matches!(profile, Profile::Console | Profile::Relay));
            assert_eq!(TcpStream::connect(address).is_ok(), connects);
            assert!(!connects || ("localhost", 443).to_socket_addrs().unwrap().all(|one| one.ip().is_loopback()));
        });
    }
}

#[test]
fn no_profile_acts_on_another_process() {
    use rustix::process::{Pid, Resource, getrlimit, prlimit, setpriority_process, test_kill_process};
    let mut child = std::process::Command::new("cat").stdin(std::process::Stdio::piped()).spawn().unwrap();
    let pid = Pid::from_child(&child);
    let attempts = || {
        [
            test_kill_process(pid).is_ok(),
            prlimit(Some(pid), Resource::Core, getrlimit(Resource::Core)).is_ok(),
            setpriority_process(Some(pid), 19).is_ok(),
            fs::File::open(format!("/proc/{}/mem", pid.as_raw_nonzero())).is_ok(),
        ]
    };
    assert_eq!(attempts(), [true; 4]);
    PROFILES.into_iter().for_each(|profile| confined(profile, None, || assert_eq!(attempts(), [false; 4])));
    child.wait().unwrap();
}
