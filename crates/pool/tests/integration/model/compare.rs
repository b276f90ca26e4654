//! Compares the pool with the model.

use std::fmt::Debug;

use fermata_pool::command::Override;
use fermata_pool::command::{Command, Term};
use fermata_pool::job::{EventResult, Note, ScopeNumber};
use fermata_pool::named_quota::Quota;
use fermata_pool::outcome::{Move, NotLeader, Outcome, Reason};
use fermata_pool::query::{JobResult, JobSelector};
use fermata_pool::snapshot::Row;
use fermata_pool::time::Instant;
use fermata_pool::{ClusterState, scope as pool_scope};

use super::accounts::Tenant;
use super::commands::Response;
use super::families::seen_by;
use super::history::{Fact, Gate, Job, Lease, Model, Scope};
use super::job_spec;
use super::named_quotas::{pool_id, rates_of, settings_of, tenant_of};

/// Describes the first difference.
pub(crate) type Check = Result<(), String>;

#[expect(clippy::needless_pass_by_value, reason = "callers pass temporaries")]
pub(super) fn same<T: PartialEq + Debug>(what: impl Into<String>, model: T, pool: T) -> Check {
    if model == pool {
        return Ok(());
    }
    let what = what.into();
    Err(format!(
        "{what}: the model has {model:?}, the pool {pool:?}"
    ))
}

/// Compares command outcomes.
pub(crate) fn responses(
    model: &Result<Vec<Response>, Term>,
    pool: &Result<Vec<Outcome>, NotLeader>,
) -> Check {
    let pool = match pool {
        Ok(outcomes) => Ok(outcomes.iter().map(response).collect::<Vec<_>>()),
        Err(refused) => Err(refused.term),
    };
    same("outcomes", model, &pool)
}

fn response(outcome: &Outcome) -> Response {
    match outcome {
        Outcome::Done => Response::Done,
        Outcome::Stored { revision } => Response::Stored(*revision),
        Outcome::Refused(refusal) => Response::Refused(refusal.code()),
        Outcome::Job(job) => Response::Job {
            job: Box::from(&*job.job),
            status: job.status.clone(),
            repeated: job.repeated,
        },
    }
}

/// Compares all observable state.
pub(crate) fn states(model: &Model, state: &ClusterState) -> Check {
    same("now", model.now(), state.stamp().at)?;
    same("claim", model.term(), state.term())?;
    same("takeovers", model.takeovers() as u64, state.takeovers())?;
    jobs(model, state)?;
    filters(model, state)?;
    for id in model
        .receipts
        .iter()
        .filter_map(|receipt| receipt.request.id.as_deref())
    {
        same(
            format!("receipt of {id}"),
            Some(1),
            state.takes_granted(id, &[]),
        )?;
    }
    same(
        "size of receipts",
        model.receipts.len() as u64 * 96,
        state.memory().receipt_bytes,
    )?;
    queues(model, state)?;
    windows(model, state)?;
    quotas(model, state)?;
    workers(model, state)?;
    events(model, state)?;
    super::triggers::compare(model, state)?;
    leases(model, state)?;
    stats(model, state)?;
    next_deadline(model, state)?;
    state.check_invariants()
}

/// While a gate is held, the pool may wake early to see whether a held-back head fits (S92).
fn next_deadline(model: &Model, state: &ClusterState) -> Check {
    let (expected, found) = (model.next_deadline(), state.next_deadline());
    let is_early = |at: Instant| at > model.now() && expected.is_none_or(|it| at < it);
    if found.is_some_and(is_early) && model.is_fair() && !model.holds().is_empty() {
        return Ok(());
    }
    same("next deadline", expected, found)
}

/// The indexes find the same jobs as a scan (S99).
fn filters(model: &Model, state: &ClusterState) -> Check {
    let jobs = model.jobs();
    let listed = jobs
        .iter()
        .filter(|job| !job.evicted && !job.is_take() && job.joined.is_none());
    let listed = Vec::from_iter(listed.map(|job| (job, model.result_of(job))));
    let Some((last, _)) = listed.iter().rfind(|(_, result)| result.is_some()) else {
        return Ok(());
    };
    for result in [JobResult::Failed, JobResult::Rejected] {
        let mut selector = JobSelector {
            result: Some(result),
            ..JobSelector::default()
        };
        selector.event.clone_from(&last.plan.event);
        selector.tenant = last.tenant().map(Box::from);
        let expected = listed.iter().filter(|(job, it)| {
            *it == Some(result)
                && (last.plan.event.is_none() || job.plan.event == last.plan.event)
                && (last.tenant().is_none() || job.tenant() == last.tenant())
        });
        let page = state.select_jobs(&selector, None, usize::MAX, usize::MAX);
        same(
            format!("{selector:?}"),
            Vec::from_iter(expected.map(|(job, _)| job.id())),
            Vec::from_iter(page.jobs.iter().map(|it| &*it.job.id)),
        )?;
    }
    Ok(())
}

fn jobs(model: &Model, state: &ClusterState) -> Check {
    let jobs = model.jobs();
    let kept: Vec<_> = jobs.iter().filter(|job| !job.evicted).collect();
    let ended = kept.iter().filter(|job| job.is_final()).count();
    let counts = ((kept.len() - ended) as u64, ended as u64);
    let now = state.job_counts();
    let unfinished = now.delayed + now.queued + now.starting + now.active;
    same(
        "unfinished and finished jobs",
        counts,
        (unfinished, now.finished),
    )?;
    for job in kept.into_iter().filter(|job| job.joined.is_none()) {
        let id = job.id();
        let status = Some(model.job_status(job.number));
        same(format!("standing of {id}"), status, state.job_status(id))?;
        let view = state.job(id).ok_or("a job has a status but no view")?;
        same(
            format!("{id} is a take"),
            job.is_take(),
            state.is_take(&view),
        )?;
        same(format!("attempts of {id}"), job.attempt, view.job.attempt)?;
        same(format!("code of {id}"), job.code, view.job.exit_code())?;
        same(
            format!("params of {id}"),
            job.plan.params.as_deref(),
            view.params,
        )?;
        same(
            format!("throttles of {id}"),
            job.throttles,
            state.throttles(view.number),
        )?;
        same(format!("retries of {id}"), job.retries, view.job.retries)?;
        if !job.is_final() && !job.is_take() {
            same(format!("priority of {id}"), job.priority, view.job.priority)?;
            same(format!("timeouts of {id}"), job.timeouts, view.job.timeouts)?;
            same(
                format!("limits of {id}"),
                job.limits.map(<[_]>::to_vec),
                view.job
                    .unresolved
                    .is_none()
                    .then(|| view.spec.limits.iter().map(|it| it.limit.clone()).collect()),
            )?;
            let name = job.limits.map(|_| job_spec::pool_of(job).to_string());
            same(format!("pool of {id}"), name, state.pool_name(&view))?;
        }
        let mut warned: Vec<&str> = Vec::new();
        let mut is_truncated = false;
        for line in &view.job.meta {
            match &line.note {
                Note::Differs(difference) => {
                    warned.push(&difference.what);
                    let with = job
                        .warnings
                        .iter()
                        .find(|(what, _)| *what == &*difference.what);
                    let named = |other: &usize| *jobs[*other].request.id == *difference.job;
                    let of_window =
                        |differing: &[usize]| differing.is_empty() && difference.job.is_empty();
                    if !with.is_some_and(|(_, it)| it.iter().any(named) || of_window(it)) {
                        return Err(format!(
                            "{id} warns of {difference:?}, which does not differ"
                        ));
                    }
                }
                Note::DiffersFromQuota(difference) => warned.push(&difference.what),
                Note::LinesLeftOut => is_truncated = true,
                _ => {}
            }
        }
        let warns: Vec<&str> = job.warnings.iter().map(|(what, _)| *what).collect();
        if !is_truncated {
            same(format!("warnings of {id}"), warns, warned)?;
        }
    }
    Ok(())
}

fn queues(model: &Model, state: &ClusterState) -> Check {
    let jobs = model.jobs();
    let mut names: Vec<Scope> = jobs
        .iter()
        .filter(|job| job.limits.is_some())
        .map(job_spec::pool_of)
        .collect();
    names.sort();
    names.dedup();
    let heads = model.heads();
    for name in &names {
        let queue = model.queue(name);
        let waiting: Vec<&str> = queue.iter().map(|it| jobs[*it].id()).collect();
        let found: Vec<&str> = state.queue(name).collect();
        same(format!("queue of {name}"), waiting, found)?;
        let view = state.pool(name, Instant::EPOCH);
        let running = view.as_ref().map_or(0, |view| view.running as usize);
        let own = jobs
            .iter()
            .filter(|job| job.is_running() && job_spec::pool_of(job) == *name);
        same(format!("running in {name}"), own.count(), running)?;
        let head = heads
            .iter()
            .find(|head| job_spec::pool_of(&jobs[head.job]) == *name);
        // A job with its own pool may wait behind the head of another pool (S69).
        let first = head.map(|head| head.job).or(queue.first().copied());
        let gate = first.map(|first| (jobs[first].id(), model.waits_for(first)));
        let found = view.as_ref().and_then(|view| view.head).map(|(id, gate)| {
            let gate = match gate {
                pool_scope::Gate::ParentSlot(number) => {
                    state.scope_name(number).map(|name| Gate::Slot(name.into()))
                }
                pool_scope::Gate::ParentTenantSlot(number) => state
                    .scope_name(number)
                    .map(|name| Gate::TenantSlot(name.into())),
                pool_scope::Gate::Due => None,
                pool_scope::Gate::Event => Some(Gate::Event),
                pool_scope::Gate::TenantSlot => Some(Gate::TenantSlot(name.clone())),
                pool_scope::Gate::Slot => Some(Gate::Slot(name.clone())),
                pool_scope::Gate::Worker => Some(Gate::Worker),
                pool_scope::Gate::Rate(number) => {
                    state.scope_name(number).map(|name| Gate::Rate(name.into()))
                }
            };
            (id, gate)
        });
        let gate = match (head, gate, &found) {
            // A head that is held back shows the gate of one of its holders (S64).
            (Some(head), Some((id, None)), Some((_, Some(shown))))
                if model.held_against(&jobs[head.job]).contains(shown) =>
            {
                Some((id, Some(shown.clone())))
            }
            (_, gate, _) => gate,
        };
        same(format!("head of {name}"), gate, found)?;
    }
    for view in state.pools("", Instant::EPOCH) {
        if view.waiting > 0 && !names.iter().any(|name| **name == *view.name) {
            return Err(format!("{} has a queue that the model lacks", view.name));
        }
    }
    Ok(())
}

/// Compares the accounts (S95, S144), where a difference can take long to change the order of starts.
pub(crate) fn accounts(model: &Model, state: &mut ClusterState) -> Check {
    if model.quotas().is_empty() {
        return Ok(());
    }
    let mut rows = Vec::new();
    state.begin_walk().map_err(|error| error.to_string())?;
    while state.walk(1_000, &mut |row: &Row<'_>| {
        if let Row::ShareAccount(key, amount) = row {
            rows.push((key.clone(), *amount as i64));
        }
    }) {}
    let name = |number| Scope::from(state.scope_name(number).unwrap_or_default());
    let mut found = Vec::new();
    for ((number, priority, tenant), amount) in rows {
        let tenant = tenant.map_or(Tenant::Unnamed, |it| match it.strip_prefix('\0') {
            Some(child) => Tenant::Descendant(name(ScopeNumber(child.parse().expect("a number")))),
            None => Tenant::Named(it),
        });
        found.push((name(number), priority, tenant, amount));
    }
    found.sort();
    same("accounts", model.balances(), found)
}

fn windows(model: &Model, state: &ClusterState) -> Check {
    let open: Vec<_> = model
        .scopes()
        .into_iter()
        .filter_map(|scope| model.window(&scope).map(|window| (scope, window)))
        .filter(|(_, window)| window.is_shown())
        .collect();
    let names: Vec<&str> = open.iter().map(|(scope, _)| &**scope).collect();
    let found: Vec<&str> = state
        .windows("", Instant::EPOCH)
        .map(|it| it.name)
        .collect();
    same("windows", names, found)?;
    for (scope, window) in &open {
        let found = state
            .window(scope, Instant::EPOCH)
            .ok_or("a listed window")?;
        let what = |what: &str| format!("{what} of {scope}");
        let usage = state.window_usage(scope, Instant::EPOCH);
        let counts = usage.map(|usage| (usage.count, usage.max));
        same(
            what("count and max"),
            Some((window.count(), window.max())),
            counts,
        )?;
        same(what("length"), window.window_s(), found.settings.window_s)?;
        same(what("style"), window.settings.style, found.settings.style)?;
        same(what("expires_at"), window.expires_at(), found.expires_at)?;
    }
    let scopes = model.scopes();
    let backoffs = scopes
        .iter()
        .filter_map(|it| Some((&**it, model.backoff(it)?)));
    let found = state.backoffs("", Instant::EPOCH);
    same("backoffs", Vec::from_iter(backoffs), Vec::from_iter(found))?;
    let overrides: Vec<_> = model
        .scopes()
        .into_iter()
        .filter_map(|scope| Some((scope.to_string(), model.override_of(&scope)?.clone())))
        .collect();
    let found: Vec<_> = state
        .overrides("")
        .map(|(name, sizes)| (name.to_string(), sizes.clone()))
        .collect();
    for scope in model.scopes() {
        let details = |it: &Override| (it.expires_at, it.note.clone());
        let own = model.overrides_of(&scope);
        let expected = [own.max, own.rate].map(|it| Some(details(&it?.values)));
        let found = [
            state.override_of_max(&scope),
            state.override_of_rate(&scope),
        ];
        same("limit overrides", expected, found.map(|it| it.map(details)))?;
    }
    same("overrides", overrides, found)
}

/// Compares the definitions and the usage of each quota and tenant.
fn quotas(model: &Model, state: &ClusterState) -> Check {
    let mut quotas = model.quotas();
    quotas.sort_by_key(|quota| &quota.name);
    let found: Vec<_> = state.quotas("").map(|it| it.definition).collect();
    // The units that a quota remembers show in which costs it accepts.
    let declared = |quota: &&Quota| {
        let (mut declared, quota) = (Quota::new(&quota.name), (*quota).clone());
        (declared.max, declared.queue, declared.rates) = (quota.max, quota.queue, quota.rates);
        (declared.per_tenant, declared.reserve_percent) = (quota.per_tenant, quota.reserve_percent);
        (declared.options, declared.units) = (quota.options, quota.units);
        declared
    };
    let [expected, found] = [&quotas, &found].map(|it| Vec::from_iter(it.iter().map(declared)));
    same("quotas", expected, found)?;
    let (jobs, now) = (model.jobs(), model.now());
    for quota in quotas {
        let name = &*quota.name;
        let is_member = |job: &&Job<'_>| job.is_under(&pool_id(quota)) && !job.is_final();
        let members: Vec<_> = jobs.iter().filter(is_member).collect();
        let busy = members.iter().filter(|it| it.in_queue || it.is_running());
        let mut tenants: Vec<&str> = busy.filter_map(|job| job.tenant()).collect();
        let scopes = model.scopes();
        tenants.extend(scopes.iter().filter_map(|scope| tenant_of(name, scope)));
        tenants.sort_unstable();
        tenants.dedup();
        for tenant in tenants.into_iter().map(Some).chain([None]) {
            let own = members
                .iter()
                .filter(|it| tenant.is_none() || it.tenant() == tenant);
            let running = own.clone().filter(|job| job.is_running()).count() as u64;
            let queued = own.filter(|job| job.in_queue).count() as u64;
            let quota = &seen_by(&model.facts, quota, tenant);
            let rates = rates_of(quota, tenant).into_iter().map(|(scope, rate)| {
                let unused = || model.unused_window(&scope, settings_of(rate));
                let window = model.window(&scope).unwrap_or_else(unused);
                (scope.to_string(), window.used(), window.max())
            });
            let found = state.quota_usage(name, tenant, now).map(|usage| {
                let rates = usage.rates.into_iter();
                let rates = rates.map(|it| (it.window, it.used, it.limit));
                (usage.running, usage.queued, Vec::from_iter(rates))
            });
            let expected = Some((running, queued, rates.collect()));
            same(format!("usage of {name} by {tenant:?}"), expected, found)?;
        }
    }
    Ok(())
}

fn workers(model: &Model, state: &ClusterState) -> Check {
    let workers = model.workers();
    let jobs = model.jobs();
    let ids: Vec<&str> = workers.iter().map(|it| &*it.definition.id).collect();
    let found: Vec<&str> = state.workers("").map(|it| &*it.definition.id).collect();
    same("servers", ids, found)?;
    for worker in &workers {
        let id = &*worker.definition.id;
        let held: Vec<&str> = jobs
            .iter()
            .filter(|job| job.worker() == Some(id))
            .map(Job::id)
            .collect();
        let found: Vec<&str> = state.held_by(id).map(|view| &*view.job.id).collect();
        same(format!("held by {id}"), held, found)?;
        let view = state.worker(id).ok_or("a listed server")?;
        same(format!("{id} online"), worker.online, view.online)?;
        same(format!("{id} draining"), worker.draining, view.draining)?;
        same(format!("{id} heard"), worker.lease.heard_at, view.heard_at)?;
        let filter = state.worker_events(id);
        same(format!("{id} filter"), model.filter_of(id), filter)?;
        let expires_at = model.worker_expires_at(id);
        same(
            format!("{id} expiry"),
            expires_at,
            state.worker_expires_at(id),
        )?;
        let seen_under = worker.lease.seen_under as u64;
        same(format!("{id} seen"), seen_under, view.seen_under)?;
    }
    Ok(())
}

/// Compares the pauses, and the gate and results of each event.
fn events(model: &Model, state: &ClusterState) -> Check {
    fn shown(it: &EventResult) -> super::events::EventResult<'_> {
        (&*it.job, it.result, it.started_at, it.ended_at, it.retries)
    }
    let pauses = model.pauses().into_iter();
    let found = state.pauses_after("", Instant::EPOCH);
    same(
        "pauses",
        Vec::from_iter(pauses.map(|(id, it)| (id, it.since, it.until, &it.note))),
        Vec::from_iter(found.map(|(id, it)| (id, it.since, it.until, &it.note))),
    )?;
    for id in model.event_ids() {
        same(
            format!("max and running jobs of {id}"),
            (model.event_max(id), model.running_of_event(id)),
            (state.event_max(id), state.event_running(id)),
        )?;
        let found = state.event_results(id).map(|results| {
            let recent = Vec::from_iter(results.recent.iter().map(shown));
            (recent, results.last_success.as_ref().map(shown))
        });
        let found = found.unwrap_or_default();
        same(format!("results of {id}"), model.results_of(id), found)?;
    }
    Ok(())
}

fn leases(model: &Model, state: &ClusterState) -> Check {
    let takeovers = model.takeovers();
    let leased: Vec<_> = model
        .jobs()
        .iter()
        .filter(|job| !job.is_final())
        .filter_map(|job| {
            let Lease {
                heard_at,
                seen_under,
            } = job.lease;
            let id = job.id().to_string();
            Some((id, job.lease_s()?, heard_at, seen_under == takeovers))
        })
        .collect();
    let found: Vec<_> = state
        .leases()
        .map(|it| (it.job.to_string(), it.lease_s, it.heard_at, it.seen))
        .collect();
    same("leases", leased, found)
}

/// Compares the counters with the history since the last reset (S44).
fn stats(model: &Model, state: &ClusterState) -> Check {
    let reset = |fact: &Fact| matches!(fact, Fact::Configured(Command::ResetStats));
    let since = model.facts.iter().rposition(reset).unwrap_or(0);
    let facts = &model.facts[since..];
    let count =
        |counts: &dyn Fn(&Fact) -> bool| facts.iter().filter(|fact| counts(fact)).count() as u64;
    let jobs = model.jobs();
    let ended = |wanted: &dyn Fn(&Result<i32, Reason>) -> bool| {
        count(&|fact| match fact {
            Fact::Ended { job, result, .. } => wanted(result) && !jobs[*job].is_take(),
            _ => false,
        })
    };
    let stats = state.stats();
    let taken = |fact: &Fact| match fact {
        Fact::Started(start) => start.taken.len() as u64,
        Fact::Charged { job: None, .. } => 1,
        _ => 0,
    };
    let counted = [
        (
            "launched",
            count(&|it| matches!(it, Fact::Submitted { plan, .. } if plan.take.is_none()))
                - count(&|it| matches!(it, Fact::Joined { .. })),
            stats.submitted,
        ),
        (
            "started",
            count(&|it| matches!(it, Fact::Started(_))),
            stats.started,
        ),
        (
            "confirmed",
            count(&|it| matches!(it, Fact::Confirmed(_))),
            stats.confirmed,
        ),
        (
            "requeued",
            count(&|it| matches!(it, Fact::Requeued { .. })),
            stats.requeued,
        ),
        ("succeeded", ended(&|it| *it == Ok(0)), stats.succeeded),
        (
            "failed",
            ended(&|it| matches!(it, Ok(code) if *code != 0)),
            stats.failed,
        ),
        ("acquired", facts.iter().map(taken).sum(), stats.acquired),
        (
            "throttled",
            count(&|it| matches!(it, Fact::Throttled)),
            stats.throttled,
        ),
    ];
    for (what, model, state) in counted {
        same(format!("count of {what}"), model, state)?;
    }
    for (reason, state) in Reason::ALL.into_iter().zip(stats.aborted) {
        same(reason.code(), ended(&|it| *it == Err(reason)), state)?;
    }
    Ok(())
}

/// Each job's last notification in an entry matches its status (S36).
pub(crate) fn moves(moves: &[Move], state: &ClusterState) -> Check {
    for (place, last) in moves.iter().enumerate() {
        if moves[place + 1..].iter().all(|later| later.job != last.job)
            && let Some(status) = state.job_status(&last.job)
        {
            same(
                format!("last move of {}", last.job),
                status,
                last.status.clone(),
            )?;
        }
    }
    Ok(())
}

/// Window numbers are stable and never reused (S26).
pub(crate) fn openings(
    known: &mut Vec<(usize, u64)>,
    model: &Model,
    state: &ClusterState,
) -> Check {
    for scope in model.scopes() {
        let (Some(window), Some(found)) = (model.window(&scope), state.window(&scope, model.now()))
        else {
            continue;
        };
        let pair = (window.number, found.number);
        let clashes = |it: &&(usize, u64)| (it.0 == pair.0) != (it.1 == pair.1);
        if let Some(other) = known.iter().find(clashes) {
            return Err(format!(
                "{scope} has window numbers {pair:?}, but {other:?} was seen before"
            ));
        }
        if !known.contains(&pair) {
            known.push(pair);
        }
    }
    Ok(())
}
