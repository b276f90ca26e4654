//! Callers that hold permits of the related quotas, nest them, and report what their vendor said
//! (S115, S117, S128, S134, S142, S143).

use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::{VendorReading, VendorRefusal};
use fermata_pool::quota::Throttle;

use super::admin::SUBMITTER_KEY;
use super::client::{Client, completed, costs};
use super::family::{self, CHAT, EMBED, REQUESTS, TENANTS, TOKENS, TOOLS, WINDOW_S};
use super::operator;

/// Longer than a run, so that a permit needs no heartbeats.
const LEASE_S: u64 = 3_600;
const CHILDREN: [&str; 3] = [CHAT, EMBED, TOOLS];

struct Caller {
    client: Client,
    tenant: Option<&'static str>,
}

pub(super) async fn run(client: Client, tenant: Option<&'static str>) {
    let caller = Caller { client, tenant };
    while caller.client.continues() {
        caller.client.pause(50..400).await;
        caller.call().await;
    }
}

/// Two tenants each hold their slot of a quota, and then ask for the other's.
pub(super) async fn deadlock(client: Client) {
    let caller = Caller {
        client,
        tenant: None,
    };
    let [a, b, _] = TENANTS.map(Some);
    while caller.client.continues() {
        // This deadlock needs one slot per tenant, and the operator may have raised that to two.
        operator::put(&caller.client, EMBED, 0).await;
        // Without a timeout, waiting for one while holding the other could deadlock unnoticed.
        let hold = |tenant| caller.submit(EMBED, tenant, vec![Attribute::QueueTimeout(2)]);
        let (first, second) = tokio::join!(hold(a), hold(b));
        let cross = async |outer: Option<String>, tenant| {
            let Some(outer) = outer else {
                return;
            };
            let nesting = vec![Attribute::Borrows(outer.as_str().into())];
            if let Some(inner) = caller.submit(EMBED, tenant, nesting).await {
                caller.release(&inner).await;
            }
            caller.release(&outer).await;
        };
        tokio::join!(cross(first, b), cross(second, a));
        // Many attempts time out in the busy queue, and a run must see one deadlock.
        if !caller.client.user.faults_have_ended() {
            caller.client.pause(1_000..3_000).await;
        }
    }
}

impl Caller {
    async fn call(&self) {
        let client = &self.client;
        let quota = client.pick(&[CHAT, CHAT, EMBED, TOOLS]);
        let Some(outer) = self.acquire(quota, None).await else {
            return;
        };
        match client.draw(0..8) {
            0 | 1 => self.nest(&outer).await,
            2 => {
                tokio::join!(self.nest(&outer), self.nest(&outer), self.nest(&outer));
            }
            // The lender ends while its borrowers run or wait.
            3 => {
                tokio::join!(self.nest(&outer), self.nest(&outer), self.release(&outer));
            }
            4 => {
                tokio::join!(self.nest(&outer), self.cancel(&outer));
            }
            5 | 6 => {
                if let Some(middle) = self.acquire(client.pick(&CHILDREN), Some(&outer)).await {
                    if client.one_in(2) {
                        self.nest_in_holder(&outer).await;
                    } else {
                        self.nest(&middle).await;
                    }
                    self.release(&middle).await;
                }
            }
            _ => {}
        }
        self.release(&outer).await;
    }

    async fn nest(&self, lender: &str) {
        if let Some(inner) = self
            .acquire(self.client.pick(&CHILDREN), Some(lender))
            .await
        {
            self.release(&inner).await;
        }
    }

    /// Names the outermost permit instead of the innermost, as clients of 0.4.0 do.
    async fn nest_in_holder(&self, holder: &str) {
        let quota = self.client.pick(&CHILDREN);
        // The state machine cannot tell which permit waits for this one, and may miss a deadlock. The
        // timeout ends it.
        let nesting = vec![
            Attribute::Borrows(holder.into()),
            Attribute::NamesHolder,
            Attribute::QueueTimeout(2),
        ];
        if let Some(inner) = self.submit(quota, self.tenant, nesting).await {
            // A throttle would requeue it, and a job that has been active has no queue timeout.
            self.release_with(&inner, Vec::new).await;
        }
    }

    /// Returns the permit once it is active.
    async fn acquire(&self, quota: &str, lender: Option<&str>) -> Option<String> {
        let client = &self.client;
        let tenant = match lender {
            Some(_) if client.one_in(4) => Some(client.pick(&TENANTS)),
            _ => self.tenant,
        };
        let attribute = match lender {
            // It has no timeout, which would hide a deadlock.
            Some(lender) => Some(Attribute::Borrows(lender.into())),
            None => client.one_in(2).then_some(Attribute::QueueTimeout(2)),
        };
        let attempt = lender
            .filter(|_| client.one_in(2))
            .and_then(|lender| client.read(|state| Some(state.job(lender)?.job.attempt)));
        let attributes = attribute
            .into_iter()
            .chain(attempt.map(Attribute::BorrowsAttempt));
        self.submit(quota, tenant, attributes.collect()).await
    }

    async fn submit(
        &self,
        quota: &str,
        tenant: Option<&str>,
        mut attributes: Vec<Attribute>,
    ) -> Option<String> {
        let client = &self.client;
        let mut id = family::id(quota, tenant, false, &client.new_id());
        let is_nested = find_attribute!(attributes, Borrows).is_some();
        let names_holder = attributes.contains(&Attribute::NamesHolder);
        if names_holder {
            id.push_str(family::UNCHECKED_BORROWER);
        }
        let request = JobRequest {
            id: id.as_str().into(),
            limits: vec![Limit::quota(quota)],
            executor: Some(Executor::Caller),
            lease_s: Some(LEASE_S),
            priority: Some(client.pick(&[-1, 0, 0, 1])),
            ..JobRequest::default()
        };
        attributes.extend([
            Attribute::Key(SUBMITTER_KEY.into()),
            Attribute::Costs(costs(TOKENS, client.draw(1..10))),
            Attribute::Confirm,
        ]);
        attributes.extend(tenant.map(|tenant| Attribute::Tenant(tenant.into())));
        let command = Command::Submit(Box::new(request)).with(attributes);
        if is_nested {
            // The lender may have ended.
            client.try_commit(command).await;
        } else {
            client.commit(command).await;
        }
        client.wait_for_start(&id).await.map(|_| id)
    }

    /// Uses a permit and completes it, again if a throttle requeues it.
    async fn release(&self, permit: &str) {
        self.release_with(permit, || self.report(permit)).await;
    }

    async fn release_with(&self, permit: &str, report: impl Fn() -> Vec<Attribute>) {
        let client = &self.client;
        while let Some(attempt) = client.wait_for_start(permit).await {
            client.pause(30..300).await;
            let command = completed(permit, attempt, 0, None).with(report());
            client.commit(command).await;
        }
    }

    async fn cancel(&self, permit: &str) {
        self.client.pause(10..150).await;
        let command = Command::Cancel { job: permit.into() }.with(vec![Attribute::Force]);
        self.client.commit_audited(command).await;
    }

    fn report(&self, permit: &str) -> Vec<Attribute> {
        let client = &self.client;
        let mut report = vec![Attribute::Costs(costs(TOKENS, client.draw(0..15)))];
        let throttle = Attribute::Throttle(Throttle {
            retry_after_s: 1,
            window: None,
        });
        let has_tenant = family::parse_id(permit).is_some_and(|(_, tenant, _)| tenant.is_some());
        match client.draw(0..30) {
            0 => report.push(throttle),
            1..=3 if has_tenant => report.extend([throttle, Attribute::TenantOnly]),
            // A run must see a tenant of this quota back off, and has few such permits.
            10..=15 if has_tenant && permit.starts_with(CHAT) => {
                report.extend([throttle, Attribute::TenantOnly]);
            }
            4..=8 => {
                let mut reading = VendorReading::default();
                (reading.unit, reading.limit) = (REQUESTS.into(), client.draw(20..50));
                reading.remaining = Some(client.draw(0..reading.limit));
                reading.reset_ms = Some(client.draw(1..1_000));
                reading.per_seconds = Some(WINDOW_S);
                report.push(Attribute::Vendor(vec![reading]));
            }
            9 => {
                report.push(Attribute::Refused(VendorRefusal::default()));
            }
            _ => {}
        }
        report
    }
}
