//! Tests interleavings of status changes and checks that a running node produces only by chance.

use fermata_api::jobs::JobState;
use fermata_api::watches::WatchResponse;
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, JobRequest, Settings};
use fermata_pool::time::Stamp;
use serde_json::{Value, json};

use super::*;

const CLAIM: Term = Term(1);

/// A state machine whose status changes the test can deliver or withhold.
struct Leader {
    state: ClusterState,
    index: u64,
    watches: Watches,
}

impl Leader {
    /// Keeps one finished job.
    fn new(budget: usize) -> Self {
        let watches = Watches {
            table: Arc::default(),
            budget: Budget::new(budget),
        };
        let mut leader = Self {
            state: ClusterState::new(),
            index: 0,
            watches,
        };
        let settings = Command::PutSettings {
            settings: Box::new(Settings {
                finished_max: 1,
                ..Settings::default()
            }),
            if_revision: None,
        };
        leader.apply(vec![Command::Takeover, settings, submit("j")]);
        leader
    }

    fn apply(&mut self, commands: Vec<Command>) -> Applied {
        self.index += 1;
        let entry = Entry {
            term: CLAIM,
            stamp: Stamp::utc(self.state.stamp().at.plus_s(1)),
            commands,
        };
        self.state.apply(self.index, &entry)
    }

    /// Cancels `j`, has it removed, and submits another job with its id.
    fn replace_job(&mut self) -> Applied {
        let applied = self.apply(vec![cancel("j")]);
        self.apply(vec![submit("k"), cancel("k")]);
        self.apply(Vec::new());
        assert!(self.state.job("j").is_none());
        self.apply(vec![submit("j")]);
        applied
    }

    fn begin(&self, request: Value) -> Result<Option<Turn>, ApiError> {
        let request = serde_json::from_value(request).unwrap();
        self.watches.begin(None, "w".into(), CLAIM, request)
    }

    fn send(&self, request: Value) -> WatchResponse {
        let turn = self.begin(request).ok().flatten().unwrap();
        let reader = Reader {
            state: &self.state,
            visibility: &Visibility::ALL,
            index: self.index,
            wants_full_jobs: false,
        };
        let (table, mut reports) = (&mut *self.watches.lock(), Reports::default());
        let watch = table.watches.get_mut(&turn.name).unwrap();
        watch.check(&reader, &mut table.watchers, &mut reports);
        turn.finish();
        reports.body
    }

    fn is_empty(&self) -> bool {
        let table = self.watches.lock();
        table.watches.is_empty() && table.watchers.is_empty() && self.watches.budget.used() == 0
    }
}

fn submit(id: &str) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        delay_s: Some(3_600),
        ..JobRequest::default()
    }))
}

fn cancel(id: &str) -> Command {
    Command::Cancel { job: id.into() }
}

#[test]
fn removed_job_is_reported_from_its_own_last_move() {
    let mut leader = Leader::new(100);
    leader.send(json!({"new": true, "end": ["j"]}));
    let ended = leader.replace_job();
    leader.watches.notify_applied(&ended);
    let other = leader.apply(vec![cancel("j")]);
    leader.watches.notify_applied(&other);
    let jobs = leader.send(json!({})).jobs;
    let reported = Vec::from_iter(jobs.iter().map(|it| (it.state, it.ended_at)));
    let at = crate::convert::to_api::time(ended.at);
    assert_eq!(reported, [(JobState::Aborted, Some(at))]);
}

#[test]
fn late_move_of_an_earlier_job_with_the_id_reports_nothing() {
    let mut leader = Leader::new(100);
    let earlier = leader.replace_job();
    leader.send(json!({"new": true, "end": ["j"]}));
    leader.watches.notify_applied(&earlier);
    assert_eq!(leader.send(json!({})), WatchResponse::default());
}

#[test]
fn missed_moves_are_made_up_for_from_the_state() {
    let mut leader = Leader::new(100);
    leader.apply(vec![submit("ended"), submit("waiting")]);
    leader.send(json!({"new": true, "end": ["j", "ended", "waiting"]}));
    leader.replace_job();
    leader.watches.wake_all();
    let of_next_job = leader.apply(vec![cancel("j")]);
    leader.watches.notify_applied(&of_next_job);
    leader.apply(vec![cancel("ended")]);
    let response = leader.send(json!({}));
    assert_eq!(response.unknown, ["j"]);
    assert_eq!(response.jobs.len(), 1);

    let applied = leader.apply(vec![cancel("waiting")]);
    leader.watches.notify_applied(&applied);
    assert_eq!(leader.send(json!({})).jobs[0].id, "waiting");
}

#[test]
fn idle_watches_and_those_of_an_ended_term_are_dropped() {
    let (leader, leading) = (Leader::new(100), Leadership::Leader { term: CLAIM });
    let idle = Duration::from_millis(IDLE_MS_MAX);
    for (leadership, after) in [
        (leading.clone(), idle),
        (Leadership::Leader { term: Term(2) }, Duration::ZERO),
        (Leadership::Unknown, Duration::ZERO),
    ] {
        leader.send(json!({"new": true, "end": ["j"]}));
        leader.watches.sweep(&leading, Instant::now() + idle / 2);
        assert!(!leader.is_empty());
        leader.watches.sweep(&leadership, Instant::now() + after);
        assert!(leader.is_empty(), "{leadership:?}");
    }
}

#[test]
fn request_beyond_a_limit_frees_its_watch() {
    let ids = |count: usize| Vec::from_iter((0..count).map(|number| number.to_string()));
    let leader = Leader::new(10);
    leader.send(json!({"new": true, "end": ["j"]}));
    assert!(leader.begin(json!({"end": ids(6)})).is_err());
    assert!(leader.is_empty());
    let leader = Leader::new(WATCHED_JOBS_MAX);
    let mut request = WatchRequest::default();
    (request.new, request.end) = (true, ids(fermata_api::watches::JOBS_MAX + 1));
    let begun = leader.watches.begin(None, "w".into(), CLAIM, request);
    assert!(begun.is_err() && leader.is_empty());
}
