//! A child with very many waiting tenants, and edits of it. The benchmark of edits uses this too.

use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota, QuotaOverride, QuotaRate, QuotaReset};

use super::callers::{permit, put};
use super::harness::{Cluster, LATEST};

fn hourly(unit: &str, count: u64) -> QuotaRate {
    let (per_seconds, style, burst) = (3_600, Style::Sliding, None);
    QuotaRate::new(
        unit,
        count,
        Length::Seconds {
            per_seconds,
            style,
            burst,
        },
    )
}

fn parent() -> Quota {
    let mut quota = Quota::new("org");
    (quota.max, quota.rates) = (Some(5), vec![hourly("tokens", 100_000_000)]);
    quota
}

fn child(name: &str) -> Quota {
    let mut quota = Quota::new(name);
    (quota.queue, quota.options.parents) = (1_000_000, vec!["org".into()]);
    quota.per_tenant.rates = vec![hourly("tokens", 10_000)];
    quota
}

/// Each tenant has used some of its own rate, and waits for one of the parent's slots.
pub(crate) fn waiting(tenants: usize) -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![
        put(&parent()),
        put(&child("llm")),
        put(&Quota::new("other")),
    ]);
    let commands = Vec::from_iter((0..tenants).flat_map(|number| {
        let tenant = format!("tenant-{number}");
        let mut take = Box::new(fermata_pool::named_quota::QuotaUse::new("llm"));
        take.tenant = Some(tenant.as_str().into());
        [
            Command::UseQuota(take),
            permit(&tenant, ("llm", &tenant), 100, 0),
        ]
    }));
    for batch in commands.chunks(1_000) {
        cluster.apply_all(batch.to_vec());
    }
    cluster
}

pub(crate) fn reset() -> Box<QuotaReset> {
    let mut request = Box::<QuotaReset>::default();
    request.quota = "llm".into();
    request
}

/// To be applied in this order.
pub(crate) fn edits() -> Vec<(&'static str, Command)> {
    let (mut org, mut llm) = (parent(), child("llm"));
    let overriding = |count| {
        let mut request = Box::<QuotaOverride>::default();
        (request.quota, request.rates) = ("org".into(), vec![hourly("tokens", count)]);
        Command::OverrideQuota(request)
    };
    let mut edits = vec![
        ("repeat a PUT", put(&llm)),
        ("add an empty sibling", put(&child("empty"))),
    ];
    org.max = Some(10);
    edits.push(("raise max", put(&org)));
    org.rates[0].count *= 2;
    edits.push(("raise a rate", put(&org)));
    edits.push(("override a rate", overriding(50_000_000)));
    org.rates.push(hourly("requests", 1_000_000));
    edits.push(("add a rate", put(&org)));
    llm.per_tenant.rates[0].count *= 2;
    edits.push(("raise a tenant rate", put(&llm)));
    edits.push(("reset", Command::ResetQuota(reset())));
    edits.push(("override below every cost", overriding(50)));
    edits.push(("raise that override", overriding(50_000_000)));
    (llm.max, llm.options.parents) = (Some(10), Vec::new());
    edits.push(("leave the parent", put(&llm)));
    edits
}

/// Commits an edit as the leader does, and the entries that finish it. `measure` runs each entry, and the
/// largest of its results is returned.
pub(crate) fn largest_step<T: Ord + Default>(
    cluster: &mut Cluster,
    edit: &Command,
    mut measure: impl FnMut(&mut dyn FnMut()) -> T,
) -> T {
    let (mut largest, mut edit) = (T::default(), Some(edit.clone()));
    while edit.is_some()
        || cluster
            .state
            .next_deadline()
            .is_some_and(|at| at <= cluster.now)
    {
        largest = largest.max(measure(&mut || {
            let step = edit
                .as_ref()
                .and_then(|it| cluster.state.preparation_for(it));
            cluster.apply_all(Vec::from_iter(step.or_else(|| edit.take())));
        }));
    }
    largest
}
