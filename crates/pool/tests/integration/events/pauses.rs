//! Pauses and their end (S183).

use super::*;
use fermata_pool::command::Override;
use fermata_pool::condition::{Allowance, Cause};
use fermata_pool::id::QuotaWindow;
use fermata_pool::job::Note;
use fermata_pool::outlook::Stall;
use fermata_pool::time::Stamp;

fn override_max(amount: u32) -> Command {
    let sizes = Override {
        amount: Some(amount),
        ..Override::default()
    };
    Command::PutOverride {
        scope: "cap:vendor".into(),
        sizes,
    }
}

#[test]
fn pause_stops_only_what_it_names() {
    let of_tenant = QuotaWindow::whole_tenant("vendor", "acme");
    for (scope, running) in [
        ("cap:vendor", &[][..]),
        ("event:a", &["b1", "b2"]),
        (&of_tenant, &["a2", "b2"]),
    ] {
        let mut cluster = cluster(9);
        cluster.apply(pause(scope, None));
        for (id, name) in [
            ("a1", "acme"),
            ("b1", "acme"),
            ("a2", "zeta"),
            ("b2", "zeta"),
        ] {
            cluster.apply(submit(id).with(vec![tenant(name)]));
        }
        cluster.restart();
        cluster.wait(86_400 * 40);
        assert_eq!(cluster.starts, running, "{scope}");
        cluster.apply(resume(scope));
        assert_eq!(cluster.starts.len(), 4, "{scope}");
    }
}

#[test]
fn timed_pause_ends_by_itself() {
    let of_tenant = QuotaWindow::whole_tenant("vendor", "acme");
    for scope in ["cap:vendor", "event:a", &of_tenant] {
        let mut cluster = cluster(9);
        cluster.apply_all(vec![
            pause(scope, Some(60)),
            submit("a1").with(vec![tenant("acme")]),
        ]);
        let (ends_at, calendar) = (cluster.now.plus_s(60), |at| Stamp::utc(at).boundaries);
        let why = cluster.state.why("a1", cluster.now, &calendar).unwrap();
        assert_eq!(why.earliest, Some(ends_at), "{scope}");
        cluster.tick();
        assert_eq!((cluster.now, cluster.starts.len()), (ends_at, 1), "{scope}");
        assert_eq!(cluster.state.pauses_after("", cluster.now).count(), 0);
    }
}

#[test]
fn prediction_covers_a_tenants_pauses_in_a_quota_and_its_parent() {
    for (own_s, parent_s) in [(60, 90), (90, 60)] {
        let mut cluster = cluster(9);
        let mut vendor = Quota::new("vendor");
        (vendor.queue, vendor.options.parents) = (9, vec!["org".into()]);
        cluster.apply_all(vec![
            put(&Quota::new("org")),
            put(&vendor),
            pause(&QuotaWindow::whole_tenant("vendor", "acme"), Some(own_s)),
            pause(&QuotaWindow::whole_tenant("org", "acme"), Some(parent_s)),
            submit("a1").with(vec![tenant("acme")]),
        ]);
        let (ends_at, calendar) = (cluster.now.plus_s(90), |at| Stamp::utc(at).boundaries);
        let why = cluster.state.why("a1", cluster.now, &calendar).unwrap();
        assert_eq!(why.earliest, Some(ends_at), "{own_s}");
    }
}

#[test]
fn nothing_but_resume_lifts_a_pause() {
    let mut cluster = cluster(9);
    let scope = || Box::from("cap:vendor");
    cluster.apply_all(vec![
        pause("cap:vendor", None),
        submit("a1"),
        pause("cap:vendor", Some(1)),
        Command::BackOff {
            scope: scope(),
            for_s: 5,
        },
        Command::ClearBackoff { scope: scope() },
        override_max(5),
        Command::DeleteOverride { scope: scope() },
        Command::ResetAll,
        put(&Quota::new("vendor")),
    ]);
    cluster.wait(3_600);
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
    assert_eq!(cluster.audited(Action::Pause), ["cap:vendor"]);
    let reason = cluster
        .state
        .reasons("cap:vendor", None, cluster.now)
        .remove(0);
    let stall = Stall::Paused {
        by: "cap:vendor".into(),
    };
    assert_eq!((reason.cause, reason.at), (Cause::Stalled(stall), None));
    let calendar = |at| Stamp::utc(at).boundaries;
    assert_eq!(
        cluster
            .state
            .why("a1", cluster.now, &calendar)
            .unwrap()
            .earliest,
        None
    );
}

#[test]
fn resume_ends_the_backoff_and_only_an_override_of_zero() {
    for (amount, remains) in [(0, false), (1, true)] {
        let mut cluster = cluster(9);
        let back_off = Command::BackOff {
            scope: "cap:vendor".into(),
            for_s: 600,
        };
        cluster.apply_all(vec![
            pause("cap:vendor", None),
            back_off,
            override_max(amount),
            submit("a1"),
        ]);
        cluster.apply_all(vec![resume("cap:vendor"), resume("cap:vendor")]);
        assert_eq!(cluster.starts, ["a1"]);
        assert_eq!(
            cluster.state.quota_overrides("vendor").next().is_some(),
            remains
        );
        assert_eq!(cluster.audited(Action::Resume), ["cap:vendor"]);
        assert_eq!(cluster.audited(Action::ClearBackoff), ["cap:vendor"]);
    }
}

#[test]
fn job_without_a_queue_limit_waits_out_a_pause() {
    let mut cluster = cluster(9);
    cluster.apply_all(vec![
        put_event("a", Vec::new(), None),
        pause("event:a", None),
        submit("a1"),
    ]);
    assert_eq!(cluster.status("a1"), JobStatus::Queued);
    cluster.apply(resume("event:a"));
    assert_eq!(cluster.starts, ["a1"]);
}

#[test]
fn paused_event_gives_up_its_place_at_the_quota() {
    let mut cluster = cluster(1);
    cluster.submit_all(&["a1", "a2", "b1"]);
    cluster.apply(pause("event:a", None));
    assert_eq!(cluster.drain_jobs(), ["a1", "b1"]);
}

#[test]
fn queue_timeout_names_the_pause_even_behind_a_full_slot() {
    let mut cluster = cluster(1);
    let late = submit("a2").with(vec![Attribute::QueueTimeout(5)]);
    cluster.apply_all(vec![submit("a1"), late, pause("cap:vendor", None)]);
    cluster.wait(5);
    let mut notes = cluster.state.job("a2").unwrap().job.meta.iter();
    let allowance = notes.find_map(|line| match &line.note {
        Note::LimitReached(limit) => Some(&limit.allowance),
        _ => None,
    });
    assert_eq!(
        allowance,
        Some(&Allowance::Pause {
            note: "incident 7".into()
        })
    );
}

#[test]
fn invalid_pause_changes_nothing() {
    let mut cluster = cluster(1);
    let long_note = Command::Pause {
        scope: "cap:vendor".into(),
        for_s: None,
        note: "x".repeat(257).into(),
    };
    for (command, field) in [
        (pause("vendor", None), "id"),
        (pause("quota:vendor/tokens/60s", None), "id"),
        (pause("cap:vendor", Some(0)), "for_s"),
        (long_note, "note"),
    ] {
        let digest = cluster.state.digest();
        assert_eq!(invalid_field(cluster.apply(command)), field);
        assert_eq!(cluster.state.digest(), digest);
    }
}
