//! Predictions when heads at different gates compete for a bucket or server. Either may get it
//! first, so times are inexact and there is no retry time.

#![expect(clippy::expect_used, reason = "a test says what it expects")]

use fermata_pool::Pool;
use fermata_pool::command::{
    Algo, Claim, Command, Entry, Event, EventKind, Executor, Holder, Launch, Node, Override,
    Parent, ResolveLimits, ServerDefinition,
};
use fermata_pool::limits::{
    JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, RetryLimit, Style,
};
use fermata_pool::outcome::{Reason, Standing};
use fermata_pool::time::{Boundaries, Instant, SECOND_US, Stamp};
use fermata_pool::why::{What, Why};

struct World {
    pool: Pool,
    index: u64,
    begin: Instant,
    now: Instant,
}

fn limit(kind: LimitKind) -> Limit {
    Limit {
        enabled: true,
        kind,
    }
}

/// One start per `per_seconds`.
fn bucket(key: &str, per_seconds: u64, mode: Mode) -> Limit {
    limit(LimitKind::Rate(RateLimit {
        key: key.into(),
        count: 1,
        per_seconds,
        style: Some(Style::Sliding),
        burst: None,
        mode: Some(mode),
    }))
}

/// A shared pool, optionally limited to one start per `per_seconds`.
fn shared(key: &str, per_seconds: Option<u64>) -> Limit {
    limit(LimitKind::Job(JobLimit {
        amount: 0,
        rate: u64::from(per_seconds.is_some()),
        window: Some(per_seconds.unwrap_or(1)),
        cap_key: Some(key.into()),
        style: Some(Style::Sliding),
        align: None,
        burst: None,
        mode: None,
        weight: None,
    }))
}

fn queue(amount: u64) -> Limit {
    limit(LimitKind::Queue(QueueLimit { amount }))
}

fn launch(id: &str, limits: Vec<Limit>) -> Launch {
    Launch {
        id: id.into(),
        limits,
        executor: Some(Executor::Caller),
        ..Launch::default()
    }
}

impl World {
    fn new() -> World {
        let begin = Instant::from_us(1_772_452_800 * SECOND_US);
        let mut world = World {
            pool: Pool::new(),
            index: 0,
            begin,
            now: begin,
        };
        world.apply(vec![Command::Takeover]);
        world
    }

    fn apply(&mut self, commands: Vec<Command>) {
        let stamp = Stamp {
            at: self.now,
            boundaries: Boundaries::utc(self.now),
        };
        let entry = Entry {
            claim: Claim(1),
            stamp,
            commands,
        };
        self.index += 1;
        let applied = self.pool.apply(self.index, &entry);
        applied.outcomes.expect("an entry of the claim in force");
    }

    fn put_event(&mut self, event: Event) {
        self.apply(vec![Command::PutEvent {
            event: Box::new(event),
            if_revision: None,
        }]);
    }

    fn put_override(&mut self, scope: &str, sizes: Override) {
        self.apply(vec![Command::PutOverride {
            scope: scope.into(),
            sizes,
        }]);
    }

    fn launch(&mut self, id: &str, limits: Vec<Limit>) {
        let launch = launch(id, limits);
        self.apply(vec![Command::Launch(Box::new(launch))]);
    }

    fn launch_later(&mut self, id: &str, delay_s: u64, priority: i8, limits: Vec<Limit>) {
        let later = Launch {
            delay_s: Some(delay_s),
            priority: Some(priority),
            ..launch(id, limits)
        };
        self.apply(vec![Command::Launch(Box::new(later))]);
    }

    /// A time relative to the start of the test.
    fn second(&self, second: i64) -> Instant {
        self.begin.plus_us(second * SECOND_US)
    }

    /// Advances time, with a tick at every deadline.
    fn pass_to(&mut self, second: i64) {
        let until = self.second(second);
        while let Some(next) = self.pool.next_deadline().filter(|next| *next <= until) {
            self.now = next.max(self.now);
            self.apply(Vec::new());
        }
        self.now = until;
        self.apply(Vec::new());
    }

    fn why(&self, id: &str) -> Why<'_> {
        let why = self.pool.why(id, self.now, &Boundaries::utc);
        why.expect("a job that is known")
    }

    fn would(&self, launch: &Launch) -> Why<'_> {
        let would = self.pool.would(launch, self.now, &Boundaries::utc);
        would.expect("a launch that is taken")
    }

    fn is_running(&self, id: &str) -> bool {
        matches!(self.pool.standing(id), Some(Standing::Starting { .. }))
    }
}

/// The jobs listed as ahead at a bucket.
fn ahead<'a>(why: &'a Why<'_>, bucket: &str) -> &'a [&'a str] {
    let found = why.gates.iter().find_map(|gate| match &gate.what {
        What::Rate { name, ahead, .. } if name == bucket => Some(&ahead[..]),
        _ => None,
    });
    found.expect("a bucket that the job names")
}

#[test]
fn who_waits_at_another_bucket_may_take_this_one_first() {
    let mut world = World::new();
    world.launch("x", vec![bucket("p", 3, Mode::Wait)]);
    world.launch("y", vec![bucket("q", 5, Mode::Wait)]);
    let both = [bucket("p", 3, Mode::Wait), bucket("q", 5, Mode::Wait)];
    world.launch("a", [vec![shared("a", None)], both.to_vec()].concat());
    world.launch("b", vec![shared("b", None), bucket("q", 5, Mode::Wait)]);
    let why = world.why("b");
    assert_eq!((why.earliest, why.is_exact), (Some(world.second(5)), false));
    assert_eq!(ahead(&why, "rate:q"), ["a"]);
    let first = world.why("a");
    assert_eq!(
        (first.earliest, first.is_exact),
        (Some(world.second(5)), true)
    );
    world.pass_to(5);
    assert!(world.is_running("a") && !world.is_running("b"));
}

#[test]
fn who_waits_for_its_own_window_may_take_a_bucket_first() {
    let mut world = World::new();
    let own = |key, per_seconds| vec![shared(key, Some(per_seconds)), queue(9)];
    let and_bucket = |key, s| [own(key, s), vec![bucket("k", 6, Mode::Skip)]].concat();
    world.launch("a0", own("a", 3));
    world.launch("b0", own("b", 5));
    world.launch("a1", and_bucket("a", 3));
    world.launch("b1", and_bucket("b", 5));
    let why = world.why("b1");
    assert!(!why.is_exact && why.aborts.is_none(), "{why:?}");
    assert_eq!(ahead(&why, "rate:k"), ["a1"]);
    world.pass_to(5);
    let reason = Reason::RateLimited;
    assert_eq!(
        world.pool.standing("b1"),
        Some(Standing::Aborted { reason })
    );
}

#[test]
fn a_head_that_may_be_aborted_sooner_leaves_sooner() {
    let mut world = World::new();
    let own = |key, per_seconds| vec![shared(key, Some(per_seconds)), queue(9)];
    world.launch("k1", vec![bucket("k1", 8, Mode::Wait)]);
    world.launch("f0", own("f", 3));
    world.launch("g0", own("g", 2));
    let skips = [bucket("k2", 30, Mode::Skip), bucket("k1", 8, Mode::Wait)];
    world.launch("f1", [own("f", 3), skips.to_vec()].concat());
    world.launch("f2", own("f", 3));
    world.launch(
        "g1",
        [own("g", 2), vec![bucket("k2", 30, Mode::Skip)]].concat(),
    );
    let earliest = world.why("f2").earliest;
    world.pass_to(3);
    assert!(world.is_running("f2"));
    assert_eq!(earliest, Some(world.second(3)));
}

#[test]
fn nobody_is_told_to_come_again_for_what_others_would_take() {
    let mut world = World::new();
    let own = vec![shared("a", Some(3)), queue(9)];
    world.launch("a0", own.clone());
    world.launch("k0", vec![bucket("k", 5, Mode::Wait)]);
    world.launch("a1", [own, vec![bucket("k", 5, Mode::Wait)]].concat());
    world.launch("c", vec![bucket("k", 5, Mode::Skip)]);
    assert!(matches!(
        world.pool.standing("c"),
        Some(Standing::Aborted { .. })
    ));
    assert_eq!(world.pool.admits_at("c", world.now, &Boundaries::utc), None);
}

/// Found by `random_crowds` with the seed 16222557382909181215.
#[test]
fn a_slot_that_shuts_before_a_bucket_lets_a_job_wait_that_the_bucket_would_end() {
    let mut world = World::new();
    let one = limit(LimitKind::Job(JobLimit {
        amount: 1,
        rate: 0,
        window: None,
        cap_key: Some("a".into()),
        style: None,
        align: None,
        burst: None,
        mode: None,
        weight: None,
    }));
    let limits = vec![one, queue(9), bucket("k", 5, Mode::Skip)];
    world.launch("a0", limits.clone());
    let expires_at = world.second(2);
    world.put_override(
        "cap:a",
        Override {
            count: None,
            window_s: None,
            amount: Some(2),
            expires_at: Some(expires_at),
            note: "".into(),
        },
    );
    world.launch("a1", limits.clone());
    let reason = Reason::RateLimited;
    assert_eq!(
        world.pool.standing("a1"),
        Some(Standing::Aborted { reason })
    );
    // The bucket opens at second 5, but the slot blocks first from second 2.
    let admits = world.pool.admits_at("a1", world.now, &Boundaries::utc);
    assert_eq!(admits, Some(expires_at));
    world.pass_to(2);
    world.launch("a2", limits);
    assert_eq!(world.pool.standing("a2"), Some(Standing::Queued));
}

#[test]
fn a_delayed_job_that_cannot_wait_behind_others_is_aborted() {
    let own = vec![shared("p", Some(10))];
    let with_queue = |amount| [own.clone(), vec![queue(amount)]].concat();
    let waits = Standing::Queued;
    let ends = |reason| Standing::Aborted { reason };
    for (delay_s, priority, limits, comes_to) in [
        (4, 0, own.clone(), ends(Reason::RateLimited)),
        (4, 0, with_queue(1), ends(Reason::QueueFull)),
        (4, 9, with_queue(1), ends(Reason::QueueFull)),
        (4, 0, with_queue(2), waits),
    ] {
        let mut world = World::new();
        world.launch("p0", own.clone());
        world.launch("p1", with_queue(1));
        world.launch_later("later", delay_s, priority, limits);
        let why = world.why("later");
        let at = world.second(4);
        let told = match &comes_to {
            Standing::Aborted { reason } => (None, Some((at, *reason))),
            _ => (Some(world.second(10)), None),
        };
        assert_eq!((why.earliest, why.aborts), told, "{comes_to:?}");
        world.pass_to(4);
        assert_eq!(world.pool.standing("later"), Some(comes_to));
    }
    let mut world = World::new();
    world.launch("p0", own.clone());
    world.launch("p1", with_queue(1));
    world.launch_later("after", 11, 0, own);
    // The head has gone by then, and whether another one waits is not known.
    assert_eq!(world.why("after").aborts, None);
}

#[test]
fn before_limits_are_fixed_a_dry_run_says_what_the_job_will() {
    let mut world = World::new();
    let event = Event {
        id: "e".into(),
        enabled: true,
        limits: vec![shared("p", Some(10))],
        resolve: ResolveLimits::FirstStart,
        ..Event::default()
    };
    world.put_event(event);
    let later = Launch {
        event: Some("e".into()),
        delay_s: Some(5),
        ..launch("later", Vec::new())
    };
    let dry = world.would(&later);
    let dry = (dry.pool, dry.earliest, dry.is_exact, dry.gates.len());
    world.apply(vec![Command::Launch(Box::new(later))]);
    let why = world.why("later");
    assert_eq!(dry, (why.pool, why.earliest, why.is_exact, why.gates.len()));
    assert_eq!(dry.1, Some(world.second(5)));
    assert!(!dry.2);
}

#[test]
fn a_dry_run_before_the_tick_that_is_owed_judges_nothing_by_half() {
    let mut world = World::new();
    let own = vec![shared("p", Some(3)), queue(1)];
    world.launch("p0", own.clone());
    world.launch("p1", own);
    let no_queue = launch("n", vec![shared("p", Some(3))]);
    let before = world.would(&no_queue).standing;
    world.now = world.second(3);
    // The rate is open but the head has not started yet, so the result is unchanged.
    assert_eq!(world.would(&no_queue).standing, before);
    let mut held = World::new();
    let sizes = Override {
        count: Some(0),
        expires_at: Some(held.second(3)),
        ..Override::default()
    };
    held.put_override("rate:k", sizes);
    let k = launch("n", vec![bucket("k", 5, Mode::Skip)]);
    held.now = held.second(3);
    assert!(matches!(held.would(&k).standing, Standing::Starting { .. }));
}

#[test]
fn who_falls_due_before_an_instant_may_take_what_comes_then() {
    let mut world = World::new();
    let own = vec![shared("a", Some(10)), queue(9)];
    world.launch("a0", own.clone());
    world.launch("a1", own.clone());
    let exact = |world: &World, id| (world.why(id).earliest, world.why(id).is_exact);
    assert_eq!(exact(&world, "a1"), (Some(world.second(10)), true));
    // An unrelated job in another pool has no effect.
    world.launch_later("other", 3, 0, vec![shared("b", Some(5))]);
    assert_eq!(exact(&world, "a1"), (Some(world.second(10)), true));
    // Nor does one that will wait behind it.
    world.launch_later("behind", 3, 0, own.clone());
    assert_eq!(exact(&world, "a1"), (Some(world.second(10)), true));
    world.launch_later("first", 9, 5, own);
    assert_eq!(exact(&world, "a1"), (Some(world.second(10)), false));
    world.pass_to(10);
    assert!(world.is_running("first") && !world.is_running("a1"));

    world.launch("k0", vec![bucket("k", 10, Mode::Skip)]);
    let skip = vec![bucket("k", 10, Mode::Skip)];
    world.launch("k1", skip.clone());
    let admits = |world: &World| world.pool.admits_at("k1", world.now, &Boundaries::utc);
    assert_eq!(admits(&world), Some(world.second(20)));
    // Due at the very instant at which the bucket opens.
    world.launch_later("k2", 10, 0, skip.clone());
    assert_eq!(admits(&world), None);
    world.pass_to(20);
    assert!(world.is_running("k2"));
    world.launch("k3", skip);
    let reason = Reason::RateLimited;
    assert_eq!(
        world.pool.standing("k3"),
        Some(Standing::Aborted { reason })
    );
}

#[test]
fn delayed_jobs_are_gone_through_up_to_a_bound() {
    let mut world = World::new();
    let own = vec![shared("a", Some(100)), queue(9)];
    world.launch("a0", own.clone());
    world.launch("a1", own);
    for number in 0..64 {
        world.launch_later(&format!("d{number}"), 9, 0, Vec::new());
    }
    assert!(world.why("a1").is_exact);
    world.launch_later("d64", 9, 0, Vec::new());
    assert!(!world.why("a1").is_exact, "the rest may want the same");
}

/// An online server with the given capacity.
fn server(id: &str, groups: &[&str], max_jobs: Option<u32>) -> Vec<Command> {
    let definition = ServerDefinition {
        id: id.into(),
        groups: groups.iter().map(|group| (*group).into()).collect(),
        max_jobs,
        enabled: true,
    };
    let holder = Holder {
        server: id.into(),
        incarnation: "1".into(),
    };
    vec![
        Command::PutServer {
            server: definition,
            if_revision: None,
        },
        Command::ServerSeen(holder),
    ]
}

fn on_server(id: &str, targets: &[&str], limits: Vec<Limit>) -> Launch {
    Launch {
        executor: Some(Executor::Server),
        targets: Some(targets.iter().map(|target| (*target).into()).collect()),
        ..launch(id, limits)
    }
}

#[test]
fn those_alone_who_wait_for_the_same_servers_may_take_their_room() {
    let mut world = World::new();
    world.apply(server("one", &["left", "all"], Some(9)));
    world.apply(server("two", &["right", "all"], Some(9)));
    let own = || vec![shared("a", Some(10)), queue(9)];
    let launches = [
        on_server("a0", &["left"], own()),
        on_server("a1", &["left"], own()),
        on_server("nowhere", &["none"], vec![queue(9)]),
        on_server("right", &["right"], vec![shared("b", Some(99)), queue(9)]),
        on_server("right2", &["right"], vec![shared("b", Some(99)), queue(9)]),
    ];
    world.apply(launches.map(|it| Command::Launch(Box::new(it))).to_vec());
    assert!(world.why("a1").is_exact, "{:?}", world.why("a1"));
    for targets in [&["one"][..], &["none", "all"], &[]] {
        let name = format!("of {targets:?}");
        let limits = vec![shared(&name, Some(5)), queue(9)];
        let ids = [format!("{}0", targets.len()), format!("{}1", targets.len())];
        let others = ids
            .clone()
            .map(|id| on_server(&id, targets, limits.clone()));
        world.apply(others.map(|it| Command::Launch(Box::new(it))).to_vec());
        assert!(!world.why("a1").is_exact, "{targets:?}");
        let cancel = |job: &String| Command::Cancel {
            job: job.as_str().into(),
        };
        world.apply(ids.iter().map(cancel).collect());
        assert!(world.why("a1").is_exact, "{targets:?}");
    }
}

#[test]
fn a_server_is_shown_once_and_its_room_only_where_it_has_an_end() {
    let mut world = World::new();
    world.apply(server("big", &["left", "all"], None));
    world.apply(server("small", &["all"], Some(3)));
    let targets = ["left", "all", "big", "small"];
    let limits = vec![shared("a", Some(10)), queue(9)];
    let launches = ["a0", "a1"].map(|id| on_server(id, &targets, limits.clone()));
    world.apply(launches.map(|it| Command::Launch(Box::new(it))).to_vec());
    let why = world.why("a1");
    let rooms = why.gates.iter().find_map(|gate| match &gate.what {
        What::Server { servers, .. } => Some(servers.iter().map(|it| (it.id, it.room)).collect()),
        _ => None,
    });
    let rooms: Vec<_> = rooms.expect("a job that needs a server");
    assert_eq!(rooms, [("big", None), ("small", Some(3))]);
}

#[test]
fn a_dry_run_names_no_server_where_the_entry_decides_which() {
    let mut world = World::new();
    world.apply(server("one", &[], Some(3)));
    world.apply(server("two", &[], Some(3)));
    for (algo, named) in [(Algo::FewestJobs, Some("one")), (Algo::Random, None)] {
        let event = Event {
            id: "e".into(),
            enabled: true,
            algo,
            ..Event::default()
        };
        world.put_event(event);
        let plain = Launch {
            event: Some("e".into()),
            executor: None,
            ..launch("j", Vec::new())
        };
        let attempt = 1;
        let server = named.map(Into::into);
        assert_eq!(
            world.would(&plain).standing,
            Standing::Starting { attempt, server }
        );
    }
}

/// Found by `random_crowds` with the seeds 7493512119800753917, a rate, and 1585418828797580484,
/// a slot.
#[test]
fn who_waits_is_considered_when_an_override_ends() {
    let mut one_slot = shared("k", None);
    if let LimitKind::Job(limit) = &mut one_slot.kind {
        limit.amount = 1;
    }
    let held_by = [
        ("rate:k", vec![bucket("k", 100, Mode::Wait)]),
        ("cap:k", vec![one_slot, queue(1)]),
    ];
    for (scope, limits) in held_by {
        let mut world = World::new();
        let event = Event {
            id: "e".into(),
            enabled: true,
            limits,
            ..Event::default()
        };
        world.put_event(event);
        let of_event = |id: &str| Launch {
            event: Some("e".into()),
            ..launch(id, Vec::new())
        };
        let launches = ["k0", "k1"].map(|id| Command::Launch(Box::new(of_event(id))));
        world.apply(launches.to_vec());
        let sizes = Override {
            window_s: Some(50),
            expires_at: Some(world.second(5)),
            ..Override::default()
        };
        world.apply(vec![
            Command::PutOverride {
                scope: scope.into(),
                sizes,
            },
            Command::DeleteEvent {
                event: "e".into(),
                if_revision: None,
            },
        ]);
        let reason = Reason::EventMissing;
        let aborts = world.why("k1").aborts;
        assert_eq!(aborts, Some((world.second(5), reason)), "{scope}");
        world.pass_to(5);
        let came = world.pool.standing("k1");
        assert_eq!(came, Some(Standing::Aborted { reason }), "{scope}");
    }
}

/// An expiring override also wakes a head that a contended bucket may abort.
#[test]
fn a_head_that_may_be_aborted_leaves_when_an_override_ends() {
    let of_pool = |amount| {
        let mut slots = shared("k", None);
        if let LimitKind::Job(limit) = &mut slots.kind {
            limit.amount = amount;
        }
        vec![slots, queue(1)]
    };
    let mut world = World::new();
    let event = Event {
        id: "e".into(),
        enabled: true,
        limits: [of_pool(1), vec![bucket("b", 100, Mode::Skip)]].concat(),
        ..Event::default()
    };
    world.put_event(event);
    world.launch("runs", of_pool(1));
    let head = Launch {
        event: Some("e".into()),
        ..launch("head", Vec::new())
    };
    world.apply(vec![Command::Launch(Box::new(head))]);
    for id in ["takes", "waits"] {
        world.launch(id, vec![bucket("b", 100, Mode::Wait)]);
    }
    world.launch_later("later", 10, 0, of_pool(2));
    let sizes = Override {
        window_s: Some(50),
        expires_at: Some(world.second(5)),
        ..Override::default()
    };
    world.apply(vec![
        Command::PutOverride {
            scope: "cap:k".into(),
            sizes,
        },
        Command::DeleteEvent {
            event: "e".into(),
            if_revision: None,
        },
    ]);
    assert_eq!(world.pool.standing("head"), Some(Standing::Queued));
    assert_eq!(world.why("later").aborts, None);
    world.pass_to(10);
    assert!(world.is_running("later"));
}

/// Found by `random_stories` with the seed 4091809618170031125.
#[test]
fn a_dry_run_of_a_workflow_and_its_nodes_knows_where_they_would_start() {
    let mut world = World::new();
    let workflow = Event {
        id: "w".into(),
        enabled: true,
        kind: EventKind::Workflow,
        nodes: vec![Node {
            id: "n".into(),
            ..Node::default()
        }],
        ..Event::default()
    };
    world.apply(server("s", &[], None));
    world.put_event(workflow);
    let parent = Launch {
        event: Some("w".into()),
        ..launch("p", Vec::new())
    };
    let node = Launch {
        parent: Some(Parent {
            job: "p".into(),
            node: "n".into(),
        }),
        ..on_server("c", &[], Vec::new())
    };
    let batch = [&parent, &node];
    let rehearsal = world.pool.rehearse(&batch, world.now, &Boundaries::utc);
    let mut rehearsal = rehearsal.expect("a small batch");
    rehearsal.launch(&parent);
    let standing = rehearsal.would(&node).map(|why| why.standing);
    let (attempt, server) = (1, Some("s".into()));
    assert_eq!(standing, Ok(Standing::Starting { attempt, server }));
}

/// Found by `random_rivals` with the seed 13877587466833855502.
#[test]
fn who_starts_under_an_override_may_give_the_window_other_settings() {
    let mut world = World::new();
    world.launch("first", vec![bucket("k", 8, Mode::Wait)]);
    let in_time = |key| vec![shared(key, Some(1)), bucket("k", 2, Mode::Wait)];
    for key in ["a", "b"] {
        world.launch(&format!("{key}0"), vec![shared(key, Some(1))]);
    }
    let sizes = Override {
        count: Some(2),
        expires_at: Some(world.second(1)),
        ..Override::default()
    };
    world.put_override("rate:k", sizes);
    for key in ["a", "b"] {
        let limits = [in_time(key), vec![queue(9)]].concat();
        world.launch(&format!("{key}1"), limits);
    }
    let told = world.why("b1");
    assert!(!told.is_exact);
    assert!(
        told.earliest <= Some(world.second(1)),
        "{:?}",
        told.earliest
    );
}

/// Found by `random_stories` with the seed 10103226768756351031.
#[test]
fn between_the_launches_of_a_batch_no_time_passes() {
    let mut world = World::new();
    let retry = limit(LimitKind::Retry(RetryLimit {
        amount: 1,
        duration: 0,
        backoff: None,
    }));
    // No server takes the job, so it is retried in the next entry.
    let event = Event {
        id: "e".into(),
        enabled: true,
        limits: vec![retry],
        ..Event::default()
    };
    world.put_event(event);
    let of_event = |id: &str, limits| Launch {
        event: Some("e".into()),
        ..on_server(id, &[], limits)
    };
    let first = of_event("first", Vec::new());
    let second = of_event("second", vec![bucket("k", 1, Mode::Wait), queue(1)]);
    let batch = [&first, &second];
    let rehearsal = world.pool.rehearse(&batch, world.now, &Boundaries::utc);
    let mut rehearsal = rehearsal.expect("a small batch");
    rehearsal.launch(&first);
    let told = rehearsal.would(&second).map(|why| why.standing);
    let launches = batch.map(|launch| Command::Launch(Box::new(launch.clone())));
    world.apply(launches.to_vec());
    assert_eq!(told, Ok(Standing::Queued));
    assert_eq!(world.pool.standing("second"), Some(Standing::Queued));
}

/// Found by `random_rivals` with the seed 7493512119800753917.
#[test]
fn what_is_taken_from_a_head_changes_why_those_behind_it_end() {
    let reason = |taken: bool| {
        let mut world = World::new();
        let own = shared("a", None);
        let waits = vec![own.clone(), queue(9), bucket("k", 10, Mode::Wait)];
        let head = on_server("head", &[], waits);
        world.apply(vec![Command::Launch(Box::new(head))]);
        world.launch_later("behind", 5, 0, vec![own]);
        if taken {
            world.launch_later("taker", 3, 0, vec![bucket("k", 10, Mode::Wait)]);
        }
        let told = world.why("behind").aborts;
        world.pass_to(5);
        (
            told.map(|(_, reason)| reason),
            world.pool.standing("behind"),
        )
    };
    let ends = |reason| Some(Standing::Aborted { reason });
    let no_server = Reason::NoServer;
    assert_eq!(reason(false), (Some(no_server), ends(no_server)));
    assert_eq!(reason(true), (None, ends(Reason::RateLimited)));
}
