//! Takes from a named quota, and charges to it (S86).

use std::sync::{Arc, OnceLock};

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::batch::TightestRate;
use fermata_api::headers::IDEMPOTENCY_KEY;
use fermata_api::jobs::Priority;
use fermata_api::named_quotas::{QuotaCharge, QuotaTake, TakeQuery};
use fermata_api::problem::ProblemDetails;
use fermata_api::query::CallQuery;
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::id::check_key;
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::{QuotaUse, RateLeft};
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use fermata_pool::time::Instant;
use http::HeaderMap;

use super::list::TakeColumns;
use crate::convert::from_api::invalid;
use crate::convert::{takes, to_api};
use crate::handlers::jobs::submit::response::Form;
use crate::handlers::operation::{NextAction, Operation, Pending, Reply, Runner, Unverified};
use crate::idempotency::job_id::{self, IdSeed};
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, Key, OptionalJson, Query};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::take_leases;

/// How many distinct takes of a batch are remembered.
const SHARED_USES_MAX: usize = 8;

/// Responds 202 if the take waits. The node with the client's connection then does the waiting.
pub(crate) async fn take(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Key(name): Key,
    Query(query): Query<TakeQuery>,
    headers: HeaderMap,
    OptionalJson(body): OptionalJson<QuotaTake>,
) -> Result<Response, ApiError> {
    let (key, timeout_s) = (
        extract::idempotency_key(&headers)?,
        query.timeout_s.unwrap_or(0),
    );
    let mut take = QuotaRequest::take(&app, &principal, &name, body, key, timeout_s)?;
    take.ensure_id(|| IdSeed::read(&headers).id(0));
    app.run_alone(&principal, deadline, Operation::UseQuota(take))
        .await
}

pub(crate) async fn charge(
    State(app): State<AppState>,
    principal: Principal,
    Extension(deadline): Extension<Deadline>,
    Key(name): Key,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    OptionalJson(body): OptionalJson<QuotaCharge>,
) -> Result<Response, ApiError> {
    let key = extract::idempotency_key(&headers)?;
    let charge = QuotaRequest::charge(&app, &principal, &name, body, key);
    let mut runner = Runner::new(&app, &principal, deadline, 0);
    runner.has_generated_ids = extract::prefers_generated_ids(&headers);
    runner
        .run_alone(Operation::UseQuota(charge), Form::Full)
        .await
}

/// A parsed take or charge.
pub(in crate::handlers) struct QuotaRequest {
    pub(in crate::handlers) request: QuotaUse,
    /// How many identical takes it stands for (S114).
    count: Option<u32>,
    /// The tenants and costs of a batch of takes, for which `request` has the rest.
    lists: Option<TakeColumns>,
    /// Whether the id comes from an idempotency key.
    pub(super) is_derived: bool,
    /// Whether that id belongs to the sender's owner (S111).
    is_scoped: bool,
    /// The fields of a charge that counts once by its usage ID (S162).
    usage_id: Option<String>,
    if_known: bool,
}

impl QuotaRequest {
    pub(in crate::handlers) fn take(
        app: &AppState,
        principal: &Principal,
        name: &str,
        mut body: QuotaTake,
        key: Option<&str>,
        timeout_s: u64,
    ) -> Result<Self, ProblemDetails> {
        if body.tenant_inherited {
            for tenant in body.tenants.iter_mut().flatten().chain([&mut body.tenant]) {
                tenant.take_if(|it| !principal.may_name_tenant(it));
            }
        }
        let lists = TakeColumns::extract(&mut body, timeout_s).map_err(invalid)?;
        let mut request = takes::quota_use(name, body.cost, body.tenant);
        let default = principal.restrictions().cap_priority(0);
        request.priority = body.priority.map_or(default, Priority::get);
        request.timeout_s = timeout_s;
        Ok(Self {
            count: body.count,
            lists,
            ..Self::new(app, request, key)
        })
    }

    pub(in crate::handlers) fn listed_takes(&self) -> usize {
        self.lists.as_ref().map_or(0, |lists| lists.tenants.len())
    }

    /// A take that may wait or stands for several is stored, so it needs an id even without a key.
    pub(in crate::handlers) fn ensure_id(&mut self, generate: impl FnOnce() -> String) {
        let request = &mut self.request;
        if request.id.is_none()
            && (request.timeout_s > 0 || self.count.is_some() || self.lists.is_some())
        {
            request.id = Some(generate().into());
        }
    }

    pub(in crate::handlers) fn charge(
        app: &AppState,
        principal: &Principal,
        name: &str,
        mut body: QuotaCharge,
        key: Option<&str>,
    ) -> Self {
        (body.tenant).take_if(|it| body.tenant_inherited && !principal.may_name_tenant(it));
        let mut request = takes::quota_use(name, body.cost, body.tenant);
        request.is_charge = true;
        request.priority = principal.restrictions().cap_priority(0);
        Self {
            usage_id: body.usage_id,
            if_known: body.if_known,
            ..Self::new(app, request, key)
        }
    }

    fn new(app: &AppState, mut request: QuotaUse, key: Option<&str>) -> Self {
        let key = key.map(|key| app.canonical_key(key.to_owned(), 1));
        request.id = key.map(|key| job_id::choose(None, Some(&key), 0).into());
        Self {
            is_derived: request.id.is_some(),
            is_scoped: false,
            usage_id: None,
            if_known: false,
            count: None,
            lists: None,
            request,
        }
    }
}

/// Caches the checks and the denial of the takes in a batch that differ only in their ids.
pub(in crate::handlers) struct SharedUse {
    /// The first of these takes.
    pub(in crate::handlers) request: QuotaUse,
    /// Whether the current state would deny them.
    pub(super) is_ruled_out: bool,
    denial: OnceLock<Arc<ProblemDetails>>,
    tightest_rate: OnceLock<Option<RateLeft>>,
}

impl SharedUse {
    /// Only a take that does not wait reports what is left.
    pub(in crate::handlers) fn tightest_rate(
        &self,
        app: &AppState,
        at: Instant,
    ) -> Option<TightestRate<'_>> {
        let request = &self.request;
        if request.is_charge || request.timeout_s > 0 {
            return None;
        }
        let read = |state: &ClusterState| state.scarcest_rate(request, at, &app.calendar());
        let rate = self
            .tightest_rate
            .get_or_init(|| app.replica.read(read))
            .as_ref()?;
        let mut shown = TightestRate::default();
        (shown.unit, shown.limit, shown.remaining) = (&rate.unit, rate.limit, rate.remaining);
        shown.resets_in_ms = rate.full_at.map(|end| to_api::millis_until(end, at));
        Some(shown)
    }

    fn covers(&self, other: &QuotaUse) -> bool {
        let it = &self.request;
        (&it.tenant, &it.costs, &it.quota) == (&other.tenant, &other.costs, &other.quota)
            && (it.priority, it.timeout_s, it.is_charge)
                == (other.priority, other.timeout_s, other.is_charge)
    }
}

impl Runner<'_> {
    pub(in crate::handlers) async fn prepare_use(
        &mut self,
        mut parsed: QuotaRequest,
    ) -> Result<NextAction, ApiError> {
        let (app, principal, request) = (self.app, self.principal, &mut parsed.request);
        if request.tenant.is_none() {
            request.tenant = principal.restrictions().default_tenant();
        }
        request.check().map_err(invalid)?;
        match &parsed.usage_id {
            Some(id) => check_key("usage_id", id).map_err(invalid)?,
            None if parsed.if_known => {
                return Err(invalid(InvalidField::new(
                    "if_known",
                    true,
                    "false without a usage_id",
                ))
                .into());
            }
            None => {}
        }
        if let Some(count) = parsed.count {
            request.check_count(count).map_err(invalid)?;
        }
        let given = request.id.as_deref().filter(|_| parsed.is_derived);
        if let Some(scoped) = given.and_then(|id| app.scoped_id(principal, id)) {
            request.id = Some(scoped);
            parsed.is_scoped = true;
        }
        if let Some(lists) = parsed.lists.take() {
            return self.prepare_take_list(parsed, lists).await;
        }
        app.authorize_use(principal, &mut self.confirmation, request)
            .await?;
        let shared = self.shared_use(request);
        if !shared.is_ruled_out || self.may_free_quota || self.is_repeat(request) {
            return Ok(self.propose_use(parsed, shared));
        }
        // Built now, while the state still shows the cause.
        let denial = self.denial(&shared);
        if parsed.is_derived {
            return Ok(NextAction::Verify(Unverified::Take(parsed, shared)));
        }
        app.denials.add(&shared.request, parsed.count.unwrap_or(1));
        Ok(NextAction::Done(Reply::Denied(shared, denial)))
    }

    pub(super) fn is_repeat(&self, request: &QuotaUse) -> bool {
        request.id.as_deref().is_some_and(|id| {
            self.app.replica.read(|state| {
                state.holder_of_id(id).is_some()
                    || state.takes_granted(id, self.owner.as_slice()).is_some()
            })
        })
    }

    /// Finds or creates the cache entry for takes like this one.
    pub(super) fn shared_use(&mut self, request: &QuotaUse) -> Arc<SharedUse> {
        if let Some(shared) = self.uses.iter().rfind(|it| it.covers(request)) {
            return Arc::clone(shared);
        }
        let app = self.app;
        let is_ruled_out = !request.is_charge && request.timeout_s == 0 && {
            let now = app.replica.now();
            app.replica
                .read(|state| state.denies_quota_use(request, now, &app.calendar()))
        };
        let shared = Arc::new(SharedUse {
            request: request.clone(),
            is_ruled_out,
            denial: OnceLock::new(),
            tightest_rate: OnceLock::new(),
        });
        if self.uses.len() == SHARED_USES_MAX {
            self.uses.remove(0);
        }
        self.uses.push(Arc::clone(&shared));
        shared
    }

    /// The attributes that scope the request's id to its owner.
    pub(super) fn id_attributes(&self, request: &QuotaRequest) -> Vec<Attribute> {
        let derived = request.is_scoped.then_some(Attribute::DerivedId);
        Vec::from_iter(self.owner.clone().into_iter().chain(derived))
    }

    pub(super) fn rejection_of_use(&mut self, refusal: Refusal) -> ApiError {
        let is_reused_key = refusal == Refusal::IdConflict;
        let mut problem = self.rejection(refusal);
        if is_reused_key {
            problem.detail = "the idempotency key was already used for a different request".into();
            problem.field = Some(IDEMPOTENCY_KEY.to_owned());
        }
        problem.into()
    }

    fn propose_use(&self, parsed: QuotaRequest, shared: Arc<SharedUse>) -> NextAction {
        let mut attributes = self.id_attributes(&parsed);
        if parsed.request.is_charge && parsed.is_derived {
            attributes.extend(self.chosen_id());
        }
        attributes.extend(parsed.count.map(Attribute::Takes));
        attributes.extend(parsed.usage_id.map(|id| Attribute::UsageId(id.into())));
        attributes.extend(parsed.if_known.then_some(Attribute::IfKnown));
        if parsed.request.timeout_s > 0 {
            attributes.push(Attribute::Lease(take_leases::LEASE_S));
        }
        let command = Command::UseQuota(Box::new(parsed.request)).with(attributes);
        NextAction::Propose(command, Pending::UseQuota(shared, parsed.count))
    }

    /// Denies the take unless it is a repeat. Earlier proposals must have been applied. The limits
    /// are not checked again, because one of two concurrent copies could then be denied while the
    /// other is charged.
    pub(in crate::handlers) fn finish_denial(
        &self,
        take: QuotaRequest,
        shared: Arc<SharedUse>,
    ) -> NextAction {
        if self.is_repeat(&take.request) {
            self.propose_use(take, shared)
        } else {
            self.deny_unstored(shared, take.count)
        }
    }

    pub(in crate::handlers) fn finish_use(
        &mut self,
        shared: Arc<SharedUse>,
        count: Option<u32>,
        outcome: Outcome,
    ) -> Result<NextAction, ApiError> {
        Ok(match outcome {
            Outcome::Job(it) if !it.status.is_final() && shared.request.timeout_s == 0 => {
                // A repeat without a timeout withdraws a waiting take.
                let job = Box::from(&*it.job);
                NextAction::Propose(Command::Cancel { job }, Pending::Withdrawal(shared, it.job))
            }
            Outcome::Job(it) if !it.status.is_final() => {
                // A repeat may come just before the lease ends.
                self.app.replica.caller_came(&it.job);
                NextAction::Done(Reply::Waiting(it.job))
            }
            Outcome::Job(it) if matches!(it.status, JobStatus::Aborted { .. }) => {
                let problem = self.app.deny_use(&shared.request, &self.visibility);
                NextAction::Done(Reply::Denied(shared, Arc::new(problem)))
            }
            Outcome::Refused(Refusal::RateLimited) => self.deny_unstored(shared, count),
            Outcome::Refused(refusal) => return Err(self.rejection_of_use(refusal)),
            Outcome::Job(it) if count.is_some() => {
                // Only some takes were granted. If the receipt is already evicted, report the
                // minimum of one.
                let granted = self
                    .app
                    .replica
                    .read(|state| state.takes_granted(&it.job, self.owner.as_slice()));
                NextAction::Done(Reply::Charged(shared, granted.or(Some(1))))
            }
            _ => NextAction::Done(Reply::Charged(shared, count)),
        })
    }

    /// The take may have been charged before its cancellation.
    pub(in crate::handlers) fn finish_withdrawal(
        &self,
        shared: Arc<SharedUse>,
        id: &str,
    ) -> Result<NextAction, ApiError> {
        match self.app.replica.read(|state| state.job_status(id)) {
            Some(JobStatus::Complete { .. }) => Ok(NextAction::Done(Reply::Charged(shared, None))),
            Some(JobStatus::Aborted { .. }) => Ok(self.deny(shared)),
            _ => Err(ApiError::unknown()),
        }
    }

    /// A take that was stored as a job is counted when it ends, and any other here.
    fn deny_unstored(&self, shared: Arc<SharedUse>, count: Option<u32>) -> NextAction {
        self.app.denials.add(&shared.request, count.unwrap_or(1));
        self.deny(shared)
    }

    fn deny(&self, shared: Arc<SharedUse>) -> NextAction {
        let denial = self.denial(&shared);
        NextAction::Done(Reply::Denied(shared, denial))
    }

    pub(super) fn denial(&self, shared: &SharedUse) -> Arc<ProblemDetails> {
        let (request, visibility) = (&shared.request, &self.visibility);
        Arc::clone(shared.denial.get_or_init(|| {
            Arc::new(match request.timeout_s {
                0 => self.app.deny_use(request, visibility),
                _ => self.app.deny_wait(request, visibility),
            })
        }))
    }
}
