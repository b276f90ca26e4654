//! Safety properties checked on the history alone, independent of the scheduling logic.

use super::gates::gates_of;
use super::history::{Fact, Gate, Model, Number, Phase, Scope, Start, override_change};
use super::job_spec;
use super::lanes::awaits_offer;
use super::turns::queue_of;
use super::windows::Opening;
use fermata_pool::limits::Style;
use fermata_pool::quota::Rate;
use fermata_pool::time::Instant;

type Check = Result<(), String>;

pub(crate) fn check(model: &Model) -> Check {
    no_job_is_lost(model)?;
    refunds_are_valid(model)?;
    windows_respect_rates(model)?;
    for (place, fact) in model.facts.iter().enumerate() {
        if let Fact::Started(start) = fact {
            let before = Model {
                receipts: Vec::new(),
                facts: model.facts[..place].to_vec(),
            };
            no_overtaking(&before, start)?;
            gates_were_open(&before, start)?;
        }
    }
    Ok(())
}

/// Every submitted job is delayed, queued, running or ended, and no startable head waits (S20).
fn no_job_is_lost(model: &Model) -> Check {
    let submitted = |fact: &&Fact| matches!(fact, Fact::Submitted { .. });
    let jobs = model.jobs();
    if model.facts.iter().filter(submitted).count() != jobs.len() {
        return Err("a launched job is missing".into());
    }
    for job in &jobs {
        let is_tracked = match job.phase {
            Phase::Queued => model.queue(&job_spec::pool_of(job)).contains(&job.number),
            Phase::Starting => job.start.is_some_and(|start| start.deadline > model.now()),
            Phase::Delayed(_) | Phase::Active | Phase::Ended(_) => true,
        };
        if !is_tracked {
            return Err(format!("{} is lost in {:?}", job.id(), job.phase));
        }
    }
    for head in model.heads() {
        let job = &jobs[head.job];
        let awaits_offer = model
            .waits_for(head.job)
            .is_some_and(|it| awaits_offer(job, &it));
        if model.first_blocked(head.job).is_none()
            && model.first_lacking_worker(job).is_none()
            && !(awaits_offer && model.unreserved(job).is_empty())
        {
            return Err(format!("{} waits, but could start", jobs[head.job].id()));
        }
    }
    Ok(())
}

/// Only unconfirmed starts are refunded, at most once, to the window that was charged (S31).
fn refunds_are_valid(model: &Model) -> Check {
    let mut refunded: Vec<(Number, u32, &Scope)> = Vec::new();
    let mut confirmed: Vec<(Number, u32)> = Vec::new();
    let mut started: Vec<&Start> = Vec::new();
    for fact in &model.facts {
        match fact {
            Fact::Started(start) => started.push(start),
            Fact::Confirmed(job) => {
                let start = started.iter().rfind(|start| start.job == *job);
                confirmed.extend(start.map(|start| (start.job, start.attempt)));
            }
            Fact::Refunded {
                job,
                attempt,
                scope,
                ..
            } => {
                let refund = (*job, *attempt, scope);
                let taken = started
                    .iter()
                    .find(|start| start.job == *job && start.attempt == *attempt)
                    // From format 5, a refund follows its window to another ID (S149).
                    .is_some_and(|start| {
                        let is_there = start.taken.iter().any(|it| it.0 == *scope);
                        is_there || model.has_format(5) && !start.taken.is_empty()
                    });
                if refunded.contains(&refund) || !taken || confirmed.contains(&(*job, *attempt)) {
                    return Err(format!("{refund:?} was wrongly refunded"));
                }
                refunded.push(refund);
            }
            _ => {}
        }
    }
    Ok(())
}

/// The unrefunded starts of a window whose settings never changed. Token buckets with refunds are
/// excluded, because they refill while the token is out.
struct StableWindow {
    scope: Scope,
    settings: Rate,
    /// The time and units of each start, less any surplus.
    starts: Vec<(Instant, u64)>,
    has_refund: bool,
}

fn stable_windows(model: &Model) -> Vec<StableWindow> {
    let mut openings: Vec<Option<StableWindow>> = Vec::new();
    let mut overridden: Vec<&str> = Vec::new();
    let (jobs, mut now) = (model.jobs(), Instant::EPOCH);
    for fact in &model.facts {
        if let Some((scope, _)) = override_change(fact) {
            overridden.push(scope);
        }
        match fact {
            Fact::Entry { at, .. } => now = *at,
            Fact::Opened { scope, settings } => openings.push(Some(StableWindow {
                scope: scope.clone(),
                settings: *settings,
                starts: Vec::new(),
                has_refund: false,
            })),
            Fact::SettingsChanged { scope, .. } | Fact::Rewritten(scope, _) => {
                let same = |window: &&mut Option<StableWindow>| {
                    window.as_ref().is_some_and(|window| window.scope == *scope)
                };
                openings.iter_mut().filter(same).for_each(|it| *it = None);
            }
            Fact::Started(start) => {
                for (scope, opening, cost) in &start.taken {
                    let cost = *cost;
                    let charge = (start.job, start.attempt, scope);
                    let returned = model.facts.iter().find_map(|fact| match fact {
                        Fact::Refunded {
                            job,
                            attempt,
                            scope,
                            units,
                        }
                        | Fact::Surplus {
                            job,
                            attempt,
                            scope,
                            units,
                        } if (*job, *attempt, scope) == charge => Some(*units),
                        _ => None,
                    });
                    // A job may exceed a window that another job opened (S62).
                    let window = &mut openings[opening - 1];
                    window.take_if(|window| cost > job_spec::capacity(&window.settings));
                    // So may one with a larger count of its own (S197).
                    let own = model.own_rate(&jobs[start.job], scope);
                    window.take_if(|window| own.is_some_and(|it| it.count > window.settings.count));
                    if let Some(window) = window {
                        window.has_refund |= returned.is_some();
                        window.starts.push((now, cost - returned.unwrap_or(0)));
                    }
                }
            }
            _ => {}
        }
    }
    let plain = |window: &StableWindow| {
        let bucket_has_refund = window.settings.style == Style::TokenBucket && window.has_refund;
        !bucket_has_refund && !overridden.contains(&&*window.scope)
    };
    openings.into_iter().flatten().filter(plain).collect()
}

/// No fixed window, rolling window or token bucket exceeds its rate.
fn windows_respect_rates(model: &Model) -> Check {
    for StableWindow {
        scope,
        settings,
        starts,
        ..
    } in stable_windows(model)
    {
        let length_us = i128::from(settings.window_s) * 1_000_000;
        for (first, (from, _)) in starts.iter().enumerate() {
            for (last, (to, _)) in starts.iter().enumerate().skip(first) {
                let count = starts[first..=last].iter().map(|it| i128::from(it.1));
                let count: i128 = count.sum();
                let passed_us = i128::from(to.since_us(*from));
                let max = match settings.style {
                    Style::Fixed => i128::from(settings.count),
                    Style::Sliding if passed_us < length_us => i128::from(settings.count),
                    Style::Sliding => continue,
                    Style::TokenBucket => {
                        i128::from(settings.burst)
                            + i128::from(settings.count) * passed_us / length_us
                    }
                };
                if count > max {
                    return Err(format!(
                        "{scope} let {count} start from {from} to {to}, {settings:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// No job starts ahead of an earlier one in its queue (S17, S21).
fn no_overtaking(before: &Model, start: &Start) -> Check {
    let jobs = before.jobs();
    let job = &jobs[start.job];
    let ahead = jobs.iter().find(|other| {
        other.in_queue
            && other.number != job.number
            && other.limits.is_some()
            && other.order() < job.order()
            && job_spec::pool_of(other) == job_spec::pool_of(job)
            && queue_of(other) == queue_of(job)
            && !before.is_passed_over(other)
    });
    ahead.map_or(Ok(()), |ahead| {
        Err(format!("{} overtakes {}", job.id(), ahead.id()))
    })
}

/// A job starts only below its concurrency limit and with its rates open.
fn gates_were_open(before: &Model, start: &Start) -> Check {
    let job = before.job(start.job);
    let is_full = |gate: &Gate| {
        matches!(gate, Gate::Event | Gate::Slot(_) | Gate::TenantSlot(_))
            && !before.is_open(&job, gate)
    };
    if gates_of(&job).iter().any(is_full) {
        return Err(format!("{} exceeds its concurrency limit", job.id()));
    }
    if before.is_paused(&job) || job.is_last_attempt {
        return Err(format!("{} starts in a pause, or once too often", job.id()));
    }
    let rates = job_spec::rates(&job).into_iter().map(|(scope, ..)| scope);
    let blocked = rates.chain([job_spec::pool_of(&job)]).find(|scope| {
        before.backoff(scope).is_some() || before.opening_for(&job, scope) == Opening::Never
    });
    blocked.map_or(Ok(()), |scope| {
        Err(format!("{} starts while {scope} is held", job.id()))
    })
}
