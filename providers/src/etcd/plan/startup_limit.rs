//! Gives a static pod enough time to start, without restarting a member only for that.

use super::{MemberPlan, Prior};
use crate::etcd::spec::flags::{EtcdMember, StartupLimit};

impl MemberPlan<'_> {
    /// Sets the limit for a manifest that Quorate writes.
    pub(super) fn extend_startup_limit(&mut self) {
        self.member.startup_limit = StartupLimit::Extended;
    }

    /// Keeps kubeadm's limit if nothing else in the member's manifest changes. The limit matters
    /// only when the member starts, and changing it would restart the member now.
    pub(super) fn keep_adopted_startup_limit(&mut self, prior: &Prior<'_>) {
        let member = EtcdMember { startup_limit: StartupLimit::Kubeadm, ..self.member.clone() };
        let as_adopted = MemberPlan { member, ..*self };
        if as_adopted.has_current_files(prior) {
            self.member = as_adopted.member;
        }
    }
}
