//! Law 11: replacing a queued job never makes it start later (S189).
//!
//! Random work runs twice. Its busy keys are submitted again and again, once to join their queued jobs, which
//! changes nothing, and once to replace them. Every job must start at the same time in both runs.

use super::*;
use crate::families::callers::tokens;
use crate::many_tenants::rows::Random;
use crate::quotas::harness::{bucket, costs, slots};
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::time::Instant;

const SEEDS: u64 = 12;
const STEPS: u64 = 300;
const STEP_US: i64 = 250_000;
/// Two events share a quota, one has its sibling, two share an inline pool, and two have their own pools.
const EVENTS: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];

fn set_up(cluster: &mut Cluster, random: &mut Random) {
    let style = [Style::Sliding, Style::Fixed, Style::TokenBucket][random.below(3) as usize];
    let [mut parent, mut vendor, mut sibling] = ["parent", "vendor", "sibling"].map(Quota::new);
    (parent.max, parent.rates) = (Some(2 + random.below(3)), tokens(100, style));
    (vendor.max, vendor.per_tenant.max) = (Some(2 + random.below(2)), Some(1 + random.below(2)));
    vendor.options.parents = vec!["parent".into()];
    sibling.options.parents = vec!["parent".into()];
    let pool = |cap_key: Option<&str>, weight| {
        let cap_key = cap_key.map(Box::from);
        slots(JobLimit {
            cap_key,
            weight,
            amount: 2,
            ..JobLimit::default()
        })
    };
    let mail = || vec![bucket("mail", 4, 3, style)];
    cluster.apply_all(vec![
        put(&parent),
        put(&vendor),
        put(&sibling),
        put_event("a", in_vendor(), Some(1)),
        put_event("b", [in_vendor(), mail()].concat(), None),
        put_event("c", vec![Limit::quota("sibling")], None),
        put_event("d", pool(Some("inline"), None), None),
        put_event("e", pool(Some("inline"), Some(2)), None),
        put_event("f", [pool(None, None), mail()].concat(), None),
        put_event("g", pool(None, None), None),
    ]);
    cluster.add_worker(4 + random.below(4) as u32);
}

/// A key, and the submissions that have been made with it.
struct Key {
    request: JobRequest,
    attributes: Vec<Attribute>,
    submissions: u64,
    is_busy: bool,
}

impl Key {
    fn new(number: usize, random: &mut Random) -> Key {
        let event = EVENTS[random.below(7) as usize];
        let mut request = request(&format!("{event}{number}"));
        request.priority = (random.below(10) == 0).then_some(1);
        request.targets = (random.below(4) == 0 && event != "g").then(|| vec!["s".into()]);
        let mut attributes = vec![Attribute::DedupKey(request.id.as_ref().into())];
        // The last two events have plain heads.
        let name = ["acme", "zeta", "beta"].get(random.below(4) as usize);
        attributes.extend(name.filter(|_| event < "f").map(|name| tenant(name)));
        let cost = costs("tokens", [5, 10, 30, 80][random.below(4) as usize]);
        attributes.extend((event < "d").then_some(Attribute::Costs(cost)));
        Key {
            request,
            attributes,
            submissions: 0,
            is_busy: random.below(3) == 0,
        }
    }

    fn last_id(&self) -> String {
        format!("{}-{}", self.request.id, self.submissions)
    }

    fn submit(&mut self, replaces: bool) -> Command {
        self.submissions += 1;
        let id = self.last_id().into();
        let replace = Vec::from_iter(replaces.then_some(Attribute::Replace));
        let request = JobRequest {
            id,
            ..self.request.clone()
        };
        Command::Submit(Box::new(request)).with([&self.attributes[..], &replace].concat())
    }
}

/// The step at which each key starts, and the number of submissions that found their key queued.
fn observe(seed: u64, replaces: bool) -> (Vec<(u64, String)>, u64) {
    let (mut cluster, mut random) = (Cluster::new(LATEST), Random(seed + 1_100));
    set_up(&mut cluster, &mut random);
    let (mut keys, mut running) = (Vec::<Key>::new(), Vec::<(Instant, String)>::new());
    let (mut starts, mut repeats) = (Vec::new(), 0);
    for step in 0..STEPS {
        cluster.now = cluster.now.plus_us(STEP_US);
        cluster.apply_all(Vec::new());
        let now = cluster.now;
        for (_, id) in running.extract_if(.., |(end, _)| *end <= now) {
            cluster.finish_ok(&id);
        }
        if step < STEPS * 2 / 3 && random.below(4) > 0 {
            let mut key = Key::new(keys.len(), &mut random);
            cluster.apply(key.submit(false));
            keys.push(key);
        }
        let chosen = keys.get(random.below(keys.len() as u64 + 1) as usize);
        let scope = ["event:a", "cap:vendor", "rate:mail", "cap:inline"][random.below(4) as usize];
        match (random.below(30), chosen) {
            (0..3, Some(key)) => drop(cluster.apply(promote(&key.last_id(), None))),
            (3, _) => drop(cluster.apply(pause(scope, Some(2)))),
            (4, _) => cluster.restart(),
            _ => {}
        }
        for key in keys.iter_mut().filter(|key| key.is_busy) {
            if random.below(2) == 0 && cluster.status(&key.last_id()) == JobStatus::Queued {
                cluster.apply(key.submit(replaces));
                repeats += 1;
            }
        }
        for id in cluster.starts.drain(..) {
            let (key, _) = id.split_once('-').expect("a key and a number");
            starts.push((step, key.to_owned()));
            running.push((now.plus_us(STEP_US * (1 + random.below(10) as i64)), id));
        }
        if step % 20 == 0 {
            assert_eq!(
                cluster.state.check_invariants(),
                Ok(()),
                "seed {seed}, step {step}"
            );
        }
    }
    (starts, repeats)
}

#[test]
fn replaced_key_starts_when_its_first_job_would() {
    let seeds = match std::env::var("FERMATA_FAMILY_SEEDS") {
        Ok(count) => count.parse().expect("a number of seeds"),
        Err(_) => SEEDS,
    };
    let mut replacements = 0;
    for seed in 0..seeds {
        let ((expected, _), (seen, repeats)) = (observe(seed, false), observe(seed, true));
        let difference = expected.iter().zip(&seen).find(|(one, other)| one != other);
        assert_eq!(
            (difference, seen.len()),
            (None, expected.len()),
            "seed {seed}"
        );
        replacements += repeats;
    }
    assert!(
        replacements > 200 * seeds,
        "only {replacements} replacements"
    );
}

/// The job needs most of a bucket that a backlog keeps empty, so it starts only if its hold lasts.
#[test]
fn key_whose_cost_changes_with_each_replacement_keeps_its_hold() {
    let (mut cluster, mut quota) = (cluster(2), Quota::new("vendor"));
    (quota.max, quota.rates) = (Some(2), tokens(100, Style::TokenBucket));
    cluster.apply(put(&quota));
    let costing = |name, cost| vec![tenant(name), Attribute::Costs(costs("tokens", cost))];
    let backlog = (0..500).map(|number| submit(&format!("b{number}")).with(costing("zeta", 10)));
    cluster.apply_all(backlog.collect());
    let has_started = (0..15).any(|second| {
        let mut attributes = costing("acme", 80 + second);
        attributes.extend([Attribute::DedupKey("k".into()), Attribute::Replace]);
        cluster.apply(submit(&format!("a{second}")).with(attributes));
        cluster.wait(1);
        assert_eq!(cluster.state.check_invariants(), Ok(()));
        cluster.drain_jobs().iter().any(|id| id.starts_with('a'))
    });
    assert!(has_started);
}
