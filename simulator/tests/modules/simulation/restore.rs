//! Restores in a simulation run, and their invariants.

use std::time::Duration;

use quorate_engine::diag::{Diagnostics, NextStep};
use quorate_engine::value::Value;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::registry;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::etcd::KnownMember;
use quorate_providers::pki;
use quorate_simulator::revision;

use super::desired::{AUTHORITIES, DATA_DIRS, Layout, RELEASES};
use super::in_effect::RESTRICTION_FLAG;
use super::optional_inputs::Restriction;
use super::run::{ApplyResult, ApplyStatus, FOREVER, Run};
use super::script::Act;
use crate::restore_command::Session;
use crate::text;

fn host_of(member: &KnownMember) -> usize {
    member.host.name[1..].parse().unwrap()
}

impl Run {
    /// Restores the latest snapshot without the unreachable hosts. Scheduled faults count only the
    /// steps after the restored member serves.
    pub async fn restore(&mut self) -> Result<ApplyResult, String> {
        self.abandon_unreachable_hosts();
        let reachable = (0..self.hosts.len()).filter(|host| !self.is_unreachable(*host));
        let faults = reachable.filter_map(|n| Some((n, self.hosts[n].world().fault.take()?)));
        let session = Session { faults: faults.collect(), ..Session::default() };
        let has_faults = !session.faults.is_empty();
        let result = self.checked_restore(Some(self.snapshot()), FOREVER, session).await?;
        match has_faults && result.status == ApplyStatus::Complete {
            true => Err("the restore ended before its scheduled fault".to_owned()),
            false => Ok(result),
        }
    }

    /// Powers off the unreachable hosts. They are wiped when they return.
    pub fn abandon_unreachable_hosts(&mut self) {
        for host in self.unreachable() {
            self.simulation.kill(&format!("h{host}"));
            self.abandoned.insert(host);
        }
    }

    /// Returns the revision of the latest snapshot.
    pub fn snapshot(&self) -> u64 {
        self.snapshots.into()
    }

    /// Returns the arguments of an operator who knows which hosts are powered off.
    fn request(&self, cluster: &ClusterToRestore, given: Option<u64>) -> Request {
        let mut snapshot = given.map(|revision| self.bench.snapshot(revision));
        let holder = cluster.members.iter().find(|of| Some(host_of(of)) == self.snapshot_host);
        if let Some((local, holder)) = snapshot.clone().zip(holder) {
            let (host, path) = (Some(holder.host.clone()), "/root/etcd.db");
            self.hosts[host_of(holder)].put(path, 0o600, local.revision.to_string().as_bytes());
            snapshot = Some(Snapshot { host, path: path.into(), ..local });
        }
        let running = self.simulation.running();
        let is_off = |of: &&KnownMember| {
            self.is_unreachable(host_of(of)) && !running.contains_key(&*of.host.name)
        };
        let powered_off = cluster.members.iter().filter(is_off).map(|of| of.name.to_string());
        let excluded_survivors = self.excluded_survivors.take().into_iter().collect();
        Request {
            snapshot,
            powered_off: powered_off.collect(),
            excluded_survivors,
            ..Request::default()
        }
    }

    /// Returns the highest revision on the disks of the members that a request does not rule out.
    fn newest_surviving(&self, cluster: &ClusterToRestore, request: &Request) -> Option<u64> {
        let ruled_out = &request.powered_off | &request.excluded_survivors;
        let members = cluster.members.iter().filter(|of| !ruled_out.contains(&*of.name));
        let on_disk = |of: &KnownMember| {
            Some(revision(&self.hosts[host_of(of)].world(), of.object.attr("data_dir")?.as_str()?))
        };
        members.filter_map(on_disk).max()
    }

    /// Reverts the settings that a restore has refused to change.
    pub fn revert(&mut self, diagnostics: &Diagnostics) {
        let (state, registry) = (self.bench.lock().state().clone(), registry());
        let members = state.objects.iter().filter(|(addr, _)| registry.membership(addr).is_some());
        let members = Vec::from_iter(members.filter_map(|(addr, of)| of.value(addr, &registry)));
        let desired = &mut self.desired;
        for step in diagnostics.iter().filter_map(|error| error.next_step()) {
            let NextStep::Revert { attribute, member } = step else { continue };
            let is_named = |of: &&Value| of.attr("name").and_then(Value::as_str) == Some(member);
            let own = members.iter().find(is_named).unwrap();
            let value = own.attr(attribute).unwrap();
            let text = value.as_str().unwrap_or_default();
            match *attribute {
                "version" | "image" => {
                    desired.release = RELEASES.iter().position(|of| text.contains(of)).unwrap();
                    // Only the version of a package has a revision.
                    if desired.is_systemd
                        && desired.layout == Layout::Package
                        && !text.contains('-')
                    {
                        desired.layout = Layout::Quorate;
                    }
                }
                "data_dir" => {
                    desired.data_dir = DATA_DIRS.iter().position(|of| *of == text).unwrap()
                }
                "user" => desired.user = ["root", "etcd", "kv"].into_iter().find(|of| *of == text),
                "extra_args" => {
                    let count = value.attr("snapshot-count").and_then(Value::as_str).unwrap();
                    desired.flag = count[4..].parse().unwrap();
                    let name = desired.members.keys().find(|name| name.starts_with(member));
                    // A new member is compared with one that is no longer configured.
                    let name = name.or(desired.members.keys().next());
                    desired.flag_of = value.attr("log-level").and(name.cloned());
                    desired.optional.restrict_peers = match value.attr(RESTRICTION_FLAG) {
                        Some(_) => Restriction::On,
                        None => Restriction::Off,
                    };
                    let lists = state.values_of("pki_crl", &registry);
                    desired.optional.revoke_on_removal = value.attr("peer-crl-file").is_some()
                        && lists.iter().any(pki::revokes_on_removal);
                }
                "revoked_serials" => {
                    let serials = value.parts().filter_map(Value::as_str);
                    desired.optional.revoked_serials = serials.map(str::to_owned).collect();
                }
                _ => {
                    let known =
                        |of: &Value| AUTHORITIES.into_iter().find(|ca| of.as_str() == Some(ca));
                    desired.authorities =
                        own.attr("trusted_cas").unwrap().parts().filter_map(known).collect();
                }
            }
        }
    }

    /// Runs the command with or without a snapshot, and kills it `time_limit` after approval.
    pub async fn restore_from(
        &mut self,
        given: Option<u64>,
        time_limit: Duration,
    ) -> Result<ApplyResult, String> {
        let result = self.checked_restore(given, time_limit, Session::default()).await?;
        if !text(&result.diagnostics).contains("the state does not record which to keep") {
            return Ok(result);
        }
        // The command asks the user to choose a snapshot.
        self.snapshots += 1;
        self.checked_restore(Some(self.snapshot()), time_limit, Session::default()).await
    }

    /// Runs the command, then checks the invariants.
    async fn checked_restore(
        &mut self,
        given: Option<u64>,
        time_limit: Duration,
        mut session: Session,
    ) -> Result<ApplyResult, String> {
        self.advance_seconds(1).await;
        self.simulation.write();
        self.wait();
        let (before, served) = (self.before(), self.simulation.served_revision());
        let clusters = self.simulation.clusters();
        self.act(Act::Restore { hcl: self.hcl(), has_snapshot: given.is_some() });
        let (approved, formed) = (session.approved.clone(), self.simulation.clusters_formed());
        session.hosts.clone_from(&self.hosts);
        let (hcl, mut newest) = (self.hcl(), None);
        let request = |cluster: &ClusterToRestore| {
            let request = self.request(cluster, given);
            newest = self.newest_surviving(cluster, &request);
            request
        };
        let is_complete = tokio::select! {
            biased;
            is_complete = self.bench.run_restore(&hcl, request, &mut session) => is_complete,
            () = async { approved.notified().await; tokio::time::sleep(time_limit).await } => false,
        };
        self.finish_sent_steps().await;
        // Before the approval, steps change only the copies of the survivors' data.
        let has_changed = session.is_approved && self.steps() != before.steps;
        let status = match (is_complete, has_changed) {
            (true, _) => ApplyStatus::Complete,
            (false, true) => ApplyStatus::Partial,
            (false, false) => ApplyStatus::Refused,
        };
        if session.recovered.is_some() && session.recovered != newest {
            return Err(format!(
                "a restore chose older data | {:?} of {newest:?}",
                session.recovered
            ));
        }
        let result = ApplyResult { status, diagnostics: session.diagnostics };
        self.log_steps(&before);
        self.log_result(&result);
        self.clear_faults();
        self.wait();
        if has_changed && session.replaces_data && !session.is_resumed {
            // The cluster of an interrupted restore may still form before its members are stopped.
            self.clusters += 1;
        } else if has_changed {
            self.clusters = self.clusters.max(formed + 1);
        }
        let is_applied = status == ApplyStatus::Complete && session.is_restored;
        if is_applied || self.simulation.clusters() != clusters {
            self.applied = Some(self.desired.clone());
        }
        if session.replaces_data || clusters.len() > 1 {
            // This loss of quorum is intended.
            self.simulation.drop_connections();
        }
        self.check_safety()?;
        self.check_no_data_deleted(&before)?;
        // The cluster of a resumed restore may already have served at its new revision.
        let served = served.map(|revision| revision.saturating_sub(u64::from(session.is_resumed)));
        if !session.replaces_data {
            self.check_no_data_loss(&before)?;
        } else if is_complete && self.simulation.served_revision() <= served {
            return Err(format!(
                "a restore did not raise the revision | {served:?} to {:?}",
                self.simulation.served_revision()
            ));
        }
        Ok(result)
    }
}
