//! Generates the configuration that `adopt` writes for an existing cluster.

use std::collections::BTreeMap;

use quorate_engine::addr::quoted;
use quorate_engine::source::Sources;
use quorate_engine::syntax;
use quorate_engine::value::Value;
use quorate_operations::adopt::{AdoptedControlPlane, Imports, RunningCluster, TrustedCa};
use quorate_providers::kubeadm::adoption::{AdoptedFile, AdoptedNode};

/// The directory with copies of the nodes' files, each under its path on the nodes.
const COPIES: &str = "files";

/// The name and content of each file.
pub type Files = Vec<(String, String)>;

/// Returns the files of a configuration in which the `kept` members keep their existing one.
pub fn files(cluster: &RunningCluster, user: Option<&str>, kept: &[&str]) -> Files {
    let mut files = vec![
        ("main.hcl".to_owned(), formatted(&main(cluster, user, kept))),
        ("imports.hcl".to_owned(), formatted(&etcd_imports(cluster))),
    ];
    if let Some(control_plane) = &cluster.control_plane {
        let imports = imports_file(&import_blocks("kubernetes", &control_plane.imports()));
        files.push(("kubernetes-imports.hcl".to_owned(), formatted(&imports)));
        for (path, file) in &control_plane.running.files {
            if let AdoptedFile::Public(text) = file {
                files.push((format!("{COPIES}{path}"), text.clone()));
            }
        }
    }
    for TrustedCa { prefix, certificates, chain } in cluster.authorities() {
        files.push((format!("{prefix}ca.crt"), certificates));
        if !chain.is_empty() {
            files.push((format!("{prefix}ca-chain.crt"), chain));
        }
    }
    files.push((".gitignore".to_owned(), crate::commands::init::configuration::IGNORED.to_owned()));
    files
}

fn formatted(text: &str) -> String {
    let source = Sources::default().add("main.hcl", text);
    syntax::format(text, source).unwrap_or_else(|_| text.to_owned())
}

/// Renders a value as an HCL literal. The value comes from the hosts, so template sequences are
/// escaped.
fn literal(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Tuple(items) if items.is_empty() => "[]".to_owned(),
        Value::Tuple(items) => {
            let items = items.iter().map(|element| format!("{},\n", literal(element)));
            format!("[\n{}]", items.collect::<String>())
        }
        Value::Object(attrs) => {
            let attrs =
                attrs.iter().map(|(name, value)| format!("{} = {}\n", key(name), literal(value)));
            format!("{{\n{}}}", attrs.collect::<String>())
        }
        other => other.to_console(),
    }
}

/// Quotes the key of an object, unless it is a plain word.
fn key(name: &str) -> String {
    let is_word = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
    let is_keyword = ["false", "for", "null", "true"].contains(&name);
    if is_word && !is_keyword { name.to_owned() } else { quoted(name) }
}

fn arguments(inputs: &[(&str, Value)]) -> String {
    inputs.iter().map(|(name, value)| format!("{name} = {}\n", literal(value))).collect()
}

fn main(cluster: &RunningCluster, user: Option<&str>, kept: &[&str]) -> String {
    let members = cluster.members.iter().map(|member| (&*member.name, member.entry()));
    let mut members = literal(&Value::object(members));
    let mut locals = String::new();
    let ownership = if cluster.is_stacked() {
        locals = format!(
            "locals {{\n# Each is an etcd member and a Kubernetes node.\nmachines = {members}\n}}\n\n"
        );
        "local.machines".clone_into(&mut members);
        "# The members are still kubeadm's static pods. Remove the next line to convert them to\n\
         # systemd with the settings below, one at a time: see docs/adopt-kubernetes.md.\n\
         stacked = true"
            .to_owned()
    } else {
        let names = Value::tuple(kept.iter().map(|name| Value::from(*name)));
        format!(
            "# These members keep their existing configuration. When you remove a name, the next \
             plan applies\n# the settings below to that member and restarts it while the other \
             members keep running.\nkeep_existing_config = {}",
            literal(&names)
        )
    };
    let (cas, keys): (String, String) =
        cluster.authorities().iter().map(|ca| authority(cluster, ca, user)).unzip();
    let inputs = arguments(&cluster.inputs());
    let places = cluster.members.iter().map(|member| Place {
        name: &member.name,
        address: member.address.to_string(),
        reached_at: &member.reached_at,
    });
    let (hosts, given) = hosts("member", &places.collect::<Vec<_>>(), user);
    let kubernetes = cluster.control_plane.as_ref().map(|adopted| kubernetes(adopted, user));
    format!(
        r#"{locals}{hosts}module "etcd" {{
source = "{source}"
{given}
members = {members}

{ownership}

{inputs}
# The CA that the members trust. Issuing or renewing certificates requires its private key.
{cas}}}

{kubernetes}{keys}output "endpoints" {{
value = module.etcd.endpoints
}}
"#,
        source = cluster.module(),
        kubernetes = kubernetes.unwrap_or_default(),
    )
}

/// Returns the `control-plane` module.
fn kubernetes(adopted: &AdoptedControlPlane, user: Option<&str>) -> String {
    let running = &adopted.running;
    let addresses = |nodes: &[AdoptedNode]| {
        // The input `pools` has the others.
        let listed = nodes.iter().filter(|node| !node.is_in_pool());
        literal(&Value::object(listed.map(|node| (&*node.name, Value::from(&*node.address)))))
    };
    let places = running.nodes.iter().chain(&running.workers).filter_map(|node| {
        let reached_at = adopted.reached_at.get(&node.name)?;
        Some(Place { name: &node.name, address: node.address.clone(), reached_at })
    });
    let (hosts, given) = hosts("node", &places.collect::<Vec<_>>(), user);
    let nodes =
        if running.is_stacked { "local.machines".to_owned() } else { addresses(&running.nodes) };
    let mut workers = String::new();
    if !running.workers.is_empty() {
        workers = format!(
            "\n# Before the first apply, remove those of an autoscaler, also from \
             kubernetes-imports.hcl.\nworkers = {}\n",
            addresses(&running.workers)
        );
    }
    format!(
        r#"{hosts}module "kubernetes" {{
source = "builtin:control-plane"
etcd = module.etcd
{given}control_plane_endpoint = {endpoint}
nodes = {nodes}
{workers}
{files}{inputs}}}

"#,
        endpoint = quoted(&running.endpoint),
        files = node_files(&running.files),
        inputs = arguments(&running.inputs),
    )
}

/// Returns the input `files`, if there are any.
fn node_files(files: &BTreeMap<String, AdoptedFile>) -> String {
    if files.is_empty() {
        return String::new();
    }
    let entry = |(path, file): (&String, &AdoptedFile)| match file {
        AdoptedFile::Public(_) => {
            format!("{} = file({})\n", quoted(path), quoted(&format!("{COPIES}{path}")))
        }
        AdoptedFile::Captured => format!("{} = null # sealed in the state\n", quoted(path)),
    };
    format!("files = {{\n{}}}\n", files.iter().map(entry).collect::<String>())
}

/// Returns the module inputs of a CA, and the variable for its key.
fn authority(cluster: &RunningCluster, ca: &TrustedCa, user: Option<&str>) -> (String, String) {
    let file = format!("{}ca", ca.prefix);
    let name = format!("{}ca", ca.prefix.replace('-', "_"));
    let (chain, certificate) = if ca.chain.is_empty() {
        (String::new(), file.clone())
    } else {
        (format!("{name}_chain_pem = file(\"{file}-chain.crt\")\n"), format!("{file}-chain"))
    };
    let from_host = if certificate == "ca" { read_key(cluster, user) } else { None };
    let inputs = format!(
        "{name}_certificate_pem = file(\"{file}.crt\")\n{chain}{name}_private_key_pem = var.{name}_key\n"
    );
    let without_key = if cluster.is_stacked() {
        "Renewals and the conversion need it. Keep it on the node until the state has it."
    } else {
        "If the key is lost, rotate the CA: see docs/certificates.md."
    };
    let variable = format!(
        r#"# Set this for one apply. The key is then stored in the state, encrypted:
#   QUORATE_VAR_{name}_key="$({command})" quorate apply
# {without_key}
variable "{name}_key" {{
type = string
default = null
sensitive = true
description = "The private key of the first certificate in {certificate}.crt."
}}

"#,
        command = from_host.unwrap_or(format!("cat {file}.key")),
    );
    (inputs, variable)
}

/// Returns the command that prints the key next to a host's `--trusted-ca-file`. Users copy it, so
/// `adopt` rejects paths that contain shell metacharacters.
fn read_key(cluster: &RunningCluster, user: Option<&str>) -> Option<String> {
    let sudo = if user == Some("root") { "" } else { "sudo " };
    let user = user.map_or_else(String::new, |user| format!("{user}@"));
    cluster.ca_key_paths().first().map(|(host, path)| format!("ssh {user}{host} {sudo}cat {path}"))
}

/// A member or a node.
struct Place<'a> {
    name: &'a str,
    address: String,
    /// Its SSH address.
    reached_at: &'a str,
}

/// Returns a `data "host"` block with this `label`, if any SSH address differs from the other
/// address, and the module inputs that configure SSH.
fn hosts(label: &str, places: &[Place<'_>], user: Option<&str>) -> (String, String) {
    let user = user.map(quoted);
    let host_user = user.as_ref().map_or_else(String::new, |user| format!("host_user = {user}\n"));
    if places.iter().all(|place| place.reached_at == place.address) {
        return (String::new(), host_user);
    }
    let places = places.iter().map(|place| (place.name, Value::from(place.reached_at)));
    let user = user.map_or_else(String::new, |user| format!("user = {user}\n"));
    let places = literal(&Value::object(places));
    let hosts = format!(
        "data \"host\" \"{label}\" {{\nfor_each = {places}\n\nname = each.key\naddress = each.value\n{user}}}\n\n"
    );
    // Those added later are reached at their other addresses.
    (hosts, format!("hosts = data.host.{label}\n{host_user}"))
}

fn etcd_imports(cluster: &RunningCluster) -> String {
    let mut single =
        vec![("pki_ca.this[\"etcd-ca\"]", "etcd-ca"), ("etcd_cluster.this", &*cluster.id)];
    if cluster.authorities().len() > 1 {
        single.push(("pki_ca.this[\"etcd-peer-ca\"]", "etcd-peer-ca"));
    }
    let mut blocks = String::new();
    for (to, id) in single {
        blocks += &format!("import {{\nto = module.etcd.{to}\nid = {}\n}}\n\n", quoted(id));
    }
    imports_file(&(blocks + &import_blocks("etcd", &cluster.imports())))
}

fn import_blocks(module: &str, imports: &[Imports]) -> String {
    let mut blocks = String::new();
    for (object, ids) in imports {
        let Some(first_id) = ids.values().next() else { continue };
        let (for_each, id) = if ids.iter().all(|(name, id)| name == id) {
            (names(ids.keys()), "each.key".to_owned())
        } else if ids.values().all(|id| id == first_id) {
            (names(ids.keys()), quoted(first_id))
        } else {
            let ids = ids.iter().map(|(name, id)| (&**name, Value::from(&**id)));
            (literal(&Value::object(ids)), "each.value".to_owned())
        };
        let to = format!("module.{module}.{object}[each.key]");
        blocks += &format!("import {{\nfor_each = {for_each}\nto = {to}\nid = {id}\n}}\n\n");
    }
    blocks
}

fn imports_file(blocks: &str) -> String {
    format!(
        "# Imports the existing cluster. Delete this file after the first apply.\n\n{}\n",
        blocks.trim_end()
    )
}

fn names<'n>(names: impl Iterator<Item = &'n String>) -> String {
    let names: Vec<String> = names.map(|name| quoted(name)).collect();
    format!("toset([{}])", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_escapes_template_sequences() {
        let text = "${file(\"/root/.ssh/id_rsa\")}%{ if true }\nEOT\n";
        let value = Value::object([(text, Value::tuple([text.into(), true.into()]))]);
        let same = r#""$${file(\"/root/.ssh/id_rsa\")}%%{ if true }\nEOT\n""#;
        assert_eq!(literal(&value), format!("{{\n{same} = [\n{same},\ntrue,\n]\n}}"));
    }
}
