//! Whoever uses the room loses finished jobs first, and the entry reports them (S122).

use fermata_pool::access::{ApiKey, Role};
use fermata_pool::children::ChildRequest;
use fermata_pool::command::Entry;
use fermata_pool::eviction::{Eviction, EvictionCause};
use fermata_pool::memory::BUDGET_BYTES_MIN;
use fermata_pool::time::Stamp;
use fermata_pool::value::JobValue;

use super::children::child;
use super::*;
use crate::quotas::harness::Formats;

/// The event, owner and tenant of a job.
type Source<'a> = [Option<&'a str>; 3];

const A: Source<'_> = [Some("a"), None, None];
const B: Source<'_> = [Some("b"), None, None];

/// A cluster with the smallest budget, the events `a` and `b`, and keys of the owners `x` and `y`.
fn small_cluster(formats: Formats) -> Cluster {
    let mut cluster = Cluster::new(formats);
    cluster.add_worker(100);
    let bytes = BUDGET_BYTES_MIN;
    cluster.apply(Command::SetMemoryBudget { bytes });
    cluster.apply_all(["a", "b"].map(|id| put_event(id, Vec::new(), None)).into());
    for (byte, id) in [(1, "x"), (2, "y")] {
        let key = ApiKey {
            id: id.into(),
            owner: id.into(),
            role: Role::Submitter,
            hash: [byte; 32],
            ..ApiKey::default()
        };
        cluster.apply(Command::CreateKey(key.into()));
    }
    cluster
}

impl Cluster {
    /// Runs a job whose value has this size, and lets its grace pass.
    fn run_from(&mut self, [event, owner, name]: Source<'_>, id: &str, code: i32, bytes: usize) {
        let job_request = Box::new(JobRequest {
            event: event.map(Into::into),
            ..request(id)
        });
        let key = owner.map(|owner| Attribute::Key(owner.into()));
        let attributes = Vec::from_iter(key.into_iter().chain(name.map(tenant)));
        self.apply(Command::Submit(job_request).with(attributes));
        let value = Attribute::Value(JobValue::Json("1".repeat(bytes).into()));
        self.exit_with(id, code, Vec::from_iter((code == 0).then_some(value)));
        self.wait(60);
    }

    fn run_many(&mut self, source: Source<'_>, prefix: &str, count: usize, bytes: usize) {
        for number in 0..count {
            self.run_from(source, &format!("{prefix}{number}"), 0, bytes);
        }
    }

    /// How many of the first jobs with this prefix are retained.
    fn left(&self, prefix: &str) -> usize {
        let is_left = |number: &usize| self.state.job(&format!("{prefix}{number}")).is_some();
        (0..1_000).filter(is_left).count()
    }
}

#[test]
fn large_values_cost_only_their_event_owner_or_tenant() {
    let (a, x, y) = (Some("a"), Some("x"), Some("y"));
    let pairs = [
        (A, B),
        (A, [None; 3]),
        ([None; 3], A),
        ([a, x, None], [a, y, None]),
        ([a, x, Some("t1")], [a, x, Some("t2")]),
        ([None, None, Some("t1")], [None, None, Some("t2")]),
    ];
    for (small, large) in pairs {
        let mut cluster = small_cluster(LATEST);
        cluster.run_many(small, "small", 25, 1);
        cluster.restart();
        cluster.run_many(large, "large", 30, 60_000);
        let left = [cluster.left("small"), cluster.left("large")];
        assert_eq!(left, [25, 16], "{small:?} beside {large:?}");
    }
}

#[test]
fn format_8_evicts_the_jobs_of_any_event() {
    let mut cluster = small_cluster(Formats::of(8));
    cluster.run_many(A, "small", 25, 1);
    cluster.run_many(B, "large", 30, 60_000);
    assert_eq!(cluster.left("small"), 5);
}

#[test]
fn event_cannot_hide_its_values_among_tenants() {
    let mut cluster = small_cluster(LATEST);
    cluster.run_many(A, "small", 25, 4_000);
    for number in 0..30 {
        let id = format!("large{number}");
        cluster.run_from([Some("b"), None, Some(&id)], &id, 0, 60_000);
    }
    assert_eq!(cluster.left("small"), 25);
    assert!(cluster.left("large") < 20);
}

#[test]
fn records_of_children_count_for_their_parents_event() {
    let mut cluster = small_cluster(LATEST);
    cluster.run_many([None; 3], "small", 25, 1);
    let large = ChildRequest {
        params: Some(vec![b'1'; 16_000].into()),
        ..child("b")
    };
    for number in 0..20 {
        let id = format!("a{number}");
        cluster.apply(submit(&id));
        cluster.spawn_at(&id, 0, &vec![large.clone(); 5]);
        cluster.exit_with(&id, 0, vec![Attribute::Children(5)]);
        cluster.starts.clear();
        cluster.submit_children();
        assert_eq!(cluster.drain_jobs().len(), 5);
        cluster.wait(60);
    }
    assert_eq!(cluster.left("small"), 25);
    assert!(cluster.left("a") < 10);
}

#[test]
fn finished_max_costs_the_event_with_the_most_jobs() {
    let mut cluster = small_cluster(LATEST);
    cluster.change_settings(|settings| settings.finished_max = 20);
    cluster.run_many([None; 3], "few", 5, 1);
    cluster.run_many(B, "many", 40, 1);
    assert_eq!([cluster.left("few"), cluster.left("many")], [5, 15]);
}

#[test]
fn yesterdays_jobs_go_before_any_that_holds_its_id() {
    let mut cluster = small_cluster(LATEST);
    cluster.change_settings(|settings| settings.finished_max = 20);
    cluster.run_many([None; 3], "old", 5, 1);
    cluster.wait(3_600);
    cluster.run_many(B, "new", 18, 1);
    assert_eq!([cluster.left("old"), cluster.left("new")], [2, 18]);
}

#[test]
fn yesterdays_jobs_free_memory_unless_one_event_has_most_of_it() {
    for ([old, other, new], left) in [([2, 0, 20], [2, 15]), ([4, 8, 6], [3, 6])] {
        let mut cluster = small_cluster(LATEST);
        cluster.run_many([None; 3], "old", old, 60_000);
        cluster.wait(3_600);
        cluster.run_many(A, "other", other, 60_000);
        cluster.run_many(B, "new", new, 60_000);
        assert_eq!([cluster.left("old"), cluster.left("new")], left);
    }
}

#[test]
fn small_tenant_keeps_its_failures_among_many() {
    let mut cluster = small_cluster(LATEST);
    cluster.change_settings(|settings| {
        (settings.finished_max, settings.retention_s) = (300, 86_400);
    });
    for id in ["failed0", "failed1"] {
        cluster.run_from([None, None, Some("t")], id, 1, 0);
    }
    for number in 0..310 {
        let id = format!("j{number}");
        cluster.run_from([None, None, Some(&id)], &id, 0, 1);
    }
    assert_eq!([cluster.left("failed"), cluster.left("j")], [2, 298]);
}

#[test]
fn entry_reports_early_evictions_but_no_expiry() {
    let mut cluster = small_cluster(LATEST);
    let source = [Some("a"), Some("x"), Some("t")];
    let bytes = 2 * BUDGET_BYTES_MIN;
    cluster.apply(Command::SetMemoryBudget { bytes });
    cluster.run_many(source, "j", 19, 60_000);
    let mut apply = |seconds, commands| {
        let entry = Entry {
            term: cluster.state.term(),
            stamp: Stamp::utc(cluster.now.plus_s(seconds)),
            commands,
        };
        cluster.state.apply(1_000 + seconds, &entry).evictions
    };
    let [event, owner, tenant] = source.map(|name| name.map(Into::into));
    let expected = Eviction {
        cause: EvictionCause::MemoryBudget,
        quota: None,
        event,
        owner,
        tenant,
    };
    let bytes = BUDGET_BYTES_MIN;
    assert_eq!(
        apply(0, vec![Command::SetMemoryBudget { bytes }]),
        [expected.clone(), expected]
    );
    assert!(apply(8 * 86_400, Vec::new()).is_empty());
    assert_eq!(cluster.left("j"), 0);
}
