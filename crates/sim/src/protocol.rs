//! The simulation's client protocol and the worker that handles it.
//!
//! It replaces the HTTP server with a few messages over the same replica. Each request uses its own
//! connection, with one frame in each direction.

use std::io;
use std::time::Duration;

use bincode::Options;
use fermata_audit::{Begin, LogPlace, Record};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Holder};
use fermata_pool::job::{Attempt, State};
use fermata_pool::named_quota::{Quota, QuotaOptions, pool_of};
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::query::JobView;
use fermata_replica::environment::{Stream, Transport};
use fermata_replica::{HeardError, Leadership, ProposeError, Replica};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::clock::true_us;
use crate::invariants::Observer;
use crate::network::Network;

pub(crate) const CLIENT_PORT: u16 = 7400;
const FRAME_BYTES_MAX: u32 = 1 << 20;
/// The timeout for one node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The default deadline of the HTTP server.
pub(crate) const SLOW_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before trying the next node.
const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Commits a command.
    Propose(Command),
    /// Stores a quota, unless it has at least this `queue`. A late repeat thus undoes no edit.
    PutQuota(Box<Quota>, QuotaOptions),
    /// Renews a worker's lease and fetches its offers.
    Poll(Holder),
    /// Renews a caller's lease.
    Heartbeat(String),
    /// Reads a job.
    Show(String),
    /// Reads the count of a pool's window.
    Count(String),
    /// Transfers leadership.
    Transfer,
    /// Takes a snapshot on the receiving node.
    Snapshot,
    /// Removes a member.
    Remove(u64),
    /// Reruns the first job under the second id.
    Retry(String, String),
    /// Asks for the receiving node's view of the cluster's health.
    Health,
    /// Sets the cluster's time to the clocks of a majority.
    SetTime,
}

impl Request {
    /// A repeated reset or clear would undo later changes, and a repeated take is charged again.
    fn is_idempotent(&self) -> bool {
        !matches!(
            self,
            Self::Propose(Command::Reset { .. } | Command::ClearBackoff { .. } | Command::Take(_))
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The command was committed.
    Done(Outcome),
    /// The outcomes of a batch with several items.
    Items(Vec<Outcome>),
    /// A worker's offers, and its lease, counted from when it sent the poll.
    Offers {
        lease_ms: u64,
        offers: Vec<Offer>,
    },
    Job(Option<JobInfo>),
    /// A window's count.
    Count(u64),
    Refused(Refusal),
    /// The node is not the leader. Names the leader, if known.
    NotLeader(Option<u64>),
    /// The outcome is unknown.
    Unknown,
    /// Nothing was changed, and the client may retry.
    Later,
    Health {
        has_quorum: bool,
        is_healthy: bool,
    },
}

/// An attempt and the log position of its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) job: String,
    pub(crate) pool: String,
    pub(crate) attempt: u32,
    pub(crate) start_us: i64,
    pub(crate) index: u64,
    pub(crate) ordinal: u32,
}

impl Offer {
    fn of(state: &ClusterState, view: &JobView<'_>, attempt: &Attempt) -> Offer {
        Offer {
            job: view.job.id.to_string(),
            pool: state.pool_name(view).unwrap_or_default(),
            attempt: view.job.attempt,
            start_us: attempt.at.us(),
            index: attempt.index,
            ordinal: attempt.ordinal,
        }
    }

    /// The history record of an execution that begins now.
    pub(crate) fn begin_record(&self, worker: &str, incarnation: u64) -> Record {
        Record::Begin(Begin {
            job: self.job.clone(),
            attempt: self.attempt,
            pool: self.pool.clone(),
            worker: worker.to_owned(),
            incarnation,
            start_us: self.start_us,
            start_index: LogPlace {
                index: self.index,
                ordinal: self.ordinal,
            },
            at_us: true_us(),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobInfo {
    pub(crate) status: JobStatus,
    pub(crate) attempt: u32,
    pub(crate) number: u64,
    pub(crate) submitted_us: i64,
    pub(crate) ended_us: Option<i64>,
    pub(crate) offer: Option<Offer>,
}

fn codec() -> impl Options {
    bincode::DefaultOptions::new()
        .with_fixint_encoding()
        .with_limit(u64::from(FRAME_BYTES_MAX))
}

async fn write_frame<T: Serialize>(stream: &mut Stream, message: &T) -> io::Result<()> {
    let body = codec().serialize(message).map_err(io::Error::other)?;
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    stream.write.write_all(&length.to_le_bytes()).await?;
    stream.write.write_all(&body).await?;
    stream.write.flush().await
}

async fn read_frame<T: DeserializeOwned>(stream: &mut Stream) -> io::Result<T> {
    let length = stream.read.read_u32_le().await?;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other("a frame is too long"));
    }
    let mut body = vec![0; length as usize];
    stream.read.read_exact(&mut body).await?;
    codec().deserialize(&body).map_err(io::Error::other)
}

/// Serves requests until it is dropped.
pub(crate) async fn serve(replica: Replica, network: Network) -> io::Result<()> {
    let listener = network.listen(([0, 0, 0, 0], CLIENT_PORT).into()).await?;
    loop {
        let mut stream = listener.accept().await?;
        let replica = replica.clone();
        tokio::spawn(async move {
            // An error means that the client is gone.
            let exchange = async {
                let request = read_frame(&mut stream).await?;
                let response = handle(&replica, request).await;
                write_frame(&mut stream, &response).await
            };
            let _: Result<io::Result<()>, _> = timeout(SLOW_RESPONSE_TIMEOUT, exchange).await;
        });
    }
}

async fn handle(replica: &Replica, request: Request) -> Response {
    match request {
        Request::Propose(command) => propose(replica, command).await,
        Request::PutQuota(mut quota, options) => {
            quota.options = options;
            put_quota(replica, *quota).await
        }
        Request::Retry(job, id) => retry(replica, &job, &id).await,
        Request::Health => {
            let all_respond = replica
                .survey()
                .await
                .members
                .iter()
                .all(|it| it.report.is_some());
            let has_quorum = replica.health().await.has_quorum();
            let is_healthy = has_quorum && all_respond && replica.problems().is_empty();
            Response::Health {
                has_quorum,
                is_healthy,
            }
        }
        Request::SetTime => match replica.time_change().await {
            Some(change) => propose(replica, Command::SetTime(Box::new(change))).await,
            None => Response::Later,
        },
        Request::Poll(holder) => poll(replica, holder).await,
        Request::Heartbeat(job) => match replica.caller_heard(&job).await {
            Ok(()) => show(replica, &job),
            Err(error) => renewal_error(error),
        },
        Request::Show(job) => match replica.confirm().await {
            Ok(()) => show(replica, &job),
            Err(error) => propose_error(&error),
        },
        Request::Count(pool) => match replica.confirm().await {
            Ok(()) => {
                let now = replica.now();
                let window =
                    |state: &ClusterState| state.window(&pool, now).map(|window| window.count);
                Response::Count(replica.read(window).unwrap_or(0).into())
            }
            Err(error) => propose_error(&error),
        },
        Request::Transfer => match replica.transfer(None).await {
            Ok(_) => Response::Done(Outcome::Done),
            Err(_) => Response::Later,
        },
        Request::Snapshot => match replica.take_snapshot().await {
            Ok(_) => Response::Done(Outcome::Done),
            Err(_) => Response::Later,
        },
        Request::Remove(node) => match replica.remove_member(node).await {
            Ok(()) => Response::Done(Outcome::Done),
            Err(_) => match &*replica.leadership().borrow() {
                Leadership::Follower { leader } => Response::NotLeader(Some(leader.node)),
                _ => Response::Later,
            },
        },
    }
}

async fn propose(replica: &Replica, command: Command) -> Response {
    if command.items() > 1 {
        return match replica.propose_all(vec![command]).await {
            Ok(proposed) => Response::Items(proposed.outcomes),
            Err(error) => propose_error(&error),
        };
    }
    match replica.propose(command).await {
        Ok(Outcome::Refused(refusal)) => Response::Refused(refusal),
        Ok(outcome) => Response::Done(outcome),
        Err(error) => propose_error(&error),
    }
}

async fn put_quota(replica: &Replica, quota: Quota) -> Response {
    let stored_queue =
        replica.read(|state| Some(state.quota_of_pool(&pool_of(&quota.name))?.queue));
    if stored_queue >= Some(quota.queue) {
        return Response::Done(Outcome::Done);
    }
    let calendars = match replica.calendars_for(&quota) {
        Ok(calendars) => calendars,
        Err(invalid) => return Response::Refused(Refusal::Invalid(invalid)),
    };
    let command = Command::put_quota(quota, None, calendars, Vec::new());
    propose(replica, command).await
}

async fn retry(replica: &Replica, job: &str, id: &str) -> Response {
    if let Err(error) = replica.confirm().await {
        return propose_error(&error);
    }
    let rerun = replica.read(|state| {
        let original = state.job(job).ok_or(Refusal::UnknownJob)?;
        state.rerun_of(original.number, id)
    });
    match rerun {
        Ok((request, attributes)) => {
            propose(replica, Command::Submit(Box::new(request)).with(attributes)).await
        }
        Err(refusal) => Response::Refused(refusal),
    }
}

fn propose_error(error: &ProposeError) -> Response {
    match error {
        ProposeError::NotLeader { leader } => {
            Response::NotLeader(leader.as_ref().map(|leader| leader.node))
        }
        ProposeError::Unknown => Response::Unknown,
        _ => Response::Later,
    }
}

fn renewal_error(error: HeardError) -> Response {
    match error {
        HeardError::Propose(error) => propose_error(&error),
        HeardError::Refused(refusal) => Response::Refused(refusal),
        HeardError::Gone => Response::Later,
    }
}

async fn poll(replica: &Replica, holder: Holder) -> Response {
    let worker = holder.worker.clone();
    let lease = match replica.worker_heard(holder).await {
        Ok(lease) => lease,
        Err(error) => return renewal_error(error),
    };
    let offers = replica.read(|state| {
        let held = state.held_by(&worker);
        held.filter_map(|view| match &view.job.state {
            State::Starting(attempt) => Some(Offer::of(state, &view, attempt)),
            _ => None,
        })
        .collect()
    });
    Response::Offers {
        lease_ms: u64::try_from(lease.whole().as_millis()).unwrap_or(u64::MAX),
        offers,
    }
}

fn show(replica: &Replica, job: &str) -> Response {
    Response::Job(replica.read(|state| {
        let view = state.job(job)?;
        let status = state.job_status(job)?;
        let attempt = view.job.current();
        let offer = attempt.map(|attempt| Offer::of(state, &view, attempt));
        let ended_us = match &view.job.state {
            State::Ended(end) => Some(end.at.us()),
            _ => None,
        };
        Some(JobInfo {
            status,
            attempt: view.job.attempt,
            number: view.number.0,
            submitted_us: view.job.launched_at.us(),
            ended_us,
            offer,
        })
    }))
}

pub(crate) async fn exchange(
    network: &Network,
    node: u64,
    request: &Request,
    limit: Duration,
) -> io::Result<Response> {
    let exchange = async {
        let address = format!("n{node}:{CLIENT_PORT}");
        let mut stream = network.connect(&address).await?;
        write_frame(&mut stream, request).await?;
        read_frame(&mut stream).await
    };
    timeout(limit, exchange).await?
}

/// Sends a request to one node, and checks the response for staleness.
pub(crate) async fn send_to_node(
    network: &Network,
    observer: &Observer,
    node: u64,
    request: &Request,
) -> io::Result<Response> {
    let sent_us = true_us();
    let response = exchange(network, node, request, RESPONSE_TIMEOUT).await?;
    observer.response(sent_us, request, &response);
    Ok(response)
}

/// Tries the nodes in turn until one gives a definite response, or returns `Unknown` at the
/// deadline. Like the real client, it repeats a request with an unknown outcome only if that is
/// safe.
pub(crate) async fn send(
    network: &Network,
    observer: &Observer,
    first: u64,
    request: &Request,
    limit: Duration,
) -> Response {
    let until = Instant::now() + limit;
    let mut node = first;
    while Instant::now() < until {
        let response = timeout_at(until, send_to_node(network, observer, node, request)).await;
        let next = node % crate::NODES + 1;
        node = match response {
            Ok(Ok(Response::NotLeader(Some(leader)))) if leader != node => leader,
            Ok(Ok(Response::NotLeader(_) | Response::Later)) => next,
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => next,
            Ok(Ok(Response::Unknown) | Err(_)) if request.is_idempotent() => next,
            Ok(Ok(Response::Unknown) | Err(_)) | Err(_) => break,
            Ok(Ok(definite)) => return definite,
        };
        sleep(RETRY_DELAY).await;
    }
    Response::Unknown
}
