//! Reference documentation generated from the schemas and from the built-in modules' variables.
//! `quorate explain` prints one entry, and `docs/reference` contains all of them.

#[cfg(test)]
mod page_tests;
#[cfg(test)]
pub(crate) mod tests;

use std::fmt::{self, Display, Formatter};

use quorate_engine::config::{MemoryFiles, load};
use quorate_engine::diag::Diagnostics;
use quorate_engine::provider::schema::{Attr, Role, Schema};
use quorate_engine::source::Sources;
use quorate_engine::value::{Type, Value};
use quorate_providers::modules::{DESCRIPTIONS, ModuleFiles, builtin_modules};

use crate::registry::registry;
use crate::view::json::value_json;

/// Longer types are shortened to their kind, such as the `data.host` object that resources take.
const LONGEST_TYPE: usize = 100;
/// The heading of arguments that have no topic.
const ARGUMENTS: &str = "Arguments";

macro_rules! examples {
    ($($name:literal),+) => { [$(($name, include_str!(concat!("examples/", $name, ".hcl")))),+] };
}

/// One example per type. Importable types include an `import` block.
const EXAMPLES: [(&str, &str); 30] = examples![
    "container_runtime",
    "data.cni_plugins_release",
    "data.containerd_release",
    "data.etcd_release",
    "data.host",
    "data.kubernetes_release",
    "data.runc_release",
    "data.state_recipients",
    "etcd_cluster",
    "etcd_service",
    "etcd_static_pod",
    "host_directory",
    "host_file",
    "host_kernel",
    "host_package",
    "host_system_user",
    "kube_proxy",
    "kubeadm_cluster",
    "kubeadm_external_etcd",
    "kubeadm_join",
    "kubeadm_node",
    "kubelet_dropin",
    "kubernetes_key_rotation",
    "kubernetes_manifest",
    "kubernetes_user",
    "pki_ca",
    "pki_certificate",
    "pki_crl",
    "systemd_service",
    "terraform_data"
];

/// The documentation of a type or module.
pub struct Entry {
    /// The name used in a configuration: `data.host`, `host_file`, `builtin:etcd-systemd`.
    pub name: String,
    /// A one-sentence description.
    pub about: &'static str,
    /// The arguments under their headings. A type has one heading, and a module one per topic.
    arguments: Vec<(&'static str, Vec<Field>)>,
    results: Vec<Field>,
    example: &'static str,
}

/// An argument, attribute or output.
struct Field {
    name: String,
    /// The type, followed by the default or "required".
    form: String,
    about: String,
}

/// Returns the data sources and resource types, sorted by name.
pub fn types() -> Vec<Entry> {
    let registry = registry();
    let data = registry.data_kinds().filter_map(|kind| registry.find_data_source(kind));
    let data = data.map(|found| of_schema("data.", found.schema()));
    let resources = registry.resource_kinds().filter_map(|kind| registry.find_resource(kind));
    data.chain(resources.map(|found| of_schema("", found.schema()))).collect()
}

/// Returns the built-in modules.
pub fn modules() -> Vec<Entry> {
    DESCRIPTIONS.iter().filter_map(|(name, about, example)| module(name, about, example)).collect()
}

fn of_schema(prefix: &str, schema: &Schema) -> Entry {
    let name = format!("{prefix}{}", schema.kind);
    let example =
        EXAMPLES.iter().find(|(type_name, _)| *type_name == name).map_or("", |(_, text)| text);
    let (results, arguments): (Vec<&Attr>, Vec<&Attr>) =
        schema.attrs.iter().partition(|attr| attr.role == Role::Computed);
    let results = results.into_iter().filter(|attr| !attr.is_internal);
    Entry {
        name,
        about: schema.doc,
        arguments: vec![(ARGUMENTS, arguments.into_iter().map(attribute).collect())],
        results: results.map(attribute).collect(),
        example,
    }
}

fn attribute(attr: &Attr) -> Field {
    let need = match &attr.role {
        Role::Required => ", required".to_owned(),
        Role::Optional(default) => default_of(default),
        Role::OptionalComputed | Role::Computed => String::new(),
    };
    let replaces = if attr.replaces { ", forces replacement" } else { "" };
    let form = format!("{}{need}{replaces}", type_name(&attr.ty));
    Field { name: attr.name.to_owned(), form, about: attr.doc.to_owned() }
}

fn module(name: &str, about: &'static str, example: &'static str) -> Option<Entry> {
    let texts = *builtin_modules().get(name)?;
    let files: MemoryFiles = texts.iter().copied().collect();
    let mut sources = Sources::default();
    let mut diagnostics = Diagnostics::default();
    let config = load(".", &files, &builtin_modules(), &mut sources, &mut diagnostics).ok()?;
    let module = config.modules.values().next()?;
    let mut arguments: Vec<(&str, Vec<Field>)> = Vec::new();
    for (topic, name) in declarations(texts, "variable") {
        let variable = module.variables.get(name)?;
        let field = Field {
            name: name.to_owned(),
            form: variable.ty.to_string()
                + &variable.default.as_ref().map_or(", required".to_owned(), default_of),
            about: variable.description.clone().unwrap_or_default(),
        };
        match arguments.iter_mut().find(|(known, _)| *known == topic) {
            Some((_, fields)) => fields.push(field),
            None => arguments.push((topic, vec![field])),
        }
    }
    let output = |(_, name): (&str, &str)| {
        let about = module.outputs.get(name)?.description.clone().unwrap_or_default();
        Some(Field { name: name.to_owned(), form: String::new(), about })
    };
    let results = declarations(texts, "output").into_iter().map(output).collect::<Option<_>>()?;
    Some(Entry { name: format!("builtin:{name}"), about, arguments, results, example })
}

/// Returns the topic and name of each block of a kind, in source order. A comment that starts with
/// `##` names the topic of the blocks below it.
fn declarations(files: ModuleFiles, kind: &str) -> Vec<(&'static str, &'static str)> {
    let start = format!("{kind} \"");
    let mut found = Vec::new();
    for (_, text) in files {
        let mut topic = ARGUMENTS;
        for line in text.lines() {
            topic = line.strip_prefix("## ").unwrap_or(topic);
            let name = line.strip_prefix(&start).and_then(|rest| rest.split('"').next());
            found.extend(name.map(|name| (topic, name)));
        }
    }
    found
}

fn default_of(value: &Value) -> String {
    if value.is_null() { String::new() } else { format!(", default {}", value_json(value)) }
}

fn type_name(ty: &Type) -> String {
    let whole = ty.to_string();
    match whole.split_once('(') {
        Some((kind, _)) if whole.len() > LONGEST_TYPE => kind.to_owned(),
        _ => whole,
    }
}

/// Renders the entry as Markdown that is also readable in a terminal.
impl Display for Entry {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "## {}\n\n{}", self.name, self.about)?;
        let results = if self.name.starts_with("builtin:") { "Outputs" } else { "Attributes" };
        let arguments = self.arguments.iter().map(|(title, fields)| (*title, fields));
        for (title, fields) in arguments.chain([(results, &self.results)]) {
            if !fields.is_empty() {
                writeln!(f, "\n{title}:\n")?;
            }
            fields.iter().try_for_each(|field| writeln!(f, "{field}"))?;
        }
        if self.example.is_empty() { Ok(()) } else { write!(f, "\n```hcl\n{}```\n", self.example) }
    }
}

impl Display for Field {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Field { name, form, about } = self;
        let form = if form.is_empty() { String::new() } else { format!(" ({form})") };
        write!(f, "- `{name}`{form}: {about}")
    }
}
