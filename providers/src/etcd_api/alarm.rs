//! etcd alarms. While an alarm is active, the cluster rejects all writes.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;

use super::Rpc;
use super::etcdserverpb::alarm_request::AlarmAction;
use super::etcdserverpb::{AlarmRequest, AlarmType};
use super::requests::Status;
use crate::advice::Advice;

/// etcd's default `--quota-backend-bytes`, above which it raises NOSPACE.
pub const DEFAULT_QUOTA: u64 = 2 << 30;

/// An etcd alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Alarm {
    /// A member's database has reached its quota.
    NoSpace,
    /// A member's data is inconsistent with the rest of the cluster.
    Corrupt,
}

impl Status {
    /// Returns the cluster's alarms.
    pub fn alarms(&self) -> BTreeSet<Alarm> {
        self.raised_alarms().map(|(_, alarm)| alarm).collect()
    }

    /// Returns each alarm with the ID of the member that it was raised for. Every member reports
    /// all of them: `memberID:1 alarm:NOSPACE `.
    pub(crate) fn raised_alarms(&self) -> impl Iterator<Item = (u64, Alarm)> {
        self.errors.iter().filter_map(|error| {
            let (member, name) = error.split_once("alarm:")?;
            let id = member.trim().strip_prefix("memberID:").and_then(|id| id.parse().ok());
            let alarm = [Alarm::NoSpace, Alarm::Corrupt]
                .into_iter()
                .find(|alarm| alarm.name() == name.trim())?;
            // The text format omits an ID of 0, which stands for the whole cluster.
            Some((id.unwrap_or(0), alarm))
        })
    }
}

impl Alarm {
    /// Returns etcd's name for the alarm.
    pub fn name(self) -> &'static str {
        match self {
            Alarm::NoSpace => "NOSPACE",
            Alarm::Corrupt => "CORRUPT",
        }
    }

    /// Returns the request that disarms this alarm for a member.
    pub(crate) fn disarm(self, member_id: u64) -> Rpc {
        let alarm = match self {
            Alarm::NoSpace => AlarmType::Nospace,
            Alarm::Corrupt => AlarmType::Corrupt,
        };
        let action = AlarmAction::Deactivate.into();
        Rpc::Alarm(AlarmRequest { action, member_id, alarm: alarm.into() })
    }

    /// Returns a diagnostic that explains the alarm and how to clear it.
    pub fn finding(self) -> Diagnostic {
        let finding = match self {
            Alarm::NoSpace => Diagnostic::finding(
                "etcd database is full",
                "etcd raised the NOSPACE alarm and rejects all writes until it is disarmed. \
                 Increasing `quota-backend-bytes` does not clear the alarm.",
            ),
            Alarm::Corrupt => Diagnostic::finding(
                "etcd members have inconsistent data",
                "etcd raised the CORRUPT alarm and rejects all writes until it is disarmed.",
            ),
        };
        finding.help(self.advice().help())
    }

    /// Returns how to clear the alarm.
    pub fn advice(self) -> Advice {
        match self {
            Alarm::NoSpace => Advice::FullDatabase,
            Alarm::Corrupt => Advice::InconsistentData,
        }
    }
}
