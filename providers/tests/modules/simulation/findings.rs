//! Runs the checks of `status`, and follows their advice.

use quorate_providers::etcd::health::checks::Finding;
use quorate_providers::etcd::health::report::{Request, report};

use super::run::Run;
use crate::hosts::member_hosts;

impl Run {
    pub async fn findings(&self) -> Vec<Finding> {
        let tombstones = self.bench.lock().state().tombstones(&crate::registry());
        let (hosts, now) = (member_hosts(&self.bench), self.bench.env.now);
        report(&*self.bench.hosts, Request { hosts, tombstones, now, ..<_>::default() })
            .await
            .findings
    }
}
