//! Routine audit records displace only their own kind (S156).

use fermata_pool::audit::{AUDIT_RECORDS_MAX, Action};

use super::*;

#[test]
fn assignments_and_pauses_displace_no_other_record() {
    let mut cluster = cluster();
    let mut llm = quota("llm", &[monthly(10)], &[]);
    llm.options.plans = vec![plan("gold", &[])];
    cluster.store(&llm);
    for _ in 0..2 {
        cluster.succeed(Command::CreditQuota(credit(
            "llm",
            None,
            &monthly(5),
            "once",
        )));
    }
    for part in Vec::from_iter(1..=AUDIT_RECORDS_MAX as u64 + 10).chunks(500) {
        let commands = part.iter().flat_map(|number| {
            let (scope, for_s) = ("cap:llm".into(), *number);
            [
                assign("llm", &format!("t{number}"), Some("gold"), None),
                Command::BackOff { scope, for_s },
            ]
        });
        cluster.apply_all(commands.collect());
    }
    cluster.restart();
    cluster.succeed(assign("llm", "last", None, Some(3)));
    let count = |action| {
        cluster
            .state
            .audit(None)
            .filter(|it| it.1.action == action)
            .count()
    };
    let actions = [
        Action::PutQuota,
        Action::CreditQuota,
        Action::AssignPlan,
        Action::BackOff,
    ];
    assert_eq!(
        actions.map(count),
        [1, 1, AUDIT_RECORDS_MAX, AUDIT_RECORDS_MAX]
    );
}
