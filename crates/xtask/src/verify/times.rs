//! How long each group has taken.

use std::collections::BTreeMap;
use std::time::Duration;

use super::groups::Group;

#[derive(Default)]
pub(super) struct Times {
    groups: BTreeMap<Group, Sum>,
}

#[derive(Default)]
struct Sum {
    jobs: usize,
    elapsed: Duration,
    cpu: Duration,
}

impl Times {
    pub(super) fn add(&mut self, group: Group, elapsed: Duration, cpu: Duration) {
        let sum = self.groups.entry(group).or_default();
        sum.jobs += 1;
        sum.elapsed += elapsed;
        sum.cpu += cpu;
    }

    /// Jobs overlap, and those at idle priority mostly wait, so only the CPU times add up.
    pub(super) fn print(&self) {
        if self.groups.is_empty() {
            return;
        }
        println!(
            "  {:<14}{:>6}{:>11}{:>9}",
            "group", "jobs", "elapsed", "CPU"
        );
        for (group, sum) in &self.groups {
            let (elapsed, cpu) = (sum.elapsed.as_secs(), sum.cpu.as_secs());
            println!(
                "  {:<14}{:>6}{elapsed:>9} s{cpu:>7} s",
                group.name(),
                sum.jobs
            );
        }
    }
}
