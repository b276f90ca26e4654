//! Completes attempts with random settlements, throttles and failures.

use crate::edge::{Answer, Offer, Question, ask};
use crate::worker::{PATIENCE, Worker};
use fermata_audit::quota::{Completion, Disposition, Span, Throttle};
use fermata_pool::command::Command;
use fermata_pool::outcome::{Outcome, Standing};
use fermata_pool::quota::{self, Cost, Report};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

/// Reports the end of an attempt that exited with `code`, and records the report.
pub(crate) async fn complete(worker: &Worker, offer: &Offer, code: i32, seed: u64) {
    let (seen, mut random) = (&worker.seen, StdRng::seed_from_u64(seed));
    let charged = seen.quotas(|it| it.jobs.get(&offer.job).map(|job| job.costs.clone()));
    let when = Span::since(seen.committed_us());
    let mut completion = draw(&mut random, &charged.unwrap_or_default(), code, when);
    let request = Question::Propose(Command::CompletedWithReport {
        job: offer.job.as_str().into(),
        attempt: offer.attempt,
        code: completion.code,
        description: "".into(),
        from: Some(worker.holder()),
        report: Box::new(report_of(&completion)),
    });
    // Record it before sending, because the worker may be killed while it waits.
    let key = (offer.job.clone(), offer.attempt);
    seen.quotas(|it| it.completions.insert(key.clone(), completion.clone()));
    let send = || ask(&worker.network, seen, 1, &request, PATIENCE);
    let mut answer = send().await;
    while answer == Answer::Unknown {
        answer = send().await;
    }
    completion.when.latest_us = seen.committed_us();
    completion.disposition = disposition_of(&answer);
    seen.quotas(|it| it.completions.insert(key, completion));
    // A repeat must settle nothing (S65).
    if random.random_bool(0.1) {
        send().await;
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

fn report_of(completion: &Completion) -> Report {
    let costs = completion.costs.iter().map(|(window, &amount)| Cost {
        window: window.as_str().into(),
        amount,
    });
    Report {
        costs: costs.collect(),
        throttle: completion.throttle.as_ref().map(|it| quota::Throttle {
            retry_after_s: it.retry_after_s.into(),
            window: it.window.as_deref().map(Into::into),
        }),
    }
}

/// A stale attempt says nothing: an earlier copy of the request may have ended it, or a lost lease.
fn disposition_of(answer: &Answer) -> Option<Disposition> {
    let Answer::Done(Outcome::Job(outcome)) = answer else {
        return None;
    };
    match outcome.standing {
        Standing::Complete { .. } => Some(Disposition::Complete),
        Standing::Delayed => Some(Disposition::Retried),
        Standing::Queued | Standing::Starting { .. } => Some(Disposition::Requeued),
        Standing::Active { .. } | Standing::Aborted { .. } => None,
    }
}
