//! A counted take gets what as many single takes would (S114).

use super::harness::{Cluster, LATEST};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::outcome::Outcome;
use fermata_pool::quota::Cost;

fn cluster(style: Style) -> Cluster {
    let rate = |unit, count| {
        let length = Length::Seconds {
            per_seconds: 60,
            style,
            burst: None,
        };
        QuotaRate::new(unit, count, length)
    };
    let mut quota = Box::new(Quota::new("q"));
    quota.rates = vec![rate("requests", 60), rate("tokens", 600)];
    quota.per_tenant.rates = vec![rate("requests", 30)];
    quota.reserve_percent = 20;
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(Command::PutQuota {
        quota,
        if_revision: None,
        calendars: Vec::new(),
    });
    cluster
}

fn take(step: u32) -> Box<QuotaUse> {
    let mut take = Box::new(QuotaUse::new("q"));
    take.tenant = Some(format!("tenant-{}", step % 3).into());
    take.priority = [0, -50, 50, 0][step as usize % 4];
    take.costs = vec![Cost {
        window: "tokens".into(),
        amount: u64::from(step * 7 % 23 + 1),
    }];
    take
}

#[test]
fn counted_takes_equal_single_ones() {
    for style in [Style::Fixed, Style::Sliding, Style::TokenBucket] {
        let (mut counted, mut single) = (cluster(style), cluster(style));
        let (mut full, mut partial, mut denied) = (0, 0, 0);
        for step in 0..60 {
            let (count, id) = (step * 11 % 37 + 1, format!("take-{step}"));
            let mut request = take(step);
            request.id = Some(id.as_str().into());
            let command = Command::UseQuota(request).with(vec![Attribute::Takes(count)]);
            let outcome = counted.apply(command);
            let granted = counted.state.takes_granted(&id, &[]).unwrap_or(0);
            let outcomes = single.apply_all(vec![Command::UseQuota(take(step)); count as usize]);
            let passed = outcomes.iter().filter(|it| **it == Outcome::Done).count();
            assert_eq!(granted as usize, passed, "{style:?}, step {step}");
            assert_eq!(outcome == Outcome::Done, granted == count);
            match granted {
                0 => denied += 1,
                _ if granted == count => full += 1,
                _ => partial += 1,
            }
            for cluster in [&mut counted, &mut single] {
                cluster.now = cluster.now.plus_s(u64::from(step % 5) * 4);
            }
        }
        assert!(full > 0 && partial > 0 && denied > 0, "{style:?}");
        let totals = |cluster: &Cluster| format!("{:?}", cluster.state.usage_totals("cap:q"));
        assert_eq!(totals(&counted), totals(&single));
        assert_eq!(counted.state.stats(), single.state.stats());
        assert_eq!(counted.state.check_invariants(), Ok(()));
    }
}
