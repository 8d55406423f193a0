//! `etcd_service`: an etcd member run by systemd, from a package or from custom binaries.
//!
//! ```hcl
//! resource "etcd_service" "infra0" {
//!   host      = data.host.infra0
//!   name      = "infra0"
//!   address   = "10.0.0.6"
//!   cluster   = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
//!   ca_file   = "/etc/etcd/ca.pem"
//!   cert_file = "/etc/etcd/kubernetes.pem"
//!   key_file  = "/etc/etcd/kubernetes-key.pem"
//! }
//! ```
//!
//! Quorate writes its own unit even if the package ships one. Packaged units wait for readiness,
//! which an initial member cannot reach alone, and do not restart a member that exits on its own.

use std::collections::BTreeMap;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::Refusal;
use quorate_engine::provider::schema::Schema;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Expect, Host, Op, Query, Reply, Step, UnitVerb};
use quorate_transport::path::parent;

use super::bootstrap_guard::{self, Guard};
use super::interface::{self, Binaries, Flags, Runner, RunnerKind, StartupFile};
use super::stacked::{self, is_stacked};
use super::unit_settings::{environment_line, no_directives, no_environment};
use crate::attrs;
use crate::attrs::typed::{Attribute as _, Names, attributes};
use crate::etcd::spec::flags::{EtcdImage, EtcdMember, TlsFiles};
use crate::etcd::spec::member::{self, Inputs, LoadedPeerCas};
use crate::etcd::spec::settings_file::SettingsFormat;
use crate::host::{files, unit};
use crate::kube_formats::release::DATA_DIR;
use crate::kube_formats::version::KubernetesVersion;
use crate::rules::{no_account, no_path, no_path_in_unit, no_unit};

/// How to remove a drop-in while keeping the member restartable at all times.
pub const DROP_IN_HELP: &str = "Move the drop-in's settings into the unit or its settings file, \
    delete the drop-in, and run `systemctl daemon-reload`. The member keeps running and gets the \
    same settings on its next start.";
/// The package of Debian and Ubuntu that contains etcd.
pub(crate) const PACKAGE: &str = "etcd-server";
/// The binary of a distribution's package. Its version comes from the package manager.
pub const PACKAGED_BINARY: &str = "/usr/bin/etcd";
/// The state of a healthy unit.
const RUNNING: &str = "active, enabled";
/// Member attributes that apply only to static pods.
const POD_ONLY: [&str; 4] = [
    Names::<Inputs>::kubernetes_version,
    Names::<Inputs>::image,
    Names::<Inputs>::certificates_dir,
    Names::<Inputs>::extra_envs,
];

attributes! {
    /// The etcd binary and its systemd unit.
    struct Unit {
        /// Path of the etcd binary.
        optional binary: String [validated_by(no_path_in_unit)] = "/usr/bin/etcd",
        /// Path of the settings file. It holds environment variables, or etcd's YAML configuration
        /// if the name ends in `.yml`.
        optional settings_file: String [validated_by(no_path_in_unit)] = "/etc/default/etcd",
        /// The name of the systemd unit. A second etcd on the same host needs a different name.
        optional unit_name: String [validated_by(no_unit)] = "etcd.service",
        /// The user and group that etcd runs as.
        optional user: String [validated_by(no_account)] = "etcd",
        /// Environment variables other than `ETCD_*`, such as `GOMEMLIMIT`.
        optional extra_envs: Option<BTreeMap<String, String>> [validated_by(no_environment)] = None,
        /// Resource and scheduling directives of the unit, such as `MemoryMax` and `Nice`.
        optional unit_settings: Option<BTreeMap<String, String>> [validated_by(no_directives)] = None,
    }
}

attributes! {
    /// The TLS files that authenticate a member, its peers and its clients.
    pub struct Certificates {
        /// Path of the CA certificate that members and clients trust.
        required ca_file: String [validated_by(no_path)],
        /// Path of the server certificate that the member presents to clients.
        required cert_file: String [validated_by(no_path)],
        /// Path of the private key for `cert_file`.
        required key_file: String [validated_by(no_path)],
        /// Path of the certificate that the member presents to its peers. Defaults to `cert_file`.
        optional peer_cert_file: Option<String> [validated_by(no_path)] = None,
        /// Path of the private key for the peer certificate. Defaults to `key_file`.
        optional peer_key_file: Option<String> [validated_by(no_path)] = None,
        /// Path of the CA certificate that the member trusts for its peers. Defaults to `ca_file`.
        optional peer_ca_file: Option<String> [validated_by(no_path)] = None,
        /// If true, Quorate queries the member with the peer certificate. Otherwise it uses the
        /// server certificate, which must then allow client authentication.
        optional query_with_peer_cert: Option<bool> = None,
    }
}

attributes! {
    /// The runtime attributes. The version does not affect the member's settings, because it may be
    /// unknown until a package is installed.
    struct Running {
        /// The installed etcd version. Changing it restarts the member.
        optional version: Option<String> = None,
        /// The SHA-256 of the binary. Changing it restarts the member, even at the same version.
        optional binary_sha256: Option<String> = None,
        /// The content of the settings file.
        computed settings: Option<String> [may_be_sensitive()],
        /// The content of the systemd unit.
        computed unit: Option<String>,
        /// The state of the unit. Null for directory hosts.
        computed state: Option<String>,
        /// True if the unit was observed to be missing or not active. Otherwise null.
        computed is_inactive: Option<bool> [volatile()],
        /// True if the unit's files have changed since systemd loaded them. Otherwise null.
        computed needs_reload: Option<bool> [volatile()],
        /// The drop-ins that override what the unit runs. Null if there are none.
        computed drop_ins: Option<Vec<String>> [volatile()],
    }
}

/// Runs a member as a systemd unit that Quorate writes.
#[derive(Debug, Default)]
pub struct Systemd;

impl Runner for Systemd {
    fn schema(&self) -> Schema {
        let runner_attrs = Unit::schema()
            .into_iter()
            .chain(Certificates::schema())
            .chain(LoadedPeerCas::schema())
            .chain(Running::schema())
            .chain(Guard::schema())
            .chain(stacked::schema());
        let doc = "An etcd member run by systemd.";
        interface::schema("etcd_service", 0, doc, &POD_ONLY, runner_attrs.collect())
    }

    fn kind(&self) -> RunnerKind {
        RunnerKind::Systemd
    }

    fn inputs(&self) -> Vec<&'static str> {
        let shared = Inputs::NAMES.into_iter().filter(|name| !POD_ONLY.contains(name));
        shared.chain(Unit::NAMES).chain(Certificates::NAMES).collect()
    }

    fn location_attrs(&self) -> &'static [&'static str] {
        &[Names::<Inputs>::data_dir, Names::<Unit>::settings_file, Names::<Unit>::unit_name]
    }

    fn version_attr(&self) -> &'static str {
        Names::<Running>::version
    }

    fn resolve(&self, _config: &Value, proposed: &Value) -> Result<Value, Refusal> {
        let guard = Guard::bootstrap_guard(Guard::of(proposed).bootstrap_guard());
        let running = Running::of(proposed);
        let as_observed = [
            Running::is_inactive(running.is_inactive()),
            Running::needs_reload(running.needs_reload()),
            Running::drop_ins(running.drop_ins()),
            guard,
        ];
        Ok(attrs::with(proposed, as_observed.into_iter().chain(stacked::without_pod())))
    }

    /// Rejects overriding drop-ins: etcd exits if a setting is both a variable and a flag.
    fn may_write(&self, object: &Value, host: &Host) -> Result<(), Refusal> {
        let drop_ins = Running::of(object).drop_ins().unwrap_or_default();
        if drop_ins.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "{} on {host} overrides what the unit runs and would also apply to the new unit, so \
             etcd might not start. Nothing was changed.",
            drop_ins.join(", ")
        );
        let diagnostic = Diagnostic::error("A drop-in overrides the member's unit", detail);
        Err(Refusal::of(Names::<Unit>::unit_name, diagnostic.help(DROP_IN_HELP)))
    }

    /// Uses the flags of the oldest kubeadm, since later ones add flags that not every etcd has.
    fn member(&self, object: &Value) -> Result<EtcdMember, Refusal> {
        let files = Certificates::read(object)?;
        let tls = Some(TlsFiles {
            peer_cert: files.peer_cert_file.unwrap_or_else(|| files.cert_file.clone()),
            peer_key: files.peer_key_file.unwrap_or_else(|| files.key_file.clone()),
            peer_ca: files.peer_ca_file.unwrap_or_else(|| files.ca_file.clone()),
            ca: files.ca_file,
            cert: files.cert_file,
            key: files.key_file,
        });
        // The version is empty until the package is installed.
        let tag = Running::of(object).version().into_iter().collect();
        let image = EtcdImage { repository: String::new(), tag };
        let format = Unit::of(object).settings_file().map(|path| SettingsFormat::of(&path));
        let member = member::of(object, KubernetesVersion::OLDEST, image)?;
        Ok(EtcdMember { tls, has_yaml_file: format == Some(SettingsFormat::Yaml), ..member })
    }

    fn startup_files(&self, object: &Value) -> Result<Vec<StartupFile>, Refusal> {
        let mode = 0o644;
        let path = format!("/etc/systemd/system/{}", unit_name(object)?);
        let (settings_mode, owner) = settings_access(object)?;
        Ok(vec![
            StartupFile {
                attr: Names::<Running>::settings,
                path: settings_file(object)?,
                mode: settings_mode,
                owner,
                overwrites: Expect::AbsentOrCommentsOnly,
            },
            StartupFile {
                attr: Names::<Running>::unit,
                path,
                mode,
                owner: files::ROOT.to_owned(),
                overwrites: Expect::AbsentOrSame,
            },
        ])
    }

    fn render(&self, member: &EtcdMember, object: &Value) -> Result<Vec<String>, Refusal> {
        let unit = Unit::read(object)?;
        let settings = SettingsFormat::of(&unit.settings_file).write(&member.flags());
        Ok(vec![settings, unit.text(member)])
    }

    fn flags(&self, object: &Value, text: &str) -> Result<Flags, Refusal> {
        Ok(SettingsFormat::of(&settings_file(object)?).read(text))
    }

    fn look(&self, object: &Value, host: &Host) -> Vec<Ask> {
        let name =
            if files::is_on_directory_host(object) { None } else { Unit::of(object).unit_name() };
        let unit = name.map(|name| unit::ask(host, &name));
        unit.into_iter().chain(bootstrap_guard::ask(object, host)).collect()
    }

    /// Also reads the user from the unit, because a unit that Quorate did not write may differ.
    fn seen(&self, object: &Value, replies: &[Reply]) -> Vec<(&'static str, Value)> {
        let text = attrs::text(object, Names::<Running>::unit);
        let user = text.map(|text| text.lines().rev().find_map(|line| line.strip_prefix("User=")));
        let user = user.map(|user| Unit::user(user.unwrap_or("root").trim().to_owned()));
        let found = match replies.first() {
            Some(Reply::Unit(found)) => Some(found),
            _ => None,
        };
        // A directory host has no systemd, and is not asked about the unit.
        let is_inactive = !replies.is_empty() && found.is_none_or(|unit| unit.active != "active");
        let needs_reload = found.is_some_and(|unit| unit.needs_reload);
        let overrides = found.map(|unit| unit.overrides.clone()).filter(|paths| !paths.is_empty());
        let unit = [
            Running::state(replies.first().map(unit::describe)),
            Running::is_inactive(is_inactive.then_some(true)),
            Running::needs_reload(needs_reload.then_some(true)),
            Running::drop_ins(overrides),
        ];
        user.into_iter().chain(unit).chain([bootstrap_guard::seen(replies.get(1))]).collect()
    }

    fn expected(&self, stored: &Value) -> Vec<(&'static str, Value)> {
        let state = Running::state(Running::of(stored).state().map(unit::as_loaded));
        vec![state, Running::is_inactive(None), Running::needs_reload(None)]
    }

    fn state(&self) -> Option<(&'static str, &'static str)> {
        Some((Names::<Running>::state, RUNNING))
    }

    /// Refuses to replace a default member that the package started, because it may be in use.
    fn obstacle(&self, found: &Value, host: &Host) -> Option<Refusal> {
        let running = Running::of(found);
        if running.state().is_none() || running.is_inactive() == Some(true) {
            return None;
        }
        let name = Unit::of(found).unit_name()?;
        let detail = format!("{name} on {host} is active but is not in this state.");
        let help = help!(
            "If a package started it automatically and it is unused, run `systemctl disable --now \
             {name}` on the host and apply again. If its state is lost, run `{}`. Otherwise, \
             adopt its cluster with `{}` in an empty directory.",
            Quorate::StateRecover,
            Quorate::Adopt.with("HOST")
        );
        let refused = Diagnostic::error("etcd is already running on the host", detail).help(help);
        Some(Refusal::of(Names::<Unit>::unit_name, refused.next(NextStep::RestoreState)))
    }

    fn directories(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal> {
        let path = member::data_dir(object)?;
        let owner = user(object)?;
        let member =
            if files::is_on_directory_host(object) { None } else { self.member(object).ok() };
        let others = member.iter().flat_map(super::sandbox::other_directories);
        let create = |path| Step::on(host, Op::MakeMissingDir { path, owner: owner.clone() });
        let others: Vec<Step> = others.map(create).collect();
        // If the user already exists, Debian's package leaves its home to root, with mode 0700.
        let is_packaged = owner == "etcd" && binary(object).as_deref() == Some(PACKAGED_BINARY);
        let home = (is_packaged && parent(&path) == DATA_DIR).then(|| DATA_DIR.to_owned());
        let private =
            |path| Op::MakeDir { path, mode: 0o700, owner: owner.clone(), group: owner.clone() };
        let private_dirs = home.into_iter().chain([path]).map(|path| Step::on(host, private(path)));
        Ok(private_dirs.chain(others).collect())
    }

    fn binaries(&self, object: &Value, _host: &Host) -> Result<Binaries, Refusal> {
        let binary = Names::<Unit>::binary;
        let path = Unit::of(object).binary().ok_or_else(|| String::refusal(binary))?;
        Ok(Binaries { directory: parent(&path).to_owned(), ..Binaries::default() })
    }

    fn hand_over_data(
        &self,
        prior: &Value,
        object: &Value,
        configured: &Value,
        host: &Host,
    ) -> Result<Vec<Step>, Refusal> {
        let user = user(object)?;
        let has_owner = user_of(prior).as_ref() == Some(&user);
        if has_owner {
            return Ok(Vec::new());
        }
        // The member must not write while its data changes owner.
        let keys = chown_keys(prior, object, host);
        let stop = unit::unit(host, &unit_name(object)?, UnitVerb::Stop);
        let wal = interface::wal_dir(self, object).filter(|path| path.starts_with('/'));
        let dirs = [member::data_dir(object)?].into_iter().chain(wal);
        let mut flags = attrs::text_map(configured, Names::<member::Inputs>::extra_args);
        let logs = flags.remove("log-outputs").unwrap_or_default();
        let logs =
            logs.split(',').filter(|path| path.starts_with('/') && !path.starts_with("/dev/"));
        // The previous user may have planted hard links, so chown only that user's files.
        let from = Some(running_user(prior)).filter(|previous| previous != "root");
        let paths = dirs.chain(logs.map(str::to_owned)).collect();
        let data = Step::on(host, Op::Chown { paths, owner: user, from });
        Ok(keys.is_some().then_some(stop).into_iter().chain([data]).chain(keys).collect())
    }

    fn start(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal> {
        let name = unit_name(object)?;
        let verb = |verb| unit::unit(host, &name, verb);
        Ok(vec![Step::on(host, Op::DaemonReload), verb(UnitVerb::Enable), verb(UnitVerb::Restart)])
    }

    fn stop(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal> {
        let name = unit_name(object)?;
        let verb = |verb| unit::unit(host, &name, verb);
        let files = interface::remove_files(self, object, host)?;
        let end = vec![verb(UnitVerb::Stop), verb(UnitVerb::Disable)];
        let guard = bootstrap_guard::remove(object, host);
        Ok([end, files, guard, vec![Step::on(host, Op::DaemonReload)]].concat())
    }

    /// `systemctl restart` returns only after the old process has exited.
    fn process(
        &self,
        _member: &EtcdMember,
        object: &Value,
        _since: Option<String>,
    ) -> Result<Query, Refusal> {
        Ok(Query::Unit { name: unit_name(object)? })
    }

    fn log(&self, object: &Value) -> Result<Query, Refusal> {
        Ok(Query::Log { unit: unit_name(object)?, pod: None, within: None })
    }
}

/// The start of the unit's first line, once the member has restarted for a CA or a revocation.
const RESTART_COMMENT: &str = "# Restarted to trust ";

/// Returns the marker of that restart in the text of a unit.
pub(crate) fn restart_marker(unit: &str) -> Option<String> {
    let marker = unit.lines().next()?.strip_prefix(RESTART_COMMENT)?.strip_suffix('.')?;
    Some(marker.to_owned())
}

/// Returns the unit that runs a member, or `None` if systemd does not run it.
pub fn unit_of(object: &Value) -> Option<&str> {
    of_unit(object, Names::<Unit>::unit_name)
}

/// Returns an attribute of the unit that runs a member. A stacked member has no unit yet.
fn of_unit<'o>(object: &'o Value, name: &str) -> Option<&'o str> {
    if is_stacked(object) { None } else { attrs::text(object, name) }
}

/// Returns a member of which no unit is installed.
pub(crate) fn without_unit(object: &Value) -> Value {
    let computed = [
        Running::settings(None),
        Running::unit(None),
        Running::state(None),
        Running::is_inactive(None),
        Running::needs_reload(None),
        Running::drop_ins(None),
        Guard::bootstrap_guard(None),
    ];
    attrs::with(object, computed)
}

/// Returns the user that runs a member. Static pods run as root.
pub fn running_user(object: &Value) -> String {
    user_of(object).unwrap_or_else(|| "root".to_owned())
}

/// Returns true if systemd runs the member.
pub fn has_unit(object: &Value) -> bool {
    let is_service =
        object.attr(Names::<Unit>::unit_name).is_some() && Unit::of(object).unit_name().is_some();
    is_service && !is_stacked(object)
}

/// Returns true if systemd has loaded an observed member's unit file. A change of user reloads the
/// unit only after the previous process has stopped.
pub(crate) fn has_loaded_unit(seen: &Value) -> bool {
    let running = Running::of(seen);
    running.state().is_some() && running.needs_reload() != Some(true)
}

/// The attribute with the version of a member's binary.
pub(crate) const VERSION: &str = Names::<Running>::version;

/// Returns true if the digest of the binary is known before and after a change, and differs.
pub(crate) fn is_binary_changed(prior: &Value, wanted: &Value) -> bool {
    let digest = |object| attrs::text(object, Names::<Running>::binary_sha256);
    digest(prior).zip(digest(wanted)).is_some_and(|(before, after)| before != after)
}

/// Returns the path of the binary, or `None` for a static pod.
pub fn binary(object: &Value) -> Option<String> {
    of_unit(object, Names::<Unit>::binary).map(str::to_owned)
}

/// Returns the binary that the member's unit starts. It differs from [`binary`] after an
/// interrupted change.
pub(crate) fn binary_in_unit(object: &Value) -> Option<String> {
    let mut lines = attrs::text(object, Names::<Running>::unit)?.lines().rev();
    let command = lines.find_map(|line| line.strip_prefix("ExecStart="))?;
    command.split_whitespace().next().map(str::to_owned)
}

/// Returns the user that a member runs as, or `None` for a static pod.
pub fn user_of(object: &Value) -> Option<String> {
    of_unit(object, Names::<Unit>::user).map(str::to_owned)
}

/// Returns where a version of a binary is kept while it is being replaced.
pub(crate) fn previous_binary(binary: &str, version: &str) -> String {
    let version: String = version.chars().filter(|c| c.is_ascii_digit() || *c == '.').collect();
    format!("{}/.etcd-{version}/etcd", parent(binary))
}

/// Returns the step that chowns a member's certificates and keys, if its user changes.
pub(crate) fn chown_keys(prior: &Value, object: &Value, host: &Host) -> Option<Step> {
    let (before, user) = user_of(prior).zip(user_of(object))?;
    let Certificates { cert_file, key_file, peer_cert_file, peer_key_file, .. } =
        Certificates::read(object).ok()?;
    let files = [cert_file, key_file].into_iter().chain(peer_cert_file).chain(peer_key_file);
    (before != user)
        .then(|| Step::on(host, Op::Chown { paths: files.collect(), owner: user, from: None }))
}

// Attributes are read one at a time: some, like `binary`, are unknown until a package is installed.

fn unit_name(object: &Value) -> Result<String, Refusal> {
    let name = Names::<Unit>::unit_name;
    Unit::of(object).unit_name().ok_or_else(|| String::refusal(name))
}

fn settings_file(object: &Value) -> Result<String, Refusal> {
    let name = Names::<Unit>::settings_file;
    Unit::of(object).settings_file().ok_or_else(|| String::refusal(name))
}

/// Returns the mode and owner of the settings file. systemd reads an environment file as root, but
/// etcd reads its YAML configuration as the service user.
fn settings_access(object: &Value) -> Result<(u32, String), Refusal> {
    let is_yaml = matches!(SettingsFormat::of(&settings_file(object)?), SettingsFormat::Yaml);
    Ok(match object.has_sensitive() {
        false => (0o644, files::ROOT.to_owned()),
        true if is_yaml && !files::is_on_directory_host(object) => {
            (0o640, format!("root:{}", user(object).unwrap_or_default()))
        }
        true => (0o600, files::ROOT.to_owned()),
    })
}

fn user(object: &Value) -> Result<String, Refusal> {
    Unit::of(object).user().ok_or_else(|| String::refusal(Names::<Unit>::user))
}

impl Unit {
    fn text(&self, member: &EtcdMember) -> String {
        let Unit { binary, settings_file: settings, user, .. } = self;
        let start = match SettingsFormat::of(settings) {
            SettingsFormat::Environment => {
                format!("EnvironmentFile={settings}\nExecStart={binary}")
            }
            SettingsFormat::Yaml => format!("ExecStart={binary} --config-file={settings}"),
        };
        let directives = self.unit_settings.iter().flatten();
        let directives = directives.map(|(name, value)| format!("{name}={value}\n"));
        let environment = self.extra_envs.iter().flatten().map(environment_line);
        let custom_lines: String = directives.chain(environment).collect();
        let mark = member.restarted_for.as_ref();
        let mark = mark.map_or_else(String::new, |cas| format!("{RESTART_COMMENT}{cas}.\n"));
        format!(
            "{mark}[Unit]
Description=etcd, member {name}
Documentation=https://etcd.io/docs
Wants=network-online.target
After=network-online.target
StartLimitIntervalSec=0

[Service]
# Not \"notify\": etcd is ready only with a quorum, and members start one after the other.
Type=exec
Slice=etcd.slice
User={user}
{start}
Restart=always
RestartSec=2
LimitNOFILE=65536
{custom_lines}{sandbox}

[Install]
WantedBy=multi-user.target
",
            name = member.name,
            sandbox = super::sandbox::settings(member, user),
        )
    }
}

#[cfg(test)]
mod tests;
