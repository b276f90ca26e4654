//! Completes attempts with random settlements, throttles and failures.

use crate::protocol::{Offer, Request, Response, send};
use crate::worker::{PROPOSAL_TIMEOUT, Worker};
use fermata_audit::quota::{Completion, Disposition, Span, Throttle};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::quota::{self, Cost};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

/// Reports the end of an attempt that exited with `code`, and records the report.
pub(crate) async fn complete(worker: &Worker, offer: &Offer, code: i32, seed: u64) {
    let (observer, mut random) = (&worker.observer, StdRng::seed_from_u64(seed));
    let charged = observer.quotas(|it| it.jobs.get(&offer.job).map(|job| job.costs.clone()));
    let when = Span::since(observer.committed_us());
    let mut completion = draw(&mut random, &charged.unwrap_or_default(), code, when);
    let command = Command::Completed {
        job: offer.job.as_str().into(),
        attempt: offer.attempt,
        code: completion.code,
        description: "".into(),
        from: Some(worker.holder()),
    };
    let request = Request::Propose(command.with(attributes_of(&completion)));
    // Record it before sending, because the worker may be killed while it waits.
    let key = (offer.job.clone(), offer.attempt);
    observer.quotas(|it| it.completions.insert(key.clone(), completion.clone()));
    let propose = || send(&worker.network, observer, 1, &request, PROPOSAL_TIMEOUT);
    let mut response = propose().await;
    while response == Response::Unknown {
        response = propose().await;
    }
    completion.when.latest_us = observer.committed_us();
    completion.disposition = disposition_of(&response);
    observer.quotas(|it| it.completions.insert(key, completion));
    // A repeat must settle nothing (S65).
    if random.random_bool(0.1) {
        propose().await;
    }
}

fn draw(random: &mut StdRng, charged: &BTreeMap<String, u64>, code: i32, when: Span) -> Completion {
    let mut costs = charged.clone();
    costs.retain(|_, _| random.random_bool(0.6));
    for cost in costs.values_mut() {
        *cost = random.random_range(0..=*cost * 2);
    }
    let throttle = random.random_bool(0.1).then(|| Throttle {
        retry_after_s: 1,
        window: charged
            .keys()
            .choose(random)
            .filter(|_| random.random_bool(0.5))
            .cloned(),
    });
    Completion {
        when,
        code: if random.random_bool(0.15) { 1 } else { code },
        costs,
        throttle,
        disposition: None,
    }
}

fn attributes_of(completion: &Completion) -> Vec<Attribute> {
    let costs = completion.costs.iter().map(|(window, &amount)| Cost {
        window: window.as_str().into(),
        amount,
    });
    let costs = (!completion.costs.is_empty()).then(|| Attribute::Costs(costs.collect()));
    let throttle = completion.throttle.as_ref().map(|it| quota::Throttle {
        retry_after_s: it.retry_after_s.into(),
        window: it.window.as_deref().map(Into::into),
    });
    costs
        .into_iter()
        .chain(throttle.map(Attribute::Throttle))
        .collect()
}

/// A stale attempt says nothing: an earlier copy of the request may have ended it, or a lost lease.
fn disposition_of(response: &Response) -> Option<Disposition> {
    let Response::Done(Outcome::Job(outcome)) = response else {
        return None;
    };
    match outcome.status {
        JobStatus::Complete { .. } => Some(Disposition::Complete),
        JobStatus::Delayed => Some(Disposition::Retried),
        JobStatus::Queued | JobStatus::Starting { .. } => Some(Disposition::Requeued),
        JobStatus::Active { .. } | JobStatus::Aborted { .. } => None,
    }
}
