//! A map from label values to a series, in which a lookup allocates nothing.

use parking_lot::RwLock;

type Entry<T> = (Vec<String>, T);

/// Entries sorted by their label values. `T` is a handle that is cheap to clone.
pub(super) struct ByLabels<T>(RwLock<Vec<Entry<T>>>);

impl<T> Default for ByLabels<T> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<T: Clone> ByLabels<T> {
    pub(super) fn get(&self, labels: &[&str]) -> Option<T> {
        let entries = self.0.read();
        entries.get(search(&entries, labels).ok()?).map(|(_, value)| value.clone())
    }

    /// Adds `value`, unless another thread was first. Returns the value that the map has.
    pub(super) fn insert(&self, labels: &[&str], value: T) -> T {
        let mut entries = self.0.write();
        match search(&entries, labels) {
            Ok(position) => entries.get(position).map_or(value, |(_, first)| first.clone()),
            Err(position) => {
                entries.insert(position, (labels.iter().map(|label| (*label).to_owned()).collect(), value.clone()));
                value
            }
        }
    }

    pub(super) fn all(&self) -> Vec<Entry<T>> {
        self.0.read().clone()
    }
}

fn search<T>(entries: &[Entry<T>], labels: &[&str]) -> Result<usize, usize> {
    entries.binary_search_by(|(known, _)| known.iter().map(String::as_str).cmp(labels.iter().copied()))
}
