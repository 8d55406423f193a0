//! Runs a temporary etcd and kube-apiserver on a control plane node.
//!
//! Both run in one systemd unit, as a dynamic user, with a memory limit and with no network but a
//! loopback of their own. The unit's main process is a shell that Quorate talks to through two
//! FIFOs. It exits when that session ends, and systemd then kills the rest and unmounts the images.
//! All data and keys are in a tmpfs that only the unit sees, so nothing reaches a disk.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Env, Registry};
use quorate_engine::state::State;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{
    Content, Expect, Host, Look, Op, Query, Reply, Step, UnitVerb, WantContent, WorldError,
};
use quorate_providers::attrs;
use quorate_providers::etcd::runner::sandbox;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd::{ManagedCluster, find_cluster};
use quorate_providers::host::files::{self, WantedFile};
use quorate_providers::host::unit;
use quorate_providers::kube_formats::encryption::{self, Encryption};
use quorate_providers::kube_formats::pod::flag_in;
use quorate_providers::kube_formats::version::KubernetesVersion;
use quorate_providers::kubeadm::status::api_servers::{self, ApiServer};
use quorate_providers::kubeadm::{CLUSTER, recovery};
use quorate_providers::tls::{KeyAlgorithm, PrivateKey};
use quorate_transport::{Hosts, sh};
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::shell::{Kubectl, SERVE, Shell};
use super::{NamespaceExport, StoredNamespace};
use crate::contents::key::escaped;

const UNIT: &str = "quorate-export.service";
const UNIT_FILE: &str = "/run/systemd/system/quorate-export.service";
/// The name of the unit's directory in `/run`, which has the FIFOs.
const RUNTIME_DIRECTORY: &str = "quorate-export";
const ETCD_MOUNT: &str = "/run/quorate-export-etcd";
const API_SERVER_MOUNT: &str = "/run/quorate-export-apiserver";

/// The ports differ from the live ones, although the network is separate.
const ETCD_URL: &str = "http://127.0.0.1:23792";
const ETCD_PEER_URL: &str = "http://127.0.0.1:23802";
/// The token is no secret, because only the unit's processes can reach the port.
const TEMPORARY_KUBECTL: &str =
    "kubectl --server=https://127.0.0.1:26443 --insecure-skip-tls-verify --token=export";
const TOKENS: &str = "export,export,export,system:masters\n";
const LIVE_KUBECTL: &str = "kubectl --kubeconfig=/etc/kubernetes/admin.conf";
/// The flags of the live API server that affect which resources and fields it returns.
const INHERITED_FLAGS: [&str; 4] =
    ["emulated-version", "feature-gates", "runtime-config", "service-cluster-ip-range"];

/// Without data, the unit needs about 450 MB. The API server keeps several copies of each object.
const BASE_MEMORY: usize = 1 << 30;
const MEMORY_PER_BYTE: usize = 10;
/// etcd accepts 128 operations in a transaction, and etcdctl sends at most 2 MiB.
const MAX_BATCH_KEYS: usize = 100;
const MAX_BATCH_BYTES: usize = 400_000;

/// The time limit for Quorate to connect to the unit, for each start, and for each request.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Ends the unit if the session never does, as when Quorate's machine loses power.
const LIFETIME: Duration = Duration::from_secs(1800);

/// systemd starts a unit in the host's network if it cannot create another. A new one has no route,
/// and no IPv6 address but that of the loopback.
const CHECK_ISOLATION: &str = "if [ $(wc -l </proc/net/route) -gt 1 ] || \
    grep -qsv ' lo$' /proc/net/if_inet6; then \
    echo 'systemd has not given it a private network.' >&2; exit 1; fi";

/// The plan for a temporary API server that has one namespace.
pub struct Sandbox {
    /// The control plane node.
    pub host: Host,
    stored: StoredNamespace,
    images: Images,
    inherited_flags: Vec<String>,
    /// Has only the keys that the namespace needs.
    encryption: Encryption,
}

/// The references of the two images, as containerd stores them.
#[derive(Debug, PartialEq)]
pub(super) struct Images {
    pub api_server: String,
    pub etcd: String,
}

impl Sandbox {
    /// Chooses a control plane node of the only cluster, and collects the encryption keys from that
    /// node and from the state.
    ///
    /// # Errors
    /// Fails if no such node is reachable, or if a key is missing.
    pub async fn plan(
        look: &dyn Look,
        state: &State,
        registry: &Registry,
        env: &dyn Env,
        stored: StoredNamespace,
    ) -> Result<Sandbox, Diagnostic> {
        let help = "-namespace needs the state of exactly one cluster.";
        let cluster = find_cluster(state, registry, &[]).map_err(|error| error.help(help))?;
        let server = find_api_server(look, state, registry, &cluster).await?;
        let manifest = server.manifest();
        let member_image =
            cluster.members.iter().find_map(|member| attrs::text(&member.object, "image"));
        let images =
            Images::of(&manifest, member_image).ok_or_else(|| unknown_image(&server.host))?;

        let needed = stored.encryption_keys();
        let mut sources = Vec::new();
        let mut unseal_error = None;
        if !needed.is_empty() {
            sources.extend(node_encryption(look, &server.host, &manifest).await?);
            // The state also has the keys that were rotated out since the snapshot.
            for control_plane in state.values_of(CLUSTER, registry) {
                match recovery::encryption(&control_plane, env) {
                    Ok(captured) => sources.extend(captured),
                    Err(error) => unseal_error = Some(error),
                }
            }
        }
        let encryption = Encryption::for_reading(&sources, &needed);
        // The identity matters only if the node lacks a key.
        let checked = stored.check_essential_keys(&encryption.key_names());
        checked.map_err(|missing| unseal_error.unwrap_or(missing))?;

        let inherit = |name| Some(format!("--{name}={}", flag_in(&manifest, name)?));
        let inherited_flags = INHERITED_FLAGS.into_iter().filter_map(inherit).collect();
        Ok(Sandbox { host: server.host, stored, images, inherited_flags, encryption })
    }

    /// Returns the steps that start the unit, after stopping that of an earlier run.
    pub fn start(&self) -> Vec<Step> {
        let pull = |image: &String| Step::on(&self.host, Op::PullImage { image: image.clone() });
        let content = Content::Plain(self.unit().as_bytes().into());
        let write = files::write(&WantedFile::new(UNIT_FILE, 0o644, content), Expect::Anything);
        vec![
            pull(&self.images.api_server),
            pull(&self.images.etcd),
            unit::unit(&self.host, UNIT, UnitVerb::Stop),
            Step::on(&self.host, write),
            unit::unit(&self.host, UNIT, UnitVerb::Start),
        ]
    }

    /// Returns the steps that wait until the unit has removed itself, or remove it if it never ran.
    pub fn stop(&self) -> Vec<Step> {
        vec![unit::unit(&self.host, UNIT, UnitVerb::Stop), files::remove(&self.host, UNIT_FILE)]
    }

    /// The images are mounted by the unit and not by steps, so that a kill cannot separate a mount
    /// from its removal. Even a command with `+` has a mount namespace of its own, hence `nsenter`.
    ///
    /// The tmpfs hides `/var/lib`, which may have a member's data. Upstream's kube-apiserver has
    /// the file capability `CAP_NET_BIND_SERVICE`, and cannot be executed unless that is allowed.
    fn unit(&self) -> String {
        const AS_ROOT: &str = "+nsenter --target=1 --mount";
        const IMAGES: &str = "ctr --namespace=k8s.io images";
        let Images { api_server, etcd } = &self.images;
        let mut mounts = String::new();
        for (image, path) in [(api_server, API_SERVER_MOUNT), (etcd, ETCD_MOUNT)] {
            // After a reboot, containerd still has the snapshot of an earlier mount.
            mounts += &format!(
                "ExecStartPre={AS_ROOT} mkdir --parents {path}\n\
                 ExecStartPre=-{AS_ROOT} {IMAGES} unmount --rm {path}\n\
                 ExecStartPre={AS_ROOT} {IMAGES} mount {image} {path}\n\
                 ExecStopPost=-{AS_ROOT} {IMAGES} unmount --rm {path}\n\
                 ExecStopPost=-{AS_ROOT} rmdir {path}\n"
            );
        }
        let fifos = format!("/run/{RUNTIME_DIRECTORY}");
        let seconds = scaled(TIMEOUT).as_secs();
        // Opening a FIFO blocks until Quorate opens its other end.
        let script = BASE64_STANDARD.encode(format!(
            "{{ sleep {seconds}; kill $$; }} &\n\
             {{\nkill $!\n{SERVE}}} <{fifos}/requests >{fifos}/responses\n"
        ));
        let stored_bytes: usize = self.stored.values.values().map(|value| value.len()).sum();
        let memory = BASE_MEMORY + MEMORY_PER_BYTE * stored_bytes;
        let lifetime = scaled(LIFETIME).as_secs();
        let common = sandbox::COMMON;
        format!(
            "[Unit]\nCollectMode=inactive-or-failed\n\n[Service]\n{mounts}\
             ExecStartPre=mkfifo {fifos}/requests {fifos}/responses\n\
             ExecStart=/bin/sh -s\nStandardInputData={script}\n\
             ExecStopPost={AS_ROOT} rm --force {UNIT_FILE}\n\
             KillSignal=SIGKILL\nRuntimeMaxSec={lifetime}\n\
             MemoryMax={memory}\nMemorySwapMax=0\nOOMScoreAdjust=1000\nLimitCORE=0\n\
             DynamicUser=yes\nPrivateNetwork=yes\nCapabilityBoundingSet=CAP_NET_BIND_SERVICE\n\
             RuntimeDirectory={RUNTIME_DIRECTORY}\nRuntimeDirectoryMode=0700\n\
             TemporaryFileSystem=/var/lib:mode=1777,size={memory}\nWorkingDirectory=/var/lib\n\
             Environment=HOME=/var/lib\nInaccessiblePaths=-/etc/kubernetes\n{common}\n"
        )
    }

    /// Adds the unit's log to the error of a step of [`Sandbox::start`].
    pub async fn explain(&self, look: &dyn Look, error: WorldError) -> Diagnostic {
        let mut error = error.diagnostic();
        let query = Query::Log { unit: UNIT.to_owned(), pod: None, within: Some(TIMEOUT) };
        if let Ok(Reply::Log { unit: lines, .. }) = ask_one(look, &self.host, query).await {
            lines.iter().for_each(|line| error.detail += &format!("\n{line}"));
        }
        error.help(format!(
            "The cluster was not changed. The node needs containerd, `ctr`, and the image {}. See \
             `journalctl -u {UNIT}` there.",
            self.images.etcd
        ))
    }

    /// Connects to the unit, once it has started.
    ///
    /// # Errors
    /// Fails if the host is unreachable.
    pub async fn connect(self, hosts: &Hosts) -> Result<Connected, WorldError> {
        // The unit's user owns this directory, but cannot have planted a link: it has no input yet.
        let relay = format!(
            "cd /run/{RUNTIME_DIRECTORY} || exit\nexec 3<&0\n\
             cat <&3 2>/dev/null >requests &\nexec cat responses"
        );
        let timeout = format!("--request-timeout={}s", scaled(TIMEOUT).as_secs());
        let temporary = Kubectl {
            shell: Shell::open(hosts, &self.host, &relay).await?,
            command: format!("{TEMPORARY_KUBECTL} {timeout}"),
        };
        let live = Kubectl {
            shell: Shell::open(hosts, &self.host, SERVE).await?,
            command: format!("{LIVE_KUBECTL} {timeout}"),
        };
        Ok(Connected { sandbox: self, temporary, live })
    }
}

/// The sessions with the unit and with its host. Dropping them ends the unit.
pub struct Connected {
    sandbox: Sandbox,
    temporary: Kubectl,
    live: Kubectl,
}

impl Connected {
    /// Starts both servers in the unit, and reads the namespace. Blocks the calling thread.
    ///
    /// # Errors
    /// Fails if a server fails, a key is missing, or nothing is left to export.
    pub fn export(mut self) -> Result<NamespaceExport, Diagnostic> {
        self.start_servers().map_err(|why| failed(&why))?;
        let Sandbox { stored, encryption, .. } = &self.sandbox;
        super::export(stored, &encryption.key_names(), &mut self.temporary, &mut self.live)
    }

    fn start_servers(&mut self) -> Result<(), String> {
        let Sandbox { stored, inherited_flags, encryption, .. } = &self.sandbox;
        let shell = &mut self.temporary.shell;
        shell.run(CHECK_ISOLATION, &[])?;
        shell.run("command -v kubectl || { echo 'The node has no kubectl.' >&2; exit 1; }", &[])?;

        // A transaction can have a value of etcd's default maximum size beside smaller ones.
        let etcd = format!(
            "{ETCD_MOUNT}/usr/local/bin/etcd --data-dir=etcd --listen-client-urls={ETCD_URL} \
             --advertise-client-urls={ETCD_URL} --listen-peer-urls={ETCD_PEER_URL} \
             --max-request-bytes=2097152"
        );
        let etcdctl = format!("{ETCD_MOUNT}/usr/local/bin/etcdctl --endpoints={ETCD_URL}");
        shell.run(&start_command("etcd", &etcd, &format!("{etcdctl} endpoint health")), &[])?;
        let load =
            format!("{etcdctl} --command-timeout={}s txn >/dev/null", scaled(TIMEOUT).as_secs());
        for transaction in transactions(stored) {
            shell.run(&load, transaction.as_bytes())?;
        }

        // The API server insists on a key for tokens. It signs none, so any will do.
        let key = PrivateKey::generate(KeyAlgorithm::Rsa2048).map_err(|error| error.to_string())?;
        shell.run("cat >sa.key", key.to_pem().as_bytes())?;
        shell.run("cat >tokens.csv", TOKENS.as_bytes())?;
        shell.run(
            "cat >encryption.json",
            Zeroizing::new(encryption.config.to_string()).as_bytes(),
        )?;
        // It needs an address to advertise, which must not be a loopback address.
        let api_server = format!(
            "{API_SERVER_MOUNT}/usr/local/bin/kube-apiserver --etcd-servers={ETCD_URL} \
             --bind-address=127.0.0.1 --secure-port=26443 --advertise-address=192.0.2.1 \
             --endpoint-reconciler-type=none --cert-dir=. --token-auth-file=tokens.csv \
             --service-account-key-file=sa.key --service-account-signing-key-file=sa.key \
             --service-account-issuer=https://export.invalid \
             --encryption-provider-config=encryption.json --watch-cache=false \
             --enable-priority-and-fairness=false {}",
            sh::join(inherited_flags)
        );
        // The informers never sync if a Secret cannot be decrypted. Listing it gives a better
        // error.
        let is_ready =
            format!("{} get --raw '/readyz?exclude=informer-sync'", self.temporary.command);
        shell.run(&start_command("kube-apiserver", &api_server, &is_ready), &[]).map(drop)
    }
}

/// Returns a command that starts a server in the background, and waits until it is ready.
fn start_command(name: &str, server: &str, is_ready: &str) -> String {
    format!(
        "{server} </dev/null >{name}.log 2>&1 3>&- & \
         end=$(($(date +%s) + {})); \
         until {is_ready} >/dev/null 2>&1; do \
           if ! kill -0 $! 2>/dev/null || [ $(date +%s) -gt $end ]; then \
             tail -n 2 {name}.log >&2; echo '{name} did not become ready.' >&2; exit 1; \
           fi; \
           sleep 1; \
         done",
        scaled(TIMEOUT).as_secs()
    )
}

/// Returns the inputs of `etcdctl txn` that write all values: no conditions, then the requests.
pub(super) fn transactions(stored: &StoredNamespace) -> impl Iterator<Item = Zeroizing<String>> {
    let mut values = stored.values.iter().peekable();
    std::iter::from_fn(move || {
        values.peek()?;
        let mut text = Zeroizing::new("\n".to_owned());
        let mut bytes = 0;
        for (key, value) in values.by_ref().take(MAX_BATCH_KEYS) {
            text.push_str(&format!("put \"{}\" \"{}\"\n", escaped(key), escaped(value)));
            // The last value may add up to 1.5 MiB, etcd's default limit for a request.
            bytes += key.len() + value.len();
            if bytes > MAX_BATCH_BYTES {
                break;
            }
        }
        text.push_str("\n\n");
        Some(text)
    })
}

impl Images {
    /// Reads the image in an API server's manifest. Any etcd can hold the keys, so this takes the
    /// one that the node is most likely to get: that of the members, or else kubeadm's default.
    pub(super) fn of(manifest: &str, member_image: Option<&str>) -> Option<Images> {
        let pod: Json = quorate_engine::yaml::read(manifest).ok()?;
        let api_server = pod["spec"]["containers"][0]["image"].as_str()?;
        let etcd = match member_image {
            Some(image) => image.to_owned(),
            None => default_etcd_image(api_server)?,
        };
        Some(Images { api_server: stored_name(api_server)?, etcd: stored_name(&etcd)? })
    }
}

fn default_etcd_image(api_server: &str) -> Option<String> {
    let (repository, tag) = api_server.split_once("/kube-apiserver:")?;
    let version: KubernetesVersion = tag.split(['-', '_', '@']).next()?.parse().ok()?;
    Some(format!("{repository}/etcd:{}", version.default_etcd_tag()))
}

/// containerd stores an image that has a digest without its tag. Returns `None` for a reference
/// that could mean something else in a unit file.
fn stored_name(image: &str) -> Option<String> {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "./:@_-".contains(character);
    if image.is_empty() || image.starts_with('-') || !image.chars().all(is_plain) {
        return None;
    }
    let Some((name, digest)) = image.split_once('@') else { return Some(image.to_owned()) };
    match name.rsplit_once(':') {
        Some((untagged, tag)) if !tag.contains('/') => Some(format!("{untagged}@{digest}")),
        _ => Some(image.to_owned()),
    }
}

async fn find_api_server(
    look: &dyn Look,
    state: &State,
    registry: &Registry,
    cluster: &ManagedCluster,
) -> Result<ApiServer, Diagnostic> {
    let hosts: BTreeSet<Host> = state.hosts(registry).collect();
    let hosts: Vec<Host> = hosts.into_iter().collect();
    let members = cluster.members.iter();
    let members: Vec<_> =
        members.map(|member| (member.host.clone(), member.client_url.clone())).collect();
    api_servers::find(look, &hosts, &members).await.into_iter().next().ok_or_else(|| {
        let detail = format!(
            "The export runs on a control plane node, but no reachable host in the state has an \
             API server that uses {}.",
            cluster.name
        );
        let help = help!(
            "Check the hosts with `{}`. If the nodes are not in the configuration, list them in \
             `control_planes` and apply.",
            Quorate::Plan.scope(Scope::AsWritten)
        );
        Diagnostic::external("No control plane node", detail).help(help)
    })
}

/// Reads the encryption configuration that a node's API server uses, if it has one.
async fn node_encryption(
    look: &dyn Look,
    host: &Host,
    manifest: &str,
) -> Result<Option<Encryption>, Diagnostic> {
    let Some(encryption::Mount { path, .. }) = encryption::mount_in(manifest) else {
        return Ok(None);
    };
    let query = Query::File { path: path.clone(), content: WantContent::Always };
    let reply = ask_one(look, host, query).await.map_err(|error| error.diagnostic())?;
    let Reply::File(file) = reply else { return Ok(None) };
    let text = String::from_utf8_lossy(file.content.as_deref().unwrap_or_default());
    // The parser's message could quote a key.
    Ok(Some(Encryption { path, config: quorate_engine::yaml::read(&text).unwrap_or_default() }))
}

fn unknown_image(host: &Host) -> Diagnostic {
    let detail = format!(
        "The API server's manifest on {host} names no image of the form \
         REPOSITORY/kube-apiserver:VERSION, for a supported version."
    );
    Diagnostic::external("Cannot export the namespace", detail)
}

/// Returns the error for a failure in the unit.
pub(super) fn failed(why: &str) -> Diagnostic {
    let detail = format!("The temporary API server failed: {why}");
    let help = format!(
        "No file was written, and the cluster was not changed. See `journalctl -u {UNIT}` on the \
         node, and check that it has 1 GiB of free memory."
    );
    Diagnostic::external("Cannot export the namespace", detail).help(help)
}
