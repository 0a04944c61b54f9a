//! A bounded table of values that expire, for the dashboard's sessions and login codes. Reads no
//! clock: all times are arguments, in milliseconds on the boot clock.

/// The SHA-256 hash of a secret. The API keeps only this hash, not the secret itself.
pub(super) type Digest = [u8; 32];

/// Values that are looked up by the hash of a secret.
#[derive(Debug)]
pub(super) struct ExpiringTable<T> {
    /// The least recently used entry comes first.
    entries: Vec<Entry<T>>,
}

#[derive(Debug)]
struct Entry<T> {
    key: Digest,
    value: T,
    expires_ms: u64,
}

impl<T> Default for ExpiringTable<T> {
    fn default() -> Self {
        Self { entries: Vec::new() }
    }
}

impl<T: Copy> ExpiringTable<T> {
    pub fn insert(&mut self, key: Digest, value: T, expires_ms: u64) {
        self.entries.push(Entry { key, value, expires_ms });
    }

    /// Returns the value for `key` unless it has expired, and marks it as recently used.
    pub fn get(&mut self, key: &Digest, now_ms: u64) -> Option<T> {
        self.entries.retain(|entry| now_ms < entry.expires_ms);
        let index = self.entries.iter().position(|entry| entry.key == *key)?;
        self.entries[index..].rotate_left(1);
        self.entries.last().map(|entry| entry.value)
    }

    /// Returns true if `key` has not been removed. Does not check whether it has expired.
    pub fn contains(&self, key: &Digest) -> bool {
        self.entries.iter().any(|entry| entry.key == *key)
    }

    pub fn remove(&mut self, key: &Digest) {
        self.entries.retain(|entry| entry.key != *key);
    }

    pub fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.entries.retain(|entry| keep(&entry.value));
    }

    /// Removes the least recently used values of a group until at most `limit` of them remain.
    pub fn truncate_group(&mut self, limit: usize, is_in_group: impl Fn(&T) -> bool) {
        let mut count = self.entries.iter().filter(|entry| is_in_group(&entry.value)).count();
        self.entries.retain(|entry| {
            let is_evicted = count > limit && is_in_group(&entry.value);
            count -= usize::from(is_evicted);
            !is_evicted
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_expires_even_if_it_is_used() {
        let mut table = ExpiringTable::default();
        table.insert([1; 32], 'a', 100);
        assert_eq!(table.get(&[1; 32], 99), Some('a'));
        assert_eq!(table.get(&[1; 32], 100), None);
        assert!(!table.contains(&[1; 32]));
    }

    #[test]
    fn evicts_the_least_recently_used_value_of_the_group() {
        let mut table = ExpiringTable::default();
        for (key, value) in (0..).zip(['X', 'a', 'b', 'c']) {
            table.insert([key; 32], value, 100);
        }
        table.get(&[1; 32], 0);
        table.truncate_group(2, char::is_ascii_lowercase);
        assert_eq!([0, 1, 2, 3].map(|key| table.contains(&[key; 32])), [true, true, false, true]);
    }
}
