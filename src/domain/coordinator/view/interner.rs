//! Keeps one copy of equal assignments. A workload's assignment is usually the same on all of its
//! nodes, so this saves a coordinator most of the memory and decoding time for assignments.

use std::collections::BTreeMap;

use super::decode;
use crate::domain::cluster::assignment::Instance;
use crate::domain::cluster::transaction::Value;

/// The distinct stored values of all instance keys.
#[derive(Clone, Debug, Default)]
pub(super) struct InstanceInterner(BTreeMap<Value, Interned>);

#[derive(Clone, Debug)]
struct Interned {
    value: Value,
    /// The decoded value, or `None` if it is invalid.
    instance: Option<Instance>,
    /// The number of keys that have the value.
    keys: usize,
}

impl InstanceInterner {
    /// Records that one more key has `value`. Returns the shared copy of the value and of its
    /// decoded form.
    pub fn acquire(&mut self, value: Value) -> (Value, Option<Instance>) {
        let new = |value: &Value| Interned {
            value: value.clone(),
            instance: decode(Some(value)),
            keys: 0,
        };
        let interned = self.0.entry(value).or_insert_with_key(new);
        interned.keys += 1;
        (interned.value.clone(), interned.instance.clone())
    }

    /// Records that a key no longer has `value`.
    pub fn release(&mut self, value: &Value) {
        let Some(interned) = self.0.get_mut(value) else { return };
        interned.keys -= 1;
        if interned.keys == 0 {
            self.0.remove(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn equal_values_are_shared_until_the_last_key_releases_them() {
        let (mut interner, value) = (InstanceInterner::default(), || Value::from(&b"{}"[..]));
        let first = interner.acquire(value()).0;
        interner.acquire(value());
        interner.release(&value());
        assert!(Arc::ptr_eq(&first, &interner.acquire(value()).0));
        interner.release(&value());
        interner.release(&value());
        assert_eq!(Arc::strong_count(&first), 1);
    }
}
