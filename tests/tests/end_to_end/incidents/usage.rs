//! "How close to the vendor's quota did we get, and who used it?"

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use fermata_api::jobs::Wait;
use fermata_api::params::Params;
use fermata_client::Client;
use fermata_e2e::{Cluster, DEADLINE, wait_for};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{json, start_worker, text};

/// A spreadsheet would run the last one as a formula.
const TENANTS: [&str; 3] = ["acme", "bolt", "=1+1"];
const TOKENS_MAX: u64 = 1_000_000;
/// The calls before the leader is killed, and again after that.
const CALLS: u64 = 30;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    starts: u64,
    tokens: u64,
    failures: u64,
}

impl Tally {
    fn of(counts: &Value) -> Self {
        let number = |value: &Value| value.as_u64().unwrap_or_else(|| panic!("{counts}"));
        Self {
            starts: number(&counts["starts"]),
            tokens: number(&counts["units"]["tokens"]),
            failures: number(&counts["failures"]),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            starts: self.starts + other.starts,
            tokens: self.tokens + other.tokens,
            failures: self.failures + other.failures,
        }
    }
}

#[derive(Default)]
struct Progress {
    calls: AtomicU64,
    is_stopping: AtomicBool,
}

impl Progress {
    async fn wait_for_more_calls(&self) {
        let target = self.calls.load(Relaxed) + CALLS;
        wait_for("the load makes progress", DEADLINE, async || {
            (self.calls.load(Relaxed) >= target).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_equals_a_tally_after_failover_and_restart() {
    let mut cluster = Cluster::start().await;
    let _worker = start_worker(&cluster, r#"exit "$FERMATA_PARAMS""#).await;
    // Fewer slots than clients, so that jobs are queued and unconfirmed when the leader dies.
    let quota = format!("quota set llm --max 4 --rate tokens={TOKENS_MAX}/1d");
    text(&cluster, &quota).await;
    cluster.define_event("call", json!({"quota": "llm"})).await;

    let progress = Arc::new(Progress::default());
    let mut clients = JoinSet::new();
    for tenant in TENANTS {
        for first in 0..KINDS.len() {
            clients.spawn(load(cluster.client(), tenant, first, Arc::clone(&progress)));
        }
    }
    progress.wait_for_more_calls().await;
    let leader = cluster.leader().await;
    cluster.kill(leader).await;
    progress.wait_for_more_calls().await;
    progress.is_stopping.store(true, Relaxed);
    let mut expected = BTreeMap::<_, Tally>::new();
    for (tenant, tally) in clients.join_all().await {
        let total = expected.entry(tenant).or_default();
        *total = total.plus(tally);
    }
    assert_usage(&cluster, &expected).await;

    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id).await;
    }
    for id in 1..=3 {
        cluster.start_node(id).await;
    }
    assert_usage(&cluster, &expected).await;

    let table = text(&cluster, "usage llm --since 24h --by tenant").await;
    assert!(TENANTS.iter().all(|it| table.contains(it)), "{table}");
    let csv = text(&cluster, "usage llm --since 30d --by tenant --csv").await;
    assert!(csv.contains("'=1+1"), "{csv}");
}

async fn assert_usage(cluster: &Cluster, expected: &BTreeMap<&str, Tally>) {
    let total = expected.values().copied().reduce(Tally::plus);
    let total = total.expect("there are tenants");
    assert!(total.failures > 0, "{total:?}");
    // Minutes and hours are recorded separately.
    for since in ["1h", "30d"] {
        let usage = json(cluster, &format!("usage llm --since {since} --by tenant")).await;
        let tenants = usage["tenants"].as_array().expect("a list").iter();
        let by_tenant: BTreeMap<&str, Tally> = tenants
            .map(|it| (it["tenant"].as_str().unwrap_or_default(), Tally::of(it)))
            .collect();
        assert_eq!(by_tenant, *expected, "since {since}");
        assert_eq!(Tally::of(&usage["total"]), total, "since {since}");
        let peak = &usage["total"]["peaks"][0];
        assert_eq!(peak["limit"], TOKENS_MAX, "{peak}");
        assert!(peak["used"].as_u64() >= Some(total.tokens), "{peak}");
    }
}

#[derive(Clone, Copy)]
enum Call {
    Job,
    /// Settled above or below its estimate.
    Permit,
    Take,
}

const KINDS: [Call; 3] = [Call::Job, Call::Permit, Call::Take];

/// Makes each kind of call in turn until told to stop, and keeps its own count.
async fn load(
    client: Client,
    tenant: &str,
    first: usize,
    progress: Arc<Progress>,
) -> (&str, Tally) {
    let mut tally = Tally::default();
    let kinds = KINDS.into_iter().cycle().skip(first);
    for kind in kinds.take_while(|_| !progress.is_stopping.load(Relaxed)) {
        let tokens = 100 + tally.starts % 7 + tenant.len() as u64;
        let fails = tally.starts.is_multiple_of(2) && !matches!(kind, Call::Take);
        let request = client.submit("call").tenant(tenant);
        match kind {
            Call::Job => {
                let code = Params::from_json(if fails { "1" } else { "0" }).expect("a number");
                let request = request.cost("tokens", tokens).params(code);
                request.wait(Wait::End).send().await.expect("the job ends");
            }
            Call::Permit => {
                let permit = request.cost("tokens", 107).permit().acquire().await;
                let finish = permit.expect("the permit is granted").finish(fails.into());
                let finished = finish.cost("tokens", tokens).send().await;
                finished.expect("the completion succeeds");
            }
            Call::Take => {
                let take = client
                    .take_quota("llm")
                    .tenant(tenant)
                    .cost("tokens", tokens);
                assert!(take.send().await.expect("a response").is_granted());
            }
        }
        tally = tally.plus(Tally {
            starts: 1,
            tokens,
            failures: fails.into(),
        });
        progress.calls.fetch_add(1, Relaxed);
    }
    (tenant, tally)
}
