//! The bounded proposal queue, and the batching of commands into entries.

use crate::format::{ENTRY_BYTES_MAX, command_bytes};
use crate::model::request_error::ProposeError;
use fermata_pool::command::{COMMANDS_PER_ENTRY_MAX, Command};
use fermata_pool::outcome::Outcome;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::sync::oneshot::error::RecvError;
use tokio::sync::{Notify, mpsc, oneshot};

/// Maximum commands in the proposal queue.
pub const QUEUED_COMMANDS_MAX: u64 = 50_000;
/// Maximum bytes in the proposal queue.
pub const QUEUED_BYTES_MAX: u64 = 64 << 20;
/// A larger command gets an entry of its own.
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// From this size, an entry's fixed cost in messages and syncs is small beside that of its commands.
const LARGE_BATCH_COMMANDS: u64 = 200;
const LARGE_BATCH_BYTES: u64 = BATCH_BYTES_MAX / 4;
/// Upper bound on an entry's size without its commands.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

pub(crate) type ProposeResult = Result<Proposed, ProposeError>;

/// The part of a proposal that fits into one entry. Without commands, it is a barrier.
#[derive(Debug)]
pub(crate) struct Pending {
    commands: Vec<Command>,
    count: usize,
    bytes: u64,
    answer: oneshot::Sender<(ProposeResult, Option<Unread>)>,
    load: Arc<Load>,
}

/// Resolves with the result of a [`Pending`], or fails if Raft has stopped.
#[derive(Debug)]
pub(crate) struct Reply(oneshot::Receiver<(ProposeResult, Option<Unread>)>);

impl Future for Reply {
    type Output = Result<ProposeResult, RecvError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_ok(|it| it.0)
    }
}

/// Counts a result until its proposer has received it.
#[derive(Debug)]
struct Unread(Arc<Load>);

impl Drop for Unread {
    fn drop(&mut self) {
        if self.0.unread.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.became_read.notify_waiters();
        }
    }
}

/// Current size of the queue.
#[derive(Debug, Default)]
struct Load {
    commands: AtomicU64,
    bytes: AtomicU64,
    /// Notified when the queue grows into a large batch.
    became_large: Notify,
    /// Results of single commands that were sent, and that their proposers have not received yet.
    unread: AtomicU64,
    became_read: Notify,
}

/// A batch counts as its items, since it takes about as long to apply.
pub(crate) fn items(commands: &[Command]) -> usize {
    commands.iter().map(Command::items).sum()
}

fn is_large(commands: u64, bytes: u64) -> bool {
    commands >= LARGE_BATCH_COMMANDS || bytes >= LARGE_BATCH_BYTES
}

impl Pending {
    /// Sends the result, if the proposer still waits.
    pub(crate) fn respond(self, answered: ProposeResult) {
        // Batches fill an entry without a wait, and a barrier's result is read only after a round trip.
        let unread = (self.count == 1).then(|| {
            self.load.unread.fetch_add(1, Ordering::Relaxed);
            Unread(self.load)
        });
        let _ = self.answer.send((answered, unread));
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn take(&mut self) -> Vec<Command> {
        std::mem::take(&mut self.commands)
    }

    fn release(&self) {
        // A barrier takes the place of one command.
        let reserved = self.count.max(1) as u64;
        self.load.commands.fetch_sub(reserved, Ordering::Relaxed);
        self.load.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The proposers' end of the queue.
#[derive(Clone)]
pub(crate) struct Queue {
    sender: mpsc::Sender<Pending>,
    load: Arc<Load>,
}

impl Queue {
    pub(crate) fn new() -> (Queue, Batcher) {
        let (sender, receiver) = mpsc::channel(QUEUED_COMMANDS_MAX as usize);
        let queue = Queue {
            sender,
            load: Arc::default(),
        };
        let batcher = Batcher {
            receiver,
            ahead: VecDeque::new(),
            load: Arc::clone(&queue.load),
        };
        (queue, batcher)
    }

    /// Enqueues commands in order, split to fit into entries. Returns one receiver per part.
    ///
    /// # Errors
    /// The queue is full or a command exceeds the entry size. Nothing is enqueued then.
    pub(crate) fn enqueue(&self, commands: Vec<Command>) -> Result<Vec<Reply>, ProposeError> {
        let parts = split(commands)?;
        let (mut count, mut bytes) = (0, 0);
        for (commands, part_bytes) in &parts {
            count += items(commands) as u64;
            bytes += part_bytes;
        }
        self.reserve(count, bytes)?;
        let parts = parts.into_iter();
        Ok(Vec::from_iter(
            parts.map(|(commands, bytes)| self.send(commands, bytes)),
        ))
    }

    /// Enqueues a barrier, which succeeds once no earlier command can still be applied.
    ///
    /// # Errors
    /// The queue is full.
    pub(crate) fn enqueue_barrier(&self) -> Result<Reply, ProposeError> {
        self.reserve(1, 0)?;
        Ok(self.send(Vec::new(), 0))
    }

    fn send(&self, commands: Vec<Command>, bytes: u64) -> Reply {
        let (answer, answered) = oneshot::channel();
        let waiting = Pending {
            count: items(&commands),
            commands,
            bytes,
            answer,
            load: Arc::clone(&self.load),
        };
        // The channel has a slot per reserved command, so this fails only at shutdown, which also
        // closes the receivers.
        if let Err(error) = self.sender.try_send(waiting) {
            error.into_inner().release();
        }
        Reply(answered)
    }

    fn reserve(&self, commands: u64, bytes: u64) -> Result<(), ProposeError> {
        let load = &self.load;
        let commands_before = load.commands.fetch_add(commands, Ordering::Relaxed);
        let bytes_before = load.bytes.fetch_add(bytes, Ordering::Relaxed);
        let (commands_after, bytes_after) = (commands_before + commands, bytes_before + bytes);
        if commands_after <= QUEUED_COMMANDS_MAX && bytes_after <= QUEUED_BYTES_MAX {
            if is_large(commands_after, bytes_after) && !is_large(commands_before, bytes_before) {
                load.became_large.notify_one();
            }
            return Ok(());
        }
        load.commands.fetch_sub(commands, Ordering::Relaxed);
        load.bytes.fetch_sub(bytes, Ordering::Relaxed);
        Err(ProposeError::Overloaded)
    }
}

/// Splits commands into parts that fit into an entry, each with its size in bytes.
fn split(commands: Vec<Command>) -> Result<Vec<(Vec<Command>, u64)>, ProposeError> {
    if (1..=COMMANDS_PER_ENTRY_MAX).contains(&items(&commands)) {
        let sizes = commands.iter().map(command_bytes);
        let bytes = sizes.fold(0, u64::saturating_add);
        if bytes <= BATCH_BYTES_MAX {
            return Ok(vec![(commands, bytes)]);
        }
    }
    let most = ENTRY_BYTES_MAX - ENTRY_OVERHEAD_BYTES;
    let mut parts: Vec<(Vec<Command>, u64)> = Vec::new();
    let mut part_items = 0;
    for command in commands {
        let bytes = command_bytes(&command);
        part_items += command.items();
        if bytes > most {
            return Err(ProposeError::TooLarge { given: bytes, most });
        }
        match parts.last_mut() {
            Some((part, part_bytes))
                if part_items <= COMMANDS_PER_ENTRY_MAX
                    && *part_bytes + bytes <= BATCH_BYTES_MAX =>
            {
                part.push(command);
                *part_bytes += bytes;
            }
            _ => {
                part_items = command.items();
                parts.push((vec![command], bytes));
            }
        }
    }
    Ok(parts)
}

/// The driver's end of the queue.
pub(crate) struct Batcher {
    receiver: mpsc::Receiver<Pending>,
    /// Received but not yet batched.
    ahead: VecDeque<Pending>,
    load: Arc<Load>,
}

impl Batcher {
    /// Waits until the queue is non-empty; `None` at shutdown. Cancel safe.
    pub(crate) async fn ready(&mut self) -> Option<()> {
        if self.ahead.is_empty() {
            let waiting = self.receiver.recv().await?;
            self.ahead.push_back(waiting);
        }
        Some(())
    }

    /// Waits until the queue holds a large batch. Cancel safe.
    pub(crate) async fn wait_until_large(&self) {
        let Load {
            commands,
            bytes,
            became_large,
            ..
        } = &*self.load;
        while !is_large(
            commands.load(Ordering::Relaxed),
            bytes.load(Ordering::Relaxed),
        ) {
            became_large.notified().await;
        }
    }

    /// Waits until the proposers of single commands have received their results. Cancel safe.
    pub(crate) async fn wait_until_read(&self) {
        let became_read = self.load.became_read.notified();
        if self.load.unread.load(Ordering::Relaxed) > 0 {
            became_read.await;
        }
    }

    /// Dequeues the next entry's commands in order; may be empty.
    pub(crate) fn next_batch(&mut self) -> Vec<Pending> {
        let mut batch = Vec::new();
        let (mut commands, mut bytes) = (0, 0);
        while let Some(waiting) = self.take() {
            commands += waiting.count;
            bytes += waiting.bytes;
            let fits = commands <= COMMANDS_PER_ENTRY_MAX && bytes <= BATCH_BYTES_MAX;
            if !fits && !batch.is_empty() {
                self.ahead.push_front(waiting);
                break;
            }
            waiting.release();
            batch.push(waiting);
        }
        batch
    }

    fn take(&mut self) -> Option<Pending> {
        self.ahead
            .pop_front()
            .or_else(|| self.receiver.try_recv().ok())
    }
}

/// The result of commands that were applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// Log index of the last command.
    pub index: u64,
    /// An outcome per command or item of a batch.
    pub outcomes: Vec<Outcome>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn cancel(name_bytes: usize) -> Command {
        Command::Cancel {
            job: "j".repeat(name_bytes).into(),
        }
    }

    #[tokio::test]
    async fn batches_in_order_up_to_entry_limits() {
        let (queue, mut batcher) = Queue::new();
        let mut responses = Vec::new();
        for count in [600, 400, 1] {
            responses.extend(
                queue
                    .enqueue(vec![cancel(1); count])
                    .expect("there is room"),
            );
        }
        batcher.ready().await.expect("commands are queued");
        let first = batcher.next_batch();
        let counts =
            |batch: &[Pending]| -> Vec<usize> { batch.iter().map(Pending::count).collect() };
        assert_eq!(counts(&first), [600, 400]);
        assert_eq!(counts(&batcher.next_batch()), [1]);
        assert_eq!(counts(&batcher.next_batch()), [0; 0]);
    }

    #[test]
    fn many_commands_or_bytes_make_a_large_batch() {
        let few = LARGE_BATCH_COMMANDS as usize - 1;
        for first in [
            vec![cancel(1); few],
            vec![cancel(LARGE_BATCH_BYTES as usize - 50)],
        ] {
            let (queue, batcher) = Queue::new();
            let mut large = std::pin::pin!(batcher.wait_until_large());
            queue.enqueue(first).expect("there is room");
            assert_eq!(large.as_mut().now_or_never(), None);
            queue.enqueue(vec![cancel(50)]).expect("there is room");
            assert_eq!(large.now_or_never(), Some(()));
        }
    }

    #[test]
    fn splits_batch_larger_than_an_entry() {
        let lengths = |commands| -> Vec<usize> {
            let parts = split(commands).expect("each fits");
            parts.iter().map(|(part, _)| part.len()).collect()
        };
        assert_eq!(lengths(vec![cancel(1); 2_001]), [1_000, 1_000, 1]);
        assert_eq!(lengths(vec![cancel(400 << 10); 5]), [2, 2, 1]);
        assert_eq!(
            lengths(vec![cancel(1), cancel(1_500 << 10), cancel(1)]),
            [1, 1, 1]
        );
    }

    #[test]
    fn rejects_command_larger_than_an_entry() {
        let (queue, mut batcher) = Queue::new();
        let refused = queue.enqueue(vec![cancel(1), cancel(2 << 20)]);
        assert!(matches!(refused, Err(ProposeError::TooLarge { .. })));
        assert!(batcher.next_batch().is_empty(), "nothing is queued");
    }

    #[test]
    fn is_bounded_in_commands_and_in_bytes() {
        let (queue, mut batcher) = Queue::new();
        let full = queue.enqueue(vec![cancel(1); QUEUED_COMMANDS_MAX as usize]);
        full.expect("exactly the limit fits");
        let beyond = queue.enqueue(vec![cancel(1)]);
        assert_eq!(beyond.map(|_| ()), Err(ProposeError::Overloaded));
        assert_eq!(batcher.next_batch().len(), 1);
        queue.enqueue(vec![cancel(1)]).expect("there is room again");

        let (queue, _batcher) = Queue::new();
        let command = cancel(1 << 20);
        let fit = QUEUED_BYTES_MAX / command_bytes(&command);
        for _ in 0..fit {
            queue.enqueue(vec![command.clone()]).expect("there is room");
        }
        let beyond = queue.enqueue(vec![command]);
        assert_eq!(beyond.map(|_| ()), Err(ProposeError::Overloaded));
    }
}
