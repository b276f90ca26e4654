//! Measures latency at a fixed request rate.
//!
//! Latency counts from a request's scheduled time, so it includes the wait for a free client. That
//! avoids coordinated omission: a stall counts against every request that was due during it.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::client::{Client, Tally, WARM_UP, run_for};
use crate::sample::Sample;

/// At high rates, one tick releases several requests, to limit the CPU spent on wake-ups.
const TICK_MIN: Duration = Duration::from_micros(200);
/// How long responses are awaited after the last request was due.
const DRAIN_MAX: Duration = Duration::from_secs(1);

struct Schedule {
    began: Instant,
    interval: Duration,
    /// One permit for each request that is due and not sent. Closed after the last is taken.
    due: Semaphore,
    next: Cell<u32>,
    /// In milliseconds, by request. Infinite unless the request succeeded.
    latencies: RefCell<Vec<f64>>,
}

/// Returns p50 and p99 in milliseconds. They are infinite if too many requests failed or were late.
pub(crate) async fn run(clients: Vec<impl Client>, per_second: u32, duration: Duration) -> Sample {
    let requests_in = |time: Duration| (time.as_secs_f64() * f64::from(per_second)) as usize;
    let schedule = Rc::new(Schedule {
        latencies: RefCell::new(vec![f64::INFINITY; requests_in(WARM_UP + duration)]),
        interval: Duration::from_secs(1) / per_second,
        due: Semaphore::new(0),
        next: Cell::new(0),
        began: Instant::now(),
    });
    let tally = Rc::new(Tally::default());
    let mut tasks = JoinSet::new();
    for client in clients {
        tasks.spawn_local(send_when_due(
            client,
            Rc::clone(&schedule),
            Rc::clone(&tally),
        ));
    }
    release_requests(&schedule).await.expect("a timerfd");
    run_for(&mut tasks, DRAIN_MAX).await;
    tasks.shutdown().await;

    let mut latencies = schedule.latencies.take().split_off(requests_in(WARM_UP));
    latencies.sort_by(f64::total_cmp);
    tally.sample(&[50, 99].map(|percent| latencies[latencies.len() * percent / 100]))
}

/// Uses a timerfd because Tokio's timers would add up to a millisecond to every latency.
async fn release_requests(schedule: &Schedule) -> io::Result<()> {
    let timer = timerfd_create(
        TimerfdClockId::Monotonic,
        TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
    )?;
    let timespec = |time: Duration| Timespec::try_from(time).map_err(io::Error::other);
    let tick = schedule.interval.max(TICK_MIN);
    // Aligns the ticks with the schedule. Zero would disarm the timer.
    let first = tick
        .saturating_sub(schedule.began.elapsed())
        .max(Duration::from_nanos(1));
    let ticks = Itimerspec {
        it_interval: timespec(tick)?,
        it_value: timespec(first)?,
    };
    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &ticks)?;
    #[expect(
        deprecated,
        reason = "sound with an `OwnedFd`; the replacement is unsafe"
    )]
    let timer = AsyncFd::with_interest(timer, Interest::READABLE)?;

    let total = schedule.latencies.borrow().len();
    let mut released = 0;
    while released < total {
        let read = |timer: &_| Ok(rustix::io::read(timer, &mut [0; 8])?);
        timer.async_io(Interest::READABLE, read).await?;
        let due = schedule.began.elapsed().div_duration_f64(schedule.interval) as usize;
        let due = due.min(total);
        schedule.due.add_permits(due - released);
        released = due;
    }
    Ok(())
}

async fn send_when_due(mut client: impl Client, schedule: Rc<Schedule>, tally: Rc<Tally>) {
    while let Ok(permit) = schedule.due.acquire().await {
        permit.forget();
        let index = schedule.next.replace(schedule.next.get() + 1);
        if index as usize + 1 == schedule.latencies.borrow().len() {
            schedule.due.close();
        }
        let scheduled = schedule.began + schedule.interval * (index + 1);
        let Some(succeeded) = tally.send(&mut client).await else {
            return;
        };
        if succeeded {
            let latency_ms = scheduled.elapsed().as_secs_f64() * 1e3;
            schedule.latencies.borrow_mut()[index as usize] = latency_ms;
        }
    }
}
