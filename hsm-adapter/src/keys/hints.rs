//! The handle under which each key was last seen, by any session. On most HSMs it is valid in all sessions until the
//! login ends. It is only a hint: a session checks the object's attributes before it uses the handle.

use super::Key;
use cryptoki::object::ObjectHandle;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

#[derive(Default)]
pub struct HandleHints {
    handles: Mutex<HashMap<Key, ObjectHandle>>,
    has_new_login: AtomicBool,
}

impl HandleHints {
    pub fn get(&self, key: Key) -> Option<ObjectHandle> {
        self.handles.lock().get(&key).copied()
    }

    pub fn set(&self, key: Key, handle: Option<ObjectHandle>) {
        let mut handles = self.handles.lock();
        match handle {
            Some(handle) => handles.insert(key, handle),
            None => handles.remove(&key),
        };
    }

    /// Replaces all hints with a listing. A key that is listed twice gets none, so that its search reports the
    /// duplicate.
    pub fn replace(&self, listed: Vec<(Key, ObjectHandle)>) {
        let mut unique: HashMap<Key, Option<ObjectHandle>> = HashMap::new();
        for (key, handle) in listed {
            unique.entry(key).and_modify(|earlier| *earlier = None).or_insert(Some(handle));
        }
        *self.handles.lock() = unique.into_iter().filter_map(|(key, handle)| Some((key, handle?))).collect();
    }

    /// Records that the login was lost, which may have changed every handle.
    pub fn note_new_login(&self) {
        self.has_new_login.store(true, Ordering::Relaxed);
    }

    /// Whether the login was lost since the last call.
    pub fn take_new_login(&self) -> bool {
        self.has_new_login.swap(false, Ordering::Relaxed)
    }
}
