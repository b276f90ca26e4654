//! Committed timestamps never decrease along the log.
//!
//! > S36: An entry's timestamp is the later of the leader's clock and the last timestamp.
//!
//! This must also hold across leader changes.

use super::executions;
use crate::history::History;
use crate::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    let mut starts: Vec<_> = executions(history)
        .map(|execution| &execution.begin)
        .collect();
    starts.sort_by_key(|begin| begin.start_index);
    for pair in starts.windows(2) {
        let [earlier, later] = pair else { continue };
        if later.start_us < earlier.start_us {
            report.violate(
                Invariant::StampsRise,
                format!(
                    "{} attempt {} at {:?} started {} µs before {} attempt {} at {:?}",
                    later.job,
                    later.attempt,
                    later.start_index,
                    earlier.start_us - later.start_us,
                    earlier.job,
                    earlier.attempt,
                    earlier.start_index
                ),
            );
        }
    }
}
