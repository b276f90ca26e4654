//! Serves the requests that followers forward to the leader.
//!
//! Responses take turns on the connection in small parts, so a large one does not hold up the rest.

use crate::core::Core;
use crate::format::wire::{Answer, Request};
use crate::peer::connection::{Connection, PeerError, Writer};
use crate::peer::forward::IN_FLIGHT_MAX;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

const QUEUED_PARTS_MAX: usize = 8;
const PART_BYTES: usize = 64 << 10;
/// Responses above this size have their own budget, so that they cannot crowd out worker polls.
const LARGE_BYTES: usize = 8 << 20;
/// Unsent bytes per connection. One response that exceeds its budget may use all of it.
const LARGE_BUDGET_BYTES: usize = 256 << 20;
const SMALL_BUDGET_BYTES: usize = 128 << 20;

/// Handles a connection's forwarded requests concurrently.
pub(crate) async fn serve(core: &Arc<Core>, connection: Connection) -> Result<(), PeerError> {
    let Connection { mut reader, writer } = connection;
    let (answers, answered) = mpsc::channel(QUEUED_PARTS_MAX);
    let outbox = Arc::new(Outbox::new(answers));
    let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
    let mut tasks = JoinSet::new();
    let requests = async {
        loop {
            let (request, tail) = reader.next::<Request>().await?;
            let Request::Forward {
                number,
                deadline_ms,
            } = request
            else {
                let why = "expected a forwarded request on this connection";
                return Err(PeerError::Unexpected(why.to_owned()));
            };
            let Ok(slot) = Arc::clone(&permits).acquire_owned().await else {
                return Ok(());
            };
            while tasks.try_join_next().is_some() {}
            let (core, outbox) = (Arc::clone(core), Arc::clone(&outbox));
            tasks.spawn(async move {
                let respond = async {
                    let handler = core.forwarded().clone();
                    match handler {
                        Some(handler) => outbox.respond(number, handler(tail).await).await,
                        None => {
                            outbox
                                .send(Answer::NotForwarded { number }, Vec::new())
                                .await;
                        }
                    }
                };
                // After its deadline, the sender no longer waits for the response.
                let _ = tokio::time::timeout(Duration::from_millis(deadline_ms), respond).await;
                drop(slot);
            });
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = write_responses(writer, answered) => ended,
    }
}

/// A connection's unsent responses.
struct Outbox {
    frames: mpsc::Sender<(Answer, Vec<u8>)>,
    small: Semaphore,
    large: Semaphore,
}

impl Outbox {
    fn new(frames: mpsc::Sender<(Answer, Vec<u8>)>) -> Outbox {
        Outbox {
            frames,
            small: Semaphore::new(SMALL_BUDGET_BYTES),
            large: Semaphore::new(LARGE_BUDGET_BYTES),
        }
    }

    async fn respond(&self, number: u64, response: Vec<u8>) {
        let bytes = response.len();
        let budget = if bytes > LARGE_BYTES {
            &self.large
        } else {
            &self.small
        };
        let reserved = budget.try_acquire_many(bytes.min(LARGE_BUDGET_BYTES) as u32);
        if reserved.is_err() {
            tracing::warn!(bytes, "dropped a forwarded response: too many are unsent");
            drop(response);
            return self
                .send(Answer::ForwardedDropped { number }, Vec::new())
                .await;
        }
        if bytes <= PART_BYTES {
            return self.send(Answer::Forwarded { number }, response).await;
        }
        for part in response.chunks(PART_BYTES) {
            self.send(Answer::ForwardedPart { number }, part.to_vec())
                .await;
        }
        self.send(Answer::Forwarded { number }, Vec::new()).await;
    }

    async fn send(&self, answer: Answer, tail: Vec<u8>) {
        // If the connection has closed, the sender notices by itself.
        let _ = self.frames.send((answer, tail)).await;
    }
}

async fn write_responses(
    mut writer: Writer,
    mut answers: mpsc::Receiver<(Answer, Vec<u8>)>,
) -> Result<(), PeerError> {
    while let Some((answer, tail)) = answers.recv().await {
        writer.send(&answer, &tail).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_full_budget_drops_only_further_large_responses() {
        let (frames, mut sent) = mpsc::channel(1);
        let outbox = Outbox::new(frames);
        let [huge, large, small] = [1, 2, 3];
        let mut stalled = Box::pin(outbox.respond(huge, vec![0; LARGE_BUDGET_BYTES + 1]));
        assert!(stalled.as_mut().now_or_never().is_none());
        let mut answers = Vec::new();
        let others = async {
            outbox.respond(large, vec![0; LARGE_BYTES + 1]).await;
            outbox.respond(small, vec![7]).await;
        };
        let receive = async {
            while answers.len() < 2 {
                match sent.recv().await.unwrap() {
                    (Answer::ForwardedPart { number }, _) => assert_eq!(number, huge),
                    other => answers.push(other),
                }
            }
        };
        tokio::select! {
            () = stalled => panic!("the other responses waited for the huge one"),
            _ = async { tokio::join!(others, receive) } => {}
        }
        let dropped = (Answer::ForwardedDropped { number: large }, Vec::new());
        assert_eq!(
            answers,
            [dropped, (Answer::Forwarded { number: small }, vec![7])]
        );
        assert_eq!(outbox.large.available_permits(), LARGE_BUDGET_BYTES);
    }
}
