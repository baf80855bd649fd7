//! Copy-on-write for the parts of a state.
//!
//! The checker clones and compares a state for every action, and most actions change one part of it or none.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// Behaves like a `T`, but clones share the value until one of them borrows it mutably.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Shared<T: Eq>(Arc<T>);

impl<T: Eq> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T: Eq> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone + Eq> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

/// Unlike the methods of the set, these copy it only for a new item.
impl<T: Clone + Ord> Shared<BTreeSet<T>> {
    pub(crate) fn insert(&mut self, item: T) {
        if !self.contains(&item) {
            self.deref_mut().insert(item);
        }
    }

    pub(crate) fn extend(&mut self, items: impl IntoIterator<Item = T>) {
        items.into_iter().for_each(|item| self.insert(item));
    }
}
