//! A job that cannot start holds nothing that others could use, and still starts in the end (S193–S195).

use super::*;
use crate::quotas::harness::{Formats, bucket, costs, rate, slots};
use fermata_pool::command::{Executor, Override};
use fermata_pool::condition::Cause;
use fermata_pool::limits::{JobLimit, Style};
use fermata_pool::named_quota::{Length, QuotaRate, QuotaUse};
use fermata_pool::outlook::Stall;
use fermata_pool::quota::Take;
use fermata_pool::scope::Gate;

const WEEK_S: u64 = 604_800;

fn tokens_per(per_seconds: u64, style: Style) -> Vec<QuotaRate> {
    let length = Length::Seconds {
        per_seconds,
        style,
        burst: None,
    };
    vec![QuotaRate::new("tokens", 1_000, length)]
}

/// The limit of 1,000 a week that acme's job waits for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Budget {
    Tenant,
    Key,
    Quota,
}

/// The gate with two places that all jobs need.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Shared {
    Event,
    Worker,
    QuotaSlot,
}

impl Budget {
    fn cost(self, amount: u64) -> Attribute {
        let window = if self == Budget::Key {
            "rate:acme"
        } else {
            "tokens"
        };
        Attribute::Costs(costs(window, amount))
    }

    fn acme(self, id: &str, amount: u64) -> Command {
        let mut job_request = request(id);
        if self == Budget::Key {
            job_request.limits = vec![bucket("acme", 1_000, WEEK_S, Style::Fixed)];
        }
        Command::Submit(Box::new(job_request)).with(vec![tenant("acme"), self.cost(amount)])
    }

    /// A job of another tenant, which the budget does not concern.
    fn other(self, id: &str, priority: i8) -> Command {
        let job_request = JobRequest {
            priority: Some(priority),
            ..request(id)
        };
        let cost = (self == Budget::Quota).then(|| self.cost(0));
        Command::Submit(Box::new(job_request))
            .with(Vec::from_iter(cost.into_iter().chain([tenant("zeta")])))
    }

    fn take(self, cost: u64) -> Command {
        match self {
            Budget::Key => {
                let limit = rate("acme", 1_000, WEEK_S, Style::Fixed);
                Command::Take(Box::new(Take { limit, cost }))
            }
            _ => take(Some("acme"), cost),
        }
    }
}

fn take(tenant: Option<&str>, tokens: u64) -> Command {
    let mut take = Box::new(QuotaUse::new("vendor"));
    (take.tenant, take.costs) = (tenant.map(Into::into), costs("tokens", tokens));
    Command::UseQuota(take)
}

fn is_granted(outcome: &Outcome) -> bool {
    !matches!(outcome, Outcome::Refused(_))
}

fn all_layouts() -> impl Iterator<Item = (Budget, Shared)> {
    let budgets = [Budget::Tenant, Budget::Key, Budget::Quota].into_iter();
    budgets.flat_map(|it| [Shared::Event, Shared::Worker, Shared::QuotaSlot].map(|gate| (it, gate)))
}

/// acme's job `a-big` has waited for its budget. A call has settled low, so it now waits for the shared gate,
/// which `a1` and `a2` fill.
fn after_low_settlement(formats: Formats, budget: Budget, shared: Shared) -> Cluster {
    let mut quota = Quota::new("vendor");
    quota.max = (shared == Shared::QuotaSlot).then_some(2);
    match budget {
        Budget::Tenant => quota.per_tenant.rates = tokens_per(WEEK_S, Style::Fixed),
        Budget::Quota => quota.rates = tokens_per(WEEK_S, Style::Fixed),
        Budget::Key => {}
    }
    let mut cluster = Cluster::new(formats);
    cluster.apply(put(&quota));
    cluster.apply(put_event(
        "a",
        in_vendor(),
        (shared == Shared::Event).then_some(2),
    ));
    cluster.apply(put_event("b", in_vendor(), None));
    cluster.add_worker(if shared == Shared::Worker { 2 } else { 100 });
    cluster.apply_all(vec![
        budget.acme("a-call", 1_000),
        budget.acme("a-big", 600),
        budget.other("a1", 1),
        budget.other("a2", 1),
    ]);
    cluster.exit_with("a-call", 0, vec![budget.cost(100)]);
    assert_eq!(std::mem::take(&mut cluster.starts), ["a-call", "a1", "a2"]);
    cluster
}

/// Lets a take spend the budget again, and returns what starts when both running jobs end.
fn starts_while_budget_is_spent(cluster: &mut Cluster, budget: Budget) -> Vec<String> {
    assert!(is_granted(&cluster.apply(budget.take(500))));
    cluster.apply_all(Vec::from(["a3", "a4"].map(|id| budget.other(id, 0))));
    cluster.restart();
    cluster.finish_ok("a1");
    cluster.finish_ok("a2");
    cluster.starts.clone()
}

#[test]
fn job_that_waits_for_its_budget_again_keeps_no_shared_gate() {
    for (budget, shared) in all_layouts() {
        let mut cluster = after_low_settlement(LATEST, budget, shared);
        let started = starts_while_budget_is_spent(&mut cluster, budget);
        assert_eq!(started, ["a3", "a4"], "{budget:?}, {shared:?}");
        if budget == Budget::Quota {
            // Fair queueing decides who gets a shared rate next.
            continue;
        }

        cluster.apply_all(Vec::from_iter(
            (5..20).map(|it| budget.other(&format!("a{it}"), 0)),
        ));
        cluster.wait(WEEK_S);
        // Where it can start at once, acme's other work would spend the new budget.
        cluster.apply_all(Vec::from_iter(
            (0..9).map(|it| budget.acme(&format!("b{it}"), 500)),
        ));
        cluster.finish_ok("a3");
        let is_running = cluster.starts.contains(&"a-big".to_owned());
        assert!(is_running, "{budget:?}, {shared:?}: {:?}", cluster.starts);
    }
}

#[test]
fn upgrade_frees_the_slot_that_format_6_keeps() {
    let mut cluster = after_low_settlement(Formats::of(6), Budget::Tenant, Shared::Event);
    assert_eq!(
        starts_while_budget_is_spent(&mut cluster, Budget::Tenant),
        ["a3"]
    );
    cluster.upgrade(LATEST);
    assert_eq!(cluster.starts, ["a3", "a4"]);
}

#[test]
fn kept_budget_stops_later_jobs_but_not_nested_work() {
    for budget in [Budget::Tenant, Budget::Key] {
        let mut cluster = after_low_settlement(LATEST, budget, Shared::Event);
        cluster.apply_all(vec![
            budget.acme("b-fits", 200),
            budget.acme("b-later", 200),
        ]);
        assert_eq!(cluster.starts, ["b-fits"], "only 300 of the 900 are spare");

        let holdup = cluster
            .state
            .holdup("b-later", cluster.now)
            .expect("a holder");
        assert_eq!(&*holdup.holder, "a-big");
        assert!(matches!(holdup.gate, Gate::Rate(_)) && holdup.scope.ends_with("acme"));
        let awaits = holdup.awaits.expect("a reason").cause;
        assert!(
            matches!(awaits, Cause::Stalled(Stall::EventMax { .. })),
            "{awaits:?}"
        );

        let (job, attempt, from) = ("a1".into(), 1, None);
        cluster.apply(Command::Started { job, attempt, from });
        let Command::With {
            mut command,
            mut attributes,
        } = budget.acme("b-nested", 300)
        else {
            unreachable!("it has a tenant");
        };
        if let Command::Submit(request) = &mut *command {
            request.executor = Some(Executor::Caller);
        }
        attributes.extend([
            Attribute::Borrows("a1".into()),
            Attribute::BorrowsAttempt(1),
        ]);
        cluster.apply(command.with(attributes));
        assert!(
            cluster.starts.contains(&"b-nested".to_owned()),
            "{budget:?}"
        );
    }
}

fn weighing(weight: u64) -> Vec<Limit> {
    slots(JobLimit {
        weight: Some(weight),
        ..JobLimit::default()
    })
}

/// `h1` of weight 4 has reserved the only worker, on which `l1` runs.
fn with_reserved_worker() -> Cluster {
    let (mut child, mut parent) = (Quota::new("vendor"), Quota::new("org"));
    (child.options.parents, parent.rates) = (vec!["org".into()], tokens_per(60, Style::Fixed));
    let mut heavy = weighing(4);
    heavy.extend([Limit::quota("vendor"), bucket("k", 5, 60, Style::Fixed)]);
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![put(&parent), put(&child)]);
    cluster.apply_all(vec![
        put_event("h", heavy, None),
        put_event("l", weighing(1), None),
    ]);
    cluster.add_worker(4);
    cluster.apply_all(vec![
        submit("l1"),
        submit("h1").with(vec![tenant("acme")]),
        submit("l2"),
    ]);
    assert_eq!(std::mem::take(&mut cluster.starts), ["l1"]);
    cluster
}

#[test]
fn reservation_ends_when_its_job_cannot_start_anyway() {
    let zero = |scope: &str, amount, count| Command::PutOverride {
        scope: scope.into(),
        sizes: Override {
            amount,
            count,
            ..Override::default()
        },
    };
    let scopes = ["cap:vendor", "cap:org", "rate:k", "quota:vendor/*/*/acme"];
    let backoffs = scopes.map(|scope| Command::BackOff {
        scope: scope.into(),
        for_s: 600,
    });
    let others = [
        pause("event:h", None),
        zero("cap:vendor", Some(0), None),
        zero("cap:org", None, Some(0)),
        zero("rate:k", None, Some(0)),
        Command::Take(Box::new(Take {
            limit: rate("k", 5, 60, Style::Fixed),
            cost: 5,
        })),
    ];
    for stop in scopes
        .map(|it| pause(it, None))
        .into_iter()
        .chain(backoffs)
        .chain(others)
    {
        let mut cluster = with_reserved_worker();
        cluster.restart();
        assert!(is_granted(&cluster.apply(stop.clone())), "{stop:?}");
        assert_eq!(cluster.starts, ["l2"], "{stop:?}");
    }
}

#[test]
fn holdup_names_the_job_that_reserved_a_worker() {
    let mut cluster = with_reserved_worker();
    cluster.apply(submit("l3"));
    for job in ["l2", "l3"] {
        let holdup = cluster.state.holdup(job, cluster.now).expect("a holder");
        assert_eq!(
            (&*holdup.holder, holdup.gate, &*holdup.scope),
            ("h1", Gate::Worker, "s")
        );
        let awaits = holdup.awaits.map(|reason| reason.cause);
        assert_eq!(awaits, Some(Cause::Stalled(Stall::BusyWorkers)));
    }
    assert_eq!(cluster.state.holdup("h1", cluster.now), None);
}

#[test]
fn large_job_lets_go_of_its_rate_when_its_worker_leaves() {
    let holder = Holder {
        worker: "s".into(),
        incarnation: "1".into(),
    };
    let (worker_id, if_revision) = ("s".into(), None);
    let losses = [
        Command::WorkerOffline(holder.clone()),
        Command::WorkerDraining(holder),
        Command::DeleteWorker {
            worker: worker_id,
            if_revision,
        },
        worker("s", &["other"]).remove(0),
    ];
    for (loss, is_tenants) in losses.iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut quota = Quota::new("vendor");
        let rates = if is_tenants {
            &mut quota.per_tenant.rates
        } else {
            &mut quota.rates
        };
        *rates = tokens_per(86_400, Style::TokenBucket);
        let mut cluster = Cluster::new(LATEST);
        cluster.apply_all(vec![put(&quota), put_event("a", in_vendor(), None)]);
        cluster.add_worker(1);
        cluster.apply_all(vec![
            take(Some("acme"), 500),
            Budget::Tenant.acme("a1", 900),
        ]);
        cluster.wait(60);
        let small = || {
            let mut take = take(Some("acme"), 10);
            if let Command::UseQuota(take) = &mut take {
                take.priority = -1;
            }
            take
        };
        assert!(!is_granted(&cluster.apply(small())));
        cluster.apply(loss.clone());
        assert!(
            is_granted(&cluster.apply(small())),
            "{loss:?}, {is_tenants}"
        );
    }
}

#[test]
fn job_without_a_worker_holds_up_no_earlier_job_of_its_tenant() {
    for amount in [1, 2] {
        let mut cluster = Cluster::new(LATEST);
        let limits = slots(JobLimit {
            amount,
            cap_key: Some("shared".into()),
            ..JobLimit::default()
        });
        cluster.apply_all(
            ["a", "b"]
                .map(|id| put_event(id, limits.clone(), None))
                .into(),
        );
        cluster.apply_all(worker("only-a", &["a"]));
        let earlier = ["a1", "a2", "a3", "a4", "a5", "a6"];
        for id in earlier.into_iter().chain(["b1", "a7"]) {
            cluster.apply(submit(id).with(vec![tenant("acme")]));
        }
        for id in earlier {
            assert!(cluster.starts.contains(&id.into()), "{:?}", cluster.starts);
            cluster.finish_ok(id);
            cluster.restart();
        }
        assert_eq!(cluster.starts, earlier, "as in xyOps, later jobs wait");
    }
}
