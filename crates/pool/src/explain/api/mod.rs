//! The public methods of `ClusterState` that explain and predict. Each delegates to one of the types in the
//! [parent module](super).

mod backlogs;
mod conditions;
mod edits;
mod jobs;
mod rates;
