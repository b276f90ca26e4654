//! Bounds and estimates for backlogs, compared with what then happens in virtual time (S105).

mod bounds;
mod drains;
mod run;
