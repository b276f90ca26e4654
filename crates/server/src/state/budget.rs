//! A limit that no single owner can use up.
//!
//! Most of a budget is first come, first served, so a cluster with one busy owner loses little, and
//! a node that is not nearly full counts nothing by owner. The rest is a reserve, of which each
//! owner gets a fixed part. Senders without a key have no owner, and may use all of it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The reserve is one part in this many, unless a budget sets its own.
const RESERVE_DIVISOR: usize = 8;
/// The number of owners that it takes to fill a reserve.
const RESERVE_OWNERS: usize = 4;

#[derive(Debug)]
pub(crate) struct Budget {
    common_max: usize,
    reserve_max: usize,
    common: AtomicUsize,
    reserve: Mutex<Reserve>,
}

#[derive(Debug, Default)]
struct Reserve {
    used: usize,
    /// Has no zero values.
    by_owner: HashMap<Option<Arc<str>>, usize>,
}

/// A part of a budget, which is returned on drop.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    common: usize,
    /// The owner, and its part of the reserve.
    reserved: Option<(Option<Arc<str>>, usize)>,
}

impl Budget {
    pub(crate) fn new(total: usize) -> Arc<Self> {
        Self::with_reserve(total, total / RESERVE_DIVISOR)
    }

    pub(crate) fn with_reserve(total: usize, reserve_max: usize) -> Arc<Self> {
        Arc::new(Self {
            common_max: total - reserve_max,
            reserve_max,
            common: AtomicUsize::new(0),
            reserve: Mutex::default(),
        })
    }

    pub(crate) fn used(&self) -> usize {
        self.common.load(Ordering::Relaxed) + self.reserve().used
    }

    /// Returns `None` if there is no room for this owner.
    pub(crate) fn take(self: &Arc<Self>, owner: Option<&Arc<str>>, amount: usize) -> Option<Share> {
        let mut share = Share {
            budget: Arc::clone(self),
            common: 0,
            reserved: None,
        };
        share.grow(owner, amount).then_some(share)
    }

    fn take_common(&self, amount: usize) -> bool {
        let add = |used: usize| used.checked_add(amount).filter(|it| *it <= self.common_max);
        let order = Ordering::Relaxed;
        self.common.try_update(order, order, add).is_ok()
    }

    fn take_reserve(&self, owner: Option<&Arc<str>>, amount: usize) -> bool {
        let own_max = match owner {
            Some(_) => self.reserve_max.div_ceil(RESERVE_OWNERS),
            None => self.reserve_max,
        };
        let (owner, mut reserve) = (owner.cloned(), self.reserve());
        let own = reserve.by_owner.get(&owner).copied().unwrap_or(0);
        let fits = amount <= (own_max - own).min(self.reserve_max - reserve.used);
        if fits {
            reserve.used += amount;
            reserve.by_owner.insert(owner, own + amount);
        }
        fits
    }

    fn reserve(&self) -> MutexGuard<'_, Reserve> {
        // No update can panic halfway.
        self.reserve.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    /// Takes more for the same owner. Returns false, and takes nothing, if there is no room.
    pub(crate) fn grow(&mut self, owner: Option<&Arc<str>>, amount: usize) -> bool {
        if self.budget.take_common(amount) {
            self.common += amount;
        } else if self.budget.take_reserve(owner, amount) {
            self.reserved.get_or_insert_with(|| (owner.cloned(), 0)).1 += amount;
        } else {
            return false;
        }
        true
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.budget.common.fetch_sub(self.common, Ordering::Relaxed);
        if let Some((owner, amount)) = self.reserved.take() {
            let mut reserve = self.budget.reserve();
            reserve.used -= amount;
            let left = reserve.by_owner.remove(&owner).unwrap_or(amount) - amount;
            if left > 0 {
                reserve.by_owner.insert(owner, left);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(budget: &Arc<Budget>, owner: Option<&str>) -> Vec<Share> {
        let owner = owner.map(Arc::from);
        std::iter::from_fn(|| budget.take(owner.as_ref(), 1)).collect()
    }

    #[test]
    fn one_owner_leaves_most_of_the_reserve_to_others() {
        let budget = Budget::new(64);
        let held = ["a", "b", "c", "d", "e"].map(|owner| fill(&budget, Some(owner)));
        assert_eq!(held.each_ref().map(Vec::len), [58, 2, 2, 2, 0]);
        assert_eq!(budget.used(), 64);
        drop(held);
        assert_eq!(budget.used(), 0);
        assert!(budget.reserve().by_owner.is_empty());
    }

    #[test]
    fn senders_without_a_key_may_use_everything() {
        for total in [0, 1, 64] {
            assert_eq!(fill(&Budget::new(total), None).len(), total);
        }
    }

    #[test]
    fn a_share_grows_into_the_reserve_or_not_at_all() {
        let (budget, owner) = (Budget::new(64), Arc::from("a"));
        let mut share = budget.take(Some(&owner), 56).unwrap();
        let grown = [3, 2, 1, usize::MAX].map(|amount| share.grow(Some(&owner), amount));
        assert_eq!(grown, [false, true, false, false]);
        assert_eq!(budget.used(), 58);
        drop(share);
        assert_eq!(budget.used(), 0);
    }
}
