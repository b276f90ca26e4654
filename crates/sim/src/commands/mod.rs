//! The workload of the `commands` scenario, which generates every command and attribute.
//!
//! It has a scenario of its own because it resets all windows and sets the time, which the history
//! checkers cannot follow. Its invariants read the state after each entry instead.

mod admin;
mod batches;
mod billing;
pub(crate) mod children;
mod client;
pub(crate) mod events;
pub(crate) mod family;
mod inline;
pub(crate) mod lanes;
mod losses;
mod operator;
mod permits;
mod run_ahead;
pub(crate) mod schedules;
mod takes;
mod tasks;
mod workers;
pub(crate) mod workflows;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::client::Client;
use crate::users::User;

/// The workload of the `schedules` scenario.
pub(crate) async fn run_schedules(user: User) -> turmoil::Result {
    Client::new(&user, "setup", user.seed)
        .wait_for_cluster()
        .await?;
    tokio::join!(
        biased;
        schedules::run(Client::new(&user, "schedules", user.seed)),
        workflows::run(Client::new(&user, "workflows", user.seed)),
        children::run(Client::new(&user, "children", user.seed)),
    );
    Ok(())
}

/// Runs all clients on one host.
pub(crate) async fn run(user: User) -> turmoil::Result {
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut client = |name| Client::new(&user, name, random.random());
    let mut clients = JoinSet::new();

    let admin = client("admin");
    admin.wait_for_cluster().await?;
    admin::set_up(&admin).await;
    clients.spawn(admin::run(admin));
    clients.spawn(inline::run(client("inline")));
    clients.spawn(inline::hold(client("holder")));
    clients.spawn(lanes::run(client("lanes")));
    clients.spawn(workers::run(client("workers")));
    clients.spawn(losses::run(client("losses")));
    clients.spawn(tasks::run(client("tasks")));
    clients.spawn(events::run(client("events")));
    clients.spawn(schedules::run(client("schedules")));
    clients.spawn(workflows::run(client("workflows")));
    clients.spawn(children::run(client("children")));

    let operator = client("operator");
    for quota in family::QUOTAS {
        operator::put(&operator, quota, 0).await;
    }
    // Two callers share a tenant, so that its own `max` matters.
    let [a, b, c] = family::TENANTS.map(Some);
    for (name, tenant) in [("p1", a), ("p2", a), ("p3", b), ("p4", c), ("p5", None)] {
        clients.spawn(permits::run(client(name), tenant));
    }
    clients.spawn(permits::deadlock(client("cross")));
    clients.spawn(takes::run(client("takes")));
    clients.spawn(billing::run(client("billing")));
    clients.spawn(batches::run(client("batches")));
    clients.spawn(run_ahead::run(client("ahead")));
    operator::run(operator).await;

    // Repeated, because a delayed request can bring an override back.
    let operator = client("operator");
    while !clients.is_empty() {
        operator::clear_all(&operator).await;
        sleep(Duration::from_millis(500)).await;
        while let Some(result) = clients.try_join_next() {
            result?;
        }
    }
    Ok(())
}
