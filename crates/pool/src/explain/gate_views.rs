//! Describes each gate of a job: slot holders, window counts and worker capacity.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::explain::forecast::Forecast;
use crate::explain::prediction::{Predictor, Subject};
use crate::explain::report::{GateView, SHOWN_MAX, What, WorkerRoom};
use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ScopeNumber;
use crate::model::job_spec::Bucket;
use crate::model::limits::Mode;
use crate::model::named_quota::pool_of;
use crate::model::nesting::Slot;
use crate::model::rate::{RateOverride, saturate};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Need};
use crate::parts::windows::OverriddenLimit;

/// Bounds the scan for workers to list. A worker counts once per matching target.
const SCANNED_WORKERS_MAX: usize = 4 * SHOWN_MAX;

/// Bounds the scan for a slot's holders, which skips the permits that have borrowed it.
const SCANNED_HOLDERS_MAX: usize = 4 * SHOWN_MAX;

impl<'a> Predictor<'a> {
    pub(super) fn gate_views(
        self,
        subject: &Subject<'_>,
        forecast: &Forecast,
    ) -> Vec<GateView<'a>> {
        let Applicant { pool, interned, .. } = &subject.job;
        let rules = &interned.rules;
        let over_time = |gate, what| {
            let opens_at = forecast.opens(gate).next(subject.at);
            GateView {
                is_open: opens_at == Some(subject.at),
                opens_at: opens_at.filter(|opens_at| *opens_at > subject.at),
                what,
            }
        };
        let quota = subject.job.quota.as_ref().map(|stored| &stored.quota);
        let of_quota = |need: Need<'_>| {
            let gate = Gate::Rate(need.scope.unwrap_or_default());
            let (mode, count) = (
                self.gates.mode_at(&subject.job, Gate::Rate(*pool)),
                saturate(need.rate.count),
            );
            let mut view = over_time(
                gate,
                self.describe_rate(&need.id(), mode, count, subject.at),
            );
            // An unused window has no gate of its own.
            view.is_open &= need.scope.is_some() || need.units(RateOverride::default()).is_some();
            view
        };
        let backoffs = self
            .gates
            .tenant_backoffs(&subject.job, subject.at)
            .filter_map(|scope| {
                Some(over_time(
                    Gate::Rate(scope),
                    self.describe_rate(self.query.scope_name(scope)?, None, 0, subject.at),
                ))
            });
        let mut gates = Vec::from_iter(backoffs);
        gates.extend(self.gates.tenant_needs_of(&subject.job).map(of_quota));
        let amount = quota.map_or(rules.amount, |quota| quota.max.map_or(0, saturate));
        gates.push(over_time(Gate::Slot, self.describe_slot(*pool, amount)));
        let needs_in = |pool| {
            subject
                .job
                .quota_needs()
                .filter(move |need| need.pool == pool)
        };
        let own = Gate::Rate(*pool);
        if quota.is_some_and(|quota| !quota.rates.is_empty()) {
            gates.extend(needs_in(*pool).map(of_quota));
        } else if let Some(settings) = rules.rate.filter(|_| quota.is_none()) {
            let rate = self.describe_rate(subject.name, rules.mode, settings.rate, subject.at);
            gates.push(over_time(own, rate));
        } else if !forecast.opens(own).is_open(subject.at) {
            // A backoff or a hold blocks jobs without a rate too (S64, S66).
            let rate = What::Rate {
                name: subject.name.into(),
                mode: None,
                window: None,
                max: 0,
                sizes: None,
                ahead: Vec::new(),
            };
            gates.push(over_time(own, rate));
        }
        for level in subject.job.levels().skip(1) {
            let (quota, backoff) = (&level.stored.quota, Gate::Rate(level.pool));
            gates.push(over_time(
                Gate::ParentSlot(level.pool),
                self.describe_slot(level.pool, quota.max.map_or(0, saturate)),
            ));
            gates.extend(needs_in(level.pool).map(of_quota));
            if quota.rates.is_empty() && !forecast.opens(backoff).is_open(subject.at) {
                gates.push(over_time(
                    backoff,
                    self.describe_rate(&pool_of(&quota.name), None, 0, subject.at),
                ));
            }
        }
        for bucket in &rules.buckets {
            // No scope has number 0, so an unused bucket looks open.
            let number = self.gates.windows.number(&bucket.name);
            let number = number.unwrap_or_default();
            gates.push(over_time(
                Gate::Rate(number),
                self.describe_bucket(bucket, forecast, subject),
            ));
        }
        if interned.spec.executor == Executor::Worker {
            gates.push(over_time(Gate::Worker, self.describe_workers(interned)));
        }
        gates
    }

    fn describe_slot(self, pool: ScopeNumber, own_amount: u32) -> What<'a> {
        let scope = self.gates.windows.scope(pool);
        let own = Some(own_amount).filter(|amount| *amount > 0);
        let slot = Slot { pool, tenant: None };
        let holders = self
            .gates
            .definitions
            .subtree(pool)
            .flat_map(|pool| self.gates.jobs.states().running_in(pool))
            .take(SCANNED_HOLDERS_MAX)
            .filter(|job| {
                self.gates
                    .jobs
                    .nesting(*job)
                    .is_none_or(|it| it.loan_of(&slot).is_none())
            })
            .take(SHOWN_MAX);
        let holders = holders.filter_map(|number| self.gates.jobs.get(number));
        let r#override = self.gates.windows.override_at(pool, OverriddenLimit::Max);
        What::Slot {
            running: self.gates.running_in(pool),
            amount: scope.map_or(own, |scope| scope.amount_in_force(own_amount)),
            holders: holders.map(|job| &*job.id).collect(),
            sizes: r#override.filter(|r#override| r#override.amount.is_some()),
        }
    }

    fn describe_rate(self, name: &str, mode: Option<Mode>, own_rate: u32, at: Instant) -> What<'a> {
        let window = self.query.window(name, at);
        let r#override = self.query.override_of_rate(name);
        let max = match &window {
            Some(window) => window.max,
            None => r#override
                .and_then(|r#override| r#override.count)
                .unwrap_or(own_rate),
        };
        What::Rate {
            name: name.into(),
            mode,
            window: window.map(Box::new),
            max,
            sizes: r#override,
            ahead: Vec::new(),
        }
    }

    fn describe_bucket(
        self,
        bucket: &Bucket,
        forecast: &Forecast,
        subject: &Subject<'_>,
    ) -> What<'a> {
        let mut what = self.describe_rate(
            &bucket.name,
            Some(bucket.mode),
            bucket.settings.rate,
            subject.at,
        );
        if let What::Rate { ahead, .. } = &mut what {
            *ahead =
                self.contention()
                    .ahead_at(subject.contender(), &bucket.name, forecast, subject.at);
        }
        what
    }

    fn describe_workers(self, interned: &InternedSpec) -> What<'a> {
        let weight = interned.rules.weight;
        let targeted = self
            .gates
            .fleet
            .targeted_by(interned)
            .take(SCANNED_WORKERS_MAX);
        // Several targets may match the same worker.
        let mut seen = BTreeSet::new();
        let workers = targeted
            .filter(|number| seen.insert(*number))
            .take(SHOWN_MAX)
            .filter_map(|number| self.gates.fleet.get(number))
            .map(|worker| {
                let room = worker.room();
                WorkerRoom {
                    id: &worker.definition.id,
                    online: worker.online,
                    enabled: worker.definition.enabled,
                    is_draining: worker.draining,
                    is_busy: worker.is_busy,
                    room: (room < u32::MAX).then_some(room),
                    missing: weight.saturating_sub(room),
                }
            });
        What::Worker {
            weight,
            workers: workers.collect(),
        }
    }
}
