use super::*;

const SECOND: i64 = 1_000_000;
const DAY_S: i64 = 86_400;
const YEAR_S: i64 = 365 * DAY_S;
/// The last entry's timestamp, and the true time when a test begins.
const START_S: i64 = 50 * YEAR_S;

/// A node. All its times are seconds ahead of the true time.
#[derive(Default)]
struct Node {
    clock: Clock,
    voters: usize,
    elapsed_s: i64,
    time_changes: u64,
}

impl Node {
    fn restarted(voters: usize) -> Node {
        Node {
            voters,
            ..Node::default()
        }
    }

    fn running(voters: usize) -> Node {
        let mut node = Node::restarted(voters);
        assert_eq!(node.read(0, &vec![0; voters]), 0);
        node
    }

    /// The first clock is the node's own.
    fn with<R>(&mut self, clocks_s: &[i64], act: impl FnOnce(&mut Clock, &Readings<'_>) -> R) -> R {
        let clocks_us = Vec::from_iter(
            clocks_s
                .iter()
                .map(|s| (START_S + self.elapsed_s + s) * SECOND),
        );
        let readings = Readings {
            wall_us: clocks_us[0],
            monotonic_us: self.elapsed_s * SECOND,
            last_stamp_us: START_S * SECOND,
            time_changes: self.time_changes,
            step_us_max: 5 * SECOND,
            others_us: &clocks_us[1..],
            voters: self.voters,
        };
        act(&mut self.clock, &readings)
    }

    fn read(&mut self, after_s: i64, clocks_s: &[i64]) -> i64 {
        self.elapsed_s += after_s;
        self.with(clocks_s, Clock::read) / SECOND - START_S - self.elapsed_s
    }

    fn learn_from(&mut self, other: &mut Node, is_leader: bool) {
        let time = other.with(&[0], |clock, readings| clock.estimate(readings));
        self.with(&[0], |clock, readings| {
            clock.learn(readings, time.unwrap(), is_leader);
        });
    }
}

#[test]
fn a_small_step_is_followed_at_once() {
    assert_eq!(Node::running(3).read(1, &[5]), 5);
}

#[test]
fn a_minority_never_moves_the_time() {
    for (voters, clocks) in [
        (3, &[600][..]),
        (3, &[600, 0, 0]),
        (3, &[-600, 0]),
        (5, &[600, 600, 0]),
    ] {
        let mut node = Node::running(voters);
        assert_eq!(
            [node.read(1, clocks), node.read(DAY_S, clocks)],
            [0, 0],
            "{clocks:?}"
        );
    }
}

#[test]
fn a_step_must_last_a_minute_for_each_of_its_hours() {
    for (step_s, wait_s) in [(30, 60), (DAY_S, 24 * 60), (YEAR_S, 8_760 * 60)] {
        for clocks in [&[step_s][..], &[step_s, step_s, 0], &[0, step_s, step_s]] {
            let mut node = Node::running(clocks.len());
            let times = [1, wait_s - 1, 1].map(|after_s| node.read(after_s, clocks));
            assert_eq!(times, [0, 0, step_s], "{clocks:?}");
        }
    }
}

#[test]
fn a_step_that_changes_starts_over() {
    for between_s in [0, 900] {
        let mut node = Node::running(1);
        let times = [(1, 600), (30, between_s), (30, 600), (60, 600)];
        assert_eq!(
            times.map(|(after_s, at)| node.read(after_s, &[at])),
            [0, 0, 0, 600]
        );
    }
}

#[test]
fn only_a_small_lead_slows_the_time() {
    let mut node = Node::running(3);
    assert_eq!(
        [500, 1_000, 500].map(|after_s| node.read(after_s, &[-30; 3])),
        [-10, -30, -30]
    );
    assert_eq!(Node::running(3).read(DAY_S, &[-YEAR_S; 3]), 0);
}

#[test]
fn a_new_leader_continues_the_time_of_its_peers() {
    for is_leader in [true, false] {
        let mut node = Node::restarted(3);
        node.learn_from(&mut Node::running(3), is_leader);
        assert_eq!(node.read(1, &[DAY_S; 3]), 0);
    }
}

#[test]
fn a_node_that_was_suspended_catches_up_with_any_peer() {
    let (mut node, mut peer) = (Node::running(3), Node::running(3));
    peer.elapsed_s += DAY_S;
    peer.learn_from(&mut node, false);
    node.learn_from(&mut peer, false);
    assert_eq!([node.read(0, &[DAY_S]), peer.read(0, &[0])], [DAY_S, 0]);
}

#[test]
fn after_a_restart_the_clocks_tell_the_downtime() {
    for (voters, clocks, expected) in [
        (1, &[DAY_S][..], DAY_S),
        (3, &[DAY_S], 0),
        (3, &[2, DAY_S, DAY_S + 1], DAY_S),
        // Of two that differ, the slower one counts, unless it is behind the log.
        (3, &[DAY_S, 60], 60),
        (3, &[60, -DAY_S], 60),
    ] {
        assert_eq!(
            Node::restarted(voters).read(0, clocks),
            expected,
            "{clocks:?}"
        );
    }
}

#[test]
fn an_implausible_date_at_startup_is_ignored_until_it_is_corrected() {
    for wrong_s in [YEAR_S, -YEAR_S] {
        let mut node = Node::restarted(1);
        assert_eq!(
            [node.read(0, &[wrong_s]), node.read(600, &[wrong_s])],
            [0, 0]
        );
        assert_eq!(node.read(1, &[DAY_S]), DAY_S);
    }
}

#[test]
fn long_downtime_is_reported_for_a_day_or_until_the_time_is_set() {
    let is_reported = |node: &mut Node| node.with(&[0], |clock, it| clock.downtime(it)).is_some();
    let [mut short, mut long, mut corrected] = [1, 1, 1].map(Node::restarted);
    short.read(0, &[DAY_S - 1]);
    assert!(!is_reported(&mut short));
    for node in [&mut long, &mut corrected] {
        node.read(0, &[60 * DAY_S]);
        node.read(DAY_S - 1, &[60 * DAY_S]);
        assert!(is_reported(node));
    }
    long.read(1, &[60 * DAY_S]);
    corrected.time_changes += 1;
    corrected.read(0, &[0]);
    assert!(!is_reported(&mut long) && !is_reported(&mut corrected));
}

#[test]
fn setting_the_time_outdates_what_any_node_knew() {
    let [mut node, mut peer] = [3, 3].map(Node::restarted);
    assert_eq!(
        [node.read(0, &[DAY_S; 3]), peer.read(0, &[DAY_S; 3])],
        [DAY_S; 2]
    );
    node.time_changes += 1;
    node.learn_from(&mut peer, true);
    assert_eq!(node.read(1, &[0; 3]), 0);
}

#[test]
fn extreme_readings_do_not_overflow() {
    let mut node = Node::restarted(1);
    for wall_us in [i64::MIN, i64::MAX, 0, i64::MIN, i64::MAX] {
        let now_us = node.with(&[0], |clock, readings| {
            clock.read(&Readings {
                wall_us,
                ..*readings
            })
        });
        assert_eq!(now_us, START_S * SECOND);
    }
}
