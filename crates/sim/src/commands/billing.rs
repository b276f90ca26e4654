//! A caller whose work outlasts its permit, and whose result is read several times (S160–S162).

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::declaration::{Declaration, Ownership, Subject};
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::{PlanInheritance, Quota, QuotaUse};

use super::client::{Client, completed, costs, started};
use super::family::{self, TOKENS};
use super::operator;

const QUOTA: &str = "billed";

pub(super) async fn run(client: Client) {
    let (mut quota, mut budget) = (Quota::new(QUOTA), family::budget());
    budget.unit = TOKENS.into();
    quota.rates = vec![budget];
    operator::store(&client, quota).await;
    while client.continues() {
        declare(&client).await;
        let before = client.read(counted);
        let Some(billed) = call(&client).await else {
            continue;
        };
        // Another client's reset can only lower the count.
        let after = client.read(counted);
        if after > before + billed {
            client.violate(format!(
                "work of {billed} tokens raised its budget from {before} to {after}"
            ));
        }
        client.pause(300..900).await;
    }
}

/// Stores a quota whose plan follows a limit, and records a declaration of it (S226, S227).
async fn declare(client: &Client) {
    let mut quota = Quota::new("declared");
    quota.inheritance.push(PlanInheritance::default());
    let value = [client.draw(1..5), 0];
    let declaration = Declaration {
        subject: Subject::Quota(quota.name.clone()),
        limits: vec![("max".into(), value)],
        ownership: client.pick(&[Ownership::Keep, Ownership::Extend, Ownership::Replace]),
    };
    client
        .commit(Command::put_quota(quota, None, Vec::new(), Vec::new()))
        .await;
    let recorded = client.commit(Command::Declare(Box::new(declaration))).await;
    if recorded.is_some() && !client.read(|state| state.declarations("declared").has("max", value))
    {
        client.violate(format!("the declaration of {value:?} was lost"));
    }
}

fn counted(state: &ClusterState) -> u64 {
    let usage = state.quota_usage(QUOTA, None, state.stamp().at);
    usage.map_or(0, |usage| usage.rates[0].used)
}

/// Returns what the work has cost.
async fn call(client: &Client) -> Option<u64> {
    let (id, most) = (client.new_id(), client.pick(&[0, 100, 500]));
    let request = JobRequest {
        id: id.as_str().into(),
        limits: vec![Limit::quota(QUOTA)],
        executor: Some(Executor::Caller),
        lease_s: Some(3_600),
        ..JobRequest::default()
    };
    let attributes = vec![
        Attribute::Confirm,
        Attribute::Costs(costs(TOKENS, most / 10)),
        Attribute::CostsMax(costs(TOKENS, most).into()),
        Attribute::OnlyImmediate,
    ];
    client
        .commit(Command::Submit(Box::new(request)).with(attributes))
        .await?;
    let (attempt, usage_id) = (
        client.wait_for_start(&id).await?,
        Attribute::UsageId(id.as_str().into()),
    );
    // A takeover may have made this attempt stale.
    client.commit(started(&id, attempt, None)).await?;
    client
        .commit(completed(&id, attempt, 0, None).with(vec![usage_id.clone()]))
        .await?;
    let billed = client.draw(0..most + 1);
    for total in [billed / 2, billed, billed] {
        let mut charge = Box::new(QuotaUse::new(QUOTA));
        (charge.is_charge, charge.costs) = (true, costs(TOKENS, total));
        client
            .commit(Command::UseQuota(charge).with(vec![usage_id.clone(), Attribute::IfKnown]))
            .await?;
    }
    Some(billed)
}
