//! Typed collections over a [`Storage`], with a write-back cache.
//!
//! Operations do not return errors. The first failure is remembered, later reads find nothing, and the verifier asks
//! for the failure before it saves or reports anything.

use super::Tag;
use super::codec::{Codec, encode, read_bytes, write_bytes};
use super::storage::{Row, StateError, Storage};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::marker::PhantomData;
use std::ops::Range;

/// The memory of the cache. It holds several thousand requests, so most rows are written only once.
const CACHE_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The memory that a cached row takes beside its key and value.
const ROW_OVERHEAD_BYTES: usize = 192;

/// The size of a group's row. It holds an ordinary request, and is short enough for a linear search.
const GROUP_MAX_BYTES: usize = 4 * 1024;

/// The number of a list's items that share a group. That many lines of a report normally fit.
const ITEMS_PER_GROUP: u64 = 16;

/// The first byte of a group's row if some of its fields have rows of their own.
const HAS_OVERFLOW: u8 = 1;

/// All collections of one audit.
pub(in crate::verify) struct Tables<'a> {
    storage: &'a dyn Storage,
    cache: RefCell<Cache>,
    failure: OnceCell<StateError>,
}

#[derive(Default)]
struct Cache {
    rows: HashMap<Vec<u8>, Cached>,
    /// The keys of the changed rows. They are written in order, so that neighbours share their page writes.
    changed: BTreeSet<Vec<u8>>,
    bytes: usize,
}

struct Cached {
    value: Option<Vec<u8>>,
    is_changed: bool,
}

impl Cached {
    fn bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Vec::capacity)
    }
}

impl<'a> Tables<'a> {
    pub(in crate::verify) fn new(storage: &'a dyn Storage) -> Self {
        Self { storage, cache: RefCell::default(), failure: OnceCell::new() }
    }

    /// Returns the first failure.
    pub(in crate::verify) fn status(&self) -> Result<(), StateError> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Writes all changes to the storage.
    pub(in crate::verify) fn flush(&self) {
        self.write_back(&mut self.cache.borrow_mut(), &[]);
    }

    /// Passes on a value that an undamaged state always has.
    pub(in crate::verify) fn require<T>(&self, value: Option<T>) -> Option<T> {
        self.attempt(|| value.ok_or(StateError::Damaged))
    }

    fn attempt<T>(&self, operation: impl FnOnce() -> Result<T, StateError>) -> Option<T> {
        self.status().and_then(|()| operation()).map_err(|error| self.failure.set(error)).ok()
    }

    fn decode<T: Codec>(&self, mut bytes: &[u8]) -> Option<T> {
        self.require(T::read(&mut bytes).filter(|_| bytes.is_empty()))
    }

    fn write_back(&self, cache: &mut Cache, prefix: &[u8]) {
        let keys = cache.changed.range(prefix.to_vec()..).take_while(|key| key.starts_with(prefix));
        for key in keys.cloned().collect::<Vec<_>>() {
            cache.changed.remove(&key);
            if let Some(row) = cache.rows.get_mut(&key) {
                row.is_changed = false;
                self.attempt(|| self.storage.set(&key, row.value.as_deref()));
            }
        }
    }

    /// Gives access to a row. If the row is not cached, `load` provides its value.
    fn access<T>(&self, key: &[u8], load: impl FnOnce() -> Option<Vec<u8>>, visit: impl FnOnce(&mut Cached) -> T) -> T {
        let cache = &mut *self.cache.borrow_mut();
        if cache.bytes > CACHE_MAX_BYTES {
            self.write_back(cache, &[]);
            cache.rows.clear();
            cache.bytes = 0;
        }
        let row = match cache.rows.get_mut(key) {
            Some(row) => row,
            None => {
                let row = Cached { value: load(), is_changed: false };
                cache.bytes += 2 * key.len() + row.bytes() + ROW_OVERHEAD_BYTES;
                cache.rows.entry(key.to_vec()).or_insert(row)
            }
        };
        let bytes_before = row.bytes();
        let was_changed = row.is_changed;
        let result = visit(row);
        cache.bytes = cache.bytes + row.bytes() - bytes_before;
        if row.is_changed && !was_changed {
            cache.changed.insert(key.to_vec());
        }
        result
    }

    fn with_row<T>(&self, key: &[u8], visit: impl FnOnce(&mut Cached) -> T) -> T {
        self.access(key, || self.attempt(|| self.storage.get(key)).flatten(), visit)
    }

    fn get<V: Codec>(&self, key: &[u8]) -> Option<V> {
        self.with_row(key, |row| self.decode(row.value.as_deref()?))
    }

    fn set(&self, key: &[u8], value: Option<Vec<u8>>) {
        self.access(key, || None, |row| *row = Cached { value, is_changed: true });
    }

    fn first_from(&self, prefix: &[u8], from: &[u8]) -> Option<Row> {
        self.write_back(&mut self.cache.borrow_mut(), prefix);
        self.attempt(|| self.storage.first_from(from))?.filter(|(key, _)| key.starts_with(prefix))
    }

    fn get_field<V: Codec>(&self, group: &[u8], name: &[u8]) -> Option<V> {
        let (value, has_overflow) = self.with_row(group, |row| {
            let row = row.value.as_deref().unwrap_or_default();
            (find_field(row, name).and_then(|(_, value)| self.decode(value)), row.first() == Some(&HAS_OVERFLOW))
        });
        if value.is_none() && has_overflow { self.get(&overflow_key(group, name)) } else { value }
    }

    fn set_field(&self, group: &[u8], name: &[u8], value: Vec<u8>) {
        let fits = self.with_row(group, |row| {
            row.is_changed = true;
            let row = row.value.get_or_insert_with(|| vec![0]);
            if let Some((place, _)) = find_field(row, name) {
                row.drain(place);
            }
            let fits = row.len() + name.len() + value.len() <= GROUP_MAX_BYTES;
            if fits {
                write_bytes(name, row);
                write_bytes(&value, row);
            } else if let Some(first) = row.first_mut() {
                *first = HAS_OVERFLOW;
            }
            fits
        });
        if !fits {
            self.set(&overflow_key(group, name), Some(value));
        }
    }
}

/// Returns the place of a field in a group's row, and its value.
fn find_field<'r>(row: &'r [u8], name: &[u8]) -> Option<(Range<usize>, &'r [u8])> {
    let mut rest = row.get(1..)?;
    loop {
        let start = row.len() - rest.len();
        let found = read_bytes(&mut rest)?;
        let value = read_bytes(&mut rest)?;
        if found == name {
            return Some((start..row.len() - rest.len(), value));
        }
    }
}

fn overflow_key(group: &[u8], name: &[u8]) -> Vec<u8> {
    let mut key = vec![Tag::Overflow as u8];
    write_bytes(group, &mut key);
    key.extend_from_slice(name);
    key
}

fn tagged(tag: Tag, key: &impl Codec) -> Vec<u8> {
    let mut out = Vec::with_capacity(96);
    out.push(tag as u8);
    key.write(&mut out);
    out
}

/// A sorted map with one row for each key.
pub(in crate::verify) struct Table<K, V>(Tag, PhantomData<(K, V)>);

impl<K: Codec, V: Codec> Table<K, V> {
    pub(in crate::verify) const fn new(tag: Tag) -> Self {
        Self(tag, PhantomData)
    }

    pub(in crate::verify) fn get(self, db: &Tables<'_>, key: &K) -> Option<V> {
        db.get(&tagged(self.0, key))
    }

    pub(in crate::verify) fn has(self, db: &Tables<'_>, key: &K) -> bool {
        self.get(db, key).is_some()
    }

    pub(in crate::verify) fn set(self, db: &Tables<'_>, key: &K, value: &V) {
        db.set(&tagged(self.0, key), Some(encode(value)));
    }

    pub(in crate::verify) fn remove(self, db: &Tables<'_>, key: &K) {
        db.set(&tagged(self.0, key), None);
    }

    /// Returns, in order, the rows whose keys begin with the parts in `prefix`. The table may change meanwhile.
    pub(in crate::verify) fn scan(self, db: &Tables<'_>, prefix: impl Codec) -> impl Iterator<Item = (K, V)> {
        self.scan_from(db, prefix, ())
    }

    /// Like [`Table::scan`], but skips the rows in which the part after the prefix is less than `from`.
    pub(in crate::verify) fn scan_from(
        self,
        db: &Tables<'_>,
        prefix: impl Codec,
        from: impl Codec,
    ) -> impl Iterator<Item = (K, V)> {
        let prefix = tagged(self.0, &prefix);
        let mut next = prefix.clone();
        from.write(&mut next);
        std::iter::from_fn(move || {
            let (key, value) = db.first_from(&prefix, &next)?;
            let row = (db.decode(key.get(1..)?)?, db.decode(&value)?);
            next = key;
            next.push(0);
            Some(row)
        })
    }
}

/// A map in which everything about one *group*, such as a request, shares a row with the other maps of that group. A
/// request then costs one disk access instead of thirty. Fields that do not fit get rows of their own.
pub(in crate::verify) struct Field<G, K, V>(Tag, PhantomData<(G, K, V)>);

impl<G: Codec, K: Codec, V: Codec> Field<G, K, V> {
    pub(in crate::verify) const fn new(tag: Tag) -> Self {
        Self(tag, PhantomData)
    }

    pub(in crate::verify) fn get(self, db: &Tables<'_>, group: &G, key: &K) -> Option<V> {
        db.get_field(&tagged(Tag::Group, group), &tagged(self.0, key))
    }

    pub(in crate::verify) fn has(self, db: &Tables<'_>, group: &G, key: &K) -> bool {
        self.get(db, group, key).is_some()
    }

    pub(in crate::verify) fn set(self, db: &Tables<'_>, group: &G, key: &K, value: &V) {
        db.set_field(&tagged(Tag::Group, group), &tagged(self.0, key), encode(value));
    }
}

/// An append-only list for each group. Its length and first item are fields of that group.
pub(in crate::verify) struct List<G, V>(Tag, PhantomData<(G, V)>);

impl<G: Codec, V: Codec> List<G, V> {
    pub(in crate::verify) const fn new(tag: Tag) -> Self {
        Self(tag, PhantomData)
    }

    pub(in crate::verify) fn count(self, db: &Tables<'_>, group: &G) -> u64 {
        db.get_field(&tagged(Tag::Group, group), &[self.0 as u8]).unwrap_or(0)
    }

    pub(in crate::verify) fn push(self, db: &Tables<'_>, group: &G, value: &V) {
        let index = Self::new(self.0).count(db, group);
        db.set_field(&tagged(Tag::Group, group), &[self.0 as u8], encode(&(index + 1)));
        db.set_field(&self.row_of(group, index), &tagged(self.0, &index), encode(value));
    }

    pub(in crate::verify) fn get(&self, db: &Tables<'_>, group: &G, index: u64) -> Option<V> {
        db.get_field(&self.row_of(group, index), &tagged(self.0, &index))
    }

    pub(in crate::verify) fn items(self, db: &Tables<'_>, group: G) -> impl DoubleEndedIterator<Item = V> {
        (0..Self::new(self.0).count(db, &group)).filter_map(move |index| db.require(self.get(db, &group, index)))
    }

    fn row_of(&self, group: &G, index: u64) -> Vec<u8> {
        if index == 0 {
            return tagged(Tag::Group, group);
        }
        let mut key = tagged(self.0, group);
        (index / ITEMS_PER_GROUP).write(&mut key);
        key
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Blob, MemoryStorage};
    use super::*;

    const FIELD: Field<u64, u64, Blob> = Field::new(Tag::Claim);
    const LIST: List<u64, u64> = List::new(Tag::Blocks);

    #[test]
    fn values_survive_overflow_and_eviction() {
        let storage = MemoryStorage::default();
        let db = Tables::new(&storage);
        let sizes = [10, 3_000, 700_000, 20, 2_000];
        for round in 0..5 {
            let value = |key: u64| vec![round as u8; sizes[(key as usize + round) % sizes.len()]];
            for key in 0..150 {
                FIELD.set(&db, &(key % 3), &key, &Blob(value(key)));
                LIST.push(&db, &1, &key);
                assert!(db.cache.borrow().bytes < CACHE_MAX_BYTES + 2_000_000);
            }
            assert!((0..150).all(|key| FIELD.get(&db, &(key % 3), &key).unwrap().0 == value(key)));
        }
        db.flush();
        assert!(LIST.items(&Tables::new(&storage), 1).eq((0..750).map(|n| n % 150)));
        assert_eq!(db.status(), Ok(()));
    }
}
