//! A workload in which tenants with mixed costs compete endlessly for slots and tokens (S91 to S97).
//!
//! Its clients wait on the [`Timeline`] instead of polling the cluster, which keeps the run short.

mod plan;
mod timeline;

pub(crate) use plan::{COUNT_MAX, WINDOW_US};
pub(crate) use timeline::{Head, QuotaState, Timeline};

use crate::protocol::{Request, Response};
use crate::users::User;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{QuotaUse, pool_of};
use fermata_pool::quota::Cost;
use plan::{CONTENDED, MIXED, Plan, Tenant, UNIT};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// A lease and a timeout that outlast the run.
const PATIENCE_S: u64 = 3_600;
const WAIT_INTERVAL: Duration = Duration::from_millis(50);

/// Creates the quotas, and uses them until the faults end.
pub(super) async fn run(user: User) {
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut clients = JoinSet::new();
    for plan in [&CONTENDED, &MIXED] {
        let style = plan.styles[random.random_range(0..plan.styles.len())];
        user.observer
            .timelines(|all| all.insert(plan.name, Timeline::new(plan, style)));
        super::put(&user, plan.stored(style, 0)).await;
        let mut client = || User {
            seed: random.random(),
            ..user.clone()
        };
        for tenant in plan.tenants {
            for number in 0..tenant.clients {
                clients.spawn(compete(client(), plan, tenant, number));
            }
        }
        if plan.name == MIXED.name {
            clients.spawn(operate(client(), plan, style));
        }
    }
    clients.join_all().await;
}

/// Edits the quota or backs it off. The pauses are long enough to starve a request.
async fn operate(user: User, plan: &Plan, style: Style) {
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut edits = 0;
    while !user.faults_have_ended() {
        sleep(Duration::from_millis(500)).await;
        if random.random_bool(0.06) {
            edits += 1;
            super::put(&user, plan.stored(style, edits)).await;
        } else if random.random_bool(0.04) {
            let scope = pool_of(plan.name).into();
            user.send(Request::Propose(Command::BackOff { scope, for_s: 1 }))
                .await;
        }
    }
}

/// Sends one request after another. The last is withdrawn, so that the run ends even if it starves.
async fn compete(user: User, plan: &Plan, tenant: &'static Tenant, client: u32) {
    let mut random = StdRng::seed_from_u64(user.seed);
    for number in (1..).take_while(|_: &u32| !user.faults_have_ended()) {
        let id = format!("{}-{}-{client}-{number}", plan.name, tenant.name);
        let cost = random.random_range(tenant.costs.clone());
        user.observer.timelines(|all| {
            all.entry(plan.name)
                .and_modify(|it| it.announce(&id, tenant, cost));
        });
        let response = user.commit(request(plan, tenant, &id, cost)).await;
        if !matches!(response, Response::Done(_)) {
            user.observer.violate(format!("{id} returned {response:?}"));
            return;
        }
        while user
            .observer
            .timelines(|all| all[plan.name].is_waiting(&id))
        {
            if user.faults_have_ended() {
                let job = id.as_str().into();
                user.commit(Command::Cancel { job }).await;
                break;
            }
            sleep(WAIT_INTERVAL).await;
        }
        if tenant.needs_slot {
            sleep(Duration::from_millis(random.random_range(400..900))).await;
            let completed = Command::Completed {
                job: id.into(),
                attempt: 1,
                code: 0,
                description: "".into(),
                from: None,
            };
            user.commit(completed).await;
        }
    }
}

/// A waiting take, or a confirmed submission, which no takeover refunds (S87).
fn request(plan: &Plan, tenant: &Tenant, id: &str, amount: u64) -> Command {
    let window = UNIT.into();
    let costs = vec![Cost { window, amount }];
    if !tenant.needs_slot {
        let take = QuotaUse {
            quota: plan.name.into(),
            id: Some(id.into()),
            costs,
            tenant: Some(tenant.name.into()),
            priority: tenant.priority,
            timeout_s: PATIENCE_S,
            ..QuotaUse::default()
        };
        return Command::UseQuota(Box::new(take));
    }
    let request = JobRequest {
        id: id.into(),
        limits: vec![Limit::quota(plan.name)],
        executor: Some(Executor::Caller),
        lease_s: Some(PATIENCE_S),
        priority: Some(tenant.priority),
        ..JobRequest::default()
    };
    Command::Submit(Box::new(request)).with(vec![
        Attribute::Costs(costs),
        Attribute::Tenant(tenant.name.into()),
        Attribute::Confirm,
    ])
}
