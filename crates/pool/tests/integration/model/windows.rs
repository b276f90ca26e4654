//! Derives rate windows from the history.

use super::history::{Fact, Job, Model, Number, Scope, override_change};
use super::job_spec;
use super::named_quotas::{is_quota_override, period_end, reserve_at};
use fermata_pool::command::{Command, Override};
use fermata_pool::limits::{Align, Style};
use fermata_pool::quota::Rate;
use fermata_pool::time::{Boundaries, Instant};

/// Units that a window counts.
#[derive(Clone, Debug)]
struct Charge {
    /// The attempt, if this is a start.
    start: Option<(Number, u32)>,
    at: Instant,
    /// The time from which a sliding window counts it (S63).
    counts_from: Instant,
    units: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Window {
    pub(crate) number: usize,
    pub(crate) settings: Rate,
    pub(crate) sizes: Option<Override>,
    /// The count of a large override (S68).
    large_count: Option<u64>,
    /// Whether the override is that of a quota (S125).
    keeps_burst: bool,
    /// The time that this state refers to.
    pub(crate) at: Instant,
    /// Where a fixed window ends.
    end: Instant,
    /// The unrefunded charges. A sliding window has only those that it retains.
    charges: Vec<Charge>,
    /// A sliding window has dropped the charges up to this time.
    pruned_until: Instant,
    /// The tokens of a bucket, in units of 1/(length in µs) of a token.
    tokens: i128,
    /// The most recently submitted job that started in it.
    pub(crate) newest: Option<Number>,
    /// A former, longer length of a sliding window, and when it has passed (S89).
    retention: Option<(u32, Instant)>,
}

/// When one more start is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Opening {
    Open,
    At(Instant),
    Never,
}

fn length_us(window_s: u32) -> i128 {
    i128::from(window_s) * 1_000_000
}

/// The instant at which `units` have accrued at `per_us`, rounded up to a whole µs.
fn after(at: Instant, units: i128, per_us: i128) -> Instant {
    let us = (units + per_us - 1) / per_us;
    at.plus_us(us.try_into().unwrap_or(i64::MAX))
}

/// The end of the window that contains `at` (S24, S25).
fn boundary(at: Instant, window_s: u32, align: Align, boundaries: &Boundaries) -> Instant {
    match (align, window_s) {
        (Align::Local, 1) => boundaries.second,
        (Align::Local, 60) => boundaries.minute,
        (Align::Local, 3_600) => boundaries.hour,
        (Align::Local, 86_400..) => boundaries.day,
        _ => {
            let length = i64::from(window_s) * 1_000_000;
            Instant::from_us((at.us() / length + 1) * length)
        }
    }
}

/// What determines where a fixed window ends.
struct Ends<'a> {
    name: &'a str,
    /// The history so far.
    facts: &'a [Fact],
    boundaries: Boundaries,
}

impl Ends<'_> {
    /// The next boundary of a window that counts a calendar period (S83).
    fn of_period(&self, window: &Window) -> Option<Instant> {
        let has_own_length = window.window_s() == window.settings.window_s;
        period_end(self.facts, self.name, window.at).filter(|_| has_own_length)
    }

    fn of(&self, window: &Window) -> Instant {
        let window_s = window.window_s();
        let is_local = window_s <= 86_400 || window_s == window.settings.window_s;
        let align = if is_local {
            window.settings.align
        } else {
            Align::Utc
        };
        let end = self.of_period(window);
        end.unwrap_or_else(|| boundary(window.at, window_s, align, &self.boundaries))
    }
}

impl Window {
    fn override_count(&self) -> Option<u64> {
        let count = self.sizes.as_ref().and_then(|sizes| sizes.count);
        self.large_count.or(count.map(u64::from))
    }

    /// The effective rate.
    fn rate(&self) -> u64 {
        match (self.settings.style, self.override_count()) {
            (Style::Sliding, Some(count)) if self.large_count.is_none() => count.min(100_000),
            (_, count) => count.unwrap_or(self.settings.count),
        }
    }

    /// The effective burst.
    fn burst(&self) -> u64 {
        let Rate {
            count: own, burst, ..
        } = self.settings;
        match self.override_count() {
            None => burst,
            Some(count) if !self.keeps_burst => count,
            Some(count) if count <= own => burst.min(count),
            Some(count) => {
                (u128::from(count) * u128::from(burst.min(own)) / u128::from(own)) as u64
            }
        }
    }

    /// The effective length.
    pub(crate) fn window_s(&self) -> u32 {
        let window_s = self.sizes.as_ref().and_then(|sizes| sizes.window_s);
        window_s.unwrap_or(self.settings.window_s)
    }

    fn capacity(&self) -> i128 {
        i128::from(self.burst()) * length_us(self.window_s())
    }

    fn advance(&mut self, at: Instant) {
        let gained = i128::from(self.rate()) * i128::from(at.since_us(self.at));
        self.tokens = (self.tokens + gained).min(self.capacity());
        self.at = at;
        self.prune_charges();
    }

    /// A sliding window retains starts for the longer of its own and its effective length (S33).
    fn prune_charges(&mut self) {
        if self.settings.style == Style::Sliding {
            let keep_us = i64::from(self.window_s().max(self.retained_s())) * 1_000_000;
            self.pruned_until = self.pruned_until.max(self.at.plus_us(-keep_us));
            self.charges.retain(|it| it.counts_from > self.pruned_until);
        }
    }

    /// The length for which a sliding window retains starts, apart from any override.
    fn retained_s(&self) -> u32 {
        let former = self.retention.map_or(0, |(window_s, _)| window_s);
        former.max(self.settings.window_s)
    }

    /// Changes the settings. A shorter length keeps the history of the longer one (S89).
    fn adopt(&mut self, settings: Rate) {
        if settings.style == Style::Sliding && settings.window_s < self.settings.window_s {
            let longer = self.retained_s();
            self.retention = Some((longer, self.at.plus_s(longer.into())));
        }
        self.retention.take_if(|it| it.0 <= settings.window_s);
        self.settings = settings;
    }

    /// The units in use: those counted, or the missing tokens, rounded up.
    pub(crate) fn used(&self) -> u64 {
        if self.settings.style != Style::TokenBucket {
            return self.count();
        }
        let whole = self.tokens.div_euclid(length_us(self.window_s()));
        let missing = i128::from(self.burst()) - whole;
        missing.try_into().expect("no more tokens than the burst")
    }

    /// The units that are known to have been used within the last `length_s` (S82).
    pub(crate) fn used_within(&self, length_s: u32) -> u64 {
        if self.settings.style != Style::Sliding {
            return if self.window_s() <= length_s {
                self.used()
            } else {
                0
            };
        }
        let is_within = |it: &&Charge| it.counts_from.plus_s(length_s.into()) > self.at;
        self.charges
            .iter()
            .filter(is_within)
            .map(|it| it.units)
            .sum()
    }

    /// Charges a window now until `units` are in use, and a token bucket at most until it is empty.
    pub(crate) fn top_up(&mut self, units: u64) {
        let mut missing = units.saturating_sub(self.used());
        if self.settings.style == Style::TokenBucket {
            missing = missing.min(self.count());
        }
        self.add(missing);
    }

    pub(crate) fn add(&mut self, units: u64) {
        if units > 0 {
            self.charge(None, units, None);
        }
    }

    /// Puts what this window has used into an unused one (S82, first row). A window of a calendar
    /// period keeps the end that it has.
    pub(crate) fn continued_in(&self, mut next: Window, is_period: bool) -> Window {
        if self.settings.style != next.settings.style {
            next.add(self.used());
            return next;
        }
        let (before, now) = (length_us(self.window_s()), length_us(next.window_s()));
        let missing = ((self.capacity() - self.tokens) * now + before - 1) / before;
        next.tokens = (next.capacity() - missing).max(-1_000_000_000_000 * now);
        if before == now && !is_period {
            next.end = self.end;
        }
        let settings = std::mem::replace(&mut next.settings, self.settings);
        (next.charges, next.pruned_until) = (self.charges.clone(), self.pruned_until);
        (next.number, next.retention) = (self.number, self.retention);
        next.adopt(settings);
        next.prune_charges();
        next
    }

    fn charge(&mut self, start: Option<(Number, u32)>, units: u64, newest: Option<Number>) {
        if self.retention.take_if(|it| it.1 <= self.at).is_some() {
            self.prune_charges();
        }
        let ahead = self.charges.iter().map(|it| it.counts_from).max();
        let slice_us = i64::from(self.window_s()) * 10;
        let counts_from = match ahead.filter(|ahead| *ahead >= self.at) {
            Some(ahead) => ahead,
            None if self.settings.style != Style::Sliding || self.count() < 100_000 => self.at,
            None => Instant::from_us((self.at.us() + slice_us - 1) / slice_us * slice_us),
        };
        self.charges.push(Charge {
            start,
            at: self.at,
            counts_from,
            units,
        });
        self.newest = self.newest.max(newest);
        let token = length_us(self.window_s());
        self.tokens = (self.tokens - i128::from(units) * token).max(-1_000_000_000_000 * token);
    }

    fn refund(&mut self, start: (Number, u32), units: u64) {
        for charge in &mut self.charges {
            if charge.start == Some(start) && charge.at > self.pruned_until {
                charge.units -= units;
            }
        }
        self.charges.retain(|charge| charge.units > 0);
        self.tokens += i128::from(units) * length_us(self.window_s());
        self.tokens = self.tokens.min(self.capacity());
    }

    /// Changes the settings or the override at the window's current time.
    fn resize(&mut self, ends: &Ends<'_>, change: impl FnOnce(&mut Window)) {
        let before = self.window_s();
        change(self);
        let now = self.window_s();
        if before != now {
            self.end = ends.of(self);
            self.tokens = (self.tokens * length_us(now)).div_euclid(length_us(before));
        }
        self.tokens = self.tokens.min(self.capacity());
        self.prune_charges();
    }

    /// Whether an override sets the rate.
    fn is_overridden(&self) -> bool {
        let sets_rate = |sizes: &Override| sizes.count.is_some() || sizes.window_s.is_some();
        self.sizes.as_ref().is_some_and(sets_rate)
    }

    pub(crate) fn is_expired(&self) -> bool {
        match self.settings.style {
            Style::Fixed => self.end <= self.at,
            Style::Sliding => self.charges.is_empty(),
            Style::TokenBucket => !self.is_overridden() && self.tokens == self.capacity(),
        }
    }

    /// When the units of each counted charge leave a sliding window, in order.
    fn leaving(&self) -> Vec<(Instant, u64)> {
        let length_s = u64::from(self.window_s());
        let leave = |charge: &Charge| (charge.counts_from.plus_s(length_s), charge.units);
        let mut leaving: Vec<(Instant, u64)> = self.charges.iter().map(leave).collect();
        leaving.retain(|(leaves, _)| *leaves > self.at);
        leaving.sort();
        leaving
    }

    /// The counted units, or the whole tokens of a bucket.
    pub(crate) fn count(&self) -> u64 {
        match self.settings.style {
            Style::Fixed => self.charges.iter().map(|charge| charge.units).sum(),
            Style::Sliding => self.leaving().iter().map(|(_, units)| units).sum(),
            Style::TokenBucket => {
                let whole = self.tokens.max(0) / length_us(self.window_s());
                whole.try_into().expect("an allowed burst")
            }
        }
    }

    pub(crate) fn max(&self) -> u64 {
        match self.settings.style {
            Style::Fixed | Style::Sliding => self.rate(),
            Style::TokenBucket => self.burst(),
        }
    }

    /// False if the window retains starts but counts none (S33).
    pub(crate) fn is_shown(&self) -> bool {
        self.settings.style != Style::Sliding || self.count() > 0
    }

    pub(crate) fn expires_at(&self) -> Option<Instant> {
        match self.settings.style {
            Style::Fixed => Some(self.end),
            Style::Sliding => self.leaving().last().map(|(at, _)| *at),
            Style::TokenBucket if self.is_overridden() => None,
            Style::TokenBucket => Some(after(
                self.at,
                self.capacity() - self.tokens,
                i128::from(self.rate()),
            )),
        }
    }

    /// The window as a job with a count of its own sees it (S197).
    pub(crate) fn with_job_count(mut self, own: Option<Rate>) -> Window {
        let shape = |it: &Rate| (it.style, it.window_s);
        if let Some(own) = own.filter(|own| shape(own) == shape(&self.settings)) {
            self.settings.count = own.count;
        }
        self
    }

    /// When a start of this cost is allowed (S29, S62).
    pub(crate) fn opening(&self, cost: u64) -> Opening {
        let needed = cost.min(self.max());
        match self.settings.style {
            Style::Fixed | Style::Sliding if self.count() + needed <= self.rate() => Opening::Open,
            Style::Fixed => Opening::At(self.end),
            Style::Sliding => {
                let mut count = self.count();
                let fits = self.leaving().into_iter().find(|(_, units)| {
                    count -= units;
                    count + needed <= self.rate()
                });
                Opening::At(fits.expect("an empty window has room").0)
            }
            Style::TokenBucket => {
                let missing = i128::from(needed) * length_us(self.window_s()) - self.tokens;
                if missing <= 0 {
                    Opening::Open
                } else {
                    Opening::At(after(self.at, missing, i128::from(self.rate())))
                }
            }
        }
    }

    /// Applies a fact that changes an open window. Returns whether it may have expired.
    fn note(&mut self, fact: &Fact, ends: &Ends<'_>, retains: bool) -> bool {
        let name = ends.name;
        match fact {
            Fact::SettingsChanged { scope, settings } if **scope == *name && retains => {
                self.resize(ends, |it| it.adopt(*settings));
            }
            Fact::SettingsChanged { scope, settings } if **scope == *name => {
                self.resize(ends, |it| it.settings = *settings);
            }
            Fact::Calendar(calendar) => {
                let end = ends
                    .of_period(self)
                    .filter(|it| calendar.boundaries.contains(it));
                self.end = end.unwrap_or(self.end);
            }
            Fact::Started(start) => {
                if let Some((.., units)) = start.taken.iter().find(|it| *it.0 == *name) {
                    self.charge(Some((start.job, start.attempt)), *units, Some(start.job));
                }
            }
            Fact::Charged { scope, units, job } if **scope == *name => {
                self.charge(None, *units, *job);
            }
            Fact::Refunded {
                job,
                attempt,
                scope,
                units,
            }
            | Fact::Surplus {
                job,
                attempt,
                scope,
                units,
            } if **scope == *name => {
                self.refund((*job, *attempt), *units);
                return true;
            }
            _ => {}
        }
        false
    }

    /// Whether a start by this job changes the settings (S26).
    pub(crate) fn takes_settings_of(&self, job: Number, settings: Rate) -> bool {
        self.settings.style != Style::Fixed
            && self.settings.style == settings.style
            && self.settings != settings
            && self.newest.is_none_or(|newest| job > newest)
    }
}

impl Model {
    /// The open window of a pool or bucket, shown or not.
    pub(crate) fn window(&self, name: &str) -> Option<Window> {
        let mut window: Option<Window> = None;
        let mut sizes: (Option<&Override>, Option<u64>) = (None, None);
        let (mut now, mut boundaries) = (Instant::EPOCH, Boundaries::default());
        let (mut openings, mut retains) = (0, false);
        for (place, fact) in self.facts.iter().enumerate() {
            let mut may_expire = false;
            let ends = Ends {
                name,
                facts: &self.facts[..=place],
                boundaries,
            };
            if let Some((scope, change)) = override_change(fact)
                && *scope == *name
            {
                sizes = (change, large_count(fact));
                if let Some(window) = &mut window {
                    window.resize(&ends, |it| {
                        (it.sizes, it.large_count) = (change.cloned(), sizes.1);
                        it.keeps_burst = is_quota_override(ends.facts, name);
                    });
                    may_expire = true;
                }
            }
            match fact {
                Fact::Entry {
                    at, boundaries: b, ..
                } => {
                    (now, boundaries) = (*at, *b);
                    if let Some(window) = &mut window {
                        window.advance(now);
                        may_expire = true;
                    }
                }
                Fact::Configured(Command::RaiseFormat { to: 3.. }) => retains = true,
                Fact::Opened { scope, settings } => {
                    openings += 1;
                    if **scope == *name {
                        window = Some(opened(openings, *settings, sizes, now, &ends));
                    }
                }
                Fact::Rewritten(scope, state) if **scope == *name => {
                    window = state.as_deref().cloned();
                }
                Fact::Reset(scope) if **scope == *name => window = None,
                other => {
                    if let Some(window) = &mut window {
                        may_expire |= window.note(other, &ends, retains);
                    }
                }
            }
            if may_expire && window.as_ref().is_some_and(Window::is_expired) {
                window = None;
            }
        }
        window
    }

    /// The window that a start would open now.
    pub(crate) fn unused_window(&self, name: &str, settings: Rate) -> Window {
        let (_, now, boundaries) = self.entry();
        let ends = Ends {
            name,
            facts: &self.facts,
            boundaries,
        };
        let sizes = (self.override_of(name), self.large_count(name));
        opened(0, settings, sizes, now, &ends)
    }

    /// Replaces a window. Without a number, it counts as newly opened (S26).
    pub(crate) fn rewrite(&mut self, scope: &Scope, window: Option<Window>) {
        let mut window = window.filter(|it| !it.is_expired() && (it.number > 0 || it.used() > 0));
        if let Some(window) = window.as_mut().filter(|it| it.number == 0) {
            let (scope, settings) = (scope.clone(), window.settings);
            self.push(Fact::Opened { scope, settings });
            window.number = self.openings();
        }
        self.push(Fact::Rewritten(scope.clone(), window.map(Box::new)));
    }

    /// How many windows were ever opened.
    pub(crate) fn openings(&self) -> usize {
        let opened = |fact: &&Fact| matches!(fact, Fact::Opened { .. });
        self.facts.iter().filter(opened).count()
    }

    /// Every pool or bucket in which a window was ever opened, or an override, backoff or pause set.
    pub(crate) fn scopes(&self) -> Vec<Scope> {
        let mut scopes: Vec<Scope> = Vec::new();
        for fact in &self.facts {
            match fact {
                Fact::Opened { scope, .. }
                | Fact::Rewritten(scope, Some(_))
                | Fact::Pause(scope, _)
                | Fact::Backoff(scope, _) => scopes.push(scope.clone()),
                other => {
                    scopes.extend(override_change(other).map(|(scope, _)| Scope::from(scope)));
                }
            }
        }
        scopes.sort();
        scopes.dedup();
        scopes
    }

    pub(crate) fn large_count(&self, name: &str) -> Option<u64> {
        let is_change = |fact: &&Fact| override_change(fact).is_some_and(|it| it.0 == name);
        self.facts.iter().rfind(is_change).and_then(large_count)
    }

    pub(crate) fn override_count(&self, name: &str) -> Option<u64> {
        let count = self.override_of(name)?.count.map(u64::from);
        self.large_count(name).or(count)
    }

    /// The units that a job needs of one of its rates, including any reserve, and the capacity that
    /// they must not exceed (S62, S81, S85).
    pub(crate) fn demand(&self, job: &Job<'_>, scope: &str) -> Option<(u64, Option<u64>)> {
        let (_, settings, _) = job_spec::rates(job)
            .into_iter()
            .find(|it| *it.0 == *scope)?;
        let cost = job_spec::cost(job, scope);
        if job.quota.is_none() || scope.starts_with("rate:") {
            return Some((cost, self.override_count(scope)));
        }
        let capacity = self.unused_window(scope, settings).max();
        Some((cost + reserve_at(job, scope, capacity), Some(capacity)))
    }

    /// Whether each cost is within the declared capacity or that of a quota's override, less any reserve
    /// (S62, S81, S125).
    pub(crate) fn costs_fit(&self, job: &Job<'_>) -> bool {
        job_spec::rates(job).iter().all(|(scope, rate, _)| {
            let fits = |size| job_spec::cost(job, scope) + reserve_at(job, scope, size) <= size;
            let may_be_raised = job.quota.is_some() && is_quota_override(&self.facts, scope);
            let (declared, in_effect) = (
                job_spec::capacity(rate),
                self.unused_window(scope, *rate).max(),
            );
            fits(declared) || (may_be_raised && fits(in_effect))
        })
    }

    /// When the scope's rate next admits a start of this cost.
    pub(crate) fn opening(&self, scope: &str, cost: u64, own: Option<Rate>) -> Opening {
        if self.override_count(scope).is_some_and(|count| count < cost) {
            return Opening::Never;
        }
        let opening = self
            .window(scope)
            .map(|it| it.with_job_count(own).opening(cost));
        opening.unwrap_or(Opening::Open).max(self.resumption(scope))
    }

    /// When the scope has neither a backoff nor a pause.
    fn resumption(&self, scope: &str) -> Opening {
        let pause = self.pause(scope);
        let paused = pause.map(|pause| pause.until.map_or(Opening::Never, Opening::At));
        let backoff = self.backoff(scope).map(Opening::At);
        paused.max(backoff).unwrap_or(Opening::Open)
    }

    /// When the job's pool or bucket next admits it. Without a rate, only a backoff or pause matters (S66).
    pub(crate) fn opening_for(&self, job: &Job<'_>, scope: &str) -> Opening {
        match self.demand(job, scope) {
            Some((needed, Some(capacity))) if capacity < needed.max(1) => Opening::Never,
            Some((needed, _)) => self.opening(scope, needed, self.own_rate(job, scope)),
            None => self.resumption(scope),
        }
    }
}

fn large_count(fact: &Fact) -> Option<u64> {
    match fact {
        Fact::Configured(Command::PutLargeOverride { count, .. }) => Some(*count),
        Fact::Overridden(_, overrides) => overrides.rate.as_ref()?.large_count,
        _ => None,
    }
}

fn opened(
    number: usize,
    settings: Rate,
    (sizes, large): (Option<&Override>, Option<u64>),
    now: Instant,
    ends: &Ends<'_>,
) -> Window {
    let mut window = Window {
        number,
        settings,
        sizes: sizes.cloned(),
        at: now,
        end: now,
        large_count: large,
        keeps_burst: sizes.is_some() && is_quota_override(ends.facts, ends.name),
        charges: Vec::new(),
        pruned_until: Instant::EPOCH,
        tokens: 0,
        newest: None,
        retention: None,
    };
    window.end = ends.of(&window);
    window.tokens = window.capacity();
    window
}
