//! The laws of the design, with event gates, pauses, dedicated workers, promotions and replacements together.

use super::*;
use crate::families::callers::tokens;
use crate::many_tenants::rows::Random;
use fermata_pool::id::QuotaWindow;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::UNIT_DEFAULT;
use fermata_pool::scope::Gate;

const SEEDS: u64 = 8;
const EVENTS: [&str; 3] = ["a", "b", "c"];
const TENANTS: [&str; 2] = ["acme", "zeta"];
const SLOTS: usize = 3;

struct Layout {
    /// Whether the limits are on a parent of the events' quota.
    has_parent: bool,
    /// Whether to add limits that are never reached, and to repeat edits.
    has_slack: bool,
}

impl Layout {
    fn limited_quota(&self) -> &'static str {
        if self.has_parent { "parent" } else { "vendor" }
    }

    /// The event `c` has no worker, and `b` has no `max` that matters.
    fn set_up(&self) -> Vec<Command> {
        let (mut limited, mut child) = (Quota::new(self.limited_quota()), Quota::new("vendor"));
        (limited.max, limited.per_tenant.max) = (Some(SLOTS as u64), Some(2));
        // Without a rate, a job's share is 1 µs in a lone quota and 1 s in a family, which breaks ties differently.
        limited.rates = tokens(10_000, Style::Sliding);
        limited.rates[0].unit = UNIT_DEFAULT.into();
        child.options.parents = vec!["parent".into()];
        let mut commands = vec![put(&limited)];
        commands.extend(self.has_parent.then(|| put(&child)));
        let maxes = [Some(1), self.has_slack.then_some(50), None];
        commands.extend(
            EVENTS
                .iter()
                .zip(maxes)
                .map(|(id, max)| put_event(id, in_vendor(), max)),
        );
        commands.extend([worker("for-a", &["a"]), worker("for-b", &["b"])].concat());
        commands
    }

    /// The IDs that can be paused: the quota, the tenants, and the first two events.
    fn scopes(&self) -> [String; 5] {
        let quota = self.limited_quota();
        let [acme, zeta] = TENANTS.map(|name| QuotaWindow::whole_tenant(quota, name));
        [
            format!("cap:{quota}"),
            acme,
            zeta,
            "event:a".into(),
            "event:b".into(),
        ]
    }
}

/// A job's ID is its event, its tenant and a number.
fn is_of(id: &str, tenant: &str) -> bool {
    id[1..].starts_with(tenant)
}

/// Checks that no limit is exceeded, and that no job waits whose gates are all open.
fn assert_exact(cluster: &Cluster, layout: &Layout, jobs: &[String], paused: [bool; 5]) {
    let is_running = |id: &&String| {
        cluster
            .state
            .job(id)
            .is_some_and(|job| job.worker.is_some())
    };
    let running = Vec::from_iter(jobs.iter().filter(is_running));
    let count = |test: &dyn Fn(&str) -> bool| running.iter().filter(|id| test(id)).count();
    assert!(running.len() <= SLOTS && count(&|id| id.starts_with('a')) <= 1);
    assert_eq!(count(&|id| id.starts_with('c')), 0);
    let pauses = layout
        .scopes()
        .map(|id| cluster.state.pause(&id, cluster.now).is_some());
    assert_eq!(pauses, paused);
    for id in jobs
        .iter()
        .filter(|id| cluster.state.job_status(id) == Some(JobStatus::Queued))
    {
        let tenant = usize::from(is_of(id, TENANTS[1]));
        let is_event_open = match &id[..1] {
            "a" => !paused[3] && count(&|id| id.starts_with('a')) == 0,
            "b" => !paused[4],
            _ => false,
        };
        let is_tenant_open = !paused[1 + tenant] && count(&|id| is_of(id, TENANTS[tenant])) < 2;
        let has_spare_slot = !paused[0] && running.len() < SLOTS;
        // An earlier job that waits for a shared slot may keep its tenant's, which concerns no other tenant.
        let holdup = cluster.state.holdup(id, cluster.now);
        let is_behind_own_tenant = holdup.as_ref().is_some_and(|it| {
            matches!(it.gate, Gate::TenantSlot | Gate::ParentTenantSlot(_))
                && it.holder.starts_with('a')
                && is_of(&it.holder, TENANTS[tenant])
        });
        assert!(
            !(is_event_open && is_tenant_open && has_spare_slot) || is_behind_own_tenant,
            "{id} waits beside {running:?}: {holdup:?}"
        );
    }
}

/// The starts of random work, step by step.
fn observe(seed: u64, layout: &Layout) -> Vec<Vec<String>> {
    let (mut cluster, mut random) = (Cluster::new(LATEST), Random(seed + 90));
    cluster.apply_all(layout.set_up());
    let (mut jobs, mut running, mut seen) =
        (Vec::<String>::new(), Vec::<String>::new(), Vec::new());
    let mut paused = [false; 5];
    for step in 0..250 {
        let mut pick = |len: usize| random.below(len as u64) as usize;
        match pick(12) {
            0..4 if !running.is_empty() => cluster.finish_ok(&running.remove(pick(running.len()))),
            4 | 5 => {
                let at = pick(paused.len());
                paused[at] = pick(3) == 0;
                let scope = &layout.scopes()[at];
                cluster.apply(if paused[at] {
                    pause(scope, None)
                } else {
                    resume(scope)
                });
            }
            6 if !jobs.is_empty() => drop(cluster.apply(promote(&jobs[pick(jobs.len())], None))),
            7 => cluster.restart(),
            _ => {
                let (event, name) = (EVENTS[pick(5) / 2], TENANTS[pick(2)]);
                let mut attributes = vec![tenant(name)];
                if pick(4) == 0 {
                    attributes.extend([Attribute::DedupKey("k".into()), Attribute::Replace]);
                }
                jobs.push(format!("{event}{name}{step}"));
                cluster.apply(submit(&jobs[jobs.len() - 1]).with(attributes));
            }
        }
        if layout.has_slack && step % 5 == 0 {
            cluster.apply_all(layout.set_up());
            let scopes = layout.scopes().into_iter().zip(paused);
            let repeats = scopes.map(|(id, is_paused)| {
                if is_paused {
                    pause(&id, None)
                } else {
                    resume(&id)
                }
            });
            cluster.apply_all(repeats.collect());
        }
        for id in &cluster.starts {
            let tenant = usize::from(is_of(id, TENANTS[1]));
            let event = usize::from(id.starts_with('b'));
            assert!(
                !(paused[0] || paused[1 + tenant] || paused[3 + event]),
                "{id} started during a pause"
            );
        }
        assert_exact(&cluster, layout, &jobs, paused);
        running.extend(cluster.starts.iter().cloned());
        seen.push(std::mem::take(&mut cluster.starts));
    }
    assert_eq!(cluster.state.check_invariants(), Ok(()));
    seen
}

fn assert_like_plain_layout(layout: &Layout) {
    let plain = Layout {
        has_parent: false,
        has_slack: false,
    };
    let mut starts = 0;
    for seed in 0..SEEDS {
        let (expected, seen) = (observe(seed, &plain), observe(seed, layout));
        for (step, (expected, seen)) in expected.iter().zip(&seen).enumerate() {
            assert_eq!(expected, seen, "seed {seed}, step {step}");
            starts += seen.len() as u64;
        }
    }
    assert!(starts > 20 * SEEDS, "only {starts} starts");
}

#[test]
fn limits_and_pauses_on_a_parent_give_the_same_starts() {
    assert_like_plain_layout(&Layout {
        has_parent: true,
        has_slack: false,
    });
}

#[test]
fn unreached_max_and_repeated_edits_change_nothing() {
    assert_like_plain_layout(&Layout {
        has_parent: false,
        has_slack: true,
    });
}
