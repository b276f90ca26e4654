//! Forwards opaque requests to the leader, multiplexed on one connection.
//!
//! A request that was never written was not executed. Once any byte may have been sent, a missing
//! response means an unknown outcome ([`ForwardError::Unanswered`]).
//!
//! The connection is replaced if requests time out and nothing arrives for a connect timeout, since
//! the peer may have vanished. Requests that still wait on it are not affected.
//!
//! A frozen leader never responds. Once it has a successor, unwritten requests fail at once, and
//! the others after a request timeout of silence.

use super::connection::{Connection, Dialer, PeerError, Writer};
use crate::format::raft::{NodeId, Vote};
use crate::format::wire::{Answer, FORWARDED_BYTES_MAX, Purpose, Request};
use crate::model::config::Member;
use crate::model::request_error::ForwardError;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// Per connection, on both sides. Exceeds the HTTP server's long poll limit, so that long polls
/// cannot block other requests.
pub(crate) const IN_FLIGHT_MAX: usize = 32_768;
const REPLACED: &str = "it is no longer the leader";
/// Far above the largest batch or page; guards against a faulty leader.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

type NewestLeader = watch::Receiver<Option<Vote>>;
type ForwardResult = Result<Vec<u8>, ForwardError>;

struct Pending {
    responder: oneshot::Sender<ForwardResult>,
    /// The parts of the response so far.
    received: Vec<u8>,
}

/// Frees a pending request when its caller stops waiting.
struct PendingGuard<'a>(&'a Link, u64);

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.0.pending().remove(&self.1);
    }
}

/// The forwarding client.
pub(crate) struct Forwards {
    dialer: Dialer,
    newest: NewestLeader,
    runtime: tokio::runtime::Handle,
    /// A single connection, since all requests go to the leader.
    link: Mutex<Option<Handle>>,
}

/// Keeps the connection open until the last clone is dropped.
#[derive(Clone)]
struct Handle {
    link: Arc<Link>,
    outgoing: mpsc::Sender<Outgoing>,
}

/// A connection's pending requests.
struct Link {
    to: Member,
    pending: Mutex<BTreeMap<u64, Pending>>,
    numbers: AtomicU64,
    /// When the first request after the last received frame was made.
    silent_since: Mutex<Option<Instant>>,
    closed: AtomicBool,
}

struct Outgoing {
    number: u64,
    deadline: Duration,
    request: Vec<u8>,
}

impl Forwards {
    pub(crate) fn new(
        dialer: Dialer,
        newest: NewestLeader,
        runtime: tokio::runtime::Handle,
    ) -> Forwards {
        Forwards {
            dialer,
            newest,
            runtime,
            link: Mutex::new(None),
        }
    }

    /// Forwards a request and awaits the response.
    pub(crate) async fn ask(
        &self,
        to: &Member,
        request: Vec<u8>,
        deadline: Duration,
    ) -> ForwardResult {
        if request.len() > FORWARDED_BYTES_MAX as usize {
            return Err(ForwardError::TooLarge {
                given: request.len() as u64,
                most: u64::from(FORWARDED_BYTES_MAX),
            });
        }
        let Handle {
            link,
            outgoing: queue,
        } = self.handle(to);
        let (number, answer) = link.wait_for()?;
        let _guard = PendingGuard(&link, number);
        link.silent_since().get_or_insert_with(Instant::now);
        let outgoing = Outgoing {
            number,
            deadline,
            request,
        };
        if let Err(refused) = queue.try_send(outgoing) {
            return Err(match refused {
                TrySendError::Full(_) => ForwardError::Overloaded,
                TrySendError::Closed(_) => {
                    ForwardError::Unreachable("the connection was closed".to_owned())
                }
            });
        }
        match tokio::time::timeout(deadline, answer).await {
            Ok(Ok(answered)) => answered,
            Ok(Err(_)) => Err(ForwardError::Unanswered),
            Err(_) => {
                let silent = link.silent_since().map(|since| since.elapsed());
                if silent >= Some(self.dialer.timers.connect_timeout()) {
                    self.abandon(&link);
                }
                Err(ForwardError::Unanswered)
            }
        }
    }

    fn handle(&self, to: &Member) -> Handle {
        let mut slot = self.link.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(handle) = slot.as_ref()
            && handle.link.to == *to
            && !handle.link.closed.load(Ordering::Relaxed)
        {
            return handle.clone();
        }
        let (outgoing, requests) = mpsc::channel(IN_FLIGHT_MAX);
        let link = Arc::new(Link {
            to: to.clone(),
            pending: Mutex::default(),
            numbers: AtomicU64::new(0),
            silent_since: Mutex::default(),
            closed: AtomicBool::new(false),
        });
        let (dialer, newest) = (self.dialer.clone(), self.newest.clone());
        self.runtime
            .spawn(run_link(dialer, newest, Arc::clone(&link), requests));
        let handle = Handle { link, outgoing };
        *slot = Some(handle.clone());
        handle
    }

    fn abandon(&self, link: &Arc<Link>) {
        let mut slot = self.link.lock().unwrap_or_else(PoisonError::into_inner);
        if slot
            .as_ref()
            .is_some_and(|kept| Arc::ptr_eq(&kept.link, link))
        {
            *slot = None;
        }
    }
}

impl Link {
    fn pending(&self) -> MutexGuard<'_, BTreeMap<u64, Pending>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait_for(&self) -> Result<(u64, oneshot::Receiver<ForwardResult>), ForwardError> {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        let (responder, answer) = oneshot::channel();
        let mut pending = self.pending();
        if pending.len() >= IN_FLIGHT_MAX {
            return Err(ForwardError::Overloaded);
        }
        let received = Vec::new();
        pending.insert(
            number,
            Pending {
                responder,
                received,
            },
        );
        Ok((number, answer))
    }

    fn silent_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.silent_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn receive(&self, number: u64, part: Vec<u8>) {
        let mut pending = self.pending();
        let Some(Pending { received, .. }) = pending.get_mut(&number) else {
            return;
        };
        if received.is_empty() {
            *received = part;
        } else if received.len() + part.len() <= RESPONSE_BYTES_MAX {
            received.extend_from_slice(&part);
        } else {
            pending.remove(&number);
        }
    }

    fn finish(&self, number: u64, result: Result<(), ForwardError>) {
        if let Some(pending) = self.pending().remove(&number) {
            // The receiver may have been dropped.
            let _ = pending.responder.send(result.map(|()| pending.received));
        }
    }

    /// Fails unwritten requests as unreachable, and written ones as unanswered.
    fn close(&self, mut unwritten: mpsc::Receiver<Outgoing>, why: &str) {
        self.closed.store(true, Ordering::Relaxed);
        unwritten.close();
        while let Ok(outgoing) = unwritten.try_recv() {
            let error = ForwardError::Unreachable(why.to_owned());
            self.finish(outgoing.number, Err(error));
        }
        self.pending().clear();
    }
}

/// Connects and relays requests until the connection fails or all handles are dropped.
async fn run_link(
    dialer: Dialer,
    mut newest: NewestLeader,
    link: Arc<Link>,
    mut requests: mpsc::Receiver<Outgoing>,
) {
    let to = &link.to;
    let opened = tokio::select! {
        biased;
        () = replaced(&mut newest, to.node) => return link.close(requests, REPLACED),
        opened = dialer.open(&to.peer, Some(to.node), Purpose::Forwards) => opened,
    };
    let Connection { mut reader, writer } = match opened {
        Ok(connection) => connection,
        Err(error) => return link.close(requests, &error.to_string()),
    };
    let has_responded = AtomicBool::new(false);
    let vanished = async {
        loop {
            replaced(&mut newest, to.node).await;
            has_responded.store(false, Ordering::Relaxed);
            tokio::time::sleep(dialer.timers.request_timeout()).await;
            if !has_responded.load(Ordering::Relaxed) && is_replaced(&newest, to.node) {
                return;
            }
        }
    };
    let answers = async {
        loop {
            let frame = reader.next::<Answer>().await?;
            *link.silent_since() = None;
            has_responded.store(true, Ordering::Relaxed);
            match frame {
                (Answer::ForwardedPart { number }, tail) => link.receive(number, tail),
                (Answer::Forwarded { number }, tail) => {
                    link.receive(number, tail);
                    link.finish(number, Ok(()));
                }
                (Answer::ForwardedDropped { number }, _) => {
                    link.finish(number, Err(ForwardError::Unanswered));
                }
                (Answer::NotForwarded { number }, _) => {
                    let why = "its HTTP server is not ready".to_owned();
                    link.finish(number, Err(ForwardError::Unreachable(why)));
                }
                (other, _) => return Err::<(), _>(PeerError::unexpected(&other)),
            }
        }
    };
    let ended = tokio::select! {
        ended = answers => ended,
        ended = write_all(writer, &mut requests) => ended,
        () = vanished => Ok(()),
    };
    let why = match ended {
        Ok(()) => REPLACED.to_owned(),
        Err(error) => error.to_string(),
    };
    link.close(requests, &why);
}

fn is_replaced(newest: &NewestLeader, leader: NodeId) -> bool {
    newest
        .borrow()
        .is_some_and(|vote| vote.leader_id.voted_for != leader)
}

/// Resolves when another node is known to lead.
async fn replaced(newest: &mut NewestLeader, leader: NodeId) {
    while !is_replaced(newest, leader) {
        if newest.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

async fn write_all(
    mut writer: Writer,
    requests: &mut mpsc::Receiver<Outgoing>,
) -> Result<(), PeerError> {
    while let Some(outgoing) = requests.recv().await {
        let request = Request::Forward {
            number: outgoing.number,
            deadline_ms: u64::try_from(outgoing.deadline.as_millis()).unwrap_or(u64::MAX),
        };
        writer.send(&request, &outgoing.request).await?;
    }
    Ok(())
}

/// Handles a forwarded request. Request and response are opaque bytes.
pub type ForwardedHandler =
    Arc<dyn Fn(Vec<u8>) -> Pin<Box<dyn Future<Output = Vec<u8>> + Send>> + Send + Sync>;
