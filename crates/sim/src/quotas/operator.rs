//! Clients that act on windows directly: backoffs, clears and takes.

use super::plan::{REQUESTS, TOKENS, WINDOWS};
use crate::protocol::{Request, Response};
use crate::users::User;
use fermata_audit::quota::{Backoff, Clear, Span, Take};
use fermata_pool::command::Command;
use fermata_pool::outcome::Refusal;
use fermata_pool::quota;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use tokio::time::sleep;

/// Backs off each window in turn, and sometimes clears one.
pub(super) async fn back_off(user: User) {
    let mut random = StdRng::seed_from_u64(user.seed);
    for window in WINDOWS
        .iter()
        .cycle()
        .take_while(|_| !user.faults_have_ended())
    {
        sleep(Duration::from_millis(random.random_range(1_000..3_000))).await;
        let (scope, for_s) = (window.id, random.random_range(1..=2_u32));
        let command = Command::BackOff {
            scope: scope.into(),
            for_s: for_s.into(),
        };
        if let Some(when) = propose(&user, command).await {
            let backoff = Backoff {
                window: scope.to_owned(),
                for_s,
                when,
            };
            user.observer.quotas(|it| it.backoffs.push(backoff));
        }
        // After a clear with an unknown outcome, the window's backoffs can no longer be checked.
        // Only one window is therefore ever cleared.
        if scope == REQUESTS.id && random.random_bool(0.5) {
            clear(&user, scope).await;
        }
    }
}

async fn clear(user: &User, scope: &str) {
    let unknown = Span::since(user.observer.committed_us());
    let command = Command::ClearBackoff {
        scope: scope.into(),
    };
    let clear = Clear {
        window: scope.to_owned(),
        when: propose(user, command).await.unwrap_or(unknown),
    };
    user.observer.quotas(|it| it.clears.push(clear));
}

/// Takes from the buckets that jobs also use.
pub(super) async fn take(user: User) {
    let mut random = StdRng::seed_from_u64(user.seed);
    while !user.faults_have_ended() {
        sleep(Duration::from_millis(random.random_range(100..700))).await;
        // Jobs nearly always wait for tokens, so most takes from that bucket are denied (S72).
        let window = if random.random_bool(0.8) {
            &REQUESTS
        } else {
            &TOKENS
        };
        let cost = window.random_cost(&mut random);
        let limit = window.rate_limit();
        let command = Command::Take(Box::new(quota::Take { limit, cost }));
        if let Some(when) = propose(&user, command).await {
            let window = window.id.to_owned();
            let take = Take { window, cost, when };
            user.observer.quotas(|it| it.takes.push(take));
        }
    }
}

/// Returns when the command took effect, if it is known to have.
async fn propose(user: &User, command: Command) -> Option<Span> {
    let earliest_us = user.observer.committed_us();
    match user.send(Request::Propose(command.clone())).await {
        Response::Done(_) => Some(Span::new(earliest_us, user.observer.committed_us())),
        Response::Unknown | Response::Refused(Refusal::RateLimited) => None,
        other => {
            user.observer
                .violate(format!("{command:?} returned {other:?}"));
            None
        }
    }
}
