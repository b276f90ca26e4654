//! A workload of named quotas: edits, periods, tenants, confirmed permits and takes (S78 to S88).

mod clients;
mod plan;

use std::time::Duration;

use fermata_audit::quota::Span;
use fermata_pool::command::Command;
use fermata_pool::named_quota::Assignment;
use plan::{DAILY, EDITED};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::plan::{CHILDREN, PARENT, PLAN};
use crate::users::User;

/// Creates the quotas, and uses and edits them until the faults end.
pub(super) async fn run(user: User) {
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
        clients.spawn(clients::hold_permits(client(), EDITED, name, tenant));
    }
    clients.spawn(clients::take(client(), EDITED, "t1", Some("a")));
    clients.spawn(clients::take(client(), EDITED, "t2", None));
    clients.spawn(clients::take(client(), DAILY, "t", None));
    clients.spawn(run_family(client()));
    for edit in (1..).take_while(|_| !user.faults_have_ended()) {
        sleep(Duration::from_millis(random.random_range(500..2_000))).await;
        put(&user, EDITED, edit).await;
    }
    clients.join_all().await;
}

/// Two children compete for a parent, which is edited while a tenant gets a plan (S131, S132).
async fn run_family(user: User) {
    put(&user, PARENT, 0).await;
    let (mut random, mut clients) = (StdRng::seed_from_u64(user.seed), JoinSet::new());
    for (child, tenant) in CHILDREN.into_iter().zip(["a", "b"]) {
        put(&user, child, 0).await;
        let mut client = || User {
            seed: random.random(),
            ..user.clone()
        };
        clients.spawn(clients::hold_permits(client(), child, "a", "a"));
        // A tenant holds at most one slot, so it takes several to reach the parent's `max`.
        clients.spawn(clients::hold_permits(client(), child, "own", child));
        clients.spawn(clients::take(client(), child, "t", Some(tenant)));
    }
    for edit in (1..).take_while(|_| !user.faults_have_ended()) {
        sleep(Duration::from_millis(random.random_range(1_000..3_000))).await;
        put(&user, PARENT, edit).await;
        // Only once, because an assignment has no revision that would stop a delayed copy of it.
        if edit == 3 {
            assign(&user, "a", edit).await;
        }
    }
    clients.join_all().await;
}

async fn assign(user: &User, tenant: &str, edit: u64) {
    let (earliest_us, mut assignment) =
        (user.observer.committed_us(), Box::<Assignment>::default());
    (assignment.quota, assignment.tenant, assignment.plan) =
        (PARENT.into(), tenant.into(), Some(PLAN.into()));
    user.commit(Command::AssignPlan(assignment)).await;
    let mut definition = plan::expected(
        PARENT,
        edit,
        Span::new(earliest_us, user.observer.committed_us()),
    );
    definition
        .planned
        .insert(tenant.to_owned(), plan::expected_plan());
    user.observer
        .named_quota(PARENT, |it| it.definitions.push(definition));
}

async fn put(user: &User, name: &str, edit: u64) {
    let earliest_us = user.observer.committed_us();
    super::put(user, plan::stored(name, edit)).await;
    let when = Span::new(earliest_us, user.observer.committed_us());
    let mut definition = plan::expected(name, edit, when);
    user.observer.named_quota(name, |history| {
        definition.planned.extend(
            history
                .definitions
                .last()
                .into_iter()
                .flat_map(|last| last.planned.clone()),
        );
        history.definitions.push(definition);
    });
}
