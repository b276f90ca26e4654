//! A client that sends batches of takes and permits, and repeats them under another leader (S167, S168).

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest, PermitBatch, TakeBatch};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Quota, QuotaUse, pool_of};
use fermata_pool::outcome::{JobStatus, Outcome};

use super::client::{Client, completed, costs};
use super::family::{self, TENANTS, TOKENS};
use super::operator;
use crate::protocol::{Request, Response};

const QUOTA: &str = "batched";
/// Well within the retention, which a clock step can end.
const REPEAT_AGE_US_MAX: i64 = 600_000_000;
const TRANSFERS_MAX: usize = 20;

pub(super) async fn run(client: Client) {
    let mut quota = Quota::new(QUOTA);
    quota.per_tenant.rates = vec![family::rate(TOKENS, 10, Style::Sliding)];
    operator::store(&client, quota).await;
    let mut is_first = true;
    while is_first || client.continues() {
        let sent_us = client.user.observer.committed_us();
        let result = send_and_repeat(&client, std::mem::take(&mut is_first)).await;
        if let Err(violation) = result
            && (client.user.observer.committed_us() - sent_us).abs() < REPEAT_AGE_US_MAX
        {
            client.violate(violation);
        }
        client.pause(300..900).await;
    }
}

async fn send_and_repeat(client: &Client, changes_leader: bool) -> Result<(), String> {
    let starts = |state: &ClusterState| {
        state
            .usage_totals(&pool_of(QUOTA))
            .map_or(0, |totals| totals.starts)
    };
    let (before, ids) = (client.read(starts), [(); 3].map(|()| client.new_id()));
    let batches = [takes(client), combined(ids.iter().map(|id| permit(id)))];
    let first = grants(client, &batches).await;

    let term = client.read(ClusterState::term);
    for _ in
        (0..TRANSFERS_MAX).take_while(|_| changes_leader && client.read(ClusterState::term) == term)
    {
        client.user.send(Request::Transfer).await;
        client.pause(300..400).await;
    }
    let repeat = grants(client, &batches).await;
    client
        .user
        .commit(combined(ids.iter().map(|id| completed(id, 1, 0, None))))
        .await;

    let (granted, counted) = (
        first.iter().filter(|is_granted| **is_granted).count() as u64,
        client.read(starts),
    );
    if repeat != first || counted != before + granted {
        return Err(format!(
            "batches got {first:?} and then {repeat:?}, and the starts went from {before} to {counted}"
        ));
    }
    Ok(())
}

/// The first take has no tenant and always passes, so there is a receipt. The others cannot all pass.
fn takes(client: &Client) -> Command {
    let mut take = QuotaUse::new(QUOTA);
    (take.id, take.costs) = (Some(client.new_id().into()), costs(TOKENS, 1));
    let mut batch = TakeBatch::new(take.clone());
    for _ in 0..client.draw(9..20) {
        batch.push(&take);
        take.tenant = Some(client.pick(&TENANTS).into());
        take.costs = costs(TOKENS, client.draw(4..8));
    }
    Command::TakeBatch(Box::new(batch))
}

fn permit(id: &str) -> Command {
    let request = JobRequest {
        id: id.into(),
        limits: vec![Limit::quota(QUOTA)],
        executor: Some(Executor::Caller),
        lease_s: Some(3_600),
        ..JobRequest::default()
    };
    Command::Submit(Box::new(request)).with(vec![Attribute::Confirm])
}

fn combined(commands: impl Iterator<Item = Command>) -> Command {
    PermitBatch::combine(commands.collect()).remove(0)
}

/// Commits the batches, and returns for each item whether it may proceed.
async fn grants(client: &Client, batches: &[Command]) -> Vec<bool> {
    let mut grants = Vec::new();
    for batch in batches {
        match client.user.commit(batch.clone()).await {
            Response::Items(outcomes) => {
                grants.extend(outcomes.iter().map(|outcome| match outcome {
                    Outcome::Job(job) => matches!(job.status, JobStatus::Active { .. }),
                    outcome => *outcome == Outcome::Done,
                }));
            }
            other => client.violate(format!("{batch:?} returned {other:?}")),
        }
    }
    grants
}
