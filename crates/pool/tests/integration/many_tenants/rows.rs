//! Tenant rows count exactly as the scopes of format 3 do, which every edit changes at once (S120).

use fermata_pool::command::{Command, Override};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Period, QuotaRate, QuotaReset, ZoneCalendar};
use fermata_pool::quota::Report;
use fermata_pool::time::Instant;

use super::{permit, put, request, take, tokens};
use crate::quotas::harness::{Cluster, Formats, LATEST, costs};

/// Many more than one entry brings up to date.
const TENANTS: u64 = 150;

pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % bound
    }

    fn calendar(&mut self, now: Instant) -> ZoneCalendar {
        let first = now.plus_s(1 + self.below(90));
        ZoneCalendar::new("UTC", Period::Day, vec![first, first.plus_s(86_400)])
    }

    fn edit(&mut self, now: Instant) -> Command {
        let mut rates = Vec::new();
        for per_seconds in [5, 20, 60] {
            let style =
                [Style::Fixed, Style::Sliding, Style::TokenBucket].get(self.below(5) as usize);
            rates.extend(style.map(|style| tokens(9 + self.below(20), per_seconds, *style)));
        }
        let day = Length::Period {
            period: Period::Day,
            time_zone: "UTC".into(),
        };
        rates.extend((self.below(2) == 0).then(|| QuotaRate::new("tokens", 40, day)));
        let mut command = put("q", &rates);
        if let Command::PutQuota { calendars, .. } = &mut command {
            calendars.push(self.calendar(now));
        }
        command
    }

    fn command(&mut self, cluster: &Cluster) -> Command {
        let (tenant, now) = (self.below(TENANTS) as usize, cluster.now);
        let scope = format!("quota:q/tokens/20s/t{tenant}").into();
        let mut take = request("q", tenant, 1 + self.below(9));
        match self.below(2_000) {
            0 => {
                return Command::Reset {
                    scope: "cap:q".into(),
                };
            }
            1..5 => {
                return Command::DeleteQuota {
                    quota: "q".into(),
                    if_revision: None,
                };
            }
            5..20 => return self.edit(now),
            20..35 => {
                let Some(stored) = cluster.state.quota("q") else {
                    return self.edit(now);
                };
                let mut quota = Box::new(stored.definition.clone());
                for rate in &mut quota.per_tenant.rates {
                    rate.count = 9 + self.below(20);
                }
                return Command::PutQuota {
                    quota,
                    if_revision: None,
                    calendars: vec![self.calendar(now)],
                };
            }
            35..40 => return Command::SetCalendar(self.calendar(now)),
            40..60 => return Command::Reset { scope },
            60..80 => return Command::BackOff { scope, for_s: 3 },
            80..100 => {
                let sizes = Override {
                    count: Some(30),
                    expires_at: Some(now.plus_s(4)),
                    ..Override::default()
                };
                return Command::PutOverride { scope, sizes };
            }
            100..200 => (take.id, take.timeout_s) = (Some(self.0.to_string().into()), 2),
            200..300 => take.is_charge = true,
            _ => {}
        }
        Command::UseQuota(take)
    }
}

fn windows(cluster: &Cluster, after: &str) -> Vec<String> {
    let windows = cluster.state.windows(after, cluster.now);
    windows
        .map(|view| {
            format!(
                "{} {}/{} {:?}",
                view.name, view.count, view.max, view.expires_at
            )
        })
        .collect()
}

/// One reset for all tenants (S126), against one for each tenant's window.
fn reset_first_rate(lazy: &mut Cluster, eager: &mut Cluster) {
    let Some(quota) = eager
        .state
        .quota("q")
        .map(|stored| stored.definition.clone())
    else {
        return;
    };
    let Some(rate) = quota.per_tenant.rates.first() else {
        return;
    };
    let mut reset = Box::<QuotaReset>::default();
    (reset.quota, reset.rates) = ("q".into(), vec![rate.clone()]);
    lazy.apply(Command::ResetQuota(reset));
    let scopes =
        (0..TENANTS).map(|tenant| quota.window_id(rate, Some(&format!("t{tenant}"))).into());
    eager.apply_all(scopes.map(|scope| Command::Reset { scope }).collect());
}

#[test]
fn late_edits_give_the_same_counts_as_immediate_ones() {
    let mut compared = 0;
    for seed in 1..=6 {
        let mut random = Random(seed);
        let [mut eager, mut lazy] = [3, 3].map(|format| Cluster::new(Formats::of(format)));
        for step in 0..100 {
            let mut commands = Vec::from_iter((step == 0).then(|| random.edit(eager.now)));
            commands.extend((0..25).map(|_| random.command(&eager)));
            let place = format!("seed {seed}, step {step}");
            assert_eq!(
                lazy.apply_all(commands.clone()),
                eager.apply_all(commands),
                "{place}"
            );
            match step {
                // From format 5, removing a rate also ends its overrides (S141), unlike on format 3.
                10 => lazy.upgrade(Formats::of(4)),
                _ if step % 7 == 0 => lazy.restart(),
                11.. if step % 9 == 0 => reset_first_rate(&mut lazy, &mut eager),
                _ => {}
            }
            let after = ["", "quota:q/tokens/20s/t5"][step % 2];
            let expected = windows(&eager, after);
            assert_eq!(windows(&lazy, after), expected, "{place}");
            assert_eq!(lazy.state.check_invariants(), Ok(()), "{place}");
            compared += expected.len();
            eager.now = eager.now.plus_us(random.below(2_000_000).cast_signed());
            lazy.now = eager.now;
        }
    }
    assert!(compared > 50_000, "{compared}");
}

#[test]
fn format_3_migrates_in_steps_and_keeps_refunds() {
    let mut cluster = Cluster::new(Formats::of(3));
    cluster.apply(put(
        "q",
        &[
            tokens(100, 60, Style::Sliding),
            tokens(100, 3_600, Style::Fixed),
        ],
    ));
    cluster.fill("q", 0..1_000);
    cluster.apply(permit("held", "q", 7, 50));
    let before = windows(&cluster, "");
    let rows = |cluster: &Cluster| cluster.state.tenant_memory("q").unwrap().tenants;

    cluster.upgrade(LATEST);
    cluster.apply_all(Vec::new());
    assert_eq!(
        (rows(&cluster), windows(&cluster, "")),
        (250, before.clone())
    );
    cluster.restart();
    assert_eq!(cluster.finish_maintenance(), 4);
    assert_eq!((rows(&cluster), windows(&cluster, "")), (1_000, before));

    cluster.finish(
        "held",
        Report {
            costs: costs("tokens", 20),
            throttle: None,
        },
    );
    assert_eq!(cluster.used_by("q", 7), 21);
}

#[test]
fn tenant_returns_to_its_row_after_a_wait_or_a_backoff() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put("q", &[tokens(10, 60, Style::TokenBucket)]));
    let rows = |cluster: &Cluster| cluster.state.tenant_memory("q").unwrap().tenants;
    cluster.apply_all(vec![take("q", 0, 10), take("q", 1, 10)]);
    let backoff = Command::BackOff {
        scope: "quota:q/tokens/60s/t1".into(),
        for_s: 5,
    };
    cluster.apply_all(vec![permit("waits", "q", 0, 1), backoff]);
    assert_eq!(rows(&cluster), 0);
    cluster.tick();
    assert_eq!(cluster.starts, ["waits"]);
    assert_eq!(
        (
            rows(&cluster),
            cluster.used_by("q", 0),
            cluster.used_by("q", 1)
        ),
        (2, 10, 9)
    );
}

#[test]
fn paused_tenant_resumes_on_time_through_an_edit_and_a_restart() {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply_all(vec![
        put("q", &[tokens(10, 600, Style::Fixed)]),
        take("q", 0, 1),
    ]);
    let mut waiting = request("q", 0, 1);
    (waiting.id, waiting.timeout_s) = (Some("take".into()), 100);
    cluster.apply_all(vec![
        Command::BackOff {
            scope: "quota:q/*/*/t0".into(),
            for_s: 30,
        },
        permit("paused", "q", 0, 1),
        Command::UseQuota(waiting),
        permit("other", "q", 1, 1),
        put("q", &[]),
    ]);
    cluster.restart();
    assert_eq!(cluster.starts, ["other"]);
    assert_eq!(cluster.state.next_deadline(), Some(cluster.now.plus_s(30)));
    cluster.tick();
    assert_eq!(cluster.starts, ["other", "paused"]);
    assert_eq!(
        cluster
            .state
            .quota_usage("q", None, cluster.now)
            .unwrap()
            .queued,
        0
    );
}
