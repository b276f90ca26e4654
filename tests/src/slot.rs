//! Shares the machine between tests that run as threads of one process, as with `cargo test`.
//!
//! `cargo xtask verify` gives each test its own process and schedules those itself.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use tokio::sync::{Semaphore, SemaphorePermit};

/// More clusters than this would starve each other of disk syncs, however many cores there are.
const TESTS_MAX: u32 = 6;

/// First in, first out, so an exclusive test cannot starve.
static MACHINE: Semaphore = Semaphore::const_new(TESTS_MAX as usize);

thread_local! {
    /// The clusters of one test share a slot. Waiting for a second one could deadlock.
    static CURRENT: RefCell<Weak<SemaphorePermit<'static>>> = const { RefCell::new(Weak::new()) };
}

/// A test's share of the machine. Every running [`Cluster`](crate::Cluster) holds one.
#[derive(Debug)]
#[must_use]
pub struct Slot {
    _permit: Arc<SemaphorePermit<'static>>,
}

impl Slot {
    /// Waits for a turn beside other tests.
    pub async fn shared() -> Self {
        match CURRENT.with_borrow(Weak::upgrade) {
            Some(permit) => Self { _permit: permit },
            None => Self::acquire(1).await,
        }
    }

    /// Waits until no other test holds a slot. Call this before starting a cluster.
    pub async fn exclusive() -> Self {
        let is_first = CURRENT.with_borrow(Weak::strong_count) == 0;
        assert!(is_first, "this test already holds a slot");
        Self::acquire(TESTS_MAX).await
    }

    async fn acquire(permits: u32) -> Self {
        let permit = MACHINE.acquire_many(permits).await;
        let permit = Arc::new(permit.expect("the semaphore is never closed"));
        CURRENT.set(Arc::downgrade(&permit));
        Self { _permit: permit }
    }
}
