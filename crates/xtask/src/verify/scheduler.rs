//! Runs jobs in parallel.
//!
//! Cluster tests mostly wait, but miss their deadlines on an overloaded machine. They share a fixed
//! number of slots, and background jobs use the CPU time that they leave.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::job::{Job, Kind, Load, Outcome};
use super::{Report, process};

const SLOTS_PER_CORE: usize = 2;
/// The tests share one disk, however many cores there are.
const CORES_MAX: usize = 6;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

pub(super) fn run(mut pending: Vec<Job>, report: &mut Report) -> io::Result<()> {
    let cores = thread::available_parallelism()
        .map_or(1, usize::from)
        .min(CORES_MAX);
    pending.sort_by_key(|job| job.load);
    let (mut running, total, mut shown_at) = (Vec::new(), pending.len(), Instant::now());
    let (sender, results) = sync_channel(0);
    let has_foreground = Arc::new(AtomicBool::new(true));
    loop {
        while !process::is_interrupted()
            && let Some(next) = pending
                .iter()
                .position(|job| fits(job.load, &running, cores))
        {
            let (mut job, sender) = (pending.remove(next), sender.clone());
            let has_foreground = Arc::clone(&has_foreground);
            running.push(job.load);
            thread::spawn(move || {
                let started = Instant::now();
                let result = job.run(&has_foreground);
                let _ = sender.send((job, started, result));
            });
        }
        if running.is_empty() {
            break;
        }
        if running.iter().all(|load| load.is_background()) {
            has_foreground.store(false, Ordering::Relaxed);
        }
        let (job, started, outcome) = results.recv().map_err(io::Error::other)?;
        if let Some(index) = running.iter().position(|load| *load == job.load) {
            running.swap_remove(index);
        }
        let Outcome {
            counts,
            output,
            cpu,
        } = outcome;
        report.times.add(job.group, started.elapsed(), cpu);
        if job.kind == Kind::Test {
            report.record_test(&job.name, started, cpu, counts);
        } else {
            report.record(&job.name, started, Some(cpu), counts);
        }
        output.lines().for_each(|line| println!("    {line}"));
        if shown_at.elapsed() >= PROGRESS_INTERVAL {
            shown_at = Instant::now();
            let done = total - pending.len() - running.len();
            println!("== {done} of {total} done, {} failed", report.counts.failed);
        }
    }
    if process::is_interrupted() {
        return Err(io::Error::other("interrupted"));
    }
    Ok(())
}

fn fits(load: Load, running: &[Load], cores: usize) -> bool {
    if load == Load::Cargo && running.contains(&load) {
        return false;
    }
    if load.is_background() {
        return running.iter().filter(|other| other.is_background()).count() < cores;
    }
    let capacity = cores * SLOTS_PER_CORE;
    let slots = |load: &Load| match load {
        Load::Exclusive => capacity,
        Load::Busy => SLOTS_PER_CORE,
        Load::Light => 1,
        Load::Cargo | Load::Background => 0,
    };
    running.iter().chain([&load]).map(slots).sum::<usize>() <= capacity
}

#[cfg(test)]
mod tests {
    use super::Load::{Background, Busy, Cargo, Exclusive, Light};
    use super::fits;

    #[test]
    fn every_job_fits_on_an_idle_machine() {
        for load in [Exclusive, Busy, Light, Cargo, Background] {
            assert!(fits(load, &[], 1), "{load:?}");
        }
    }

    #[test]
    fn background_jobs_have_their_own_limit() {
        assert!(fits(Background, &[Exclusive, Background], 2));
        assert!(!fits(Background, &[Background, Background], 2));
        assert!(fits(Light, &[Busy, Light, Background, Background], 2));
        assert!(fits(Background, &[Cargo], 2));
        assert!(!fits(Cargo, &[Cargo], 2));
        assert!(!fits(Light, &[Busy, Busy], 2));
        assert!(!fits(Light, &[Exclusive], 2));
        assert!(!fits(Exclusive, &[Light], 2));
    }
}
