//! Names the earlier job that keeps a job from a gate which would otherwise be open (S92 to S94).

use alloc::string::String;
use alloc::sync::Arc;

use crate::explain::reason::StatusReason;
use crate::explain::stall::Stalls;
use crate::model::id::{QuotaWindow, ScopeId};
use crate::model::job::WorkerNumber;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::fleet::SCANNED_MAX;
use crate::parts::gates::Applicant;
use crate::parts::waiters::ManagedHead;
use crate::query::QueryView;

/// An earlier job that holds what another needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holdup {
    /// The ID of the earlier job.
    pub holder: Arc<str>,
    /// The gate that it holds, as the other job sees it.
    pub gate: Gate,
    /// The ID of that gate's pool, window, event, whole tenant or worker.
    pub scope: String,
    /// What the earlier job waits for.
    pub awaits: Option<StatusReason>,
}

/// See `ClusterState::holdup`.
pub(super) fn holdup(query: QueryView<'_>, id: &str, at: Instant) -> Option<Holdup> {
    let (gates, view) = (query.gates, query.waiters_view());
    let at = at.max(gates.now());
    let number = gates.jobs.number_of_job(id);
    let queue = gates.queue_of(number.filter(|job| gates.jobs.is_queued(*job))?)?;
    let head = gates.applicant(view.head_of(&queue)?.0)?;
    let options = head.options.as_deref();
    gates.check_own_gates(&head, at).ok()?;
    gates.check_buckets(&head.interned, options, at).ok()?;
    let closed = view.check_gates(&head, 0, at).err()?.gate;
    let waiting = |head: &ManagedHead| (head.rank.job, head.status.gate());
    let ((holder, awaited), scope) = if closed == Gate::Worker {
        let (holder, worker) = reserver_of_room(query, &head)?;
        let worker = &gates.fleet.get(worker)?.definition.id;
        (waiting(holder), String::from(&**worker))
    } else {
        let delayed = || {
            let key = view.key_of_delayed_waiter(&head, at)?;
            Some((view.delayed_waiter(&head, key, at)?, closed))
        };
        let holder = view.blocking_hold(&head, at).map(|(it, _)| waiting(it));
        (holder.or_else(delayed)?, scope_of(query, &head, closed)?)
    };
    let job = gates.jobs.get(holder)?;
    Some(Holdup {
        holder: Arc::clone(&job.id),
        gate: closed,
        scope,
        awaits: Stalls::new(query).stall_at(query.scope_name(job.pool?)?, holder, awaited, at),
    })
}

/// A worker that would have room for the job without its reservation, and the head that made that.
fn reserver_of_room<'a>(
    query: QueryView<'a>,
    job: &Applicant,
) -> Option<(&'a ManagedHead, WorkerNumber)> {
    let (fleet, managed) = (query.gates.fleet, query.waiters.managed());
    let mut targeted = fleet.targeted_by(&job.interned).take(SCANNED_MAX);
    targeted.find_map(|number| {
        let has_room = fleet.get(number)?.room() >= job.interned.rules.weight;
        let reserver = managed.reserver(number).filter(|_| has_room)?;
        Some((managed.get(reserver.job)?, number))
    })
}

fn scope_of(query: QueryView<'_>, job: &Applicant, gate: Gate) -> Option<String> {
    if let Some(pool) = gate.tenant_slots_of(job.pool) {
        let quota = &job.level(pool)?.stored.quota.name;
        return Some(QuotaWindow::whole_tenant(quota, job.queue.tenant.as_ref()?));
    }
    let scope = match gate {
        Gate::Event => return Some(ScopeId::Event(job.interned.event.as_ref()?).name()),
        Gate::Rate(scope) => scope,
        _ => gate.slots_of(job.pool)?,
    };
    query.scope_name(scope).map(String::from)
}
