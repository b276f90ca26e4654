//! Serves the requests that followers forward to the leader.

use crate::core::Core;
use crate::format::wire::{Answer, Request};
use crate::peer::connection::{Connection, PeerError, Writer};
use crate::peer::forward::IN_FLIGHT_MAX;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

const QUEUED_RESPONSES_MAX: usize = 64;

/// Handles a connection's forwarded requests concurrently.
pub(crate) async fn serve(core: &Arc<Core>, connection: Connection) -> Result<(), PeerError> {
    let Connection { mut reader, writer } = connection;
    let (answers, answered) = mpsc::channel(QUEUED_RESPONSES_MAX);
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
            let (core, answers) = (Arc::clone(core), answers.clone());
            tasks.spawn(async move {
                if let Some(answer) = handle(&core, number, deadline_ms, tail).await {
                    // If the connection has closed, the sender notices by itself.
                    let _ = answers.send(answer).await;
                }
                drop(slot);
            });
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = write_responses(writer, answered) => ended,
    }
}

/// Returns `None` if the sender's deadline passes.
async fn handle(
    core: &Core,
    number: u64,
    deadline_ms: u64,
    request: Vec<u8>,
) -> Option<(Answer, Vec<u8>)> {
    let Some(handler) = core.forwarded.get() else {
        return Some((Answer::NotForwarded { number }, Vec::new()));
    };
    let deadline = Duration::from_millis(deadline_ms);
    let answer = tokio::time::timeout(deadline, handler(request))
        .await
        .ok()?;
    Some((Answer::Forwarded { number }, answer))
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
