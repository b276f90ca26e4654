//! Laws 11 and 12: no step runs twice or before its predecessors, and every run ends (S207–S210).
//!
//! Random graphs share limits with their runs and with other jobs. The test keeps its own record of what has
//! succeeded, from the jobs' results alone.

use std::collections::{BTreeMap, BTreeSet};

use fermata_pool::limits::{JobLimit, Style, TimeLimit};

use super::workflows::{cancel, limit, put_workflow};
use super::*;
use crate::many_tenants::rows::Random;
use crate::quotas::harness::{bucket, slots};

const SEEDS: u64 = 40;
const ACTIONS: u64 = 250;
const WORKFLOWS: [&str; 2] = ["v", "w"];
const EVENTS: [&str; 4] = ["a", "b", "c", "d"];

fn random_limits(random: &mut Random) -> Vec<Limit> {
    let shared = JobLimit {
        amount: 2,
        cap_key: Some("shared".into()),
        ..JobLimit::default()
    };
    let mut limits = match random.below(4) {
        0 => Vec::new(),
        1 => slots(shared),
        _ => in_vendor(),
    };
    let retry = RetryLimit {
        amount: 1,
        duration: random.below(3),
        backoff: None,
    };
    let optional = [
        limit(LimitKind::Retry(retry)),
        limit(LimitKind::Time(TimeLimit { duration: 40 })),
        bucket("key", 2, 5, Style::Sliding),
    ];
    limits.extend(optional.into_iter().filter(|_| random.below(3) == 0));
    limits
}

struct World {
    cluster: Cluster,
    random: Random,
    /// The predecessors of each node, by workflow.
    graphs: BTreeMap<char, Vec<Vec<u16>>>,
    /// The nodes that have succeeded, in each run or in those that it reruns.
    succeeded: BTreeMap<String, BTreeSet<u16>>,
    /// The jobs of all steps, each with its run and node.
    steps: BTreeMap<String, (String, u16)>,
    /// Submissions that a deposed leader may still deliver.
    stale: Vec<Command>,
    ids: u64,
}

impl World {
    fn new(seed: u64) -> World {
        let (mut random, mut graphs) = (Random(seed), BTreeMap::new());
        let mut cluster = vendor(1 + random.below(3));
        for id in ["s1", "s2"] {
            let mut commands = worker(id, &[]);
            if let Command::PutWorker {
                worker: worker_id, ..
            } = &mut commands[0]
            {
                worker_id.max_jobs = Some(1 + random.below(2) as u32);
            }
            cluster.apply_all(commands);
        }
        for id in EVENTS {
            let max = (random.below(3) == 0).then_some(1);
            cluster.apply(put_event(id, random_limits(&mut random), max));
        }
        for id in WORKFLOWS {
            let after = (0..=random.below(6) as u16)
                .map(|node| Vec::from_iter((0..node).filter(|_| random.below(3) == 0)));
            let after = Vec::from_iter(after);
            let nodes = after
                .iter()
                .map(|it| (EVENTS[random.below(4) as usize], &it[..]));
            let nodes = Vec::from_iter(nodes);
            cluster.apply(put_workflow(
                id,
                &nodes,
                random_limits(&mut random),
                Vec::new(),
            ));
            graphs.insert(id.chars().next().expect("a letter"), after);
        }
        World {
            cluster,
            random,
            graphs,
            succeeded: BTreeMap::new(),
            steps: BTreeMap::new(),
            stale: Vec::new(),
            ids: 0,
        }
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        let at = self.random.below(items.len().max(1) as u64);
        items.get(at as usize).cloned()
    }

    fn new_id(&mut self, event: &str) -> String {
        self.ids += 1;
        format!("{event}{}", self.ids)
    }

    fn is_unfinished(&self, job: &str) -> bool {
        self.cluster
            .state
            .job_status(job)
            .is_some_and(|it| !it.is_final())
    }

    fn graph_of(&self, run: &str) -> &[Vec<u16>] {
        &self.graphs[&run.chars().next().expect("a letter")]
    }

    /// Applies a step's submission under a new ID, and checks the job that it creates.
    fn submit(&mut self, mut command: Command) {
        let Command::Step(request) = &mut command else {
            unreachable!("only steps are submitted here");
        };
        let (id, node) = (self.new_id("step"), request.step.node);
        let run = self.cluster.state.job_by_number(request.step.run);
        let run = run.map(|view| view.job.id.to_string());
        request.job = id.as_str().into();
        self.cluster.apply(command);
        let Some(run) = run.filter(|_| self.cluster.state.job(&id).is_some()) else {
            return;
        };
        let done = &self.succeeded[&run];
        assert!(!done.contains(&node), "{run} repeats {node}");
        let after = &self.graph_of(&run)[usize::from(node)];
        assert!(
            after.iter().all(|it| done.contains(it)),
            "{run} runs {node} early"
        );
        let mut same = self
            .steps
            .iter()
            .filter(|(_, it)| **it == (run.clone(), node));
        let attempt = self.cluster.state.job(&run).expect("a run").job.attempt;
        assert!(
            same.clone().count() < attempt as usize,
            "{run} submits {node} twice"
        );
        assert!(same.all(|(job, _)| !self.is_unfinished(job)));
        self.steps.insert(id, (run, node));
    }

    fn submit_due(&mut self) {
        let due = self.cluster.state.due_steps();
        for command in Vec::from_iter(due.map(|step| self.cluster.step_request(step))) {
            self.stale.push(command.clone());
            self.submit(command);
        }
    }

    fn held_jobs(&self) -> Vec<String> {
        let held = ["s1", "s2"]
            .into_iter()
            .flat_map(|it| self.cluster.state.held_by(it));
        held.map(|view| view.job.id.to_string()).collect()
    }

    fn exit(&mut self, job: &str, code: i32) {
        self.cluster.exit_with(job, code, Vec::new());
        if self.cluster.status(job) == (JobStatus::Complete { code: 0 })
            && let Some((run, node)) = self.steps.get(job)
        {
            assert!(self.succeeded.get_mut(run).expect("a run").insert(*node));
        }
    }

    fn submit_run(&mut self) {
        let workflow = WORKFLOWS[self.random.below(2) as usize];
        let id = self.new_id(workflow);
        let tenants = Vec::from_iter((self.random.below(2) == 0).then(|| tenant("acme")));
        self.cluster.apply(submit(&id).with(tenants));
        self.succeeded.insert(id, BTreeSet::new());
    }

    fn rerun(&mut self, run: &str) {
        let id = self.new_id(&run[..1]);
        self.cluster.rerun_as(run, &id);
        if self.cluster.state.job(&id).is_some() {
            self.succeeded.insert(id, self.succeeded[run].clone());
        }
    }

    fn act(&mut self) {
        let runs = Vec::from_iter(self.succeeded.keys().cloned());
        let unfinished = runs
            .iter()
            .chain(self.steps.keys())
            .filter(|it| self.is_unfinished(it));
        let (unfinished, held) = (Vec::from_iter(unfinished.cloned()), self.held_jobs());
        let scope = ["event:v", "event:w", "event:a", "cap:vendor"][self.random.below(4) as usize];
        match (
            self.random.below(32),
            self.pick(&held),
            self.pick(&unfinished),
            self.pick(&runs),
        ) {
            (0..3, ..) => self.submit_run(),
            (3..11, Some(job), ..) => self.exit(&job, 0),
            (11..13, Some(job), ..) => self.exit(&job, 1),
            (13..15, Some(job), ..) => {
                let attempt = self.cluster.state.job(&job).expect("a job").job.attempt;
                let (job, from) = (job.into(), None);
                self.cluster.apply(Command::Started { job, attempt, from });
            }
            (15, _, Some(job), _) => {
                let force = (self.random.below(3) == 0).then_some(Attribute::Force);
                self.cluster.apply(cancel(&job).with(Vec::from_iter(force)));
            }
            (16, _, Some(job), _) => drop(self.cluster.apply(promote(&job, None))),
            (17..20, .., Some(run)) => self.rerun(&run),
            (20, ..) => drop(self.cluster.apply(Command::Takeover)),
            (21, ..) => self.cluster.restart(),
            (22, ..) => drop(
                self.cluster
                    .apply(pause(scope, Some(1 + self.random.below(9)))),
            ),
            (23, ..) => {
                let id = self.new_id("b");
                self.cluster.apply(submit(&id));
            }
            (24, ..) => self
                .pick(&self.stale.clone())
                .into_iter()
                .for_each(|it| self.submit(it)),
            (25..27, ..) => self.cluster.wait(self.random.below(10)),
            _ => self.submit_due(),
        }
    }

    /// Lets all work succeed, and returns how many runs succeeded in the end.
    fn drain(&mut self) -> usize {
        for _ in 0..500 {
            self.submit_due();
            self.held_jobs().iter().for_each(|job| self.exit(job, 0));
            self.cluster.wait(1);
            if !self.succeeded.keys().any(|run| self.is_unfinished(run)) {
                break;
            }
        }
        let complete = self.succeeded.iter().filter(|(run, done)| {
            let status = self.cluster.status(run);
            assert!(status.is_final(), "{run} never ends");
            let has_succeeded = status == JobStatus::Complete { code: 0 };
            assert_eq!(
                has_succeeded,
                done.len() == self.graph_of(run).len(),
                "{run}"
            );
            has_succeeded
        });
        complete.count()
    }
}

#[test]
fn random_graphs_run_each_step_once_and_end() {
    let (mut runs, mut successes) = (0, 0);
    let seeds = std::env::var("FERMATA_FAMILY_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (0..ACTIONS).for_each(|_| world.act());
        successes += world.drain();
        runs += world.succeeded.len();
        assert_eq!(world.cluster.state.check_invariants(), Ok(()));
        assert!(!world.steps.keys().any(|job| world.is_unfinished(job)));
    }
    assert!(
        successes * 10 > runs && successes < runs,
        "{successes} of {runs}"
    );
}
