//! A take with `tenants`: many takes from one quota, in one command and under one id (S167).
//!
//! Like a single take, the request succeeds exactly if something was stored. Clients rely on that to
//! decide whether another copy of it may still be applied.
//!
//! Every node decodes and applies each command, so one for the whole list saves work on all of
//! them.

use std::iter::repeat;
use std::mem;

use axum::response::Response;
use fermata_api::excerpt::excerpt;
use fermata_api::named_quotas::{FailedTake, QuotaReceipt, QuotaTake, RateLists, TakeResults};
use fermata_pool::command::{Command, TakeBatch};
use fermata_pool::limits::InvalidField;
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::outcome::{Outcome, Refusal};
use http::StatusCode;
use serde::Serialize;
use serde_json::Value;

use super::quota::QuotaRequest;
use crate::convert::from_api::invalid;
use crate::convert::to_api;
use crate::handlers::jobs::submit::response::Form;
use crate::handlers::operation::{NextAction, Pending, Reply, Runner, Unverified};
use crate::protocol::response::{ApiError, extended_problem, json};
use crate::state::AppState;

const DENIED_EARLIER: &str =
    "take denied when its request was first applied; it may pass under a new idempotency key";

/// The `tenants` and `costs` of a request, with one row for each take.
pub(super) struct TakeColumns {
    pub(super) tenants: Vec<Option<String>>,
    /// In the order of the request's costs. Empty if all takes have the same.
    amounts: Vec<Vec<u64>>,
}

impl TakeColumns {
    /// Takes the lists out of a body, and leaves their names in its `cost`.
    pub(super) fn extract(
        body: &mut QuotaTake,
        timeout_s: u64,
    ) -> Result<Option<Self>, InvalidField> {
        let Some(tenants) = body.tenants.take() else {
            let fault = || InvalidField::new("costs", "lists", "no value without `tenants`");
            return body.costs.is_empty().then_some(None).ok_or_else(fault);
        };
        let conflicts = [
            ("tenant", body.tenant.is_some(), "no value with `tenants`"),
            ("count", body.count.is_some(), "no value with `tenants`"),
            ("timeout_s", timeout_s > 0, "no value with `tenants`"),
            (
                "cost",
                !body.cost.is_empty() && !body.costs.is_empty(),
                "no value with `costs`",
            ),
        ];
        if let Some((field, _, allowed)) = conflicts.iter().find(|(_, is_given, _)| *is_given) {
            return Err(InvalidField::new(*field, "a value", *allowed));
        }
        if tenants.is_empty() {
            return Err(InvalidField::new("tenants", "0 items", "at least 1"));
        }
        let mut amounts = Vec::new();
        for (name, list) in mem::take(&mut body.costs) {
            if list.len() != tenants.len() {
                let (given, allowed) = (
                    format!("{} amounts of \"{}\"", list.len(), excerpt(&name)),
                    format!("{}, one for each of `tenants`", tenants.len()),
                );
                return Err(InvalidField::new("costs", given, allowed));
            }
            body.cost.insert(name, 1);
            amounts.push(list);
        }
        Ok(Some(Self { tenants, amounts }))
    }
}

/// The state of a list of takes, from validation to the response.
pub(in crate::handlers) struct TakeList {
    request: QuotaRequest,
    count: usize,
    /// The takes that are valid and authorized, and their positions in the request.
    batch: TakeBatch,
    positions: Vec<usize>,
    failures: Vec<FailedTake>,
    is_repeat: bool,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Summary {
    Receipt(Box<QuotaReceipt>),
    Minimal { granted: u32 },
    Problem(Value),
}

#[derive(Serialize)]
pub(in crate::handlers) struct Body {
    #[serde(flatten)]
    summary: Summary,
    #[serde(flatten)]
    results: TakeResults,
}

impl Runner<'_> {
    pub(super) async fn prepare_take_list(
        &mut self,
        request: QuotaRequest,
        lists: TakeColumns,
    ) -> Result<NextAction, ApiError> {
        let mut takes = self.check_takes(request, lists).await?;
        if takes.positions.is_empty() {
            return Ok(NextAction::Done(Reply::Takes(takes)));
        }
        takes.is_repeat = self.is_repeat(&takes.request.request);
        let may_pass = takes.is_repeat
            || self.may_free_quota
            || takes
                .valid()
                .any(|take| !self.shared_use(&take).is_ruled_out);
        Ok(if may_pass {
            self.propose_take_list(takes)
        } else if takes.request.is_derived {
            NextAction::Verify(Unverified::TakeList(takes))
        } else {
            self.finish_denied_take_list(takes)?
        })
    }

    /// Sets aside the takes that are invalid or forbidden in any state, so that a repeat yields the same command.
    async fn check_takes(
        &mut self,
        request: QuotaRequest,
        lists: TakeColumns,
    ) -> Result<Box<TakeList>, ApiError> {
        let (mut take, principal) = (request.request.clone(), self.principal);
        let mut takes = Box::new(TakeList {
            count: lists.tenants.len(),
            batch: TakeBatch::new(take.clone()),
            positions: Vec::with_capacity(lists.tenants.len()),
            failures: Vec::new(),
            is_repeat: false,
            request,
        });
        let default_tenant = take.tenant.take();
        for (position, tenant) in lists.tenants.into_iter().enumerate() {
            take.tenant = tenant.map(Into::into).or_else(|| default_tenant.clone());
            for (cost, amounts) in take.costs.iter_mut().zip(&lists.amounts) {
                cost.amount = amounts[position];
            }
            if let Err(fault) = take.check() {
                takes.fail(position, &invalid(fault).into());
            } else if let Some(key) = principal.restricted_key()
                && let Err(fault) = principal
                    .restrictions()
                    .authorize_work(take.tenant.as_deref(), take.priority)
            {
                takes.fail(position, &ApiError::forbidden_field(key, fault));
            } else {
                // The remaining permission checks are the same for all takes, so they run once.
                if takes.positions.is_empty() {
                    self.app
                        .authorize_use(principal, &mut self.confirmation, &take)
                        .await?;
                }
                takes.batch.push(&take);
                takes.positions.push(position);
            }
        }
        Ok(takes)
    }

    fn propose_take_list(&self, takes: Box<TakeList>) -> NextAction {
        let command = Command::TakeBatch(Box::new(takes.batch.clone()));
        NextAction::Propose(
            command.with(self.id_attributes(&takes.request)),
            Pending::TakeList(takes),
        )
    }

    /// Denies a list whose takes the state has all ruled out, unless an earlier proposal had its id.
    pub(in crate::handlers) fn finish_denied_take_list(
        &mut self,
        mut takes: Box<TakeList>,
    ) -> Result<NextAction, ApiError> {
        takes.is_repeat = self.is_repeat(&takes.request.request);
        if takes.is_repeat {
            return Ok(self.propose_take_list(takes));
        }
        self.finish_take_list(takes, &mut repeat(Outcome::Refused(Refusal::RateLimited)))
    }

    /// Consumes one outcome for each take of the command.
    pub(in crate::handlers) fn finish_take_list(
        &mut self,
        mut takes: Box<TakeList>,
        outcomes: &mut impl Iterator<Item = Outcome>,
    ) -> Result<NextAction, ApiError> {
        let refusals =
            outcomes
                .take(takes.positions.len())
                .enumerate()
                .filter_map(|(item, outcome)| match outcome {
                    Outcome::Refused(refusal) => Some((item, refusal)),
                    _ => None,
                });
        for (item, refusal) in Vec::from_iter(refusals) {
            let error = match refusal {
                Refusal::IdConflict => return Err(self.rejection_of_use(refusal)),
                Refusal::RateLimited => {
                    let take = takes.batch.take(item).ok_or_else(ApiError::unknown)?;
                    if !takes.is_repeat {
                        self.app.denials.add(&take, 1);
                    }
                    let shared = self.shared_use(&take);
                    let mut denial = (*self.denial(&shared)).clone();
                    if takes.is_repeat && !shared.is_ruled_out {
                        denial.detail = DENIED_EARLIER.into();
                    }
                    denial.into()
                }
                refusal => self.rejection_of_use(refusal),
            };
            takes.fail(takes.positions[item], &error);
        }
        takes.failures.sort_by_key(|failure| failure.index);
        Ok(NextAction::Done(Reply::Takes(takes)))
    }
}

impl TakeList {
    fn valid(&self) -> impl Iterator<Item = QuotaUse> {
        (0..).map_while(|item| self.batch.take(item))
    }

    fn fail(&mut self, index: usize, error: &ApiError) {
        let mut failure = FailedTake::default();
        (failure.status, failure.body) = error.status_and_body();
        failure.index = index;
        self.failures.push(failure);
    }

    pub(in crate::handlers) fn statuses(&self) -> Vec<u16> {
        let mut statuses = Vec::from_iter(self.failures.iter().map(|failure| failure.status));
        statuses.resize(self.count, StatusCode::OK.as_u16());
        statuses
    }

    fn rates(&self, app: &AppState) -> RateLists {
        let at = app.replica.now();
        let rates = app
            .replica
            .read(|state| state.scarcest_rates(&self.batch, at, &app.calendar()));
        let mut lists = RateLists::default();
        lists.unit = vec![None; self.count];
        [lists.limit, lists.remaining, lists.resets_in_ms] =
            [(); 3].map(|()| vec![None; self.count]);
        for (&position, rate) in self.positions.iter().zip(rates) {
            if let Some(rate) = rate {
                lists.unit[position] = Some(rate.unit.into());
                lists.limit[position] = Some(rate.limit);
                lists.remaining[position] = Some(rate.remaining);
                lists.resets_in_ms[position] =
                    rate.full_at.map(|end| to_api::millis_until(end, at));
            }
        }
        lists
    }

    /// If no take passed, the status and problem are those of the first failure with the highest status.
    pub(in crate::handlers) fn into_body(self, app: &AppState, form: Form) -> (u16, Body) {
        let granted = (self.count - self.failures.len()) as u32;
        let worst = self
            .failures
            .iter()
            .rev()
            .max_by_key(|failure| failure.status);
        let ok = StatusCode::OK.as_u16();
        let (status, summary) = match (worst.filter(|_| granted == 0), form) {
            (Some(failure), _) => (failure.status, Summary::Problem(failure.body.clone())),
            (None, Form::Minimal) => (ok, Summary::Minimal { granted }),
            (None, Form::Full) => (
                ok,
                Summary::Receipt(Box::new(app.receipt(&self.request.request, Some(granted)))),
            ),
        };
        let mut results = TakeResults::default();
        results.rates = self.rates(app);
        results.failures = self.failures;
        (status, Body { summary, results })
    }

    pub(in crate::handlers) fn into_response(self, app: &AppState) -> Response {
        let (status, body) = self.into_body(app, Form::Full);
        match &body.summary {
            Summary::Problem(problem) => {
                extended_problem(status, problem["retry_after_ms"].as_u64(), &body)
            }
            _ => json(StatusCode::OK, &body),
        }
    }
}
