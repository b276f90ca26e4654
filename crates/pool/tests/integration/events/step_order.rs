//! Workflows share the cluster's room and the leader's attention, and nodes choose their workers (S236, S237).

use fermata_pool::command::Settings;
use fermata_pool::memory::BUDGET_BYTES_MIN;

use super::workflows::{NodeSpec, put_workflow};
use super::*;

const WIDE: [NodeSpec<'_>; 100] = [("a", &[]); 100];

/// The workflows `v`, `w` and `x` have 100 steps each, and no worker.
fn wide() -> Cluster {
    let mut cluster = Cluster::new(LATEST);
    cluster.apply(put_event("a", Vec::new(), None));
    for id in ["v", "w", "x"] {
        cluster.apply(put_workflow(id, &WIDE, Vec::new(), Vec::new()));
    }
    cluster
}

#[test]
fn waiting_steps_leave_room_for_other_events_and_workflows() {
    let settings = Box::new(Settings {
        unfinished_max: 100,
        ..Settings::default()
    });
    let if_revision = None;
    let bytes = 4 * BUDGET_BYTES_MIN;
    for bound in [
        Command::PutSettings {
            settings,
            if_revision,
        },
        Command::SetMemoryBudget { bytes },
    ] {
        let mut cluster = wide();
        cluster.apply(bound);
        for workflow in ["v", "w"] {
            let full = Outcome::Refused(Refusal::ClusterFull);
            let mut runs = (0..).map(|run| submit(&format!("{workflow}{run}")));
            while cluster.apply(runs.next().unwrap()) != full {
                while cluster.submit_steps() > 0 {}
            }
        }
        cluster.restart();
        cluster.submit_all(&["a1", "x1"]);
        cluster.submit_steps();
        assert_eq!(
            [cluster.status("a1"), cluster.status("x1.0")],
            [JobStatus::Queued, JobStatus::Queued]
        );
    }
}

#[test]
fn higher_priority_goes_first_and_equal_workflows_take_turns() {
    let mut cluster = wide();
    cluster.submit_all(&["v1", "v2", "w1"]);
    let urgent = JobRequest {
        priority: Some(100),
        ..request("w2")
    };
    cluster.apply_all(vec![Command::Submit(Box::new(urgent)), submit("x1")]);
    let state = &cluster.state;
    let runs = Vec::from_iter(
        state
            .due_steps()
            .map(|step| &*state.job_by_number(step.run).unwrap().job.id),
    );
    assert_eq!((runs.len(), &runs[..100]), (500, &["w2"; 100][..]));
    assert_eq!(runs[100..104], ["v1", "x1", "v1", "x1"]);
}

#[test]
fn rerun_has_the_current_inherited_params_and_keeps_submitted_ones() {
    let mut cluster = wide();
    let define = |params: &[u8]| {
        let mut put = put_workflow("w", &WIDE[..1], Vec::new(), Vec::new());
        if let Command::With { command, .. } = &mut put
            && let Command::PutEvent { event, .. } = &mut **command
        {
            event.params = Some(params.into());
        }
        put
    };
    let own = JobRequest {
        params: Some(Box::from(*b"3")),
        ..request("w2")
    };
    cluster.apply_all(vec![
        define(b"1"),
        submit("w1"),
        Command::Submit(Box::new(own)),
        define(b"2"),
    ]);
    for (run, expected) in [("w1", b"2"), ("w2", b"3")] {
        cluster.apply(Command::Cancel { job: run.into() });
        let again = format!("{run}-again");
        cluster.rerun_as(run, &again);
        assert_eq!(
            cluster.state.job(&again).unwrap().params,
            Some(&expected[..])
        );
    }
}

#[test]
fn targets_of_a_node_win_and_a_run_keeps_them() {
    let mut cluster = Cluster::new(LATEST);
    let (mut event, if_revision) = (event("a", Vec::new()), None);
    event.targets = vec!["production".into()];
    cluster.apply(Command::PutEvent { event, if_revision });
    let targets = Attribute::NodeTargets([vec!["staging".into()], Vec::new()].into());
    let put = |nodes, attributes| put_workflow("w", &WIDE[..nodes], Vec::new(), attributes);
    assert_eq!(
        invalid_field(cluster.apply(put(3, vec![targets.clone()]))),
        "nodes"
    );
    cluster.apply_all(vec![
        put(2, vec![targets]),
        submit("w1"),
        put(2, Vec::new()),
    ]);
    cluster.restart();
    cluster.submit_steps();
    let found = ["w1.0", "w1.1"].map(|step| &*cluster.state.job(step).unwrap().spec.targets[0]);
    assert_eq!(found, ["staging", "production"]);
}
