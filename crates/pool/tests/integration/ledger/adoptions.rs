//! What the reports and budgets of a new ancestor gain (S150).

use super::*;

fn month(starts_on: u8, day: u64) -> Range<Instant> {
    period_at((&calendar_name("UTC", starts_on), Period::Month), noon(day))
}

/// `org` exists from October on. On November 30 it spends 1 and `llm` spends 40, all for `acme`.
fn before_adoption(formats: Formats, org: &Quota) -> Cluster {
    let mut cluster = cluster_on(formats, 1);
    cluster.now = NOVEMBER.plus_us(-1);
    cluster.store(org);
    cluster.store(&recording("llm", &[]));
    cluster.advance_to(noon(30));
    cluster.succeed(charge("org", Some("acme"), 1));
    cluster.succeed(charge("llm", Some("acme"), 40));
    cluster
}

impl Cluster {
    /// What `acme` has in its own month, in a report of the quota's month by tenant and in one by quota.
    fn invoice(&self, of_quota: Range<Instant>, own: &Range<Instant>) -> [u64; 2] {
        let (state, mut options) = (&self.state, HistoryOptions::default());
        options.month_starts = vec![of_quota.start, of_quota.end];
        let range = (of_quota, Resolution::Day);
        let scan = state.begin_usage("cap:org", range, Some(&|_| true), &options, self.now);
        let mut scan = scan.expect("a history");
        while state.continue_usage(&mut scan, &|_| true, &mut |_| Some(own.clone())) {}
        scan.rank();
        let by_tenant = state.finish_usage(scan, self.now).tenants.remove(0).1;
        let holder = ("org", Some(&"acme".into()));
        let by_quota = state.spending(holder, own, &[own.start, own.end], self.now);
        [by_tenant, by_quota.total].map(|counts| counts.units_of("tokens"))
    }
}

#[test]
fn week_that_began_in_a_closed_month_leaves_that_month_alone() {
    let org = quota("org", &[budget(1_000, Period::Week, "UTC", 1)], &[]);
    for (formats, closed) in [(Formats::of(5), 41), (LATEST, 1)] {
        let mut cluster = before_adoption(formats, &org);
        cluster.advance_to(noon(32));
        cluster.store(&recording("llm", &["org"]));
        let week = period_at(("UTC", Period::Week), cluster.now);
        assert_eq!(
            [
                cluster.spent("org", None),
                tokens(&cluster.report("org", week))
            ],
            [41, 41]
        );
        // The days are merged into months after 40 days.
        for day in [32, 80, 120] {
            cluster.advance_to(noon(day));
            cluster.restart();
            assert_eq!(tokens(&cluster.report("org", november())), closed, "{day}");
        }
    }
}

#[test]
fn tenants_open_month_is_whole_and_its_closed_one_stays() {
    let mut org = quota("org", &[monthly(1_000)], &[]);
    org.per_tenant.rates = vec![monthly(100)];
    for (starts_on, invoiced, spent) in [(25, 43, 43), (5, 1, 0)] {
        let mut cluster = before_adoption(LATEST, &org);
        cluster.succeed(assign("org", "acme", None, Some(starts_on)));
        cluster.advance_to(noon(32));
        cluster.succeed(charge("llm", Some("acme"), 2));
        cluster.advance_to(noon(40));
        cluster.store(&recording("llm", &["org"]));
        assert_eq!(cluster.spent("org", Some("acme")), spent);
        for day in [40, 90, 130] {
            cluster.advance_to(noon(day));
            assert_eq!(
                cluster.invoice(november(), &month(starts_on, 30)),
                [invoiced; 2]
            );
            let totals = [november(), month(1, 40)].map(|it| tokens(&cluster.report("org", it)));
            assert_eq!(totals, [1, 2]);
        }
    }
}

#[test]
fn rejoining_leaves_a_closed_month_alone_after_its_days_have_merged() {
    let mut cluster = before_adoption(LATEST, &quota("org", &[monthly(1_000)], &[]));
    for (day, parents) in [(35, &["org"][..]), (50, &[])] {
        cluster.advance_to(noon(day));
        cluster.store(&recording("llm", parents));
        cluster.succeed(charge("llm", None, day));
    }
    cluster.advance_to(noon(65));
    cluster.store(&recording("llm", &["org"]));
    for day in [65, 110, 150] {
        cluster.advance_to(noon(day));
        assert_eq!(tokens(&cluster.report("org", month(1, 35))), 35, "{day}");
    }
}

#[test]
fn parent_in_its_first_month_leaves_a_tenants_closed_month_alone() {
    for (formats, invoiced) in [(Formats::of(6), 41), (LATEST, 1)] {
        let (mut cluster, mut org) = (cluster_on(formats, 2), recording("org", &[]));
        org.per_tenant.rates = vec![monthly(100)];
        cluster.store(&org);
        cluster.store(&recording("llm", &[]));
        cluster.succeed(assign("org", "acme", None, Some(10)));
        cluster.succeed(charge("org", Some("acme"), 1));
        cluster.succeed(charge("llm", Some("acme"), 40));
        cluster.advance_to(noon(12));
        cluster.store(&recording("llm", &["org"]));
        assert_eq!(cluster.invoice(november(), &month(10, 2)), [invoiced; 2]);
        assert_eq!(tokens(&cluster.report("org", november())), 41);
    }
}

/// From November 20 on, months begin on the 28th, so November lasts until December 28.
#[test]
fn long_open_month_is_whole_or_incomplete() {
    let long = NOVEMBER..month(28, 40).end;
    for tenant in [None, Some("acme")] {
        for (joins_on, total, gaps) in [(38, 43, vec![]), (50, 3, vec![Gap::Expired])] {
            let mut cluster = cluster_on(LATEST, 1);
            cluster.now = NOVEMBER.plus_us(-1);
            cluster.store(&quota("org", &[monthly(1_000)], &[]));
            cluster.store(&recording("llm", &[]));
            cluster.succeed(charge("org", Some("acme"), 7));
            cluster.advance_to(noon(2));
            cluster.succeed(charge("llm", Some("acme"), 40));
            cluster.advance_to(noon(20));
            cluster.succeed(charge("llm", Some("acme"), 3));
            match tenant {
                Some(tenant) => cluster.succeed(assign("org", tenant, None, Some(28))),
                None => cluster.store(&quota(
                    "org",
                    &[budget(1_000, Period::Month, "UTC", 28)],
                    &[],
                )),
            }
            cluster.advance_to(noon(joins_on));
            cluster.store(&recording("llm", &["org"]));
            let tenant = tenant.map(Into::into);
            let holder = ("org", tenant.as_ref());
            let spent =
                (cluster.state).spending(holder, &long, &[long.start, long.end], cluster.now);
            let found = Vec::from_iter(spent.incomplete);
            assert_eq!((spent.total.units_of("tokens"), found), (total, gaps));
        }
    }
}
