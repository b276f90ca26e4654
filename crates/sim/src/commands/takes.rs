//! A client that takes from the related quotas in every way (S86, S111, S114, S116).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::named_quota::QuotaUse;

use super::admin::SUBMITTER_KEY;
use super::client::{Client, costs};
use super::family::{self, CHAT, EMBED, TENANTS, TOKENS, TOOLS};
use crate::protocol::Request;

const LEASE_S: u32 = 1;
const TIMEOUT_S: u64 = 5;

pub(super) async fn run(client: Client) {
    for number in (0_u64..).take_while(|_| client.continues()) {
        client.pause(100..400).await;
        let is_abandoned = number % 6 == 3;
        let (mut quota, tenant) = (client.pick(&[CHAT, EMBED, TOOLS]), client.pick(&TENANTS));
        if is_abandoned {
            // The take must wait for longer than its lease.
            quota = TOOLS;
            let scope = family::tenant_scope(quota, tenant).into();
            client.commit(Command::BackOff { scope, for_s: 2 }).await;
        }
        let id = family::id(quota, Some(tenant), true, &client.new_id());
        let mut take = Box::new(QuotaUse::new(quota));
        (take.id, take.tenant) = (Some(id.as_str().into()), Some(tenant.into()));
        take.costs = costs(TOKENS, client.draw(1..20));
        take.priority = client.pick(&[-1, 0, 0, 1]);
        let mut attributes = vec![Attribute::Key(SUBMITTER_KEY.into())];
        match number % 6 {
            0 => attributes.push(Attribute::Takes(client.draw(2..6) as u32)),
            1 => (take.id, take.is_charge) = (None, true),
            2 => {
                take.id = Some(format!("key-{number:032x}").into());
                attributes.push(Attribute::DerivedId);
            }
            _ => {
                take.timeout_s = TIMEOUT_S;
                attributes.push(Attribute::Lease(LEASE_S));
            }
        }
        client
            .commit(Command::UseQuota(take).with(attributes))
            .await;
        let is_waiting =
            || client.read(|state| state.job_status(&id).is_some_and(|it| !it.is_final()));
        while !is_abandoned && is_waiting() {
            client.user.send(Request::Heartbeat(id.clone())).await;
            client.pause(200..300).await;
        }
    }
}
