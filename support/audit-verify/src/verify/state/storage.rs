//! The port through which the verifier reaches its state.

use std::cell::RefCell;
use std::collections::BTreeMap;

/// A key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// The state cannot be used. No result of the audit is valid after this error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    #[error("{0}")]
    Storage(String),
    /// A stored value is not what the verifier wrote.
    #[error("its contents are damaged")]
    Damaged,
}

/// A sorted map of bytes. The caller decides when writes become durable: see [`crate::verify::Verifier::save`].
pub trait Storage {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// [`StateError`].
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StateError>;

    /// Sets the value of a key, or removes the key if `value` is `None`.
    ///
    /// # Errors
    /// [`StateError`].
    fn set(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), StateError>;

    /// Returns the first row whose key is at least `from`.
    ///
    /// # Errors
    /// [`StateError`].
    fn first_from(&self, from: &[u8]) -> Result<Option<Row>, StateError>;
}

/// A storage for logs that fit in memory.
#[derive(Debug, Clone, Default)]
pub struct MemoryStorage(RefCell<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Storage for MemoryStorage {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StateError> {
        Ok(self.0.borrow().get(key).cloned())
    }

    fn set(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), StateError> {
        match value {
            Some(value) => self.0.borrow_mut().insert(key.to_vec(), value.to_vec()),
            None => self.0.borrow_mut().remove(key),
        };
        Ok(())
    }

    fn first_from(&self, from: &[u8]) -> Result<Option<Row>, StateError> {
        Ok(self.0.borrow().range(from.to_vec()..).next().map(|(key, value)| (key.clone(), value.clone())))
    }
}
