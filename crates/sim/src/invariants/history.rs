//! The recorded history passes `fermata-audit`: acknowledged submissions exist, attempts run once,
//! limits hold, and jobs start in queue order.

use super::Observations;

pub(super) fn check(observed: &mut Observations) {
    let report = fermata_audit::check(&observed.history);
    let violations: Vec<String> = report
        .violations
        .iter()
        .map(|it| format!("{it:?}"))
        .collect();
    for violation in violations {
        observed.violate(violation);
    }
}
