//! Every acknowledged job ends once the faults are repaired. Lost workers are detected across
//! leader changes (F09), and no gate stays blocked after a clock jump (F18).

use super::Observations;

pub(super) fn check(observed: &mut Observations) {
    let unfinished: Vec<&String> = observed
        .submitted
        .iter()
        .filter(|(job, is_acknowledged)| **is_acknowledged && !observed.ended.contains(*job))
        .map(|(job, _)| job)
        .collect();
    if let Some(first) = unfinished.first() {
        let message = format!(
            "{} jobs did not finish, including {first}",
            unfinished.len()
        );
        observed.violate(message);
    }
}
