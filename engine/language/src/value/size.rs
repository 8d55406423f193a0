//! Estimates the memory that values take.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Text, Value};

/// A `BTreeMap` allocates room for this many entries at a time.
const ENTRIES_PER_NODE: usize = 11;

/// The memory that a value shares with its clones.
pub struct Allocation {
    /// Identifies the allocation for as long as it exists.
    pub address: usize,
    /// Its approximate size, without the allocations of the value's parts.
    pub bytes: usize,
    is_shared: bool,
}

impl Allocation {
    fn of<T: ?Sized>(pointer: &Arc<T>, bytes: usize) -> Allocation {
        let address = Arc::as_ptr(pointer).addr();
        Allocation { address, bytes, is_shared: Arc::strong_count(pointer) > 1 }
    }
}

impl Value {
    /// Returns the number of elements, attributes or map values.
    pub fn part_count(&self) -> usize {
        match self.elements() {
            Some(elements) => elements.len(),
            None => self.entries().map_or(0, BTreeMap::len),
        }
    }

    /// Returns the allocation of a string or a collection, even a sensitive one.
    pub fn allocation(&self) -> Option<Allocation> {
        let element_bytes = self.part_count() * size_of::<Value>();
        let entry_bytes =
            self.part_count().next_multiple_of(ENTRIES_PER_NODE) * size_of::<(Text, Value)>();
        Some(match self.bare() {
            Value::String(text) => Allocation::of(text, text.len()),
            Value::List(sequence) | Value::Set(sequence) => Allocation::of(sequence, element_bytes),
            Value::Tuple(items) => Allocation::of(items, element_bytes),
            Value::Map(map) => Allocation::of(map, entry_bytes),
            Value::Object(attrs) => Allocation::of(attrs, entry_bytes),
            _ => return None,
        })
    }

    /// Returns the memory that dropping this value would free.
    pub(crate) fn unshared_bytes(&self) -> usize {
        if let Value::Sensitive(inner) = self
            && Arc::strong_count(inner) > 1
        {
            return 0;
        }
        match self.allocation() {
            Some(Allocation { bytes, is_shared: false, .. }) => {
                bytes + self.parts().map(Value::unshared_bytes).sum::<usize>()
            }
            _ => 0,
        }
    }
}
