//! A TCP relay between a replica and its database that injects network faults.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

/// A relay on 127.0.0.1. It ends with the test's process.
pub struct Relay {
    pub port: u16,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    cut_off: AtomicBool,
    /// If not 0, selects the point at which the next large message breaks its connection.
    break_seed: AtomicU64,
    broken: AtomicU64,
}

impl Relay {
    /// Smallest message that is taken for an append: no other statement of an owner is as long.
    pub const APPEND_BYTES: usize = 2_000;

    /// Passes connections on to this port.
    pub fn to(target: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let state = Arc::<State>::default();
        let port = listener.local_addr().unwrap().port();
        let shared = state.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(("127.0.0.1", target)) else { continue };
                let drop_response = Arc::new(AtomicBool::new(false));
                for (from, to, is_upstream) in [(&client, &server, true), (&server, &client, false)] {
                    let from = from.try_clone().unwrap();
                    let to = to.try_clone().unwrap();
                    let state = shared.clone();
                    let drop_response = drop_response.clone();
                    std::thread::spawn(move || forward(from, to, is_upstream, &state, &drop_response));
                }
            }
        });
        Self { port, state }
    }

    /// Drops all bytes from now on, or passes them again. Connections stay open.
    pub fn cut_off(&self, cut_off: bool) {
        self.state.cut_off.store(cut_off, SeqCst);
    }

    /// Breaks the connection during the next append. `seed` selects the point: within its bytes, right after them, or
    /// when its response arrives.
    pub fn break_next_append(&self, seed: u32) {
        self.state.break_seed.store(u64::from(seed) + 1, SeqCst);
    }

    /// How many appends it has broken.
    pub fn broken(&self) -> u64 {
        self.state.broken.load(SeqCst)
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_upstream: bool, state: &State, drop_response: &AtomicBool) {
    let mut buffer = vec![0; 64 * 1024];
    let _closed = to.set_nodelay(true);
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        if state.cut_off.load(SeqCst) {
            continue;
        }
        let seed =
            if is_upstream && read >= Relay::APPEND_BYTES { state.break_seed.swap(0, SeqCst) as usize } else { 0 };
        state.broken.fetch_add((seed != 0).into(), SeqCst);
        let (sent, closes) = match (seed, seed % 3) {
            (0, _) if !is_upstream && drop_response.load(SeqCst) => (0, true),
            (0, _) => (read, false),
            (_, mode) => {
                drop_response.store(true, SeqCst);
                (if mode == 0 { seed / 3 % read } else { read }, mode != 2)
            }
        };
        if to.write_all(buffer.split_at(sent).0).is_err() || closes {
            break;
        }
    }
    let _closed = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Write));
}
