//! Laws 11 to 13: no child runs twice or for an attempt that failed, every parent ends once, and its counts are
//! exact (S240–S243).
//!
//! Random trees go through failures, reruns, cancellations and takeovers. Each child has a number as its params, by
//! which the test keeps its own record.

use std::collections::{BTreeMap, BTreeSet};

use fermata_pool::children::ChildRequest;
use fermata_pool::limits::{JobLimit, QueueLimit};
use fermata_pool::query::{JobSelector, JobView};

use super::children::child;
use super::workflows::{cancel, limit, put_workflow};
use super::*;
use crate::many_tenants::rows::Random;

const SEEDS: u64 = 12;
const ACTIONS: u64 = 300;
const EVENTS: [&str; 3] = ["a", "b", "c"];

fn random_limits(random: &mut Random) -> Vec<Limit> {
    let slots = limit(LimitKind::Job(JobLimit {
        amount: 1 + random.below(2),
        ..JobLimit::default()
    }));
    let mut limits = match random.below(4) {
        0 => Vec::new(),
        1 => vec![slots],
        2 => vec![slots, limit(LimitKind::Queue(QueueLimit { amount: 3 }))],
        _ => in_vendor(),
    };
    let retry = RetryLimit {
        amount: 1,
        duration: random.below(2),
        backoff: None,
    };
    limits.extend((random.below(2) == 0).then(|| limit(LimitKind::Retry(retry))));
    limits
}

fn number_in(params: Option<&[u8]>) -> Option<u64> {
    std::str::from_utf8(params?).ok()?.parse().ok()
}

struct World {
    cluster: Cluster,
    random: Random,
    /// The children that each running attempt has spawned so far.
    spawning: BTreeMap<(String, u32), Vec<u64>>,
    /// The children of each attempt that succeeded.
    siblings: BTreeSet<Vec<u64>>,
    /// The children whose own work has succeeded.
    worked: BTreeSet<u64>,
    /// The children with a job that has succeeded.
    succeeded: BTreeSet<u64>,
    ended: BTreeMap<String, JobStatus>,
    ended_parents: u64,
    ids: u64,
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random(seed);
        let mut cluster = cluster(1 + random.below(3));
        for id in EVENTS {
            cluster.apply(put_event(id, random_limits(&mut random), None));
        }
        let nodes = [("a", &[][..]), ("b", &[0]), ("c", &[1])];
        let always = vec![Attribute::Always([1].into())];
        cluster.apply(put_workflow(
            "w",
            &nodes,
            random_limits(&mut random),
            always,
        ));
        World {
            cluster,
            random,
            spawning: BTreeMap::new(),
            siblings: BTreeSet::new(),
            worked: BTreeSet::new(),
            succeeded: BTreeSet::new(),
            ended: BTreeMap::new(),
            ended_parents: 0,
            ids: 0,
        }
    }

    fn jobs(&self) -> Vec<JobView<'_>> {
        (self
            .cluster
            .state
            .select_jobs(&JobSelector::default(), None, 9_999, 9_999))
        .jobs
    }

    fn pick(&mut self, is_wanted: impl Fn(&JobView<'_>, JobStatus) -> bool) -> Option<String> {
        let status = |view: &JobView<'_>| self.cluster.status(&view.job.id);
        let wanted = self
            .jobs()
            .into_iter()
            .filter(|it| is_wanted(it, status(it)));
        let ids = Vec::from_iter(wanted.map(|it| it.job.id.to_string()));
        ids.get(self.random.below(ids.len().max(1) as u64) as usize)
            .cloned()
    }

    fn new_number(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    fn attempt_of(&self, job: &str) -> (String, u32) {
        (
            job.to_owned(),
            self.cluster.state.job(job).expect("a job").job.attempt,
        )
    }

    fn spawn(&mut self, job: &str) {
        let numbers = Vec::from_iter((0..=self.random.below(3)).map(|_| self.new_number()));
        let children = Vec::from_iter(numbers.iter().map(|number| ChildRequest {
            params: Some(number.to_string().as_bytes().into()),
            tenant: (self.random.below(2) == 0).then(|| "acme".into()),
            delay_s: self.random.below(8).saturating_sub(5),
            ..child(["a", "b", "c", "a", "b", "c", "w"][self.random.below(7) as usize])
        }));
        let earlier = self.spawning.entry(self.attempt_of(job)).or_default();
        // A response may have been lost.
        for _ in 0..=self.random.below(2) {
            let outcome = self.cluster.spawn_at(job, earlier.len() as u32, &children);
            assert_eq!(outcome, Outcome::Done);
        }
        earlier.extend(numbers);
    }

    fn exit(&mut self, job: &str, code: i32) {
        let spawned = self
            .spawning
            .remove(&self.attempt_of(job))
            .unwrap_or_default();
        let view = self.cluster.state.job(job).expect("a job");
        let is_success = code == 0 && view.job.current().is_some_and(|it| it.stop.is_none());
        if let Some(number) = number_in(view.params) {
            assert!(
                self.siblings.iter().any(|it| it.contains(&number)),
                "{number} has no parent"
            );
            assert!(!self.worked.contains(&number), "{number} runs again");
            self.worked.extend(is_success.then_some(number));
        }
        self.cluster
            .exit_with(job, code, vec![Attribute::Children(spawned.len() as u32)]);
        self.siblings.extend(is_success.then_some(spawned));
    }

    fn lead(&mut self) {
        self.cluster.submit_steps();
        self.cluster.submit_children();
    }

    fn act(&mut self) {
        let held = self.pick(|view, _| view.worker.is_some());
        match (self.random.below(32), held) {
            (0..2, _) => {
                let id = format!(
                    "{}{}",
                    ["a", "w"][self.random.below(2) as usize],
                    self.new_number()
                );
                self.cluster.apply(submit(&id));
            }
            (2..7, Some(job)) => self.spawn(&job),
            (7..16, Some(job)) => self.exit(&job, 0),
            (16..19, Some(job)) => self.exit(&job, 1),
            (19, _) => {
                let force = Vec::from_iter((self.random.below(3) == 0).then_some(Attribute::Force));
                let job = self.pick(|_, status| !status.is_final());
                self.cluster
                    .apply_all(Vec::from_iter(job.map(|job| cancel(&job).with(force))));
            }
            (20..24, _) => self.rerun(),
            (24, _) => drop(self.cluster.apply(Command::Takeover)),
            (25, _) => self.cluster.restart(),
            (26, _) => self.cluster.wait(self.random.below(4)),
            (27, _) => self.cancel_child(),
            _ => self.lead(),
        }
    }

    /// The leader may submit the child between its selection and its cancellation.
    fn cancel_child(&mut self) {
        let children = self.cluster.unsubmitted(&JobSelector::default());
        if children.is_empty() {
            return;
        }
        let child = children[self.random.below(children.len() as u64) as usize];
        if self.random.below(2) == 0 {
            self.lead();
        }
        self.cluster.apply(Command::CancelChild(child));
    }

    fn rerun(&mut self) {
        let id = format!("r{}", self.new_number());
        let has_failed =
            |status: JobStatus| status.is_final() && status != JobStatus::Complete { code: 0 };
        if let Some(job) = self.pick(|view, status| view.job.id.len() < 9 && has_failed(status)) {
            self.cluster.rerun_as(&job, &id);
        }
    }

    /// Checks each job that has ended since the last call, and that the others stay as they ended.
    fn check(&mut self) {
        let state = &self.cluster.state;
        let (jobs, mut parents) = (
            state
                .select_jobs(&JobSelector::default(), None, 9_999, 9_999)
                .jobs,
            Vec::new(),
        );
        for view in jobs {
            let status = self.cluster.status(&view.job.id);
            if let Some(earlier) = self.ended.get(&*view.job.id) {
                assert_eq!(status, *earlier);
            } else if status.is_final() {
                if status == (JobStatus::Complete { code: 0 }) {
                    assert!(number_in(view.params).is_none_or(|it| self.succeeded.insert(it)));
                }
                parents.extend(
                    state
                        .child_counts(view.number)
                        .map(|it| (view, it, status.clone())),
                );
                self.ended.insert(view.job.id.to_string(), status);
            }
        }
        for (view, counts, status) in parents {
            let children = Vec::from_iter(state.children(view.number, 0).expect("children"));
            let numbers = children
                .iter()
                .filter_map(|it| number_in(it.child.request.params.as_deref()));
            let numbers = Vec::from_iter(numbers);
            assert!(self.siblings.contains(&numbers));
            let mut jobs = children.iter().filter_map(|it| it.job);
            assert!(jobs.all(|it| self.ended.contains_key(&*it.job.id)));
            let succeeded = numbers
                .iter()
                .filter(|it| self.succeeded.contains(it))
                .count() as u32;
            let failed = numbers.len() as u32 - succeeded;
            assert_eq!((counts.succeeded, counts.failed), (succeeded, failed));
            if let JobStatus::Complete { code } = status {
                assert_eq!(code, i32::from(failed > 0));
            }
            self.ended_parents += 1;
        }
    }

    /// Lets all work succeed.
    fn drain(&mut self) {
        for _ in 0..2_000 {
            self.lead();
            self.check();
            match self.pick(|view, _| view.worker.is_some()) {
                Some(job) => self.exit(&job, 0),
                None if self.ended.len() == self.jobs().len() => return,
                None => self.cluster.wait(1),
            }
            self.check();
        }
        let stuck = self
            .jobs()
            .into_iter()
            .filter(|it| !self.ended.contains_key(&*it.job.id));
        let state = &self.cluster.state;
        let stuck = stuck.map(|it| {
            (
                &it.job.id,
                state.pool_name(&it),
                &it.job.meta,
                state.job_attributes(it.number),
            )
        });
        panic!("these never end: {:?}", Vec::from_iter(stuck));
    }
}

#[test]
fn random_trees_run_each_child_once_and_count_it() {
    let (mut parents, mut children) = (0, 0);
    let seeds = std::env::var("FERMATA_FAMILY_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..ACTIONS {
            world.act();
            world.check();
        }
        assert_eq!(world.cluster.state.check_invariants(), Ok(()));
        world.drain();
        let completions = &world.cluster.completions;
        assert_eq!(BTreeSet::from_iter(completions).len(), completions.len());
        parents += world.ended_parents;
        children += world.succeeded.len() as u64;
        // Everything expires, and leaves no record behind.
        world.cluster.wait(8 * 86_400);
        world.cluster.wait(1);
        assert!(world.jobs().is_empty());
        assert_eq!(world.cluster.state.check_invariants(), Ok(()));
    }
    assert!(
        parents > 3 * seeds && children > 6 * seeds,
        "{parents} parents, {children} children"
    );
}
