//! The task that reads the state for all streams.

use std::time::Duration;

use axum::body::Bytes;
use fermata_api::time::Timestamp;
use fermata_pool::id::is_bucket_name;
use fermata_replica::{Leadership, Replica};
use serde::Serialize;
use tokio::sync::{OnceCell, mpsc, watch};
use tokio::task::yield_now;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::degraded;
use super::detail::PoolEvent;
use super::history::{HISTORY_S, History};
use super::jobs;
use super::reader::Reader;
use super::starts::Starts;
use super::table::Table;
use super::topic::Topic;
use crate::convert::visibility::Visibility;
use crate::convert::{pools, to_api};
use crate::state::AppState;

const TICK: Duration = Duration::from_millis(500);
const HEARTBEAT: Duration = Duration::from_secs(1);
/// A refresh is followed by a pause this many times as long, which limits its share of the CPU.
const PAUSE_FACTOR: u32 = 30;
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// How long the history is still recorded after the last stream has closed.
const LINGER: Duration = Duration::from_secs(HISTORY_S.unsigned_abs());
const STALE_AFTER: Duration = Duration::from_secs(3);

/// Serves readers until shutdown, and then ends their streams by dropping them.
pub(super) async fn run(app: AppState, mut new_readers: mpsc::Receiver<Reader>) {
    let mut closing = app.closing.clone();
    let serve = async {
        while let Some(first) = new_readers.recv().await {
            let starts = Starts::default();
            let (found, problems) = watch::channel(Vec::new());
            let mut publisher = Publisher::new(&app, problems);
            tokio::select! {
                () = starts.collect(app.replica.events()) => return,
                () = degraded::watch(&app.replica, &found) => return,
                () = publisher.serve(first, &mut new_readers, &starts) => {}
            }
        }
    };
    tokio::select! {
        () = serve => {}
        _ = closing.wait_for(|closing| *closing) => {}
    }
}

struct Publisher<'a> {
    app: &'a AppState,
    readers: Vec<Reader>,
    history: History,
    /// Read at most once per refresh, however many streams open in between.
    table: OnceCell<Table>,
    next_refresh: Instant,
    /// What degrades the cluster.
    problems: watch::Receiver<Vec<String>>,
}

impl<'a> Publisher<'a> {
    fn new(app: &'a AppState, problems: watch::Receiver<Vec<String>>) -> Self {
        Self {
            app,
            readers: Vec::new(),
            history: History::default(),
            table: OnceCell::new(),
            next_refresh: Instant::now(),
            problems,
        }
    }

    /// Returns after [`LINGER`] without readers, or when the node leaves the cluster.
    async fn serve(&mut self, first: Reader, new: &mut mpsc::Receiver<Reader>, starts: &Starts) {
        let [mut ticks, mut heartbeats] = [TICK, HEARTBEAT].map(|period| {
            let mut timer = interval(period);
            timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
            timer.reset();
            timer
        });
        self.add(first).await;
        let mut last_used = Instant::now();
        while last_used.elapsed() < LINGER && !self.app.is_detached() {
            tokio::select! {
                Some(reader) = new.recv() => self.add(reader).await,
                _ = heartbeats.tick() => {
                    let status = status(&self.app.replica, &self.problems);
                    for reader in &mut self.readers {
                        reader.send(&status);
                    }
                }
                _ = ticks.tick() => {
                    self.history.update(&self.app.replica, starts.take()).await;
                    if Instant::now() >= self.next_refresh {
                        self.refresh().await;
                    }
                }
            }
            self.readers.retain(Reader::is_open);
            if !self.readers.is_empty() {
                last_used = Instant::now();
            }
        }
    }

    async fn add(&mut self, mut reader: Reader) {
        reader.send(&status(&self.app.replica, &self.problems));
        self.publish(std::slice::from_mut(&mut reader)).await;
        self.readers.push(reader);
    }

    async fn refresh(&mut self) {
        let begun = Instant::now();
        self.table = OnceCell::new();
        let mut readers = std::mem::take(&mut self.readers);
        self.publish(&mut readers).await;
        self.readers = readers;
        self.next_refresh = Instant::now() + (begun.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
    }

    async fn publish(&mut self, readers: &mut [Reader]) {
        for (topic, visibility) in distinct_topics(readers) {
            let event = self.event(&topic, &visibility).await;
            for reader in readers.iter_mut().filter(|it| it.visibility == visibility) {
                reader.offer(&topic, &event);
            }
            yield_now().await;
        }
    }

    async fn event(&mut self, topic: &Topic, visibility: &Visibility) -> Bytes {
        let replica = &self.app.replica;
        let own_table = OnceCell::new();
        let table = if visibility.is_all() {
            &self.table
        } else {
            &own_table
        };
        let table = table.get_or_init(|| Table::read_visible(replica, visibility));
        match topic {
            Topic::Pools(selection) => encode("pools", &table.await.select(selection)),
            Topic::Pool { id, .. } if !replica.read(|state| visibility.sees_scope(state, id)) => {
                encode("pool", &PoolEvent::absent(id))
            }
            Topic::Pool { id, limit } => {
                let mut event = if is_bucket_name(id) {
                    PoolEvent::of_bucket(table.await, id, *limit)
                } else {
                    PoolEvent::of_pool(replica, id, *limit, visibility)
                };
                event.history = self.history.watch(id, event.row.as_ref(), replica.now());
                encode("pool", &event)
            }
            Topic::Jobs(selection) => {
                encode("jobs", &jobs::read(replica, selection, visibility).await)
            }
            Topic::Stats => encode("stats", &replica.read(pools::stats)),
        }
    }
}

fn distinct_topics(readers: &[Reader]) -> Vec<(Topic, Visibility)> {
    let mut topics = Vec::new();
    let open = readers.iter().filter(|reader| reader.is_open());
    for reader in open {
        for topic in reader.topics() {
            let topic = (topic.clone(), reader.visibility.clone());
            if !topics.contains(&topic) {
                topics.push(topic);
            }
        }
    }
    topics
}

fn status(replica: &Replica, problems: &watch::Receiver<Vec<String>>) -> Bytes {
    #[derive(Serialize)]
    struct Status {
        now: Timestamp,
        age_ms: u128,
        has_leader: bool,
        stale: bool,
        degraded: bool,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        problems: Vec<String>,
    }

    let age = replica.copy_age();
    let has_leader = *replica.leadership().borrow() != Leadership::Unknown;
    let mut problems = problems.borrow().clone();
    problems.extend((!has_leader).then(|| "the cluster has no leader".to_owned()));
    let status = Status {
        now: to_api::time(replica.now()),
        age_ms: age.as_millis(),
        has_leader,
        stale: !has_leader || age > STALE_AFTER,
        degraded: !problems.is_empty(),
        problems,
    };
    encode("status", &status)
}

/// Compact JSON has no line breaks, so it fits one `data` line.
fn encode(name: &str, data: &impl Serialize) -> Bytes {
    let mut event = format!("event: {name}\ndata: ").into_bytes();
    if let Err(error) = serde_json::to_writer(&mut event, data) {
        tracing::error!(%error, name, "cannot serialize the event");
        return Bytes::new();
    }
    event.extend_from_slice(b"\n\n");
    event.into()
}
