//! Keeps one audit record for all steps of a bulk action (S100).

use alloc::string::String;
use alloc::vec::Vec;

use crate::model::audit::{
    ACTOR_BYTES_MAX, Action, AuditValues, Field, FieldChange, VALUES_BYTES_MAX, Value,
};
use crate::model::limits::within;
use crate::model::outcome::Refusal;
use crate::model::rerun::{BulkKind, BulkStep};
use crate::model::time::Instant;
use crate::model::validation::truncate;
use crate::parts::access::Access;
use crate::parts::access::audit_log::AuditDraft;
use crate::schema::header::Header;

/// A step looks for the record of its action among this many of the newest.
const RECORDS_SEARCHED_MAX: usize = 100;

/// An action gets another record after this long.
const RECORD_OPEN_S: u64 = 3_600;

impl Access {
    pub(crate) fn audit_bulk_step(
        &mut self,
        actor: &str,
        step: &BulkStep,
        index: u64,
        header: &mut Header,
    ) -> Result<(), Refusal> {
        within(
            "filter",
            step.filter.len() as u64,
            0,
            VALUES_BYTES_MAX as u64,
        )
        .map_err(Refusal::Invalid)?;
        let action = match step.kind {
            BulkKind::Retry => Action::RetryJobs,
            BulkKind::Dismiss => Action::DismissJobs,
            BulkKind::Cancel => Action::CancelJobs,
        };

        let earlier = step
            .continues
            .then(|| self.open_record(actor, action, step, header.now()));
        if let Some((number, jobs)) = earlier.flatten() {
            let total = step.jobs.saturating_add(jobs);
            self.tables.audit_values.insert(number, values(step, total));
            return Ok(());
        }
        let draft = AuditDraft {
            action,
            target: "".into(),
            text: String::new(),
            values: Some(values(step, step.jobs)),
        };
        self.store_audit_record(actor, draft, None, index, header);
        Ok(())
    }

    /// The number and job count of the record that an earlier step wrote.
    fn open_record(
        &self,
        actor: &str,
        action: Action,
        step: &BulkStep,
        now: Instant,
    ) -> Option<(u64, u64)> {
        let actor = truncate(actor, ACTOR_BYTES_MAX);
        self.audit(None)
            .take(RECORDS_SEARCHED_MAX)
            .take_while(|(_, record)| record.at.plus_s(RECORD_OPEN_S) > now)
            .filter(|(_, record)| record.action == action && *record.actor == *actor)
            .find_map(|(number, _)| {
                let [filter, jobs] = &self.audit_values(number)?.fields[..] else {
                    return None;
                };
                match (&filter.after, &jobs.after) {
                    (Value::Json(filter), Value::Unsigned(jobs)) if *filter == step.filter => {
                        Some((number, *jobs))
                    }
                    _ => None,
                }
            })
    }
}

fn values(step: &BulkStep, jobs: u64) -> AuditValues {
    let change = |field, after| FieldChange {
        field,
        before: Value::Unset,
        after,
    };
    AuditValues {
        has_before: false,
        has_after: true,
        fields: Vec::from([
            change(Field::Filter, Value::Json(step.filter.clone())),
            change(Field::Jobs, Value::Unsigned(jobs)),
        ]),
    }
}
