//! Children that have no job yet are selected and cancelled like jobs (S241).

use fermata_pool::children::{ChildId, ChildRequest};
use fermata_pool::job::JobNumber;
use fermata_pool::query::{JobSelector, StateKind};

use super::children::child;
use super::*;

impl Cluster {
    /// Reads short pages, so that they end inside parents.
    pub(super) fn unsubmitted(&self, selector: &JobSelector) -> Vec<ChildId> {
        let (mut found, mut cursor) = (Vec::new(), None);
        let parents = JobNumber(0)..JobNumber(u64::MAX);
        loop {
            let page =
                (self.state).select_unsubmitted_children(selector, &parents, cursor, 3, self.now);
            found.extend(page.children.iter().map(|(_, child)| *child));
            cursor = page.next;
            if cursor.is_none() {
                return found;
            }
        }
    }
}

fn delayed(event: &str, delay_s: u64) -> ChildRequest {
    ChildRequest {
        delay_s,
        ..child(event)
    }
}

#[test]
fn each_filter_applies_to_unsubmitted_children() {
    let mut cluster = cluster(10);
    cluster.apply(put_event("c", Vec::new(), None));
    cluster.submit_all(&["a1"]);
    let of_acme = ChildRequest {
        tenant: Some("acme".into()),
        ..delayed("b", 600)
    };
    cluster.fan_out(
        "a1",
        &[child("b"), delayed("b", 5), of_acme, delayed("c", 600)],
    );
    cluster.wait(10);
    let positions = |change: &dyn Fn(&mut JobSelector)| {
        let mut selector = JobSelector::default();
        change(&mut selector);
        Vec::from_iter(cluster.unsubmitted(&selector).iter().map(|it| it.position))
    };
    assert_eq!(positions(&|_| {}), [1, 2, 3]);
    assert_eq!(positions(&|it| it.event = Some("b".into())), [1, 2]);
    assert_eq!(positions(&|it| it.tenant = Some("acme".into())), [2]);
    assert_eq!(positions(&|it| it.pool = Some("cap:vendor".into())), [1, 2]);
    assert_eq!(positions(&|it| it.pool = Some("event:c".into())), [3]);
    assert_eq!(positions(&|it| it.state = Some(StateKind::Queued)), [1]);
    assert_eq!(positions(&|it| it.state = Some(StateKind::Delayed)), [2, 3]);
    assert_eq!(positions(&|it| it.until = Some(cluster.now)), [1, 2, 3]);
    assert!(positions(&|it| it.since = Some(cluster.now)).is_empty());
    assert!(positions(&|it| it.state = Some(StateKind::Active)).is_empty());

    let ids = cluster.child_ids("a1");
    let found = ids.iter().map(|id| cluster.state.unsubmitted_child(id));
    let found = Vec::from_iter(found.map(|it| Some(it?.0.position)));
    assert_eq!(found, [None, Some(1), Some(2), Some(3)]);
}

#[test]
fn cancelled_child_counts_once_and_runs_in_a_rerun() {
    let mut cluster = cluster(10);
    cluster.submit_all(&["a1"]);
    cluster.fan_out("a1", &[delayed("b", 5), delayed("b", 600)]);
    let children = cluster.unsubmitted(&JobSelector::default());
    cluster.wait(5);
    cluster.submit_children();
    for child in children {
        let outcomes = cluster.apply_all(vec![Command::CancelChild(child); 2]);
        assert!(
            matches!(
                outcomes[..],
                [Outcome::Job(_), Outcome::Refused(Refusal::Final)]
            ),
            "{outcomes:?}"
        );
        cluster.restart();
    }
    assert_eq!(cluster.error_of("a1"), "2 of 2 children failed: cancelled");
    cluster.starts.clear();
    cluster.rerun_as("a1", "a2");
    cluster.wait(600);
    cluster.submit_children();
    cluster.drain_jobs();
    assert_eq!(cluster.child_counts("a2"), Some([2, 2, 0]));
}

#[test]
fn child_is_cancelled_before_the_opening_has_reached_it() {
    let mut cluster = cluster(10);
    cluster.submit_all(&["a1"]);
    let mut children = vec![delayed("a", 600); 4_500];
    children.push(child("b"));
    cluster.spawn_at("a1", 0, &children);
    cluster.exit_with("a1", 0, vec![Attribute::Children(4_501)]);
    let selector = JobSelector {
        event: Some("b".into()),
        ..JobSelector::default()
    };
    let found = cluster.unsubmitted(&selector);
    cluster.apply(Command::CancelChild(found[0]));
    cluster.submit_children();
    assert_eq!(cluster.child_counts("a1"), Some([4_501, 0, 1]));
    assert!(cluster.unsubmitted(&selector).is_empty());
    assert_eq!(cluster.state.check_invariants(), Ok(()));
}
