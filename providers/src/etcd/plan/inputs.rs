//! Protects a member while another object changes a certificate, key, binary or package that the
//! member reads.
//!
//! etcd reads its certificates and keys at every TLS handshake, so a new pair takes effect at once.
//! It is verified against the live cluster, and the previous pair stays on the host until then.

use quorate_engine::quorum::{ObservedCluster, ObservedMember, ProbeResult};
use quorate_engine::resource::{Planned, Rollback, Seen};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Expect, Host, Op, Step, UnitVerb};

use crate::attrs;
use crate::etcd::runner::{self, systemd};
use crate::etcd::spec::member::{Inputs, Lifecycle};
use crate::etcd::topology::probe;
use crate::etcd::wait;
use crate::etcd_api::{Call, Credentials};
use crate::host::files;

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

impl<'a> Reader<'a> {
    /// Returns `None` if the state does not have the member, or if its host is simulated.
    pub fn of(member: &'a ObservedMember) -> Option<Reader<'a>> {
        let attrs = member.recorded.as_ref().filter(|stored| !files::is_simulated(stored))?;
        let flags = runner::of(attrs).known_flags(attrs).unwrap_or_default();
        let client = probe::credentials(attrs);
        let files = |prefix: &str| {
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
        let (server, peer) = (files(""), files("peer-"));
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
            Op::Unit { name, verb: UnitVerb::Restart } => {
                name == "kubelet.service" && !systemd::has_unit(self.attrs)
            }
            _ => false,
        }
    }

    /// Adds backups, checks and a rollback to the change of an object that the member reads.
    pub fn protect(
        &self,
        seen: Option<&Seen>,
        cluster: &ObservedCluster,
        in_flight: bool,
        mut planned: Planned,
    ) -> Planned {
        planned.steps.iter_mut().for_each(|step| self.keep_key_readable(seen, &mut step.op));
        let has = |test: &dyn Fn(&Op) -> bool| planned.steps.iter().any(|step| test(&step.op));
        let probe = self.member.probe.as_ref().filter(|_| self.member.existing.is_some());
        let is_certificate =
            has(&|op| written(op).is_some_and(|of| self.is_certificate_or_key(of)));
        let is_serving = probe.is_some_and(ProbeResult::is_serving);
        // If none of several members serves, all certificates may have expired.
        let is_rejecting = matches!(probe, Some(ProbeResult::QueryFailed { .. }))
            && (cluster.running().is_some() || cluster.members.len() == 1);
        if is_certificate && in_flight && is_rejecting {
            self.verify_certificate(cluster, Backup::FromEarlierRun, &mut planned);
        } else if is_certificate && in_flight && !is_serving {
            let backups = self.backups(&planned);
            planned.steps.extend(backups.iter().map(|[_, copy]| files::remove(&self.host, copy)));
        } else if !is_serving {
            // Only an established member gets the live checks. New certificates are validated when
            // signed, and the health check at the end of the apply covers the member.
        } else if has(&|op| matches!(op, Op::RemovePackages { .. })) {
            // The process outlives its binary, so a response does not prove that it can restart.
            let binary = self.member.configured.as_ref().and_then(systemd::binary);
            let exists = |path| Op::Validate { path, args: vec!["--version".into()], prints: None };
            planned.steps.extend(binary.map(|path| Step::on(&self.host, exists(path))));
            let desired = self.member.configured.as_ref().unwrap_or(self.attrs);
            planned
                .steps
                .push(self.until_accepted(vec![self.status(&probe::credentials(desired))]));
        } else if has(&|op| matches!(op, Op::Unit { .. }) && self.reads(op)) {
            // The kubelet would not start again without the mount of a new data directory.
            let next = self.member.configured.iter();
            let waits = next.flat_map(|next| wait::until_new_dirs_are_mounted(self.attrs, next));
            planned.steps.splice(0..0, waits);
        } else if has(&|op| self.replaces_binary(op)) {
            planned.steps.splice(0..0, self.keep_binary());
        } else if is_certificate {
            let backup = if in_flight { Backup::Either } else { Backup::New };
            self.verify_certificate(cluster, backup, &mut planned);
        }
        planned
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
        let next = self.member.configured.as_ref().and_then(systemd::user_of);
        let is_private_key = *mode & 0o044 == 0
            && [&self.server, &self.peer].iter().any(|files| files.key_file == *path);
        if is_private_key && *owner != user && next.as_ref() != Some(&user) {
            (*owner, *group) = (user.clone(), user);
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
        let (path, desired) = (systemd::binary(self.attrs)?, self.member.configured.as_ref()?);
        let is_same = systemd::binary(desired).as_ref() != Some(&path)
            || attrs::same(self.attrs, desired, &[systemd::VERSION])
                && !systemd::is_binary_changed(self.attrs, desired);
        let copy = systemd::previous_binary(&path, &view.version);
        (!is_same).then(|| Step::on(&self.host, Op::KeepCopy { path, copy }))
    }

    /// Returns the path and the backup path of each certificate or key that a change replaces.
    fn backups(&self, planned: &Planned) -> Vec<[String; 2]> {
        let is_missing = |op: &Op| matches!(op, Op::WriteFile { expect: Expect::AbsentOrSame, .. });
        let replaced = planned.steps.iter().filter(|step| !is_missing(&step.op));
        let paths = replaced.filter_map(|step| written(&step.op));
        let paths = paths.filter(|path| self.is_certificate_or_key(path));
        paths.map(|path| [path.clone(), backup_path(path)]).collect()
    }

    /// Backs up the TLS files, tests client and peer connections, and rolls back on failure.
    fn verify_certificate(&self, cluster: &ObservedCluster, backup: Backup, planned: &mut Planned) {
        let pairs = self.backups(planned);
        let link = |path: &String, link: &String| {
            Step::on(&self.host, Op::Link { path: path.clone(), link: link.clone() })
        };
        let first = planned.steps.iter().take_while(|step| step.host.is_none()).count();
        // The member's user may own the directory. A hard link, unlike `cp -p`, does not chown a
        // name that this user could rename another file to.
        let links = pairs.iter().map(|[path, copy]| link(path, copy));
        let removals = pairs.iter().map(|[_, copy]| files::remove(&self.host, copy));
        let earlier = pairs.iter().map(|[_, copy]| files::ask_secret(&self.host, copy));
        let if_kept = self.until_accepted(earlier.chain(self.connections(cluster)).collect());
        let always = self.until_accepted(self.connections(cluster));
        let (before, last, start): (Vec<Step>, _, _) = match backup {
            Backup::New => (links.collect(), always, first + pairs.len()),
            // Only the wait shows that the backups exist.
            Backup::FromEarlierRun => (Vec::new(), if_kept, planned.steps.len()),
            Backup::Either => (
                [if_kept].into_iter().chain(removals.clone()).chain(links).collect(),
                always,
                first,
            ),
        };
        planned.steps.splice(first..first, before);
        planned.steps.push(last);
        let covers = start..planned.steps.len();
        planned.steps.extend(removals.clone());
        // `mv` would fail for a file that has not been replaced yet.
        let restore = pairs.iter().map(|[path, copy]| link(copy, path));
        let restore = restore.chain(removals);
        let serves = self.until_accepted(vec![self.status(&self.client)]);
        planned.rollback = Some(Rollback { covers, steps: restore.chain([serves]).collect() });
    }

    /// Returns test requests to the member's client and peer ports, and to the ports of the healthy
    /// peers that stay. The firewall of a peer that leaves is no longer updated.
    fn connections(&self, cluster: &ObservedCluster) -> Vec<Ask> {
        let others = cluster.running().into_iter().flat_map(|running| &running.members);
        let leaving =
            cluster.members.values().filter(|of| super::firewall::departing(of).is_some());
        let leaving = Vec::from_iter(leaving.flat_map(|of| &of.listed));
        let others = others.filter(|other| other.is_serving() && !leaving.contains(other));
        let own = Lifecycle::of(self.attrs).peer_url();
        let others = others.map(|other| other.peer_url.to_string());
        let urls = own.clone().into_iter().chain(others.filter(|url| Some(url) != own.as_ref()));
        let as_peer = urls.map(|url| self.peer.ask(&self.host, Call::PeerProbe, &url));
        [self.status(&self.client)].into_iter().chain(as_peer).collect()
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
            let own = Reader { member, attrs: &attrs, host, server, peer, client };
            assert_eq!(own.status(&own.client), own.client.ask(&own.host, Call::Status, expected));
        }
    }
}
