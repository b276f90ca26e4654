//! Pins the command, attributes and rows of format 9 for the versions of tasks (S251, S252).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Holder, WorkerDefinition};
use fermata_pool::limits::Limit;
use fermata_pool::task::{TaskDeclaration, TaskSettings, WorkerTasks};

use super::format_8_workers::{pinned_on, put, submit};

#[test]
fn task_versions_and_an_unsupported_job_are_restored() {
    let settings = TaskSettings {
        limits: vec![Limit::quota("vendor")],
        has_retry_delay: true,
        max: Some(5),
        schedule: vec!["0 2 * * *".into()],
        time_zone: Some("UTC".into()),
        notify: Some("alert".into()),
        priority: Some(-3),
    };
    let declare = |id, is_definition| {
        Command::DeclareTask(Box::new(TaskDeclaration {
            event: "a".into(),
            module: Some("mail".into()),
            id,
            settings: settings.clone(),
            is_definition,
        }))
    };
    let worker = WorkerDefinition {
        id: "w".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let (job, attempt, if_revision) = (Box::<str>::from("j"), 1, None);
    let put_worker = Command::PutWorker {
        worker,
        if_revision,
    };
    let completed = Command::Completed {
        job: job.clone(),
        attempt,
        code: 1,
        description: "unknown argument".into(),
        from: None,
    };
    let from = None;
    let commands = vec![
        put("a", Event::default()).with(vec![Attribute::Declared(settings.clone().into())]),
        declare(7, true),
        declare(8, false),
        put_worker.with(vec![Attribute::Tasks(WorkerTasks::new(vec![7], true))]),
        Command::WorkerSeen(Holder {
            worker: "w".into(),
            incarnation: "1".into(),
        }),
        submit("j", "a"),
        Command::Started { job, attempt, from },
        completed.with(vec![Attribute::Unsupported]),
    ];
    let state = pinned_on(9, "tasks", commands);
    assert_eq!(state.declared_settings("a"), Some(&settings));
    assert_eq!(state.task("a").unwrap().newer_than(7)[0].id, 8);
    assert_eq!(state.online_versions().worker(7), Some("w"));
    assert!(state.was_unsupported("j") && state.awaits_other_worker_until("j").is_some());
}
