//! Operator warnings derived from the cluster status (S24, S36).

use crate::core::clock::Readings;
use crate::format::raft::NodeId;
use crate::model::status::Status;

/// Clock skew above this, in either direction, causes a warning.
pub const CLOCK_SKEW_MS_MAX: i64 = 1_000;

/// An operator warning about a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The type of warning.
    pub kind: WarningKind,
    /// The affected node.
    pub node: NodeId,
    /// A readable description, with the conflicting values.
    pub detail: String,
}

/// The type of warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WarningKind {
    /// The time zone differs from the leader's, so local windows shift on failover.
    TimeZoneDiffers,
    /// The zone rules differ from the leader's, so local windows may shift on failover.
    TzdbDiffers,
    /// Clock skew exceeds [`CLOCK_SKEW_MS_MAX`].
    ClockSkew,
    /// The node's binary supports an older format than others do, or does not serve the cluster's.
    FormatBehind,
    /// The cluster rejected or removed the responding node.
    KeptOut,
}

impl WarningKind {
    /// The name used in the API and logs.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            WarningKind::TimeZoneDiffers => "time_zone_differs",
            WarningKind::TzdbDiffers => "tzdb_differs",
            WarningKind::ClockSkew => "clock_skew",
            WarningKind::FormatBehind => "format_behind",
            WarningKind::KeptOut => "kept_out",
        }
    }
}

impl Status {
    /// Returns the current warnings. Zones are compared with the leader's, or with this node's if
    /// there is no leader. Clocks are compared with this node's and with cluster time.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let reports = || {
            let reported = self.members.iter();
            reported.filter_map(|it| Some((it.member.node, it.report.as_ref()?)))
        };
        let reference = reports()
            .find(|(node, _)| Some(*node) == self.leader)
            .or_else(|| reports().find(|(node, _)| *node == self.node));
        // The advice on an unserved format already names the older nodes.
        let newest = reports().map(|(_, it)| it.format_max).max();
        let newest = newest.filter(|_| self.unserved_format.is_none());
        let own = [
            (WarningKind::KeptOut, &self.kept_out),
            (WarningKind::FormatBehind, &self.unserved_format),
        ];
        let mut warnings = Vec::from_iter(own.into_iter().filter_map(|(kind, detail)| {
            let (node, detail) = (self.node, detail.clone()?);
            Some(Warning { kind, node, detail })
        }));
        for (node, report) in reports() {
            if let Some(newest) = newest.filter(|newest| *newest > report.format_max) {
                let kind = WarningKind::FormatBehind;
                let detail = format!(
                    "node {node} runs {}, which supports formats up to {}, while others support \
                     {newest}: the cluster stays at format {} until the node is upgraded",
                    report.version, report.format_max, self.format
                );
                warnings.push(Warning { kind, node, detail });
            }
            if let Some((other, expected)) = reference {
                let zones = [&report.time_zone, &expected.time_zone];
                let rules = [&report.tzdb, &expected.tzdb];
                for (kind, what, [here, there]) in [
                    (WarningKind::TimeZoneDiffers, "time zone", zones),
                    (WarningKind::TzdbDiffers, "zone rules", rules),
                ] {
                    if here != there {
                        let detail = format!(
                            "node {node} uses {what} {here}, but node {other} uses {there}: local \
                             windows may shift when the leader changes"
                        );
                        warnings.push(Warning { kind, node, detail });
                    }
                }
            }
            let ahead_ms = report.clock_ahead_us / 1_000;
            let skew_ms = ahead_ms.abs();
            if skew_ms > CLOCK_SKEW_MS_MAX {
                let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
                let detail = format!(
                    "the clock of node {node} is {skew_ms} ms {direction} node {}'s; expected at \
                     most {CLOCK_SKEW_MS_MAX} ms of skew",
                    self.node
                );
                let kind = WarningKind::ClockSkew;
                warnings.push(Warning { kind, node, detail });
            }
        }
        warnings.extend(self.stamps_ahead());
        warnings
    }

    /// Warns if cluster time is ahead of the leader's reference clock.
    fn stamps_ahead(&self) -> Option<Warning> {
        let voters = self.members.iter().filter(|it| it.voter);
        let clocks = voters.clone().filter_map(|it| {
            let clock_ahead_us = it.report.as_ref()?.clock_ahead_us;
            Some((it.member.node, clock_ahead_us))
        });
        let (leads, others): (Vec<_>, Vec<_>) = clocks.partition(|it| Some(it.0) == self.leader);
        let &(node, own_us) = leads.first()?;
        let others_us: Vec<i64> = others.iter().map(|(_, us)| *us).collect();
        // All values are offsets from the local clock.
        let readings = Readings {
            wall_us: own_us,
            monotonic_us: 0,
            last_stamp_us: self.stamp_ahead_us,
            time_changes: 0,
            step_us_max: self.clock_step_us_max,
            others_us: &others_us,
            voters: voters.count(),
        };
        let time_us = readings.agreed_us().unwrap_or(own_us);
        let ahead_ms = self.stamp_ahead_us.saturating_sub(time_us) / 1_000;
        let whose = match time_us == own_us {
            true => format!("the leader's clock (node {node})"),
            false => "the quorum's clocks".to_owned(),
        };
        (ahead_ms > CLOCK_SKEW_MS_MAX).then(|| Warning {
            kind: WarningKind::ClockSkew,
            node,
            detail: format!("cluster time is {ahead_ms} ms ahead of {whose}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::config::Member;
    use crate::model::status::{MemberStatus, Report, Role};

    fn report(time_zone: &str, tzdb: &str, ahead_ms: i64) -> Report {
        Report {
            term: 1,
            last_log: None,
            applied: None,
            time_zone: time_zone.to_owned(),
            tzdb: tzdb.to_owned(),
            version: String::new(),
            digest: 0,
            format_max: 1,
            clock_ahead_us: ahead_ms * 1_000,
        }
    }

    /// The status as seen by node 1.
    fn status(leader: Option<NodeId>, reports: Vec<Option<Report>>) -> Status {
        let members = (1..).zip(reports).map(|(node, report)| MemberStatus {
            member: Member {
                node,
                peer: String::new(),
                client_url: String::new(),
            },
            voter: true,
            matched: None,
            lag: None,
            report,
        });
        Status {
            cluster: String::new(),
            node: 1,
            term: 1,
            role: Role::Follower,
            leader,
            members: members.collect(),
            changing: false,
            last_log: None,
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
            time_zone: String::new(),
            tzdb: String::new(),
            digest: 0,
            format: 1,
            stamp_ahead_us: 0,
            clock_step_us_max: 5_000_000,
            kept_out: None,
            unserved_format: None,
        }
    }

    fn kinds(status: &Status) -> Vec<(WarningKind, NodeId)> {
        let warnings = status.warnings();
        warnings.iter().map(|it| (it.kind, it.node)).collect()
    }

    #[test]
    fn matching_nodes_cause_no_warning() {
        let alike = || Some(report("UTC", "system 2025b", CLOCK_SKEW_MS_MAX));
        assert_eq!(kinds(&status(Some(2), vec![alike(), alike(), None])), []);
    }

    #[test]
    fn members_are_compared_with_the_leader() {
        let reports = || {
            vec![
                Some(report("UTC", "system 2025b", 0)),
                Some(report("Asia/Kolkata", "system 2025b", 0)),
                Some(report("Asia/Kolkata", "built-in 2024a", 0)),
            ]
        };
        use WarningKind::{TimeZoneDiffers, TzdbDiffers};
        let with_leader = status(Some(2), reports());
        assert_eq!(
            kinds(&with_leader),
            [(TimeZoneDiffers, 1), (TzdbDiffers, 3)]
        );
        let without_leader = status(None, reports());
        let expected = [(TimeZoneDiffers, 2), (TimeZoneDiffers, 3), (TzdbDiffers, 3)];
        assert_eq!(kinds(&without_leader), expected);
        let detail = &with_leader.warnings()[0].detail;
        assert!(detail.contains("UTC") && detail.contains("Asia/Kolkata"));
    }

    #[test]
    fn node_with_older_format_is_named() {
        let of = |format_max| {
            let plain = report("UTC", "system 2025b", 0);
            Some(Report {
                format_max,
                ..plain
            })
        };
        let status = status(Some(1), vec![of(2), of(1), None]);
        assert_eq!(kinds(&status), [(WarningKind::FormatBehind, 2)]);
    }

    #[test]
    fn clocks_are_compared_with_local_clock() {
        let ahead = |ms| Some(report("UTC", "system 2025b", ms));
        let beyond = CLOCK_SKEW_MS_MAX + 1;
        let status = status(Some(1), vec![ahead(0), ahead(beyond), ahead(-beyond)]);
        let kind = WarningKind::ClockSkew;
        assert_eq!(kinds(&status), [(kind, 2), (kind, 3)]);
    }

    #[test]
    fn leader_clock_is_compared_with_last_timestamp() {
        let ahead = |ms| Some(report("UTC", "system 2025b", ms));
        let mut status = status(Some(2), vec![ahead(0), ahead(-500)]);
        let kind = WarningKind::ClockSkew;
        // The leader's clock is half a second behind this node's.
        for (stamp_ahead_ms, expected) in [(500, vec![]), (501, vec![(kind, 2)])] {
            status.stamp_ahead_us = stamp_ahead_ms * 1_000;
            assert_eq!(kinds(&status), expected, "{stamp_ahead_ms} ms");
        }
        let detail = &status.warnings()[0].detail;
        assert!(detail.contains("1001 ms"), "{detail}");
        status.leader = None;
        assert_eq!(kinds(&status), []);
    }
}
