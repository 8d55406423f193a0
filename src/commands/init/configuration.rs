//! Generates the initial configuration that `init` writes from member names and addresses.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;

use std::path::Path;

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::{Diagnostic, ErrorKind};
use quorate_engine::value::Value;
use quorate_engine::world::{Look as _, Query, Reply, WorldError, join_all};
use quorate_operations::health::new_nodes::FirstNodes;
use quorate_operations::health::preflight;
use quorate_providers::downloads::DEFAULT_VERSION;
use quorate_providers::host::routes::{self, Route};
use quorate_providers::kube_formats::version::minor_of;
use quorate_providers::modules::{Runner, runner_for};
use quorate_providers::release_catalog::RELEASES;

use super::kubernetes::KubernetesArgs;
use super::layout::{HARDENING, HARDENING_FILE, Layout, formatted};
use super::machine::{MemberArg, SshHosts};
use super::pod_network::{CNI_FILE, PodNetwork};
use super::preparation::Preparation;
use crate::commands::members::ssh_host;
use crate::hosts::with_hosts;
use crate::keys::identity::now;
use crate::process::context::{Context, Stop};
use crate::run::releases;

/// The name of the generated file.
pub const CONFIGURATION: &str = "main.hcl";
/// The input that schedules snapshots.
pub const SNAPSHOTS: &str = r#"snapshots = { schedule = "daily", keep = 7 }"#;
/// The comment on [`CERTIFICATE_INPUTS`].
pub const CERTIFICATE_COMMENT: &str =
    "Certificates last ten years, like their CA. Those of a removed machine are revoked.";
/// With certificates for a year, a cluster would stop a year after its last apply. The longer life
/// is safe only together with the revocation.
pub const CERTIFICATE_INPUTS: &str =
    "certificate_validity_hours = 87600\n  revoke_on_removal = true";
const IGNORE_FILE: &str = ".gitignore";
const ENDPOINTS_OUTPUT: &str = r#"# The client URLs of all members, for API servers and other clients.
output "endpoints" {
  value = module.etcd.endpoints
}
"#;

/// The content of the generated `.gitignore`.
pub const IGNORED: &str = include_str!("../../../examples/gitops/.gitignore");

/// Selects the etcd of a generated configuration.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct EtcdArgs {
    /// Fetch the etcd release from this base URL or directory instead of GitHub.
    #[arg(long, value_name = "URL|DIR", requires = "machines")]
    pub etcd_mirror: Option<String>,
    /// Install the distribution's etcd package instead of an official release.
    #[arg(long, requires = "machines", conflicts_with = "etcd_mirror")]
    pub etcd_package: bool,
}

/// What the hosts decide about the configuration.
struct Probed {
    /// The facts of the members' hosts.
    facts: Vec<Value>,
    runner: Runner,
    /// The routes of the Kubernetes nodes.
    routes: Vec<Route>,
    preparation: Preparation,
}

/// Queries the hosts, completes their addresses, and warns about what they lack.
fn probe(
    context: &mut Context,
    members: &mut [MemberArg],
    etcd: &EtcdArgs,
    kubernetes: &mut KubernetesArgs,
) -> Result<Probed, Stop> {
    with_hosts(None, async |hosts, _| {
        let mut machines: Vec<_> = members.iter_mut().chain(kubernetes.machines_mut()).collect();
        let all: Vec<_> = machines.iter().map(|machine| ssh_host(&machine.host())).collect();
        let asks = all.iter().map(|host| hosts.ask(host, vec![Query::Facts]));
        let mut facts = facts(join_all(asks).await)?;
        for (machine, facts) in machines.iter_mut().zip(&facts) {
            machine.name_after_host(facts)?;
            machine.use_own_address(facts)?;
        }
        kubernetes.check_names()?;
        check_machines(members, kubernetes)?;
        let targets: Vec<_> =
            members.iter().map(|member| (ssh_host(&member.host()), member.address)).collect();
        let nodes: Vec<_> = kubernetes.machines().map(|node| ssh_host(&node.host())).collect();
        // The kubelet of a node belongs to kubeadm, and cannot run a member.
        let needs_systemd = etcd.etcd_package
            || etcd.etcd_mirror.is_some()
            || kubernetes.shares_machine_with(members);
        // The members' hosts decide how etcd runs.
        facts.truncate(members.len());
        let runner = if needs_systemd { Runner::Systemd } else { runner_for(&facts) };
        let has_release = runner == Runner::Systemd && !etcd.etcd_package;
        // These are warnings, because the inputs that they name belong in the generated file.
        let mut unmet = preflight::of_defaults(hosts, &targets, has_release).await;
        let FirstNodes { machines, problems } = kubernetes.check(hosts).await;
        let help = help!("Fix these problems before you run `{}`.", Quorate::Apply);
        for problem in problems {
            // That advice would be to plan again.
            let is_readiness = problem.summary == "Host not ready";
            unmet.push(if is_readiness { problem.help(help.clone()) } else { problem });
        }
        let preparation = Preparation::of(&machines, kubernetes.runtime_mirror.clone());
        unmet.extend(preparation.warning());
        unmet.into_iter().for_each(|error| context.diagnostics.push(error.as_warning()));
        let routes = join_all(nodes.iter().map(|host| routes::read(hosts, host))).await.concat();
        Ok(Probed { facts, runner, routes, preparation })
    })
}

/// Probes the hosts, fetches the releases, then writes the configuration.
pub fn write(
    context: &mut Context,
    members: &[MemberArg],
    etcd: &EtcdArgs,
    kubernetes: &KubernetesArgs,
) -> Result<(), Stop> {
    let user = user_of(members)?;
    check_machines(members, kubernetes)?;
    let (mut members, mut kubernetes) = (members.to_vec(), kubernetes.clone());
    let Probed { facts, runner, routes, preparation } =
        probe(context, &mut members, etcd, &mut kubernetes)?;
    let (members, kubernetes) = (&members[..], &kubernetes);
    // A download adds checksums to the lock file, which no operator would review.
    let may_download = !context.environment.is_unattended;
    if matches!(runner, Runner::Systemd) && !etcd.etcd_package && may_download {
        fetch_release(context, &facts, etcd.etcd_mirror.as_deref())?;
    }
    let version = if etcd.etcd_package { "from the distribution" } else { DEFAULT_VERSION };
    let supervisor = if matches!(runner, Runner::Kubelet) { "kubelet" } else { "systemd" };
    let created = format!("Created {CONFIGURATION}: {supervisor} runs etcd {version}");
    if kubernetes.nodes.is_empty() {
        let inputs = production_inputs(runner, etcd);
        create_file(CONFIGURATION, &configuration(members, user, runner, &inputs))?;
        context.ui.line(format_args!("{created}."))?;
    } else {
        let subnets = kubernetes.choose_subnets(members, &routes)?;
        let login = context.environment.login();
        let layout = Layout { members, etcd, runner, kubernetes, subnets, preparation, login };
        write_layout(context, &layout, &created)?;
    }
    for note in SshHosts::among(members.iter().chain(kubernetes.machines())).notes() {
        context.ui.line(note)?;
    }
    if !Path::new(IGNORE_FILE).exists() {
        create_file(IGNORE_FILE, IGNORED)?;
        context
            .ui
            .line(format_args!("Created {IGNORE_FILE}, which keeps the state out of Git."))?;
    }
    Ok(context.ui.line("")?)
}

/// Writes the files of a cluster with Kubernetes. `created` is what to say about its etcd.
fn write_layout(context: &mut Context, layout: &Layout<'_>, created: &str) -> Result<(), Stop> {
    layout.kubernetes.lock_release(context)?;
    layout.preparation.lock_releases(context)?;
    create_file(CONFIGURATION, &layout.configuration())?;
    create_file(HARDENING_FILE, HARDENING)?;
    let network = PodNetwork::of(layout.kubernetes);
    let services = layout.subnets.services.map(|subnet| subnet.to_string());
    if let Some(text) = network.file(services.as_deref()) {
        create_file(CNI_FILE, &text)?;
    }
    let (version, pods) = (layout.kubernetes.version(), layout.subnets.pods);
    for line in [
        format!("{created}, and kubeadm sets up Kubernetes {version}."),
        format!("The pod subnet is {pods}. It is permanent after the first apply."),
        format!("Created {HARDENING_FILE}, with the audit log and other CIS settings."),
    ] {
        context.ui.line(line)?;
    }
    for note in [network.notes(), layout.preparation.notes()].concat() {
        context.ui.line(note)?;
    }
    let warning = minor_of(version).and_then(|it| RELEASES.new_cluster_out_of_support(it, now()));
    context.diagnostics.extend_with(warning);
    Ok(())
}

/// Fetches the release for each host's architecture, so that a missing one is reported at once.
fn fetch_release(context: &Context, facts: &[Value], mirror: Option<&str>) -> Result<(), Stop> {
    let store = releases::store(&context.environment);
    let architectures: BTreeSet<&str> =
        facts.iter().filter_map(|host| host.attr("arch")?.as_str()).collect();
    let fetched = architectures.into_iter().try_for_each(|arch| store.fetch_default(arch, mirror));
    fetched.map_err(|error| {
        let detail = format!("{} No configuration was written.", error.detail);
        if error.kind == Some(ErrorKind::ChecksumMismatch) {
            return Diagnostic { detail, ..error }.into();
        }
        let help = "Check the network and HTTPS_PROXY, or pass -etcd-mirror with a URL or directory \
                    that contains vVERSION/SHA256SUMS and the archives. To use the distribution's \
                    package, pass -etcd-package.";
        Diagnostic { detail, ..error }.help(help).into()
    })
}

fn user_of(members: &[MemberArg]) -> Result<Option<&str>, Diagnostic> {
    let users = members.iter().map(|member| member.user.as_deref());
    common_user(users, "members", "the generated configuration")
}

/// Returns the common SSH user. `hosts` and `configuration` are nouns for the error message.
pub fn common_user<'u>(
    mut users: impl Iterator<Item = Option<&'u str>>,
    hosts: &str,
    configuration: &str,
) -> Result<Option<&'u str>, Diagnostic> {
    let first = users.next().flatten();
    if users.all(|user| user == first) {
        return Ok(first);
    }
    let detail =
        format!("The {hosts} have different SSH users, but {configuration} supports only one.");
    let help = format!(
        "Use the same user for all {hosts}, or omit the users and set them in ~/.ssh/config."
    );
    Err(Diagnostic::error("Different SSH users", detail).help(help))
}

/// Checks that each machine has one name, address and user, whatever its roles are.
pub fn check_machines(
    members: &[MemberArg],
    kubernetes: &KubernetesArgs,
) -> Result<(), Diagnostic> {
    let users = kubernetes.machines().map(|node| node.user.as_deref());
    common_user(users, "nodes", "the generated configuration")?;
    let mut nodes: Vec<MemberArg> = kubernetes.machines().cloned().collect();
    check_unique(&nodes)?;
    nodes.retain(|node| !node.is_among(members));
    check_unique(&[members, &nodes].concat())
}

/// Rejects duplicate names and addresses. In the configuration, the last duplicate would win.
fn check_unique(members: &[MemberArg]) -> Result<(), Diagnostic> {
    let mut names = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for MemberArg { name, address, .. } in members {
        let detail = if !names.insert(name) {
            format!("Two hosts have the name {name}.")
        } else if !addresses.insert(address.to_canonical()) {
            format!("Two hosts have the address {address}.")
        } else {
            continue;
        };
        let help = "Give each machine a unique name and address, as in NAME=[USER@]ADDRESS. For a \
                    member that is a node too, repeat the same argument.";
        return Err(Diagnostic::error("Duplicate host", detail).help(help));
    }
    Ok(())
}

/// Returns the facts of all hosts.
fn facts(replies: Vec<Result<Vec<Reply>, WorldError>>) -> Result<Vec<Value>, Stop> {
    let fact = |reply: Result<Vec<Reply>, WorldError>| match reply?.pop() {
        Some(Reply::Value(facts)) => Ok(facts),
        _ => Ok(Value::NULL),
    };
    let facts: Result<Vec<Value>, WorldError> = replies.into_iter().map(fact).collect();
    Ok(facts.map_err(|error| {
        let detail = format!("{}\nNo configuration was written.", error.detail);
        WorldError { detail, ..error }.diagnostic()
    })?)
}

/// Returns the module inputs that a production cluster needs, each with a comment.
fn production_inputs(runner: Runner, etcd: &EtcdArgs) -> String {
    let mut text = String::new();
    let mut add = |comment: &str, input: &str| text += &format!("\n  # {comment}\n  {input}\n");
    if !etcd.etcd_package {
        let comment = "Change the version for a rolling upgrade, one minor version at a time.";
        add(comment, &format!("etcd_version = {DEFAULT_VERSION:?}"));
    }
    if let Some(mirror) = &etcd.etcd_mirror {
        let input = format!("etcd_mirror = {}", literal(mirror));
        add("The source of the release. Its checksums are pinned in quorate.lock.", &input);
    }
    // Static pods are meant for Kubernetes, whose API server compacts etcd.
    if matches!(runner, Runner::Systemd) {
        let comment = "Discards history after 8 hours. Remove this if Kubernetes uses the cluster.";
        add(comment, r#"extra_args = { auto-compaction-retention = "8h" }"#);
        // A static pod's host also has an API server's certificate, which the user copies to the
        // control plane. Quorate cannot revoke that one, so it must not last ten years.
        add(CERTIFICATE_COMMENT, CERTIFICATE_INPUTS);
    }
    let comment = "Daily snapshots on each host. Add `s3` to upload them to a bucket.";
    add(comment, SNAPSHOTS);
    text
}

/// Returns the file for a cluster without Kubernetes. `more` are further inputs of its module.
fn configuration(members: &[MemberArg], user: Option<&str>, runner: Runner, more: &str) -> String {
    let width = members.iter().map(|member| quoted(&member.name).len()).max().unwrap_or_default();
    let row = |member: &MemberArg| {
        let name = member.dns_name.as_ref().map(|name| format!(" # {name}")).unwrap_or_default();
        let key = quoted(&member.name);
        format!("    {key:width$} = \"{}\"{name}\n", member.address)
    };
    let ssh_hosts = SshHosts::among(members);
    let hosts = ssh_hosts.input(members).map(|input| format!("  {input}\n")).unwrap_or_default();
    let data = ssh_hosts.block().map(|block| block + "\n").unwrap_or_default();
    let members: String = members.iter().map(row).collect();
    let user =
        user.map(|user| format!("\n  # The SSH user for all hosts.\n  host_user = \"{user}\"\n"));
    formatted(format!(
        r#"{data}module "etcd" {{
  source = "{}"
{}
  # Edit this map to add, replace or remove members. They join and leave one at a time.
  members = {{
{members}  }}
{hosts}{more}}}

{ENDPOINTS_OUTPUT}"#,
        runner.module(),
        user.unwrap_or_default()
    ))
}

/// Quotes a string, so that HCL does not take it for a template.
pub fn literal(text: &str) -> String {
    format!("{text:?}").replace("${", "$${").replace("%{", "%%{")
}

/// Quotes an object key unless it is an identifier.
pub fn quoted(name: &str) -> String {
    let is_identifier = !name.contains('.') && name.starts_with(|c: char| c.is_ascii_alphabetic());
    if is_identifier { name.to_owned() } else { format!("\"{name}\"") }
}

/// Creates a file. Fails if it already exists.
pub fn create_file(path: &str, text: &str) -> Result<(), Diagnostic> {
    let directory = std::path::Path::new(path).parent();
    let written = directory
        .map_or(Ok(()), std::fs::create_dir_all)
        .and_then(|()| File::create_new(path))
        .and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(|error| {
        let detail = format!("Creating {path} failed: {error}.");
        Diagnostic::external("Cannot write the configuration", detail)
    })
}

#[cfg(test)]
mod tests {
    use quorate_engine::source::Sources;
    use quorate_engine::syntax;

    use super::*;
    use crate::reference::tests::assert_valid;

    fn members(texts: &[&str]) -> Vec<MemberArg> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn configuration_is_valid_and_formatted_and_lists_all_members() {
        for (given, user, runner, lines) in [
            (&["a=root@10.0.0.6", "long=root@10.0.0.7"][..], Some("root"), Runner::Kubelet, 23),
            (&["a.example=10.0.0.6", "b=fd00::7", "0=10.0.0.8"][..], None, Runner::Systemd, 28),
            (&["a=203.0.113.6,10.0.0.6"][..], None, Runner::Systemd, 38),
        ] {
            let members = members(given);
            assert_eq!(user_of(&members).unwrap(), user);
            let text = configuration(
                &members,
                user,
                runner,
                &production_inputs(runner, &EtcdArgs::default()),
            );
            let source = Sources::default().add(CONFIGURATION, text.as_str());
            assert_eq!(syntax::format(&text, source).unwrap(), text);
            assert_valid([(CONFIGURATION, text.as_str())].into_iter().collect());
            assert_eq!(text.lines().count(), lines, "{text}");
            assert!(text.contains(runner.module()), "{text}");
            members.iter().for_each(|member| assert!(text.contains(&member.address.to_string())));
        }
    }

    #[test]
    fn configuration_pins_the_version_and_compacts_unless_kubernetes_does() {
        let mirror = EtcdArgs { etcd_mirror: Some("a${b}".into()), etcd_package: false };
        let package = EtcdArgs { etcd_mirror: None, etcd_package: true };
        let inputs =
            ["etcd_version =", r#"etcd_mirror = "a$${b}""#, "auto-compaction", "snapshots ="];
        for (runner, etcd, expected) in [
            (Runner::Kubelet, EtcdArgs::default(), [true, false, false, true]),
            (Runner::Systemd, mirror, [true; 4]),
            (Runner::Systemd, package, [false, false, true, true]),
        ] {
            let text = production_inputs(runner, &etcd);
            assert_eq!(inputs.map(|input| text.contains(input)), expected, "{text}");
            let text = configuration(&members(&["a=10.0.0.6"]), None, runner, &text);
            assert_valid([(CONFIGURATION, text)].into_iter().collect());
        }
    }

    /// Returns the words of a configuration without its comments and commas.
    fn words(text: &str) -> Vec<&str> {
        let code = text.lines().filter_map(|line| line.split('#').next());
        code.flat_map(|line| line.split([' ', ','])).filter(|word| !word.is_empty()).collect()
    }

    #[test]
    fn gitops_template_has_the_settings_that_init_writes() {
        let template = include_str!("../../../examples/gitops/shared/main.hcl");
        // A cluster of the template can add its own flags.
        let template = template.replace("merge(", "").replace(", var.extra_args)", "");
        let template = words(&template).join(" ");
        assert!(template.contains(Runner::Systemd.module()), "{template}");
        for input in production_inputs(Runner::Systemd, &EtcdArgs::default()).lines() {
            assert!(template.contains(&words(input).join(" ")), "{input}");
        }
    }

    #[test]
    fn invalid_member_arguments_are_rejected() {
        for text in ["a=", "=10.0.0.6", "a=localhost", "a=root@", "a=@10.0.0.6", "a\"=10.0.0.6"] {
            assert!(text.parse::<MemberArg>().is_err(), "{text}");
        }
        assert!(user_of(&members(&["a=ada@10.0.0.6", "b=10.0.0.7"])).is_err());
    }

    #[test]
    fn duplicate_names_and_addresses_are_rejected() {
        assert!(check_unique(&members(&["a=10.0.0.6", "b=10.0.0.7"])).is_ok());
        for repeated in [
            ["a=10.0.0.6", "a=10.0.0.7"],
            ["a=10.0.0.6", "b=10.0.0.6"],
            ["a=10.0.0.6", "b=::ffff:10.0.0.6"],
            ["a=fd00::7", "b=fd00:0::7"],
        ] {
            assert!(check_unique(&members(&repeated)).is_err(), "{repeated:?}");
        }
    }
}
