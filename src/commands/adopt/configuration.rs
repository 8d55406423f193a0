//! Generates the configuration that `adopt` writes for an existing cluster.

use quorate_engine::addr::quoted;
use quorate_engine::source::Sources;
use quorate_engine::syntax;
use quorate_engine::value::Value;
use quorate_operations::adopt::{Imports, RunningCluster, TrustedCa};

/// The name and content of each file.
pub type Files = Vec<(String, String)>;

/// Returns the files of a configuration in which the `kept` members keep their existing one.
pub fn files(cluster: &RunningCluster, user: Option<&str>, kept: &[&str]) -> Files {
    let mut files = vec![
        ("main.hcl".to_owned(), formatted(&main(cluster, user, kept))),
        ("imports.hcl".to_owned(), formatted(&imports(cluster, &cluster.imports()))),
    ];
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
            let attrs = attrs
                .iter()
                .map(|(name, value)| format!("{} = {}\n", quoted(name), literal(value)));
            format!("{{\n{}}}", attrs.collect::<String>())
        }
        other => other.to_console(),
    }
}

fn main(cluster: &RunningCluster, user: Option<&str>, kept: &[&str]) -> String {
    let members = cluster.members.iter().map(|member| (&*member.name, member.entry()));
    let members = Value::object(members);
    let names = Value::tuple(kept.iter().map(|name| Value::from(*name)));
    let (cas, keys): (String, String) =
        cluster.authorities().iter().map(|ca| authority(cluster, ca, user)).unzip();
    let inputs: String = cluster
        .inputs()
        .iter()
        .map(|(name, value)| format!("{name} = {}\n", literal(value)))
        .collect();
    let (hosts, given) = hosts(cluster, user);
    format!(
        r#"{hosts}module "etcd" {{
source = "{source}"
{given}
members = {members}

# These members keep their existing configuration. When you remove a name, the next plan applies
# the settings below to that member and restarts it while the other members keep running.
keep_existing_config = {names}

{inputs}
# The CA that the members trust. Issuing or renewing certificates requires its private key.
{cas}}}

{keys}output "endpoints" {{
value = module.etcd.endpoints
}}
"#,
        source = cluster.runner.module(),
        members = literal(&members),
        names = literal(&names),
    )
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
    let variable = format!(
        r#"# Set this for one apply. The key is then stored in the state, encrypted:
#   QUORATE_VAR_{name}_key="$({command})" quorate apply
# If the key is lost, rotate the CA: see docs/certificates.md.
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

/// Returns a `data "host"` block, if any SSH address differs from its member address, and the
/// module inputs that configure SSH.
fn hosts(cluster: &RunningCluster, user: Option<&str>) -> (String, String) {
    let user = user.map(quoted);
    let host_user = user.as_ref().map_or_else(String::new, |user| format!("host_user = {user}\n"));
    if cluster.members.iter().all(|member| member.reached_at == member.address.to_string()) {
        return (String::new(), host_user);
    }
    let places =
        cluster.members.iter().map(|member| (&*member.name, Value::from(&*member.reached_at)));
    let user = user.map_or_else(String::new, |user| format!("user = {user}\n"));
    let places = literal(&Value::object(places));
    let hosts = format!(
        "data \"host\" \"member\" {{\nfor_each = {places}\n\nname = each.key\naddress = each.value\n{user}}}\n\n"
    );
    // Members added later are reached at their member addresses.
    (hosts, format!("hosts = data.host.member\n{host_user}"))
}

fn imports(cluster: &RunningCluster, imports: &[Imports]) -> String {
    let mut single =
        vec![("pki_ca.this[\"etcd-ca\"]", "etcd-ca"), ("etcd_cluster.this", &*cluster.id)];
    if cluster.authorities().len() > 1 {
        single.push(("pki_ca.this[\"etcd-peer-ca\"]", "etcd-peer-ca"));
    }
    let mut blocks = String::new();
    for (to, id) in single {
        blocks += &format!("import {{\nto = module.etcd.{to}\nid = {}\n}}\n\n", quoted(id));
    }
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
        let to = format!("module.etcd.{object}[each.key]");
        blocks += &format!("import {{\nfor_each = {for_each}\nto = {to}\nid = {id}\n}}\n\n");
    }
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
