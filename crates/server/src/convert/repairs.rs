//! Drops or shortens the invalid details of a completion, with a warning for each.
//!
//! The work has ended either way, and a rejected completion would keep its slot until the lease ends.

use std::collections::BTreeMap;

use fermata_api::bounds::{COSTS_MAX, COUNT_MAX};
use fermata_api::description::tail;
use fermata_api::excerpt::excerpt;
use fermata_api::quotas::Throttled;
use fermata_pool::id::{check_scope_name, is_unit};
use fermata_pool::limits::InvalidField;

use super::reports::description_bytes_max;

/// The warnings about one completion.
#[derive(Default)]
pub(crate) struct Repairs(pub(crate) Vec<String>);

impl Repairs {
    pub(crate) fn of(
        code: i32,
        description: &mut Option<String>,
        cost: &mut BTreeMap<String, u64>,
        throttled: &mut Option<Throttled>,
    ) -> Self {
        let mut repairs = Self::default();
        let bytes_max = description_bytes_max(code);
        if let Some(text) = description.take_if(|text| text.len() > bytes_max) {
            *description = Some(tail(text, bytes_max));
            repairs.warn(format!(
                "kept the last {bytes_max} bytes of the description"
            ));
        }
        repairs.repair_costs(cost);
        if let Some(throttled) = throttled
            && let Some(window) = throttled.window.take_if(|window| !is_window(window))
        {
            let window = excerpt(&window);
            repairs.warn(format!(
                "backed off all of the job's windows, because \"{window}\" is no window ID"
            ));
        }
        repairs
    }

    fn repair_costs(&mut self, cost: &mut BTreeMap<String, u64>) {
        let mut kept = 0;
        cost.retain(|name, amount| {
            if !is_window(name) && !is_unit(name) {
                let name = excerpt(name);
                self.warn(format!(
                    "ignored the cost of \"{name}\", which is neither a unit nor a window ID"
                ));
                return false;
            }
            if kept == COSTS_MAX {
                self.warn(format!(
                    "ignored the cost of {name:?}, because a completion has at most {COSTS_MAX}"
                ));
                return false;
            }
            if *amount > COUNT_MAX {
                *amount = COUNT_MAX;
                self.warn(format!("lowered the cost of {name:?} to {COUNT_MAX}"));
            }
            kept += 1;
            true
        });
    }

    /// Warns of a detail that has failed its check.
    pub(crate) fn ignore(&mut self, fault: &InvalidField) {
        self.warn(format!("ignored {fault}"));
    }

    fn warn(&mut self, warning: String) {
        self.0.push(warning);
    }
}

fn is_window(name: &str) -> bool {
    check_scope_name("window", name).is_ok()
}
