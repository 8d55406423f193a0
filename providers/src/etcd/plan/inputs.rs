//! Protects a member while another object changes a certificate, key, binary or package that the
//! member reads.
//!
//! etcd reads its certificates and keys at every TLS handshake, so a new pair takes effect at once.
//! Existing connections hide a bad pair, so it is verified with new client and peer connections,
//! and the previous pair stays on the host until then. A member that is down cannot verify
//! anything, so it gets its certificate after the others have verified theirs.

use quorate_engine::provider::{Planned, Rollback, Seen};
use quorate_engine::quorum::{ObservedCluster, ObservedMember, ProbeResult};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Expect, Host, Op, Query, Step};

use super::recorded_restart::ListedObject;
use super::{expired_ca, firewall, membership};
use crate::attrs;
use crate::etcd::runner::{self, systemd, test_pod};
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::etcd_api::{Call, Credentials};
use crate::host::files;
use crate::host::startup::{starts_kubelet, starts_runtime};

/// An existing member.
pub(crate) struct Reader<'a> {
    member: &'a ObservedMember,
    attrs: &'a Value,
    host: Host,
    /// The TLS files that the member presents to clients.
    server: Credentials,
    /// The TLS files that the member presents to its peers.
    peer: Credentials,
    /// The files with which Quorate queries the member.
    client: Credentials,
}

/// The certificate and key that a rollback restores.
#[derive(Clone, Copy, PartialEq)]
enum Backup {
    /// The pair that is in use now.
    New,
    /// The pair that an interrupted apply backed up before it installed a certificate that the
    /// member may now reject. If that backup is missing, the verification is skipped.
    FromEarlierRun,
    /// That earlier backup, if the peers reject the pair in use. Otherwise the pair in use.
    Either,
}

/// A certificate or key that a change replaces.
struct ReplacedFile {
    path: String,
    /// Where the previous file is kept until its replacement is verified.
    backup: String,
}

impl<'a> Reader<'a> {
    /// Returns `None` if the state does not have the member.
    pub fn of(member: &'a ObservedMember) -> Option<Reader<'a>> {
        let attrs = member.recorded.as_ref()?;
        let flags = runner::of(attrs).known_flags(attrs).unwrap_or_default();
        let client = probe::credentials(attrs);
        let files_in_flags = |prefix: &str| {
            let flag = |name, default: &String| {
                flags.get(&format!("{prefix}{name}")).unwrap_or(default).clone()
            };
            Credentials {
                ca_file: flag("trusted-ca-file", &client.ca_file),
                cert_file: flag("cert-file", &client.cert_file),
                key_file: flag("key-file", &client.key_file),
                has_untrusted_ca: false,
            }
        };
        let server = files_in_flags("");
        let peer = files_in_flags("peer-");
        Some(Reader { member, attrs, host: attrs::host(attrs).ok()?, server, peer, client })
    }

    /// Returns `true` if an operation on the member's host changes something that the member needs.
    pub fn reads(&self, op: &Op) -> bool {
        match op {
            Op::WriteFile { path, .. } | Op::RemoveFile { path, .. } => {
                self.credentials().any(|files| files.ca_file == *path)
                    || self.is_certificate_or_key(path)
                    || self.binaries().any(|binary| binary == *path)
            }
            Op::InstallPackages { .. } | Op::RemovePackages { .. } => {
                self.binaries().next().is_some()
            }
            Op::Unit { .. } if systemd::has_unit(self.attrs) => false,
            Op::Unit { .. } => starts_kubelet(op) || starts_runtime(op),
            _ => false,
        }
    }

    /// Adds the member's safeguards to `planned`, the change of another object that the member
    /// reads. A new certificate or key gets a backup, a connection test and a rollback. A replaced
    /// binary is only copied, for the rollback of the member's own restart.
    ///
    /// `seen` is the member on its host. `in_flight` means that an earlier run left `planned`
    /// unfinished, so the files in use may be bad ones whose backup must be kept. `now` is the time
    /// of the plan.
    pub fn protect(
        &self,
        seen: Option<&Seen>,
        cluster: &ObservedCluster,
        in_flight: bool,
        now: i64,
        mut planned: Planned,
    ) -> Planned {
        for step in &mut planned.steps {
            self.keep_key_readable(seen, &mut step.op);
        }
        let ops = || planned.steps.iter().map(|step| &step.op);
        let writes_certificate =
            ops().filter_map(written).any(|path| self.is_certificate_or_key(path));
        let removes_packages = ops().any(|op| matches!(op, Op::RemovePackages { .. }));
        let restarts_kubelet = ops().any(|op| matches!(op, Op::Unit { .. }) && self.reads(op));
        let replaces_binary = ops().any(|op| self.replaces_binary(op));

        if restarts_kubelet {
            self.protect_kubelet_restart(cluster, &mut planned);
            return planned;
        }
        // A member that does not serve would fail the live checks whatever its files are, and the
        // rollback would undo its repair. New certificates are validated when signed, and the
        // health check at the end of the apply covers the member.
        if !self.probe().is_some_and(ProbeResult::is_serving) {
            if writes_certificate && in_flight {
                self.resume_certificate_change(cluster, now, &mut planned);
            }
            return planned;
        }
        // One change can both remove a package and upgrade etcd's. Each of the other two belongs
        // to another resource type, so a change has at most one of them.
        if removes_packages {
            planned.steps.extend(self.verify_after_package_removal());
        }
        if replaces_binary {
            planned.steps.splice(0..0, self.keep_binary());
        } else if writes_certificate {
            let backup = if in_flight { Backup::Either } else { Backup::New };
            self.verify_certificate(&self.connections(cluster, now), backup, &mut planned);
        }
        planned
    }

    /// Protects a static pod during a start of its kubelet or its container runtime.
    fn protect_kubelet_restart(&self, cluster: &ObservedCluster, planned: &mut Planned) {
        // Waiting for a member that is down could keep the plan from reaching that member's repair.
        let Some(ProbeResult::Responding(_) | ProbeResult::QueryFailed { .. }) = self.probe()
        else {
            return;
        };
        // The plan may stop the member next, and only now can the test pod try the new settings.
        planned.steps.extend(self.test_pod());
        if planned.restarts_members {
            self.take_turn(cluster, planned);
        }
        // The kubelet's drop-in has `RequiresMountsFor` for etcd's data directory, so that the pod
        // never starts empty. It would not start again without the mount of a new one.
        if let Some(configured) = &self.member.configured {
            planned.steps.splice(0..0, wait::until_new_dirs_are_mounted(self.attrs, configured));
        }
    }

    /// Returns the test pod with the image and in the directory that the member will have.
    fn test_pod(&self) -> Option<Step> {
        let configured = self.member.configured.as_ref();
        let Some(configured) = configured.filter(|next| !files::is_moved(self.attrs, next)) else {
            return test_pod::step(self.attrs);
        };
        let resolved = member::resolve(configured, self.attrs).ok()?;
        test_pod::with_image(configured, Inputs::of(&resolved).image()?)
    }

    /// Adds the steps of a rolling restart to a change that makes the kubelet replace its pods.
    fn take_turn(&self, cluster: &ObservedCluster, planned: &mut Planned) {
        let Some(listed) = &self.member.listed else { return };
        let member = ListedObject { object: self.attrs, probe: self.probe(), listed, cluster };
        let last_written = planned.steps.iter().rev().find_map(|step| written(&step.op)).cloned();
        planned.steps.extend(self.stop_left_behind(&planned.after));
        if let Some(file) = last_written {
            let arguments = vec![format!("--name={}", listed.name)];
            let process = Query::Process { arguments, since: Some(file) };
            planned.steps.push(wait::until_replaced(&self.host, &listed.name, process));
        }
        planned.steps.extend(member.until_healthy());
        planned.steps.splice(0..0, member.gate().into_iter().flatten());
    }

    /// Returns the step that terminates the previous process if the restarted `kubelet` has not.
    /// After a change of the runtime, that process would keep the ports and the data from the new
    /// pod, and pass for it in every check.
    fn stop_left_behind(&self, kubelet: &Value) -> Option<Step> {
        let config = attrs::text(kubelet, "config_path")?.to_owned();
        let locked = format!("{}/member/snap/db", member::data_dir(self.attrs).ok()?);
        Some(Step::on(&self.host, Op::StopOrphan { locked, older_than: Some(config) }))
    }

    /// Returns the probe result, unless the member's creation is unfinished.
    fn probe(&self) -> Option<&ProbeResult> {
        self.member.existing.as_ref()?;
        self.member.probe.as_ref()
    }

    /// Completes an interrupted change of the certificate of a member that does not serve.
    fn resume_certificate_change(
        &self,
        cluster: &ObservedCluster,
        now: i64,
        planned: &mut Planned,
    ) {
        let rejects_queries = matches!(self.probe(), Some(ProbeResult::QueryFailed { .. }));
        // If none of several members serves, all certificates may have expired.
        let is_only_failure = cluster.running().is_some() || cluster.members.len() == 1;
        if rejects_queries && is_only_failure {
            // The interrupted run may have installed a bad certificate, so its backup is still
            // needed.
            self.verify_certificate(
                &self.connections(cluster, now),
                Backup::FromEarlierRun,
                planned,
            );
        } else {
            let removals = self.remove_backups(&self.replaced_files(planned));
            planned.steps.extend(removals);
        }
    }

    /// Checks that the member still has its binary, and responds. The process outlives its binary,
    /// so a response alone does not prove that it can restart.
    fn verify_after_package_removal(&self) -> Vec<Step> {
        let configured = self.member.configured.as_ref();
        let mut steps = Vec::new();
        if let Some(path) = configured.and_then(systemd::binary) {
            let args = vec!["--version".into()];
            steps.push(Step::on(&self.host, Op::Validate { path, args, prints: None }));
        }
        let credentials = probe::credentials(configured.unwrap_or(self.attrs));
        steps.push(self.until_accepted(vec![self.status(&credentials)]));
        steps
    }

    fn credentials(&self) -> impl Iterator<Item = &Credentials> {
        [&self.server, &self.peer, &self.client].into_iter()
    }

    fn is_certificate_or_key(&self, path: &str) -> bool {
        self.credentials().any(|files| files.cert_file == path || files.key_file == path)
    }

    /// Returns the binaries that systemd runs now and will run next.
    fn binaries(&self) -> impl Iterator<Item = String> {
        [self.attrs].into_iter().chain(&self.member.configured).filter_map(systemd::binary)
    }

    /// Writes a private key for the user that the member runs as now. If that user changes, the
    /// member takes over the key when it restarts.
    fn keep_key_readable(&self, seen: Option<&Seen>, op: &mut Op) {
        let Op::WriteFile { path, mode, owner, group, .. } = op else { return };
        let user = match seen {
            // An interrupted run or another state may have changed the user.
            Some(Seen::Present(seen)) if systemd::has_loaded_unit(seen) => systemd::user_of(seen),
            Some(Seen::Absent) => None,
            _ => systemd::user_of(self.attrs),
        };
        let Some(user) = user else { return };
        let next_user = self.member.configured.as_ref().and_then(systemd::user_of);
        let changes_user = next_user.as_ref() != Some(&user);
        let is_key = self.server.key_file == *path || self.peer.key_file == *path;
        let only_owner_reads = *mode & 0o044 == 0;
        if changes_user && is_key && only_owner_reads && *owner != user {
            owner.clone_from(&user);
            *group = user;
        }
    }

    fn replaces_binary(&self, op: &Op) -> bool {
        let binary = systemd::binary(self.attrs);
        matches!(op, Op::InstallPackages { .. })
            || binary.is_some_and(|binary| written(op) == Some(&binary))
    }

    /// Copies the running binary, so that a failed restart can roll back to it.
    fn keep_binary(&self) -> Option<Step> {
        let Some(ProbeResult::Responding(view)) = &self.member.probe else { return None };
        let path = systemd::binary(self.attrs)?;
        let configured = self.member.configured.as_ref()?;
        // A new binary at another path leaves the running one in place.
        if systemd::binary(configured).as_ref() != Some(&path) {
            return None;
        }
        let is_same_build = attrs::same(self.attrs, configured, &[systemd::VERSION])
            && !systemd::is_binary_changed(self.attrs, configured);
        if is_same_build {
            return None;
        }
        let copy = systemd::previous_binary(&path, &view.version);
        Some(Step::on(&self.host, Op::KeepCopy { path, copy }))
    }

    /// Returns the certificates and keys that a change replaces. A missing file has nothing to back
    /// up.
    fn replaced_files(&self, planned: &Planned) -> Vec<ReplacedFile> {
        let mut replaced = Vec::new();
        for step in &planned.steps {
            let Op::WriteFile { path, expect, .. } = &step.op else { continue };
            let is_missing = matches!(expect, Expect::AbsentOrSame);
            if !is_missing && self.is_certificate_or_key(path) {
                replaced.push(ReplacedFile { path: path.clone(), backup: backup_path(path) });
            }
        }
        replaced
    }

    fn remove_backups(&self, replaced: &[ReplacedFile]) -> Vec<Step> {
        replaced.iter().map(|file| files::remove(&self.host, &file.backup)).collect()
    }

    /// Returns the step that makes `link` a hard link to `path`. The member's user may own the
    /// directory. A hard link, unlike `cp -p`, does not chown a name that this user could rename
    /// another file to.
    fn hard_link(&self, path: &str, link: &str) -> Step {
        Step::on(&self.host, Op::Link { path: path.to_owned(), link: link.to_owned() })
    }

    /// Backs up the TLS files, tests client and peer connections, and rolls back on failure.
    ///
    /// etcd uses a new pair at once, but its open connections would hide a bad one. The rollback
    /// needs the backups, so it does not cover their final removal.
    fn verify_certificate(&self, connections: &[Ask], backup: Backup, planned: &mut Planned) {
        let replaced = self.replaced_files(planned);
        let back_up = replaced.iter().map(|file| self.hard_link(&file.path, &file.backup));
        let remove_backups = self.remove_backups(&replaced);
        let verify = self.until_accepted(connections.to_vec());
        // This wait first looks for the backups, and verifies nothing if they are missing.
        let find_backups = replaced.iter().map(|file| files::ask_secret(&self.host, &file.backup));
        let verify_if_backed_up =
            self.until_accepted(find_backups.chain(connections.iter().cloned()).collect());

        // The backup precedes the first step that touches the host.
        let first_on_host = planned.steps.iter().take_while(|step| step.host.is_none()).count();
        let rollback_start = match backup {
            Backup::New => {
                planned.steps.splice(first_on_host..first_on_host, back_up);
                planned.steps.push(verify);
                first_on_host + replaced.len()
            }
            Backup::FromEarlierRun => {
                planned.steps.push(verify_if_backed_up);
                // Only the wait shows that the backups exist.
                planned.steps.len() - 1
            }
            Backup::Either => {
                // Verify the pair in use first. Otherwise a bad pair would overwrite a good backup.
                let mut renew_backups = vec![verify_if_backed_up];
                renew_backups.extend(remove_backups.clone());
                renew_backups.extend(back_up);
                planned.steps.splice(first_on_host..first_on_host, renew_backups);
                planned.steps.push(verify);
                first_on_host
            }
        };
        let covers = rollback_start..planned.steps.len();
        planned.steps.extend(remove_backups.clone());

        // `mv` would fail for a file that has not been replaced yet.
        let mut steps: Vec<Step> =
            replaced.iter().map(|file| self.hard_link(&file.backup, &file.path)).collect();
        steps.extend(remove_backups);
        steps.push(self.until_accepted(vec![self.status(&self.client)]));
        planned.rollback = Some(Rollback { covers, steps });
    }

    /// Returns test requests to the member's client and peer ports, and to the ports of the serving
    /// peers that stay. The firewall of a peer that leaves is no longer updated.
    fn connections(&self, cluster: &ObservedCluster, now: i64) -> Vec<Ask> {
        let departing = cluster.members.values().filter(|peer| firewall::departing(peer).is_some());
        let departing: Vec<_> = departing.filter_map(|peer| peer.listed.as_ref()).collect();
        let own_url = Lifecycle::of(self.attrs).peer_url();
        let connect_as_peer = |url: &str| self.peer.ask(&self.host, Call::PeerProbe, url);

        let mut asks = vec![self.status(&self.client)];
        // No peer port accepts any certificate until its member has restarted with another CA.
        if expired_ca::has_expired_peer_ca(self.attrs, now) {
            return asks;
        }
        asks.extend(own_url.as_deref().map(connect_as_peer));
        if firewall::may_be_shut_out(self.member) {
            return asks;
        }
        for listed in membership::member_list(cluster) {
            let is_other = own_url.as_deref() != Some(&*listed.peer_url);
            if is_other && listed.is_serving() && !departing.contains(&listed) {
                asks.push(connect_as_peer(&listed.peer_url));
            }
        }
        asks
    }

    fn status(&self, credentials: &Credentials) -> Ask {
        // An interrupted run may have moved the member without recording it. A listener without
        // TLS would not test the certificate.
        let listed = self.member.listed.as_ref().map(|listed| listed.client_url.to_string());
        let url = listed.filter(|url| url.starts_with("https://"));
        let url = url.or_else(|| probe::client_url(self.attrs)).unwrap_or_default();
        credentials.ask(&self.host, Call::Status, &url)
    }

    fn until_accepted(&self, asks: Vec<Ask>) -> Step {
        wait::until_accepted(&self.host, &Inputs::of(self.attrs).name().unwrap_or_default(), asks)
    }
}

fn written(op: &Op) -> Option<&String> {
    match op {
        Op::WriteFile { path, .. } => Some(path),
        _ => None,
    }
}

/// Returns the path at which a file is kept until its replacement is verified.
fn backup_path(path: &str) -> String {
    let (dir, name) = path.rsplit_once('/').unwrap_or_default();
    format!("{dir}/.{name}.previous")
}

#[cfg(test)]
mod tests {
    use quorate_engine::quorum::Member;

    use super::*;

    #[test]
    fn certificate_is_checked_only_over_tls() {
        let attrs = Value::object([("client_url", "https://stored:2379".into())]);
        for (advertised, expected) in [
            ("https://moved:2379", "https://moved:2379"),
            ("http://moved:2378", "https://stored:2379"),
            ("", "https://stored:2379"),
        ] {
            let listed = Some(Member { client_url: advertised.into(), ..Member::default() });
            let member = &ObservedMember { listed, ..ObservedMember::default() };
            let [server, peer, client] = [(); 3].map(|()| Credentials::healthcheck("/pki"));
            let host = crate::testing::host("infra0");
            let reader = Reader { member, attrs: &attrs, host, server, peer, client };
            let expected = reader.client.ask(&reader.host, Call::Status, expected);
            assert_eq!(reader.status(&reader.client), expected);
        }
    }
}
