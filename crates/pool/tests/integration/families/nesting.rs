//! Nested permits borrow single slots, and a deadlock aborts one of them (S142, S143).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::job::Note;
use fermata_pool::named_quota::Quota;
use fermata_pool::outcome::JobStatus;

use super::callers::{completion, permit, put};
use super::harness::{Cluster, Formats, LATEST};
use crate::many_tenants::rows::Random;

fn quota(name: &str, parent: Option<&str>, max: Option<u64>, tenant_max: Option<u64>) -> Command {
    let mut quota = Quota::new(name);
    (quota.max, quota.per_tenant.max) = (max, tenant_max);
    quota.options.parents = parent.into_iter().map(Into::into).collect();
    put(&quota)
}

fn cluster(quotas: Vec<Command>) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(quotas);
    cluster
}

fn family(org_max: u64, embed_tenant_max: Option<u64>) -> Cluster {
    cluster(vec![
        quota("org", None, Some(org_max), None),
        quota("chat", Some("org"), None, None),
        quota("embed", Some("org"), None, embed_tenant_max),
    ])
}

fn adding(mut command: Command, attribute: Attribute) -> Command {
    if let Command::With { attributes, .. } = &mut command {
        attributes.push(attribute);
    }
    command
}

fn outer(id: &str, place: (&str, &str)) -> Command {
    permit(id, place, 1, 0)
}

fn inner(id: &str, place: (&str, &str), lender: &str) -> Command {
    adding(outer(id, place), Attribute::Borrows(lender.into()))
}

fn release(cluster: &mut Cluster, id: &str) {
    cluster.apply(completion(cluster, id));
    cluster.restart();
}

fn running(cluster: &Cluster, quota: &str, tenant: Option<&str>) -> u64 {
    let usage = cluster.state.quota_usage(quota, tenant, cluster.now);
    usage.expect("a quota").running
}

fn is_active(cluster: &Cluster, id: &str) -> bool {
    matches!(cluster.state.job_status(id), Some(JobStatus::Active { .. }))
}

fn deadlock_of(cluster: &Cluster, id: &str) -> Option<String> {
    let mut meta = cluster.state.job(id)?.job.meta.iter();
    meta.find_map(|line| match &line.note {
        Note::Deadlock(quota) => Some(quota.to_string()),
        _ => None,
    })
}

#[test]
fn sibling_borrows_the_parents_slot_and_acquires_its_own() {
    let mut cluster = family(3, Some(1));
    cluster.apply_all(Vec::from(
        ["a", "b", "c"].map(|id| outer(id, ("chat", "t"))),
    ));
    cluster.apply(outer("outsider", ("embed", "t")));
    for id in ["a", "b", "c"] {
        cluster.apply(inner(&format!("{id}1"), ("embed", "t"), id));
    }
    for (id, started) in [("a1", 4), ("b1", 5), ("c1", 6)] {
        assert_eq!(cluster.starts.len(), started);
        assert_eq!(running(&cluster, "org", None), 3);
        assert_eq!(running(&cluster, "embed", Some("t")), 1);
        release(&mut cluster, id);
    }
    release(&mut cluster, "a");
    assert_eq!(cluster.starts[3..], ["a1", "b1", "c1", "outsider"]);
}

#[test]
fn tenant_inside_a_permit_without_one_needs_its_own_slot() {
    let mut cluster = cluster(vec![quota("q", None, Some(8), Some(1))]);
    let ids = || (0..8).map(|n| n.to_string());
    cluster.apply_all(ids().map(|id| outer(&id, ("q", ""))).collect());
    cluster.apply_all(
        ids()
            .map(|id| inner(&format!("in{id}"), ("q", "t"), &id))
            .collect(),
    );
    assert_eq!(cluster.starts[8..], ["in0"]);
    release(&mut cluster, "in0");
    assert_eq!(cluster.starts[8..], ["in0", "in1"]);
}

#[test]
fn slot_has_one_borrower_and_others_use_free_slots() {
    let mut cluster = cluster(vec![quota("q", None, Some(2), None)]);
    cluster.apply(outer("a", ("q", "")));
    cluster.apply_all(
        (0..30)
            .map(|n| inner(&n.to_string(), ("q", ""), "a"))
            .collect(),
    );
    for n in 0..28 {
        assert_eq!(cluster.starts.len(), 3 + n);
        assert_eq!(running(&cluster, "q", None), 2);
        release(&mut cluster, &n.to_string());
    }
    assert_eq!(cluster.starts.len(), 31);
}

#[test]
fn slot_is_kept_until_lender_and_borrower_have_ended() {
    let mut cluster = family(1, None);
    cluster.apply_all(vec![
        outer("a", ("chat", "t")),
        inner("b", ("embed", "t"), "a"),
        inner("c", ("chat", "t"), "b"),
        outer("next", ("chat", "u")),
    ]);
    for id in ["b", "a", "c"] {
        assert_eq!(cluster.starts, ["a", "b", "c"]);
        assert_eq!(running(&cluster, "org", Some("t")), 1);
        release(&mut cluster, id);
    }
    assert!(is_active(&cluster, "next"));
}

#[test]
fn deadlock_aborts_the_permit_that_closes_the_cycle() {
    let mut cluster = cluster(Vec::from(
        ["x", "y"].map(|name| quota(name, None, Some(1), None)),
    ));
    cluster.apply_all(vec![
        outer("a", ("x", "")),
        outer("b", ("y", "")),
        inner("a1", ("y", ""), "a"),
    ]);
    assert_eq!(cluster.state.job_status("a1"), Some(JobStatus::Queued));
    cluster.apply(inner("b1", ("x", ""), "b"));
    assert_eq!(deadlock_of(&cluster, "b1").as_deref(), Some("x"));
    release(&mut cluster, "b");
    assert!(is_active(&cluster, "a1"));
}

#[test]
fn deadlock_after_a_lower_max_is_found() {
    let mut cluster = cluster(vec![
        quota("x", None, Some(2), None),
        quota("y", None, Some(1), None),
    ]);
    cluster.apply_all(vec![
        outer("a", ("x", "")),
        outer("other", ("x", "")),
        outer("b", ("y", "")),
        inner("a1", ("y", ""), "a"),
        inner("b1", ("x", ""), "b"),
    ]);
    assert_eq!(deadlock_of(&cluster, "b1"), None);
    cluster.apply(quota("x", None, Some(1), None));
    assert_eq!(
        ["a1", "b1"].map(|id| deadlock_of(&cluster, id).is_some()),
        [false, true]
    );
}

#[test]
fn released_client_may_name_the_holder() {
    let mut cluster = family(1, None);
    cluster.apply_all(vec![
        outer("a", ("chat", "")),
        inner("b", ("embed", ""), "a"),
        adding(inner("c", ("chat", ""), "a"), Attribute::NamesHolder),
        inner("beside", ("chat", ""), "a"),
    ]);
    assert_eq!(cluster.starts, ["a", "b", "c"]);
}

#[test]
fn borrower_of_format_4_ends_after_the_upgrade() {
    let mut cluster = Cluster::new(Formats::of(4));
    cluster.apply_all(vec![
        quota("q", None, Some(1), Some(1)),
        outer("a", ("q", "t")),
        inner("b", ("q", "t"), "a"),
        outer("next", ("q", "t")),
    ]);
    cluster.upgrade(LATEST);
    cluster.apply(inner("c", ("q", "t"), "b"));
    for id in ["c", "b", "a"] {
        assert_eq!((cluster.starts.len(), running(&cluster, "q", None)), (3, 1));
        release(&mut cluster, id);
    }
    assert!(is_active(&cluster, "next"));
}

/// A call, which waits for the calls inside it unless it is abandoned.
struct Call {
    id: String,
    quota: &'static str,
    tenant: &'static str,
    lender: Option<String>,
}

/// Random trees of calls in related and unrelated quotas. Only innermost calls use the vendor.
#[test]
fn random_nesting_respects_every_max_and_never_hangs() {
    const NAMES: [&str; 4] = ["org", "chat", "embed", "db"];
    let mut deadlocks = 0;
    for seed in 0..60 {
        let mut random = Random(seed);
        let limits = NAMES.map(|_| [0; 2].map(|_| Some(random.below(4)).filter(|max| *max > 0)));
        let quotas = NAMES
            .into_iter()
            .zip(limits)
            .map(|(name, [max, tenant_max])| {
                let parent = ["chat", "embed"].contains(&name).then_some("org");
                quota(name, parent, max, tenant_max)
            });
        let mut pools = [0; 2].map(|_| cluster(quotas.clone().collect()));
        let mut calls: Vec<Call> = Vec::new();
        for step in 0.. {
            let [state, twin] = &mut pools;
            let active = Vec::from_iter(calls.iter().filter(|call| is_active(state, &call.id)));
            let has_inner = |id: &str| calls.iter().any(|it| it.lender.as_deref() == Some(id));
            let leaves = Vec::from_iter(active.iter().filter(|call| !has_inner(&call.id)));
            for (name, [max, tenant_max]) in NAMES.into_iter().zip(limits) {
                let is_under =
                    |call: &Call| call.quota == name || (name == "org" && call.quota != "db");
                for (tenant, max) in [(None, max), (Some("t"), tenant_max)] {
                    let uses =
                        |call: &Call| is_under(call) && tenant.is_none_or(|it| it == call.tenant);
                    let at_vendor = leaves.iter().filter(|call| uses(call)).count() as u64;
                    let held = running(state, name, tenant);
                    assert!(
                        at_vendor <= held && held <= max.unwrap_or(held),
                        "seed {seed}"
                    );
                }
            }
            let pick = random.below(active.len() as u64 + 1) as usize;
            let (lender, choice) = (
                active.get(pick).map(|call| call.id.clone()),
                random.below(12),
            );
            let command = match (&lender, leaves.first()) {
                _ if step >= 60 && calls.is_empty() => break,
                (Some(id), _) if choice == 0 => completion(state, id),
                (_, Some(leaf)) if step >= 60 || choice < 4 => completion(state, &leaf.id),
                _ => {
                    assert!(step < 60, "seed {seed}: the calls hang");
                    let call = Call {
                        id: format!("p{step}"),
                        quota: NAMES[random.below(4) as usize],
                        tenant: ["", "t", "t", "u"][random.below(4) as usize],
                        lender,
                    };
                    let mut command = permit(
                        &call.id,
                        (call.quota, call.tenant),
                        1,
                        random.below(2) as i8,
                    );
                    if let Some(lender) = &call.lender {
                        command = adding(command, Attribute::Borrows(lender.as_str().into()));
                    }
                    calls.push(call);
                    command
                }
            };
            twin.apply(command.clone());
            state.apply(command);
            twin.restart();
            assert_eq!(state.state.digest(), twin.state.digest(), "seed {seed}");
            while let Some(at) = calls
                .iter()
                .position(|it| state.state.job_status(&it.id).unwrap().is_final())
            {
                let ended = calls.remove(at);
                deadlocks += usize::from(deadlock_of(state, &ended.id).is_some());
                for call in calls
                    .iter_mut()
                    .filter(|it| it.lender.as_ref() == Some(&ended.id))
                {
                    call.lender.clone_from(&ended.lender);
                }
            }
        }
    }
    assert!(deadlocks > 10, "{deadlocks}");
}
