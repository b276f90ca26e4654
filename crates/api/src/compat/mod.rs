//! The released types that current types have replaced.
//!
//! They are frozen, and re-exported at their released paths. Each converts to and from its current
//! type with `From`. A field that a released type lacks is dropped in one direction and takes its
//! default in the other, so a new field needs no edit here.

/// Implements `From` in both directions. `field: function` converts a nested type.
macro_rules! convert {
    ($released:ident <=> $current:ident { $($field:ident $(: $with:path)?),* $(,)? }) => {
        impl From<$released> for $current {
            fn from(from: $released) -> Self {
                Self { $($field: convert!(@value from.$field $(, $with)?),)* ..Self::default() }
            }
        }

        impl From<$current> for $released {
            fn from(from: $current) -> Self {
                Self { $($field: convert!(@value from.$field $(, $with)?),)* }
            }
        }
    };
    (@value $value:expr) => { $value };
    (@value $value:expr, $with:path) => { $with($value) };
}

pub(crate) mod decode;
pub(crate) mod events;
pub(crate) mod extended;
pub(crate) mod jobs;
pub(crate) mod launch;
pub(crate) mod pools;
pub(crate) mod problem;
pub(crate) mod servers;
pub(crate) mod why;

fn list<A, B: From<A>>(items: Vec<A>) -> Vec<B> {
    items.into_iter().map(B::from).collect()
}

fn optional<A, B: From<A>>(value: Option<A>) -> Option<B> {
    value.map(B::from)
}

fn boxed<A, B: From<A>>(value: Option<Box<A>>) -> Option<Box<B>> {
    value.map(|value| Box::new(B::from(*value)))
}
