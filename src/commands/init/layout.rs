//! The files that `init` writes for etcd with Kubernetes.

use std::collections::BTreeSet;

use quorate_engine::source::Sources;
use quorate_engine::syntax;
use quorate_providers::downloads::DEFAULT_VERSION;
use quorate_providers::kube_formats::release::V1BETA4;
use quorate_providers::kube_formats::version::KubernetesVersion;
use quorate_providers::kubeadm::checks::subnets::Subnets;
use quorate_providers::kubeadm::spec::user_name;
use quorate_providers::modules::Runner;

use super::configuration::{
    CERTIFICATE_COMMENT, CERTIFICATE_INPUTS, CONFIGURATION, EtcdArgs, SNAPSHOTS, literal, quoted,
};
use super::kubernetes::KubernetesArgs;
use super::machine::{MemberArg, SshHosts};
use super::pod_network::PodNetwork;
use super::preparation::Preparation;

/// The name of the file with the audit log and the other CIS settings.
pub const HARDENING_FILE: &str = "hardening.hcl";
/// Its content.
pub const HARDENING: &str = include_str!("../../../examples/three-machines/hardening.hcl");

/// kubeadm's default.
const SERVICE_SUBNET: &str = "10.96.0.0/12";

/// The inputs of a member that shares its machine with pods. Its weights are the largest, and the
/// kernel kills any pod first when memory runs out.
const SHARED_INPUTS: [&str; 2] = [
    r#"data_dir = "/var/lib/quorate-etcd" # `kubeadm reset` empties /var/lib/etcd"#,
    "unit_settings = { CPUWeight = 10000, IOWeight = 10000, OOMScoreAdjust = -999 }",
];

/// The machines of a new cluster, and what was chosen for them.
pub struct Layout<'a> {
    pub members: &'a [MemberArg],
    pub etcd: &'a EtcdArgs,
    pub runner: Runner,
    pub kubernetes: &'a KubernetesArgs,
    pub subnets: Subnets,
    pub preparation: Preparation,
    /// The operator's login name, which becomes the first user of Kubernetes.
    pub login: String,
}

impl Layout<'_> {
    /// Returns the content of `main.hcl`.
    pub fn configuration(&self) -> String {
        let mut locals = Vec::new();
        if self.are_members_the_nodes() {
            let comment = "# Each is an etcd member and a Kubernetes node. Edit this map to add, \
                           replace or remove one.";
            locals.push(format!("{comment}\nmachines = {}\n", addresses(self.members)));
        }
        let pods = self.subnets.pods;
        locals.push(format!("pod_subnet = \"{pods}\" # permanent after the first apply"));
        let mut blocks = vec![block("locals", &locals)];
        blocks.extend(self.ssh_hosts().block());
        blocks.extend([self.etcd_module(), self.preparation_module(), self.kubernetes_module()]);
        formatted(blocks.join("\n"))
    }

    fn ssh_hosts(&self) -> SshHosts<'_> {
        SshHosts::among(self.members.iter().chain(self.kubernetes.machines()))
    }

    fn preparation_module(&self) -> String {
        let Subnets { pods, services } = self.subnets;
        let services = services.map_or(SERVICE_SUBNET.to_owned(), |subnet| subnet.to_string());
        let mut internal = vec![pods.to_string(), services];
        internal.extend(self.kubernetes.nodes.iter().map(|node| node.address.to_string()));
        let mut lines = vec![
            string("source", "builtin:host-preparation"),
            "hosts = module.kubernetes.hosts".to_owned(),
        ];
        lines.extend(self.preparation.inputs(&internal));
        block(r#"module "preparation""#, &lines)
    }

    fn are_members_the_nodes(&self) -> bool {
        let names = |machines: &[MemberArg]| -> BTreeSet<String> {
            machines.iter().map(|machine| machine.name.clone()).collect()
        };
        names(self.members) == names(&self.kubernetes.nodes)
    }

    /// Returns the lines for the SSH user and for the `input` that lists the `machines` in a `map`.
    fn machines(&self, input: &str, machines: &[MemberArg], map: &str) -> Vec<String> {
        let user = machines.first().and_then(|machine| machine.user.as_deref());
        let mut lines = Vec::from_iter(user.map(|user| string("host_user", user)));
        if self.are_members_the_nodes() {
            lines.push(format!("{input} = local.machines"));
        } else {
            lines.push(format!("{input} = {map}"));
        }
        lines
    }

    fn etcd_module(&self) -> String {
        let mut lines = vec![string("source", self.runner.module())];
        // The runbooks add and remove members by line, as in a configuration without Kubernetes.
        lines.extend(self.machines("members", self.members, &addresses_by_line(self.members)));
        lines.extend(self.ssh_hosts().input(self.members));
        if !self.etcd.etcd_package {
            lines.push(string("etcd_version", DEFAULT_VERSION));
        }
        lines.extend(self.etcd.etcd_mirror.iter().map(|mirror| string("etcd_mirror", mirror)));
        lines.push(format!("{SNAPSHOTS} # add `s3` to upload them to a bucket"));
        if self.kubernetes.shares_machine_with(self.members) {
            lines.extend(SHARED_INPUTS.map(str::to_owned));
        }
        lines.push(format!("\n# {CERTIFICATE_COMMENT}\n{CERTIFICATE_INPUTS}"));
        block(r#"module "etcd""#, &lines)
    }

    fn kubernetes_module(&self) -> String {
        let KubernetesArgs { nodes, workers, control_plane_endpoint, kubernetes_mirror, .. } =
            self.kubernetes;
        let mut lines =
            vec![string("source", "builtin:control-plane"), "etcd = module.etcd".into()];
        lines.extend(self.machines("nodes", nodes, &addresses(nodes)));
        lines.extend(self.ssh_hosts().input(self.kubernetes.machines()));
        lines.push(if workers.is_empty() {
            "node_registration = { nodes = { taints = [] } } # the nodes take pods".to_owned()
        } else {
            format!("workers = {}", addresses(workers))
        });
        lines.extend(control_plane_endpoint.iter().map(|it| string("control_plane_endpoint", it)));
        lines.push(string("kubernetes_version", self.kubernetes.version()));
        lines.extend(kubernetes_mirror.iter().map(|mirror| string("kubernetes_mirror", mirror)));
        lines.push(r#"encryption_keys = ["key1"]"#.to_owned());
        lines.push(administrator(&self.login));
        lines.extend(PodNetwork::of(self.kubernetes).inputs());
        lines.push(self.settings());
        block(r#"module "kubernetes""#, &lines)
    }

    fn settings(&self) -> String {
        let mut subnets = "podSubnet = local.pod_subnet".to_owned();
        if let Some(services) = self.subnets.services {
            subnets += &format!(", serviceSubnet = \"{services}\"");
        }
        let lifetime = if self.can_set_certificate_lifetime() {
            "\n\ncertificateValidityPeriod = \"87600h\" # ten years, like the CA"
        } else {
            ""
        };
        format!(
            "
            # The locals are in {HARDENING_FILE}.
            files = local.files
            kubelet_configuration = local.kubelet
            cluster_configuration = {{
              networking = {{ {subnets} }}
              apiServer = local.api_server
              controllerManager = local.controller_manager
              scheduler = local.scheduler{lifetime}
            }}"
        )
    }

    /// An older kubeadm has no such field, and always issues its certificates for a year.
    fn can_set_certificate_lifetime(&self) -> bool {
        let version = self.kubernetes.version().parse::<KubernetesVersion>();
        version.is_ok_and(|version| version.has(&V1BETA4))
    }
}

/// Aligns and indents a generated file.
pub fn formatted(text: String) -> String {
    // `init` loads the file next, and would report a syntax error with its line.
    syntax::format(&text, Sources::default().add(CONFIGURATION, text.as_str())).unwrap_or(text)
}

/// Returns the input `users`, with the one user that a login name stands for.
fn administrator(login: &str) -> String {
    let name = user_name::of_login(login);
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_keyword = ["for", "null", "true", "false"].contains(&name.as_str());
    let key = if is_word && !is_keyword { name } else { literal(&name) };
    format!(r#"users = {{ {key} = "cluster-admin" }}"#)
}

fn block(header: &str, lines: &[String]) -> String {
    format!("{header} {{\n{}\n}}\n", lines.join("\n"))
}

fn string(input: &str, value: &str) -> String {
    format!("{input} = {}", literal(value))
}

fn addresses(machines: &[MemberArg]) -> String {
    if machines.len() > 3 {
        return addresses_by_line(machines);
    }
    format!("{{ {} }}", entries(machines).join(", "))
}

fn addresses_by_line(machines: &[MemberArg]) -> String {
    format!("{{\n{}\n}}", entries(machines).join("\n"))
}

fn entries(machines: &[MemberArg]) -> Vec<String> {
    let entry = |machine: &MemberArg| string(&quoted(&machine.name), &machine.address.to_string());
    machines.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::commands::init::configuration::check_machines;
    use crate::commands::init::migrate::InitArgs;
    use crate::commands::init::pod_network::CNI_FILE;
    use crate::reference::tests::assert_valid;

    #[derive(Parser)]
    struct Init {
        #[command(flatten)]
        args: InitArgs,
    }

    /// Returns the `main.hcl` for these arguments of `init`, or the summary of the error.
    fn written(arguments: &str) -> Result<String, &'static str> {
        written_by("ada", arguments)
    }

    fn written_by(login: &str, arguments: &str) -> Result<String, &'static str> {
        let arguments = format!(" {arguments}").replace(" -", " --");
        let command = ["init"].into_iter().chain(arguments.split_whitespace());
        let args = Init::parse_from(command).args;
        let (members, InitArgs { etcd, kubernetes, .. }) = (args.members_or_nodes(), &args);
        check_machines(members, kubernetes).map_err(|error| error.summary)?;
        let subnets = kubernetes.choose_subnets(members, &[]).unwrap();
        let preparation = Preparation::of(&[], None);
        let (runner, login) = (Runner::Systemd, login.to_owned());
        let layout = Layout { members, etcd, runner, kubernetes, subnets, preparation, login };
        let text = layout.configuration();
        let cni = PodNetwork::of(kubernetes).file(None).unwrap_or_default();
        let files = [(CONFIGURATION, &*text), (HARDENING_FILE, HARDENING), (CNI_FILE, &*cni)];
        assert_valid(files.into_iter().collect());
        Ok(text)
    }

    #[test]
    fn command_in_the_readme_writes_the_example_in_the_readme() {
        let readme = include_str!("../../../README.md");
        let arguments = readme.lines().find_map(|line| line.strip_prefix("quorate init ")).unwrap();
        let text = written(arguments).unwrap();
        assert_eq!(text, include_str!("../../../examples/three-machines/main.hcl"));
    }

    #[test]
    fn any_login_name_becomes_a_valid_user() {
        for (login, key) in [
            ("root", "root"),
            ("for", r#""for""#),
            ("null", r#""null""#),
            ("007", r#""007""#),
            ("ada.l@example.org", r#""ada.l@example.org""#),
            (r#"CORP\a "${x}""#, r#""CORP-a----x--""#),
            ("", "admin"),
        ] {
            let text = written_by(login, "-node a=10.0.0.6").unwrap();
            assert!(text.contains(&format!(r#"= {{ {key} = "cluster-admin" }}"#)), "{text}");
        }
    }

    #[test]
    fn inputs_follow_from_the_roles_of_the_machines() {
        let inputs = ["local.machines", "data_dir", "taints = []", "serviceSubnet"];
        for (nodes, expected) in [
            ("-node a=10.0.0.6", [true, true, true, false]),
            ("-node a=10.0.0.6 -worker b=10.0.0.7", [true, true, false, false]),
            ("-node b=10.0.0.7 -worker a=10.0.0.6", [false, true, false, false]),
            ("-node b=10.96.0.7 -kubernetes-mirror=${x}", [false, false, true, true]),
        ] {
            let text = written(&format!("a=10.0.0.6 {nodes} -control-plane-endpoint=lb")).unwrap();
            assert_eq!(inputs.map(|input| text.contains(input)), expected, "{text}");
            assert!(text.contains(r#"pod_subnet = "10.244.0.0/16""#), "{text}");
        }
    }

    #[test]
    fn endpoint_is_optional_and_ipv6_gets_no_cni() {
        for (arguments, expected) in [
            ("-node a=10.0.0.6", [false, true]),
            ("-node a=10.0.0.6 -control-plane-endpoint=lb", [true, true]),
            ("-node a=fd00::6 -etcd-package", [false, false]),
        ] {
            let text = written(arguments).unwrap();
            let inputs = ["control_plane_endpoint", "manifests"];
            assert_eq!(inputs.map(|input| text.contains(input)), expected, "{text}");
        }
    }

    #[test]
    fn certificates_of_kubeadm_last_as_long_as_the_ca_if_it_can_issue_such() {
        for (version, is_set) in [("1.30.4", false), ("1.31.0", true)] {
            let text = written(&format!("-node a=10.0.0.6 -kubernetes-version={version}")).unwrap();
            assert_eq!(text.contains("certificateValidityPeriod"), is_set, "{text}");
        }
    }

    #[test]
    fn module_gets_the_ssh_addresses_of_only_its_own_machines() {
        let machines = "a=203.0.113.6,10.0.0.6 -node a=203.0.113.6,10.0.0.6 \
                        -worker b=203.0.113.7,10.0.0.7 -worker c=10.0.0.8";
        let text = written(&format!("{machines} -control-plane-endpoint=lb")).unwrap();
        assert!(text.contains(r#"machines = { a = "10.0.0.6" }"#), "{text}");
        assert!(text.contains("    a = data.host.ssh[\"a\"]\n  }"), "{text}");
        assert!(text.contains("= data.host.ssh\n"), "{text}");
    }

    #[test]
    fn dedicated_member_has_its_own_line_as_in_the_runbooks() {
        let text = written("a=10.0.0.6 -node b=10.0.0.7 -control-plane-endpoint=lb").unwrap();
        assert!(text.contains("\n  members = {\n    a = \"10.0.0.6\"\n  }\n"), "{text}");
    }

    #[test]
    fn machine_has_one_name_one_address_and_one_user() {
        for nodes in [
            "-node b=10.0.0.6",
            "-node a=10.0.0.7",
            "-node a=ops@10.0.0.6",
            "-node a=10.0.0.6 -node a=10.0.0.6",
            "-node a=10.0.0.6 -worker a=10.0.0.6",
        ] {
            let result = written(&format!("a=10.0.0.6 {nodes} -control-plane-endpoint=lb"));
            assert_eq!(result.unwrap_err(), "Duplicate host", "{nodes}");
        }
    }
}
