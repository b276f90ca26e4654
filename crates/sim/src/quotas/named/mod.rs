//! A workload of named quotas: edits, periods, tenants, confirmed permits and takes (S78 to S88).

mod clients;
mod plan;

use crate::users::User;
use fermata_audit::quota::Span;
use fermata_pool::format::NAMED_QUOTAS;
use plan::{DAILY, EDITED};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Creates the quotas once the format allows it, and uses and edits them until the faults end.
pub(super) async fn run(user: User) {
    if !super::wait_for_format(&user, NAMED_QUOTAS).await {
        return;
    }
    put(&user, EDITED, 0).await;
    put(&user, DAILY, 0).await;
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut client = || User {
        seed: random.random(),
        ..user.clone()
    };
    let mut clients = JoinSet::new();
    // Two clients share a tenant, so that its own `max` matters.
    for (name, tenant) in [("a1", "a"), ("a2", "a"), ("b", "b")] {
        clients.spawn(clients::hold_permits(client(), name, tenant));
    }
    clients.spawn(clients::take(client(), EDITED, "t1", Some("a")));
    clients.spawn(clients::take(client(), EDITED, "t2", None));
    clients.spawn(clients::take(client(), DAILY, "t", None));
    for edit in (1..).take_while(|_| !user.faults_have_ended()) {
        sleep(Duration::from_millis(random.random_range(500..2_000))).await;
        put(&user, EDITED, edit).await;
    }
    clients.join_all().await;
}

async fn put(user: &User, name: &str, edit: u64) {
    let earliest_us = user.observer.committed_us();
    super::put(user, plan::stored(name, edit)).await;
    let when = Span::new(earliest_us, user.observer.committed_us());
    let definition = plan::expected(name, edit, when);
    user.observer
        .named_quota(name, |it| it.definitions.push(definition));
}
