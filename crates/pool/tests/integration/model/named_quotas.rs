//! The model's named quotas: definitions, edits, calendars and takes (S78–S86).

use super::commands::Response;
use super::families::{lineage, seen_by};
use super::history::{
    Fact, Gate, Job, Model, Number, Phase, Scope, override_change, update_quotas,
};
use super::job_spec;
use super::receipts::Receipt;
use super::windows::Window;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Executor, JobRequest, Override};
use fermata_pool::limits::{Align, Limit, Style};
use fermata_pool::named_quota::{Length, Period, Quota, QuotaRate, QuotaUse, ZoneCalendar};
use fermata_pool::quota::{JobOptions, Rate};
use fermata_pool::time::Instant;

const DAY_S: u32 = 86_400;

pub(crate) fn settings_of(rate: &QuotaRate) -> Rate {
    let (window_s, style, align, burst) = match rate.length {
        Length::Seconds {
            per_seconds,
            style,
            burst,
        } => (per_seconds as u32, style, Align::Utc, burst),
        Length::Period { period, .. } => (longest_s(period), Style::Fixed, Align::Local, None),
    };
    Rate {
        count: rate.count,
        window_s,
        style,
        align,
        burst: burst.unwrap_or(rate.count),
    }
}

fn longest_s(period: Period) -> u32 {
    match period {
        Period::Day => DAY_S,
        Period::Week => 7 * DAY_S,
        _ => 31 * DAY_S,
    }
}

pub(crate) fn pool_id(quota: &Quota) -> Scope {
    format!("cap:{}", quota.name).into()
}

pub(crate) fn bucket_prefix(quota: &str) -> String {
    format!("quota:{}/", quota.replace('%', "%25").replace('/', "%2F"))
}

/// The `quota:` ID of a rate, which the quota's first rate does not use (S78).
pub(crate) fn bucket_id(quota: &str, rate: &QuotaRate, tenant: Option<&str>) -> Scope {
    let length = match rate.period() {
        Some((_, period)) => period.word().to_owned(),
        None => format!("{}s", settings_of(rate).window_s),
    };
    let tenant = tenant.map_or(String::new(), |tenant| format!("/{tenant}"));
    format!("{}{}/{length}{tenant}", bucket_prefix(quota), rate.unit).into()
}

/// The tenant, if this is the ID of a tenant's window in the quota.
pub(crate) fn tenant_of<'a>(quota: &str, scope: &'a str) -> Option<&'a str> {
    let rest = scope.strip_prefix(&bucket_prefix(quota))?;
    rest.splitn(3, '/').nth(2)
}

pub(crate) fn is_tenant_window(scope: &str) -> bool {
    scope.starts_with("quota:") && scope.matches('/').count() >= 3
}

/// The ID of a tenant's own backoff (S128).
pub(crate) fn tenant_backoff_id(quota: &Quota, tenant: &str) -> Scope {
    format!("{}*/*/{tenant}", bucket_prefix(&quota.name)).into()
}

pub(crate) fn is_tenant_backoff(gate: &Gate) -> bool {
    matches!(gate, Gate::Rate(scope) if is_tenant_window(scope) && scope.contains("/*/*/"))
}

/// The quota's own rates or those of one tenant, with their window IDs.
pub(crate) fn rates_of<'a>(quota: &'a Quota, tenant: Option<&str>) -> Vec<(Scope, &'a QuotaRate)> {
    let rates = match tenant {
        None => &quota.rates,
        Some(_) => &quota.per_tenant.rates,
    };
    let with_id = |(place, rate)| match (place, tenant) {
        (0, None) => (pool_id(quota), rate),
        _ => (bucket_id(&quota.name, rate, tenant), rate),
    };
    rates.iter().enumerate().map(with_id).collect()
}

/// The rates of a job's tenant, then those of its quota and ancestors (S80, S131).
pub(crate) fn governed_rates<'a>(job: &Job<'a>) -> Vec<(Scope, &'a QuotaRate)> {
    let mut rates = Vec::new();
    for level in job.levels.iter().filter(|_| job.tenant().is_some()) {
        let with_id = |rate| (bucket_id(&level.quota.name, rate, job.tenant()), rate);
        rates.extend(level.limits().rates.iter().map(with_id));
    }
    rates.extend(
        job.levels
            .iter()
            .flat_map(|level| rates_of(level.quota, None)),
    );
    rates
}

/// What the job must leave unused of a pool's slots or queue, or of a window (S85).
pub(crate) fn reserve_at(job: &Job<'_>, scope: &str, size: u64) -> u64 {
    if job.priority >= 0 || size == 0 {
        return 0;
    }
    job.depth_of(&Gate::Rate(scope.into())).map_or(0, |depth| {
        (size * job.levels[depth].quota.reserve_percent)
            .div_ceil(100)
            .min(size - 1)
    })
}

/// The limits of an event, and those of each of its nodes.
pub(crate) fn limit_lists(event: &Event) -> impl Iterator<Item = &[Limit]> {
    let nodes = event.nodes.iter().map(|node| node.limits.as_slice());
    std::iter::once(event.limits.as_slice()).chain(nodes)
}

fn quotas_in(facts: &[Fact]) -> Vec<&Quota> {
    let mut quotas = Vec::new();
    for fact in facts {
        if let Fact::Configured(command) = fact {
            update_quotas(&mut quotas, command);
        }
    }
    quotas
}

/// Where the period after `at` ends, if the window is that of a rate with a period (S83).
pub(crate) fn period_end(facts: &[Fact], scope: &str, at: Instant) -> Option<Instant> {
    let (zone, period) = quotas_in(facts).into_iter().find_map(|quota| {
        let rates = rates_of(quota, tenant_of(&quota.name, scope));
        rates.into_iter().find(|it| *it.0 == *scope)?.1.period()
    })?;
    let calendar = facts.iter().rev().find_map(|fact| match fact {
        Fact::Calendar(it) if (&*it.time_zone, it.period) == (zone, period) => Some(it),
        _ => None,
    });
    let next = calendar.and_then(|it| it.boundaries.iter().copied().find(|end| *end > at));
    Some(next.unwrap_or(at.plus_s(u64::from(longest_s(period) + DAY_S))))
}

/// A rate that a quota had before an edit.
pub(crate) struct Earlier {
    /// Its window ID, and its `quota:` ID.
    pub(crate) scope: Scope,
    pub(crate) bucket: Scope,
    unit: Box<str>,
    pub(crate) window: Option<Window>,
    /// Whether it stands for the window that jobs opened with their own numbers.
    pub(crate) is_inline: bool,
}

/// Whether the scope's latest override was set from format 4, while a quota had that pool or window (S125).
pub(crate) fn is_quota_override(facts: &[Fact], scope: &str) -> bool {
    let set_at = facts
        .iter()
        .rposition(|fact| override_change(fact).is_some_and(|it| it.0 == scope));
    if let Some(Fact::Overridden(_, overrides)) = set_at.map(|at| &facts[at]) {
        let limit = overrides.rate.as_ref().or(overrides.max.as_ref());
        return limit.is_some_and(|it| it.belongs_to_quota);
    }
    let earlier = &facts[..set_at.unwrap_or(0)];
    let has_scope = |quota: &Quota| {
        let quota = &seen_by(earlier, quota, tenant_of(&quota.name, scope));
        let rates = rates_of(quota, tenant_of(&quota.name, scope));
        scope == format!("cap:{}", quota.name) || rates.iter().any(|(id, _)| **id == *scope)
    };
    earlier
        .iter()
        .any(|fact| matches!(fact, Fact::Configured(Command::RaiseFormat { to: 4.. })))
        && quotas_in(earlier).into_iter().any(has_scope)
}

impl Model {
    pub(crate) fn quotas(&self) -> Vec<&Quota> {
        quotas_in(&self.facts)
    }

    /// A quota and its revision.
    pub(crate) fn quota(&self, name: &str) -> Option<(&Quota, u64)> {
        self.latest_definition(|command| match command {
            Command::PutQuota { quota, .. } if *quota.name == *name => Some(Some(&**quota)),
            Command::DeleteQuota { quota, .. } if **quota == *name => Some(None),
            _ => None,
        })
    }

    pub(crate) fn names_missing_quota(&self, limits: &[Limit]) -> bool {
        job_spec::quota_name(limits).is_some_and(|name| self.quota(name).is_none())
    }

    /// What the IDs of the other windows begin with, if this is the pool of a quota.
    pub(crate) fn bucket_prefix_of_pool(&self, pool: &str) -> Option<String> {
        let (quota, _) = self.quota(pool.strip_prefix("cap:")?)?;
        Some(bucket_prefix(&quota.name))
    }

    /// Executes a command about quotas or calendars. Any other has no effect.
    pub(crate) fn named_quota_command(&mut self, command: &Command) -> Response {
        match command {
            Command::PutQuota {
                quota,
                if_revision,
                calendars,
            } => self.put_quota(command, quota, *if_revision, calendars),
            Command::DeleteQuota { quota, if_revision } => match self.quota(quota) {
                None => Response::Refused("unknown_quota"),
                Some((_, revision)) if if_revision.is_some_and(|it| it != revision) => {
                    Response::Refused("revision_conflict")
                }
                Some((quota, _)) if self.is_in_use(quota) => Response::Refused("in_use"),
                Some((quota, _)) => {
                    let quota = &quota.clone();
                    self.drop_rate_overrides(quota);
                    if self.has_format(5) {
                        self.reset(|scope| tenant_of(&quota.name, scope).is_some());
                    }
                    let earlier = self.earlier_rates(quota, None);
                    let empty = Quota::new(&quota.name);
                    self.configure(command);
                    self.carry_over(&earlier, &empty, None);
                    Response::Done
                }
            },
            Command::AssignPlan(assignment) => self.assign_plan(command, assignment),
            Command::OverrideQuota(_) | Command::ClearQuotaOverride(_) | Command::ResetQuota(_) => {
                self.quota_control(command)
            }
            Command::SetCalendar(calendar) => {
                self.push(Fact::Calendar(calendar.clone()));
                Response::Done
            }
            _ => Response::Done,
        }
    }

    /// Whether this is the `quota:` ID of a rate whose window is the pool's (S90).
    pub(crate) fn is_bucket_of_first_rate(&self, scope: &str) -> bool {
        self.quotas().iter().any(|quota| {
            let first = quota.rates.first();
            first.is_some_and(|rate| *bucket_id(&quota.name, rate, None) == *scope)
        })
    }

    /// Whether an override gives a quota's fixed window another length (S90).
    pub(crate) fn resizes_fixed_rate(&self, scope: &str, sizes: &Override) -> bool {
        let quotas = self.quotas().into_iter();
        let quotas =
            Vec::from_iter(quotas.map(|it| seen_by(&self.facts, it, tenant_of(&it.name, scope))));
        let rates = quotas
            .iter()
            .flat_map(|it| rates_of(it, tenant_of(&it.name, scope)));
        let mut own = rates
            .filter(|it| *it.0 == *scope)
            .map(|it| settings_of(it.1));
        own.any(|it| it.style == Style::Fixed && sizes.window_s.is_some_and(|s| s != it.window_s))
    }

    /// Whether an override would apply to another rate or unit after an edit (S90).
    fn moves_override(&self, before: &Quota, after: &Quota) -> bool {
        let is_overridden = |scope: &Scope| {
            let sizes = self.override_of(scope);
            sizes.is_some_and(|it| it.count.is_some() || it.window_s.is_some())
        };
        rates_of(before, None).iter().any(|(old_id, old)| {
            rates_of(after, None).iter().any(|(new_id, new)| {
                let is_same = bucket_id("", old, None) == bucket_id("", new, None);
                let moves = is_same && old_id != new_id || old_id == new_id && old.unit != new.unit;
                moves && (is_overridden(old_id) || is_overridden(new_id))
            })
        })
    }

    fn is_in_use(&self, quota: &Quota) -> bool {
        let names_it = |list: &[Limit]| job_spec::quota_name(list) == Some(&*quota.name);
        let has_event = self.facts.iter().any(|fact| match fact {
            Fact::Configured(Command::PutEvent { event, .. }) => {
                let now = self.event(&event.id);
                now.is_some_and(|(event, _)| limit_lists(event).any(names_it))
            }
            _ => false,
        });
        let is_member = |job: &Job<'_>| !job.is_final() && job.quota == Some(quota);
        has_event || self.jobs().iter().any(is_member)
    }

    fn put_quota(
        &mut self,
        command: &Command,
        quota: &Quota,
        if_revision: Option<u64>,
        calendars: &[ZoneCalendar],
    ) -> Response {
        let is_covered = |key| {
            calendars
                .iter()
                .any(|it| (&*it.time_zone, it.period) == key)
        };
        if quota.check().is_err() || !quota.periods().all(is_covered) {
            return Response::Refused("invalid_request");
        }
        let stored = self.quota(&quota.name);
        let revision = stored.map_or(0, |(_, revision)| revision);
        if if_revision.is_some_and(|it| it != revision) {
            return Response::Refused("revision_conflict");
        }
        let before = stored.map_or_else(|| Quota::new(&quota.name), |it| it.0.clone());
        let moves_override = !self.has_format(5) && self.moves_override(&before, quota);
        if moves_override || !self.has_valid_parents(quota) {
            return Response::Refused("invalid_request");
        }
        for calendar in calendars {
            self.push(Fact::Calendar(calendar.clone()));
        }
        let scopes = self.scopes();
        let tenants = scopes.iter().map(|scope| tenant_of(&quota.name, scope));
        let mut tenants: Vec<Option<&str>> = tenants.chain([None]).collect();
        tenants.sort_unstable();
        tenants.dedup();
        let mut earlier: Vec<_> = tenants
            .iter()
            .map(|it| self.earlier_rates(&before, *it))
            .collect();
        if before.rates.is_empty() {
            earlier[0].extend(self.pool_window_as_rate(quota));
        }
        let response = self.store(command, None, revision);
        for (tenant, earlier) in tenants.into_iter().zip(earlier) {
            self.carry_over(&earlier, quota, tenant);
        }
        let bucket_of = |rate| bucket_id(&quota.name, rate, None);
        let kept = Vec::from_iter(quota.rates.iter().map(bucket_of));
        let mut removed = Vec::from_iter(before.rates.iter().map(bucket_of));
        removed.retain(|bucket| !kept.contains(bucket) && self.has_format(5));
        for bucket in kept.into_iter().take(1).chain(removed) {
            let state = pool_id(quota);
            let until = self.backoff(&bucket).max(self.backoff(&state));
            self.push(Fact::Backoff(state, until));
            self.push(Fact::Backoff(bucket, None));
        }
        self.follow_edit((revision > 0).then_some(&before), quota);
        response
    }

    pub(crate) fn earlier_rates(&self, quota: &Quota, tenant: Option<&str>) -> Vec<Earlier> {
        let quota = &seen_by(&self.facts, quota, tenant);
        let earlier = |(scope, rate): (Scope, &QuotaRate)| Earlier {
            bucket: bucket_id(&quota.name, rate, tenant),
            unit: rate.unit.clone(),
            window: self.window(&scope),
            is_inline: false,
            scope,
        };
        rates_of(quota, tenant).into_iter().map(earlier).collect()
    }

    /// The window that jobs opened with their own numbers, once a quota gives the pool a rate (S82).
    fn pool_window_as_rate(&mut self, quota: &Quota) -> Option<Earlier> {
        let (scope, first) = rates_of(quota, None).into_iter().next()?;
        let mut window = self.window(&scope)?;
        let requests = quota.rates.iter().find(|it| &*it.unit == "requests");
        let unit = requests.unwrap_or(first).unit.clone();
        let (prefix, window_s) = (bucket_prefix(&quota.name), window.settings.window_s);
        let bucket: Scope = format!("{prefix}{unit}/{window_s}s").into();
        if let Some(left) = self.window(&bucket) {
            window.add(left.used());
            self.rewrite(&bucket, None);
        }
        Some(Earlier {
            scope,
            bucket,
            unit,
            window: Some(window),
            is_inline: true,
        })
    }

    /// Gives the rates of an edited quota, or of one tenant, what the earlier ones used (S82).
    pub(crate) fn carry_over(&mut self, earlier: &[Earlier], quota: &Quota, tenant: Option<&str>) {
        let quota = &seen_by(&self.facts, quota, tenant);
        let rates = rates_of(quota, tenant);
        let bucket_of = |rate: &QuotaRate| bucket_id(&quota.name, rate, tenant);
        let is_removed = |it: &&Earlier| rates.iter().all(|(_, rate)| bucket_of(rate) != it.bucket);
        let removed: Vec<&Earlier> = earlier.iter().filter(is_removed).collect();
        let mut continued: Vec<&Scope> = Vec::new();
        let mut windows: Vec<(Scope, Window)> = Vec::new();
        let parked = Vec::from_iter(rates.iter().map(|(_, rate)| self.window(&bucket_of(rate))));
        self.move_overrides(earlier, quota, tenant);
        for ((scope, rate), parked) in rates.iter().zip(parked) {
            let bucket = bucket_of(rate);
            let same = earlier.iter().find(|it| it.bucket == bucket);
            let own = same.map_or(parked, |it| it.window.clone());
            let replaced = removed
                .iter()
                .find(|it| it.unit == rate.unit && same.is_none());
            let replaced = replaced.and_then(|it| Some((&it.scope, it.window.as_ref()?)));
            let mut next = self.unused_window(scope, settings_of(rate));
            let slides = |it: &Window| it.settings.style == Style::Sliding;
            match (own, replaced) {
                (None, Some((id, old)))
                    if slides(old) && slides(&next) && !continued.contains(&id) =>
                {
                    continued.push(id);
                    next = old.continued_in(next, false);
                }
                (own, _) => {
                    if let Some(own) = own {
                        let has_length = next.window_s() == next.settings.window_s;
                        next = own.continued_in(next, rate.period().is_some() && has_length);
                    }
                    next.top_up(replaced.map_or(0, |(_, old)| old.used()));
                }
            }
            for it in earlier
                .iter()
                .filter(|it| it.unit == rate.unit && same.is_none())
            {
                let length_s = next.settings.window_s;
                next.top_up(it.window.as_ref().map_or(0, |it| it.used_within(length_s)));
            }
            windows.push((scope.clone(), next));
        }
        for it in removed.iter().filter(|it| !continued.contains(&&it.scope)) {
            if let Some(window) = &it.window {
                let next = self.unused_window(&it.bucket, window.settings);
                windows.push((it.bucket.clone(), window.continued_in(next, false)));
            }
        }
        let vacated = earlier.iter().map(|it| it.scope.clone());
        for scope in vacated.chain(rates.iter().map(|(_, rate)| bucket_of(rate))) {
            self.rewrite(&scope, None);
        }
        for (scope, window) in windows {
            self.rewrite(&scope, Some(window));
        }
        for Earlier { scope, .. } in earlier.iter().filter(|it| it.scope == it.bucket) {
            let is_used = rates.iter().any(|it| it.0 == *scope) || self.window(scope).is_some();
            if tenant.is_none() && !is_used {
                self.facts.push(Fact::Vacated(scope.clone()));
            }
        }
    }

    /// Whether the window that a job's latest start was charged to is open, and has stayed under its ID (S82).
    pub(crate) fn is_refundable(&self, job: Number, scope: &Scope, window: usize) -> bool {
        let is_start = |fact: &Fact| matches!(fact, Fact::Started(start) if start.job == job);
        let mut since = self.facts.iter().rev().take_while(|fact| !is_start(fact));
        self.window(scope).is_some_and(|it| it.number == window)
            && !since.any(|fact| matches!(fact, Fact::Vacated(it) if it == scope))
    }

    /// Where the window that a start was charged to is now, if a refund reaches it. From format 5 that is
    /// any rate of a quota that has it, unless a cost names a window (S149).
    pub(crate) fn refunded_at(
        &self,
        job: &Job<'_>,
        (scope, window): (&Scope, usize),
    ) -> Option<Scope> {
        let names_window = job
            .plan
            .options
            .costs
            .iter()
            .any(|it| it.window.contains(':'));
        let mut rates = Vec::from_iter(job_spec::rates(job).into_iter().map(|it| it.0));
        if !self.has_format(5) || names_window || job.quota.is_none() {
            let is_there = rates.contains(scope) && self.is_refundable(job.number, scope, window);
            return is_there.then(|| scope.clone());
        }
        for (quota, tenant) in self
            .quotas()
            .into_iter()
            .flat_map(|it| [(it, None), (it, job.tenant())])
        {
            let quota = &seen_by(&self.facts, quota, tenant);
            rates.extend(rates_of(quota, tenant).into_iter().map(|it| it.0));
        }
        let has_window = |id: &Scope| self.window(id).is_some_and(|it| it.number == window);
        rates.into_iter().find(has_window)
    }

    /// The unit of the quota's rate that has this window ID.
    pub(crate) fn unit_at(&self, scope: &str) -> Option<Box<str>> {
        self.quotas().into_iter().find_map(|quota| {
            let tenant = tenant_of(&quota.name, scope);
            let quota = &seen_by(&self.facts, quota, tenant);
            let rate = rates_of(quota, tenant)
                .into_iter()
                .find(|it| *it.0 == *scope)?;
            Some(rate.1.unit.clone())
        })
    }

    /// Whether a quota has a rate of this unit. From format 5 it also keeps the units that it or an
    /// ancestor had before an edit (S149).
    pub(crate) fn has_unit(&self, name: &str, unit: &str) -> bool {
        let counts = |quota: &Quota| quota.all_rates().any(|rate| *rate.unit == *unit);
        let (mut quotas, mut format, mut has_had) = (Vec::<&Quota>::new(), 0, false);
        for fact in &self.facts {
            let Fact::Configured(command) = fact else {
                continue;
            };
            if let Command::RaiseFormat { to } = command {
                format = format.max(*to);
            }
            update_quotas(&mut quotas, command);
            has_had = quotas
                .iter()
                .find(|it| *it.name == *name)
                .is_some_and(|quota| {
                    let mut lineage = lineage(&quotas, quota, true).into_iter();
                    (has_had && format >= 5) || lineage.any(counts)
                });
        }
        has_had
    }

    pub(crate) fn charge_all(&mut self, charges: Vec<(Scope, Rate, u64)>) {
        for (scope, settings, units) in charges {
            self.prepare_window(&scope, settings, Number::MAX);
            self.push(Fact::Charged {
                scope,
                units,
                job: None,
            });
        }
    }

    /// Executes a take or a charge (S86). Returns the job that keeps its result, if there is one,
    /// and whether it was a repetition.
    pub(crate) fn use_quota(
        &mut self,
        request: &QuotaUse,
        attributes: &[Attribute],
    ) -> Result<Option<(Number, bool)>, &'static str> {
        request.check().map_err(|_| "invalid_request")?;
        let mut identity = request.clone();
        identity.timeout_s = 0;
        if let Some(receipt) = request.id.as_deref().and_then(|id| self.receipt(id)) {
            return (receipt.request == identity)
                .then_some(None)
                .ok_or("id_conflict");
        }
        let mut aborted = None;
        if let Some(job) = request.id.as_deref().and_then(|id| self.holder_of(id)) {
            match job.phase {
                _ if job.plan.take.as_ref() != Some(&identity) => return Err("id_conflict"),
                Phase::Ended(Err(_)) => aborted = Some(job.number),
                _ => return Ok(Some((job.number, true))),
            }
        }
        self.quota(&request.quota).ok_or("unknown_quota")?;
        let job_request = JobRequest {
            id: request.id.clone().unwrap_or_default(),
            priority: Some(request.priority),
            limits: vec![Limit::quota(&request.quota)],
            executor: Some(Executor::Caller),
            ..JobRequest::default()
        };
        let options = JobOptions {
            costs: request.costs.clone(),
            tenant: request.tenant.clone(),
            drops_inherited_rates: false,
        };
        let mut plan = self.plan(&job_request, &options)?;
        (plan.params, plan.take) = (None, Some(identity.clone()));
        plan.attributes = attributes.to_vec();
        plan.queue_timeout_s = Some(request.timeout_s);
        let job = self.applicant(&job_request, &plan, &job_request.limits);
        if !job_spec::costs_are_known(&job, self) || !(request.is_charge || self.costs_fit(&job)) {
            return Err("invalid_request");
        }
        let passes =
            request.is_charge || self.blocked(&job).is_none() && self.ahead_of(&job).is_empty();
        if !passes && (request.timeout_s == 0 || self.refusal(&job).is_some()) {
            return Err("rate_limited");
        }
        let is_job = request.id.is_some() && !(passes && self.has_format(4));
        if is_job && self.unfinished().len() >= self.settings().unfinished_max as usize {
            return Err("cluster_full");
        }
        let (number, charges) = (job.number, job_spec::charges(&job));
        if !is_job {
            let booking = self.booking_of_start(&job);
            self.facts.extend(booking);
            self.charge_all(charges);
            self.facts.extend(aborted.map(Fact::Evicted));
            if request.id.is_some() {
                self.receipts.push(Receipt {
                    request: identity,
                    at: self.now(),
                });
            }
            return Ok(None);
        }
        self.facts.extend(aborted.map(Fact::Evicted));
        self.free_id(&job_request.id);
        let limits = job_request.limits.clone();
        self.push(Fact::Submitted {
            job: number,
            request: Box::new(job_request),
            plan: Box::new(plan),
        });
        self.push(Fact::Resolved {
            job: number,
            limits,
        });
        match passes {
            true => self.start(number),
            false => self.consider_new(number),
        }
        Ok(Some((number, false)))
    }
}
