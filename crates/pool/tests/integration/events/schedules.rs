//! Each due time becomes one job or one record of why not (S198–S201, S233).

use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, EventKind, Settings, TimeChange};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, Mode, QueueLimit, Style, TimeLimit};
use fermata_pool::outcome::{JobStatus, Outcome, Reason, Refusal};
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::triggers::{Cause, Firing};

use super::workflows::{limit, put_workflow};
use super::{invalid_field, pause, put_event, submit, with_retries, worker};
use crate::quotas::harness::{Cluster, Formats, LATEST, event, rate, slots};

const HOUR_S: u64 = 3_600;

pub(super) fn hourly() -> Attribute {
    Attribute::Schedule(vec!["@hourly".into()])
}

pub(super) fn put(id: &str, limits: Vec<Limit>, attributes: Vec<Attribute>) -> Command {
    put_event(id, limits, None).with(attributes)
}

/// A cluster without workers, whose event `a` is due on the hour.
fn scheduled(limits: Vec<Limit>, more: &[Attribute]) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put("a", limits, [&[hourly()], more].concat()));
    cluster
}

impl Cluster {
    /// What a leader would propose for `a` now.
    fn firing(&self, job: &str) -> Firing {
        let mut firing = Firing::default();
        (firing.event, firing.job) = ("a".into(), Some(job.into()));
        firing.revision = self.state.event("a").expect("an event").revision;
        firing.watermark = self
            .state
            .schedule_state("a")
            .expect("a schedule")
            .watermark;
        let hour = |at: Instant| at.us() / 3_600_000_000;
        let at = |hour: i64| Instant::from_us(hour * 3_600_000_000);
        let due = Vec::from_iter((hour(firing.watermark) + 1..=hour(self.now)).map(at));
        let earlier = due.len().saturating_sub(11);
        (firing.due, firing.earlier) = (due[earlier..].to_vec(), earlier as u64);
        firing.next = Some(at(hour(self.now.max(firing.watermark)) + 1));
        firing
    }

    pub(super) fn fire_after(&mut self, seconds: u64, job: &str) -> Outcome {
        self.now = self.now.plus_s(seconds);
        self.apply(Command::Fire(Box::new(self.firing(job))))
    }

    /// The runs of `a` that were submitted, missed, skipped and rejected.
    fn runs(&self) -> [u64; 4] {
        let counts = self.state.schedule_state("a").expect("a schedule").counts;
        [
            counts.submitted,
            counts.missed,
            counts.skipped,
            counts.rejected,
        ]
    }

    fn last_not_run(&self) -> (Cause, Option<&str>) {
        let state = self.state.schedule_state("a").expect("a schedule");
        let case = state.not_run.last().expect("a case");
        (case.cause.clone(), case.job.as_deref())
    }

    fn scheduled_at(&self, job: &str) -> Option<Instant> {
        let attributes = self.state.job_attributes(self.state.job(job)?.number);
        find_attribute!(attributes, ScheduledAt).copied()
    }

    fn set_time_back(&mut self, seconds: u64) {
        let to = self.now.plus_us(-(seconds as i64) * 1_000_000);
        let change = TimeChange::new(Stamp::utc(to), Vec::new());
        assert_eq!(
            self.apply(Command::SetTime(Box::new(change))),
            Outcome::Done
        );
        self.now = to;
    }
}

#[test]
fn repeated_firing_submits_nothing() {
    let mut cluster = scheduled(Vec::new(), &[]);
    cluster.apply_all(worker("w", &[]));
    cluster.now = cluster.now.plus_s(HOUR_S);
    let [first, second] = ["j1", "j2"].map(|job| Command::Fire(Box::new(cluster.firing(job))));
    cluster.apply(first);
    cluster.finish_ok("j1");
    cluster.restart();
    let outcomes = cluster.apply_all(vec![Command::Takeover, second]);
    assert_eq!(
        outcomes[1],
        Outcome::Refused(Refusal::RevisionConflict { revision: 1 })
    );
    assert_eq!(cluster.runs(), [1, 0, 0, 0]);
    assert_eq!(cluster.scheduled_at("j1"), Some(cluster.now));
}

#[test]
fn invalid_firing_changes_nothing() {
    let mut cluster = scheduled(Vec::new(), &[]);
    cluster.apply(submit("a-taken"));
    cluster.wait(HOUR_S - 1);
    let (valid, now) = (cluster.firing("j"), cluster.now);
    let changes: [&dyn Fn(&mut Firing); 5] = [
        &|it| it.due = vec![now.plus_s(1)],
        &|it| it.due = vec![it.watermark],
        &|it| it.due = vec![now, now],
        &|it| it.earlier = 1,
        &|it| it.job = Some("a-taken".into()),
    ];
    let digest = cluster.state.digest();
    for change in changes {
        let mut firing = valid.clone();
        change(&mut firing);
        let outcome = cluster.apply(Command::Fire(Box::new(firing)));
        assert!(matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        assert_eq!(cluster.state.digest(), digest);
    }
}

#[test]
fn after_an_outage_the_latest_runs_unless_it_is_too_late() {
    for (timeout_s, late_s, expected) in [
        (None, 3_599, [1, 2, 0, 0]),
        (Some(10), 60, [1, 2, 0, 0]),
        (Some(10), 61, [0, 3, 0, 0]),
        (Some(600), 600, [1, 2, 0, 0]),
        (Some(600), 601, [0, 3, 0, 0]),
    ] {
        let timeout = Vec::from_iter(timeout_s.map(Attribute::QueueTimeout));
        let mut cluster = scheduled(Vec::new(), &timeout);
        let latest = cluster.now.plus_s(3 * HOUR_S);
        cluster.fire_after(3 * HOUR_S + late_s, "j");
        assert_eq!(cluster.runs(), expected, "{timeout_s:?} {late_s}");
        assert_eq!(
            cluster.scheduled_at("j"),
            (expected[0] == 1).then_some(latest)
        );
    }
    let mut cluster = scheduled(Vec::new(), &[]);
    cluster.fire_after(100 * HOUR_S, "j");
    assert_eq!(cluster.runs(), [1, 99, 0, 0]);
    assert_eq!(cluster.state.schedule_state("a").unwrap().not_run.len(), 10);
    assert_eq!(cluster.state.scheduled_runs().counts.missed, 99);
}

#[test]
fn job_waits_for_a_worker_or_a_pause_and_nothing_piles_up() {
    for is_paused in [false, true] {
        let mut cluster = scheduled(Vec::new(), &[]);
        if is_paused {
            cluster.apply_all([worker("w", &[]), vec![pause("event:a", None)]].concat());
        }
        cluster.fire_after(HOUR_S, "j1");
        cluster.apply(put("a", Vec::new(), Vec::new()));
        cluster.apply(submit("a-later"));
        cluster.fire_after(HOUR_S, "j2");
        let due = cluster.now;
        assert_eq!(cluster.scheduled_at("j1"), Some(due));
        assert_eq!(cluster.last_not_run(), (Cause::Superseded, Some("j1")));
        assert_eq!(cluster.state.oldest_waiting_run(), Some(due));
        cluster.apply_all([worker("w", &[]), vec![super::resume("event:a")]].concat());
        assert_eq!(cluster.drain_jobs(), ["j1", "a-later"]);
        assert_eq!(cluster.state.oldest_waiting_run(), None);
        cluster.fire_after(HOUR_S, "j3");
        assert_eq!(cluster.runs(), [2, 1, 0, 0]);
    }
}

#[test]
fn only_a_job_that_has_begun_or_a_held_format_skips_the_next_run() {
    let mut retried = scheduled(with_retries()[1..].to_vec(), &[]);
    retried.apply_all(worker("w", &[]));
    retried.fire_after(HOUR_S, "j1");
    retried.wait(HOUR_S - 1);
    retried.exit_with("j1", 1, Vec::new());
    let mut held = Cluster::new(Formats::of(7));
    held.apply(put("a", Vec::new(), vec![hourly()]));
    held.fire_after(HOUR_S, "j1");
    held.wait(HOUR_S - 1);
    for mut cluster in [retried, held] {
        cluster.fire_after(1, "j2");
        assert_eq!(cluster.last_not_run(), (Cause::Skipped, Some("j1")));
    }
}

#[test]
fn next_due_time_has_the_current_definition_and_its_own_queue_timeout() {
    let timeout = || Attribute::QueueTimeout(HOUR_S + 60);
    let mut cluster = scheduled(Vec::new(), &[timeout()]);
    cluster.fire_after(HOUR_S, "j1");
    cluster.fire_after(HOUR_S, "j2");
    cluster.wait(HOUR_S - 1);
    assert_eq!(cluster.status("j1"), JobStatus::Queued);
    cluster.apply(put("a", Vec::new(), vec![timeout(), Attribute::Max(1)]));
    cluster.fire_after(1, "j3");
    let reason = Reason::Cancelled;
    assert_eq!(cluster.status("j1"), JobStatus::Aborted { reason });
    assert_eq!(
        (cluster.scheduled_at("j3"), cluster.runs()),
        (Some(cluster.now), [1, 2, 0, 0])
    );
}

#[test]
fn next_due_time_takes_over_a_run_until_one_of_its_steps_has_begun() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_event("b", Vec::new(), None));
    let time = limit(LimitKind::Time(TimeLimit {
        duration: HOUR_S + 60,
    }));
    cluster.apply(put_workflow(
        "a",
        &[("b", &[]), ("b", &[0])],
        vec![time],
        vec![hourly()],
    ));
    cluster.fire_after(HOUR_S, "j1");
    cluster.submit_steps();
    cluster.fire_after(HOUR_S, "j2");
    assert_eq!(cluster.scheduled_at("j1.0"), Some(cluster.now));
    cluster.wait(HOUR_S - 1);
    cluster.restart();
    assert_eq!(cluster.status("j1.0"), JobStatus::Queued);
    cluster.apply(put_event("b", Vec::new(), Some(5)));
    cluster.fire_after(1, "j3");
    assert!(cluster.status("j1.0").is_final() && cluster.status("j1").is_final());
    cluster.apply_all(worker("w", &[]));
    cluster.submit_steps();
    cluster.finish_ok("j3.0");
    cluster.fire_after(HOUR_S, "j4");
    assert_eq!(cluster.runs(), [1, 2, 1, 0]);
}

#[test]
fn edit_between_a_due_time_and_its_firing_leaves_a_record() {
    for (after_us, missed) in [(-1, 0), (0, 1), (20_000, 1)] {
        let mut cluster = scheduled(Vec::new(), &[]);
        cluster.fire_after(1, "j");
        cluster.now = cluster.now.plus_s(HOUR_S - 1).plus_us(after_us);
        cluster.apply(put(
            "a",
            Vec::new(),
            vec![Attribute::TimeZone(Some("UTC".into()))],
        ));
        cluster.fire_after(1, "j");
        assert_eq!(cluster.runs(), [1 - missed, missed, 0, 0]);
    }
}

#[test]
fn new_leader_awaits_the_result_of_a_job_that_ran_during_the_outage() {
    let mut cluster = scheduled(Vec::new(), &[]);
    cluster.apply_all(worker("w", &[]));
    cluster.fire_after(HOUR_S, "j1");
    let (job, attempt, from) = ("j1".into(), 1, None);
    cluster.apply(Command::Started { job, attempt, from });
    let awaits = |cluster: &Cluster| cluster.state.awaits_result_of_run("a", cluster.now);
    assert!(!awaits(&cluster));
    cluster.apply(Command::Takeover);
    cluster.wait(100);
    assert!(awaits(&cluster));
    cluster.apply(worker("w", &[]).remove(1));
    cluster.wait(2);
    assert!(awaits(&cluster));
    cluster.wait(1);
    assert!(!awaits(&cluster), "the job still runs");
}

#[test]
fn skip_mode_a_full_queue_and_a_full_cluster_reject_the_run() {
    let mut skipping = rate("r", 1, 604_800, Style::Sliding);
    skipping.mode = Mode::Skip.into();
    let mut one_queued = slots(JobLimit {
        amount: 1,
        ..JobLimit::default()
    });
    one_queued.retain(|it| matches!(it.kind, LimitKind::Job(_)));
    let one_slot = one_queued.clone();
    one_queued.push(limit(LimitKind::Queue(QueueLimit { amount: 1 })));
    for (limits, reason) in [
        (
            vec![limit(LimitKind::Rate(skipping))],
            Some(Reason::RateLimited),
        ),
        (one_queued, Some(Reason::QueueFull)),
        (one_slot, None),
    ] {
        let mut cluster = scheduled(limits, &[]);
        cluster.apply_all(worker("w", &[]));
        cluster.submit_all(&["a1", "a2"]);
        cluster.fire_after(HOUR_S, "j");
        let expected = reason.map_or(JobStatus::Queued, |reason| JobStatus::Aborted { reason });
        assert_eq!(cluster.status("j"), expected);
        if let Some(reason) = reason {
            assert_eq!(
                cluster.last_not_run(),
                (Cause::Rejected(reason.code().into()), Some("j"))
            );
        }
    }
    let mut cluster = scheduled(Vec::new(), &[Attribute::Max(1)]);
    let settings = Box::new(Settings {
        unfinished_max: 1,
        ..cluster.state.settings().clone()
    });
    cluster.apply(Command::PutSettings {
        settings,
        if_revision: None,
    });
    cluster.apply_all([worker("w", &[]), vec![submit("a1")]].concat());
    assert_eq!(cluster.fire_after(HOUR_S, "j"), Outcome::Done);
    assert_eq!(
        cluster.last_not_run(),
        (Cause::Rejected("cluster_full".into()), None)
    );
}

#[test]
fn only_a_changed_or_enabled_schedule_starts_from_now() {
    let disabled = || {
        let (mut event, if_revision) = (event("a", Vec::new()), None);
        event.enabled = false;
        Command::PutEvent { event, if_revision }
    };
    let with = |attributes| put("a", Vec::new(), attributes);
    let zone = Attribute::TimeZone(Some("Asia/Tokyo".into()));
    for (edits, runs) in [
        (vec![with(vec![hourly()])], 1),
        (vec![with(vec![Attribute::Max(3)])], 1),
        (vec![with(vec![zone])], 0),
        (
            vec![with(vec![Attribute::Schedule(vec!["0 * * * *".into()])])],
            0,
        ),
        (vec![disabled(), with(Vec::new())], 0),
    ] {
        let mut cluster = scheduled(Vec::new(), &[]);
        cluster.wait(HOUR_S + 1);
        cluster.apply_all(edits);
        cluster.fire_after(1, "j");
        assert_eq!(cluster.runs(), [runs, 0, 0, 0]);
    }
    let mut cluster = scheduled(Vec::new(), &[]);
    cluster.apply(disabled());
    assert_eq!(cluster.state.schedules_by_time().count(), 0);
    cluster.apply(with(vec![Attribute::Schedule(Vec::new())]));
    assert_eq!(cluster.state.schedule_state("a"), None);
}

#[test]
fn small_step_back_repeats_nothing_and_a_larger_one_resumes() {
    for (back_s, runs) in [(3 * HOUR_S, 1), (3 * HOUR_S + 1, 2), (9_000 * HOUR_S, 2)] {
        let mut cluster = scheduled(Vec::new(), &[]);
        cluster.apply_all(worker("w", &[]));
        cluster.fire_after(HOUR_S, "j1");
        cluster.finish_ok("j1");
        cluster.set_time_back(back_s);
        let (check_at, _) = cluster.state.schedules_by_time().next().unwrap();
        assert_eq!(check_at <= cluster.now, runs == 2);
        cluster.fire_after(HOUR_S, "j2");
        assert_eq!(cluster.runs(), [runs, 0, 0, 0], "{back_s}");
    }
}

#[test]
fn gap_after_a_restore_is_recorded_and_not_run() {
    let mut cluster = scheduled(Vec::new(), &[]);
    cluster.state.mark_restored();
    cluster.restart();
    cluster.fire_after(2 * HOUR_S + 1, "j1");
    assert_eq!(
        (cluster.runs(), cluster.last_not_run()),
        ([0, 2, 0, 0], (Cause::Restored, None))
    );
    cluster.fire_after(HOUR_S, "j2");
    assert_eq!(cluster.runs(), [1, 2, 0, 0]);
}

#[test]
fn job_and_its_rerun_have_the_owner_tenant_and_due_time() {
    let names = [
        Attribute::Owner(Some("sales".into())),
        Attribute::EventTenant(Some("acme".into())),
    ];
    let mut cluster = scheduled(Vec::new(), &names);
    cluster.apply_all(worker("w", &[]));
    cluster.fire_after(HOUR_S, "j");
    let due = cluster.now;
    cluster.exit_with("j", 1, Vec::new());
    cluster.wait(5);
    let original = cluster.state.job("j").unwrap().number;
    let (rerun, attributes) = cluster.state.rerun_of(original, "again").unwrap();
    cluster.apply(Command::Submit(Box::new(rerun)).with(attributes));
    for id in ["j", "again"] {
        let number = cluster.state.job(id).unwrap().number;
        assert_eq!(cluster.state.job_owner(number), Some("sales"));
        assert_eq!(
            cluster.state.job_options(number).tenant.as_deref(),
            Some("acme")
        );
        assert_eq!(cluster.scheduled_at(id), Some(due));
    }
}

#[test]
fn invalid_triggers_name_their_field() {
    let mut cluster = scheduled(Vec::new(), &[]);
    for (attribute, field) in [
        (Attribute::Schedule(vec!["@daily".into(); 9]), "schedule"),
        (
            Attribute::Schedule(vec!["0".repeat(513).into()]),
            "schedule",
        ),
        (Attribute::Notify(Some("a".into())), "notify"),
        (Attribute::Notify(Some("a b".into())), "notify"),
        (Attribute::Owner(Some("".into())), "owner"),
        (Attribute::EventTenant(Some("\n".into())), "tenant"),
    ] {
        assert_eq!(
            invalid_field(cluster.apply(put("a", Vec::new(), vec![attribute]))),
            field
        );
    }
    // The edit omits the schedule, and so keeps it.
    let (mut event, if_revision) = (event("a", Vec::new()), None);
    event.kind = EventKind::Workflow;
    assert_eq!(
        invalid_field(cluster.apply(Command::PutEvent { event, if_revision })),
        "schedule"
    );
    let mut old = Cluster::new(Formats::of(6));
    assert_eq!(
        invalid_field(old.apply(put("a", Vec::new(), vec![hourly()]))),
        "command"
    );
}
