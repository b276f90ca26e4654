//! The prefixes of pool and window IDs (S9, S78). The CLI does not depend on the state machine, which
//! has its own type for them.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScopeKind {
    Capacity,
    Event,
    Node,
    Job,
    Rate,
    QuotaRate,
}

impl ScopeKind {
    const ALL: [Self; 6] = [
        Self::Capacity,
        Self::Event,
        Self::Node,
        Self::Job,
        Self::Rate,
        Self::QuotaRate,
    ];

    fn prefix(self) -> &'static str {
        match self {
            Self::Capacity => "cap:",
            Self::Event => "event:",
            Self::Node => "node:",
            Self::Job => "job:",
            Self::Rate => "rate:",
            Self::QuotaRate => "quota:",
        }
    }

    /// The kind of an ID and the text after its prefix. `None` for the name of a quota or event.
    pub(crate) fn split(id: &str) -> Option<(Self, &str)> {
        let split = |kind: Self| Some((kind, id.strip_prefix(kind.prefix())?));
        Self::ALL.into_iter().find_map(split)
    }

    pub(crate) fn of(id: &str) -> Option<Self> {
        Self::split(id).map(|(kind, _)| kind)
    }

    pub(crate) fn id(self, name: &str) -> String {
        [self.prefix(), name].concat()
    }

    pub(crate) fn is_bucket(self) -> bool {
        matches!(self, Self::Rate | Self::QuotaRate)
    }
}

/// The pool of a quota. An ID stays as it is.
pub(crate) fn pool_id(name_or_id: &str) -> String {
    match ScopeKind::of(name_or_id) {
        Some(_) => name_or_id.to_owned(),
        None => ScopeKind::Capacity.id(name_or_id),
    }
}
