//! The submissions that released formats reject, and later ones accept.

use alloc::format;

use crate::model::job::ScopeNumber;
use crate::model::job_spec::{Source, SourcedLimit};
use crate::model::limits::{InvalidField, LimitKind};
use crate::model::outcome::Refusal;
use crate::parts::gates::Gates;

/// Before format 6, a queue limit needs a job, rate or quota limit (S4).
pub(super) fn check_queue_has_gate(limits: &[SourcedLimit]) -> Result<(), Refusal> {
    let queue = limits
        .iter()
        .find(|it| matches!(&it.limit.kind, LimitKind::Queue(queue) if queue.amount > 0));
    let has_gate = limits.iter().any(|it| {
        matches!(
            it.limit.kind,
            LimitKind::Job(_) | LimitKind::Rate(_) | LimitKind::Quota(_)
        )
    });
    if let (Some(queue), false) = (queue, has_gate) {
        // Name the source, because the limit may be inherited.
        let from = match queue.source {
            Source::Submission => "from the launch request",
            Source::Event => "from its event",
            Source::Node => "from its workflow node",
            Source::Category => "from its event's category",
            Source::Universal => "from the universal settings",
        };
        return Err(Refusal::Invalid(InvalidField::new(
            "limits",
            format!("only a queue limit ({from})"),
            "a queue limit together with an enabled job or rate limit",
        )));
    }
    Ok(())
}

/// Before format 5, the quotas must be related, and the lender's permit must count against every `max`
/// of the borrower (S115).
pub(super) fn can_lend(gates: Gates<'_>, lender: ScopeNumber, borrower: ScopeNumber) -> bool {
    let definitions = gates.definitions;
    let is_covered = |pool| definitions.is_under(lender, pool) || !limits_slots(gates, pool);
    definitions.have_common_quota(lender, borrower) && definitions.lineage(borrower).all(is_covered)
}

fn limits_slots(gates: Gates<'_>, pool: ScopeNumber) -> bool {
    let overridden = gates
        .windows
        .scope(pool)
        .and_then(|scope| scope.sizes.as_ref()?.amount);
    // A pause stops borrowers too, so it needs no slot to take effect.
    overridden.is_some_and(|max| max > 0)
        || gates.definitions.quota_at(pool).is_some_and(|stored| {
            stored.quota.max.is_some()
                || stored
                    .quota
                    .tenant_limits()
                    .any(|(_, limits)| limits.max.is_some())
        })
}
