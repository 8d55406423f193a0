//! Tests of decoding each block type, and of the resulting diagnostics.

use super::{load_errors, loaded};
use crate::addr::{BlockAddr, Mode, ModulePath};
use crate::config::{DependsOn, IgnoreChanges, Module, Repetition};
use crate::value::Type;

/// Each case is a configuration and its expected diagnostics.
fn check(cases: &[(&str, &str)]) {
    for (text, messages) in cases {
        let found = load_errors(text);
        let found: Vec<&str> =
            found.lines().map(|line| line.trim_start_matches("main.hcl:")).collect();
        let messages: Vec<&str> =
            messages.lines().map(str::trim_end).filter(|line| !line.is_empty()).collect();
        assert_eq!(found, messages, "\n{text}");
    }
}

fn root(text: &str) -> std::sync::Arc<Module> {
    let config = loaded(&[("main.hcl", text)]).unwrap_or_else(|messages| panic!("{messages}"));
    config.modules[&ModulePath::default()].clone()
}

#[test]
fn unknown_top_level_items_are_rejected() {
    check(&[
        (
            "resorce \"a\" \"b\" {}\n",
            "1:1: Unsupported block type
  Blocks of type \"resorce\" are not expected here.
  Did you mean \"resource\"?",
        ),
        (
            "size = 3\n",
            "1:1: Unsupported argument
  An argument named \"size\" is not expected outside of a block.
  Define local values in a \"locals\" block. Set input variables in a file named *.vars.hcl.",
        ),
        (
            "provider \"aws\" {}\n",
            "1:1: Unsupported block type
  Blocks of type \"provider\" are not expected here.
  Quorate has no provider configurations. Declare a \"host\" data source and pass it to resources as an argument.",
        ),
        (
            "locals {\n  a = 1\n}\nlocals \"x\" {\n  a = 2\n  b {}\n}\n",
            "4:8: Extraneous block label
  Blocks of type \"locals\" take no labels.
5:3: Duplicate declaration
  The local value \"a\" was already declared at main.hcl:2. Names must be unique within a module.
6:3: Unsupported block type
  Blocks of type \"b\" are not expected here.
  To set the argument \"b\", add an equals sign after its name.",
        ),
    ]);
}

#[test]
fn variables_and_outputs() {
    check(&[
        (
            "variable \"a\" {\n  tpye = string\n  validation {\n    condition = var.a != \"\"\n  }\n}\n",
            "2:3: Unsupported argument
  An argument named \"tpye\" is not expected here.
  Did you mean \"type\"?
3:3: Missing required argument
  The argument \"error_message\" is required, but no definition was found.",
        ),
        (
            "variable {}\nvariable \"a\" \"b\" {}\nvariable \"1a\" {}\nvariable \"count\" {}\n",
            "1:1: Missing block label
  Blocks of type \"variable\" must have 1 label (name).
2:14: Extraneous block label
  Blocks of type \"variable\" take only 1 label (name).
3:10: Invalid name
  \"1a\" is not a valid name. A name must start with a letter or underscore and may contain only letters, digits, underscores, and dashes.
4:1: Invalid variable name
  The variable name \"count\" is reserved because it has a special meaning in module blocks.",
        ),
        (
            "variable \"a\" {\n  validation = 1\n  type {}\n}\nvariable \"a\" {}\n",
            "2:3: Unsupported argument
  An argument named \"validation\" is not expected here.
  To define a block of type \"validation\", remove the equals sign.
3:3: Unsupported block type
  Blocks of type \"type\" are not expected here.
  To set the argument \"type\", add an equals sign after its name.
5:1: Duplicate declaration
  The variable \"a\" was already declared at main.hcl:1. Names must be unique within a module.",
        ),
        (
            "output \"a\" {}\noutput \"a\" {\n  value = 1\n}\noutput \"a\" {\n  value = 2\n}\n",
            "1:1: Missing required argument
  The argument \"value\" is required, but no definition was found.
5:1: Duplicate declaration
  The output \"a\" was already declared at main.hcl:2. Names must be unique within a module.",
        ),
        (
            "output \"a\" {\n  value = 1\n  depends_on = [var, \"a.b\", each.key]\n}\n",
            "3:17: Invalid depends_on
  References in depends_on must be to a whole resource, data source or module, such as pki_ca.etcd or module.etcd.
3:22: Invalid depends_on
  References in depends_on must be to a whole resource, data source or module, such as pki_ca.etcd or module.etcd. References must not be quoted.
3:29: Invalid depends_on
  References in depends_on must be to a whole resource, data source or module, such as pki_ca.etcd or module.etcd.",
        ),
    ]);
}

#[test]
fn types_of_variables() {
    let module = root(
        "variable \"a\" {}\nvariable \"b\" {\n  type = list(string)\n}\nvariable \"c\" {\n  type = number\n}\n",
    );
    let seen = |name: &str| (module.variables[name].ty.clone(), module.variables[name].literal);
    assert_eq!(seen("a"), (Type::Any, true));
    assert_eq!(seen("b"), (Type::list(Type::String), false));
    assert_eq!(seen("c"), (Type::Number, true));
    let module = root("variable \"l\" {\n  type = list\n}\nvariable \"m\" {\n  type = map\n}\n");
    assert_eq!(module.variables["l"].ty, Type::list(Type::Any));
    assert_eq!(module.variables["m"].ty, Type::map(Type::Any));
}

#[test]
fn meta_arguments_are_separated_from_attributes() {
    let module = root(
        "data \"h\" \"d\" {\n  count = 2\n}\n\
         resource \"t\" \"a\" {\n  for_each = toset([])\n  depends_on = [data.h.d, t.b[0]]\n  x = 1\n  \
         lifecycle {\n    prevent_destroy = true\n    create_before_destroy = \"true\"\n    \
         ignore_changes = [a, b]\n  }\n}\n\
         resource \"t\" \"b\" {\n  lifecycle {\n    ignore_changes = all\n  }\n}\n",
    );
    let addr =
        |mode, kind: &str, name: &str| BlockAddr { mode, kind: kind.into(), name: name.into() };
    let block = &module.blocks[&addr(Mode::Managed, "t", "a")];
    assert!(matches!(block.repetition, Repetition::ForEach(_)));
    let on: Vec<_> = block.depends_on.iter().map(|depends| depends.on.clone()).collect();
    let block_named = |mode, kind: &str, name: &str| DependsOn::Block(addr(mode, kind, name));
    assert_eq!(on, [block_named(Mode::Data, "h", "d"), block_named(Mode::Managed, "t", "b")]);
    assert_eq!(block.attrs.keys().map(|name| &**name).collect::<Vec<_>>(), ["x"]);
    assert!(block.lifecycle.prevent_destroy && block.lifecycle.create_before_destroy);
    assert_eq!(block.lifecycle.ignore_changes, IgnoreChanges::Names(vec!["a".into(), "b".into()]));
    let other = &module.blocks[&addr(Mode::Managed, "t", "b")];
    assert_eq!(other.lifecycle.ignore_changes, IgnoreChanges::All);
    assert!(matches!(module.blocks[&addr(Mode::Data, "h", "d")].repetition, Repetition::Count(_)));
}

#[test]
fn resources() {
    check(&[
        (
            "resource \"t\" {}\nresource \"t\" \"a\" {}\nresource \"t\" \"a\" {}\ndata \"var\" \"a\" {}\n",
            "1:1: Missing block label
  Blocks of type \"resource\" must have 2 labels (type, name).
3:1: Duplicate declaration
  t.a was already declared at main.hcl:2. Names must be unique per type in a module.
4:1: Reserved name
  \"var\" is reserved and cannot be used as a resource type.",
        ),
        (
            "resource \"t\" \"a\" {\n  count = 1\n  for_each = {}\n  provider = x.y\n  lifecycle {}\n  lifecycle {}\n  provisioner \"local-exec\" {}\n  sub \"label\" {}\n}\n",
            "4:3: Unsupported argument
  An argument named \"provider\" is not expected here.
  Quorate has no provider configurations. Declare a \"host\" data source and pass it to resources as an argument.
6:3: Duplicate block
  Only one \"lifecycle\" block is allowed; the first is at main.hcl:5.
7:3: Unsupported block type
  Blocks of type \"provisioner\" are not expected here.
  Quorate does not support provisioners, because a plan cannot show their changes. Use resources such as host_file and systemd_service instead.
8:3: Unsupported block type
  Blocks of type \"sub\" are not expected here.
  To set the argument \"sub\", add an equals sign after its name.
3:3: Invalid combination of count and for_each
  The \"count\" and \"for_each\" meta-arguments are mutually exclusive. Use only one of them to set the number of instances.",
        ),
        (
            "data \"t\" \"a\" {\n  lifecycle {\n    prevent_destroy = true\n  }\n}\nresource \"t\" \"a\" {\n  lifecycle {\n    prevent_destory = true\n    create_before_destroy = \"x\"\n    ignore_changes = \"all\"\n    replace_triggered_by = [t]\n    precondition {}\n  }\n}\n",
            "3:23: Invalid lifecycle argument
  The lifecycle argument \"prevent_destroy\" is defined only for managed resources, and is not valid for data sources.
8:5: Unsupported argument
  An argument named \"prevent_destory\" is not expected here.
  Did you mean \"prevent_destroy\"?
11:5: Unsupported argument
  An argument named \"replace_triggered_by\" is not expected here.
  To replace a resource, run \"quorate apply -replace=ADDRESS\".
12:5: Unsupported block type
  Blocks of type \"precondition\" are not expected here.
  Use \"validation\" blocks to check the values of input variables. Use \"quorate status\" to check the health of a running cluster.
9:29: Unsuitable value
  This argument must be either true or false.
10:22: Invalid ignore_changes
  The value of ignore_changes must be a list of attribute names, or the keyword all.",
        ),
    ]);
}

#[test]
fn module_calls() {
    check(&[(
        "module \"a\" {\n  version = \"1\"\n  providers = {}\n  x {}\n}\nmodule \"b\" {\n  source = [1]\n}\nmodule \"c\" {\n  source = var.x\n}\n",
        "4:3: Unsupported block type
  Blocks of type \"x\" are not expected here.
  To set the argument \"x\", add an equals sign after its name.
2:3: Unsupported argument
  An argument named \"version\" is not expected here.
  Modules are not versioned. They are local directories or built into Quorate.
3:3: Unsupported argument
  An argument named \"providers\" is not expected here.
  Quorate has no provider configurations. Declare a \"host\" data source and pass it to resources as an argument.
1:1: Missing required argument
  The argument \"source\" is required. Set it to the module's location, such as \"./modules/etcd\" or \"builtin:etcd-static-pod\".
7:12: Unsuitable value
  This argument must be a string.
10:12: Variables not allowed
  Only constant values are allowed here, so \"var\" cannot be used.",
    )]);
}

#[test]
fn refactoring_blocks() {
    let module = root(
        "resource \"t\" \"b\" {}\n\
         import {\n  to = t.b\n  id = \"x\"\n}\n",
    );
    assert_eq!(module.imports.len(), 1);
    check(&[
        (
            "moved {\n  from = t.a\n}\n",
            "1:1: Unsupported block type
  Blocks of type \"moved\" are not expected here.
  A plan detects most renames. For the others, run \"quorate state mv FROM TO\".",
        ),
        (
            "import {\n  to = data.t.a\n  id = \"x\"\n}\n",
            "2:8: Invalid address
  The import target must be the address of a managed resource, such as pki_ca.etcd or host_file.hosts[each.key].",
        ),
    ]);
}

#[test]
fn settings() {
    check(&[(
        "quorate {\n  required_version = \">= 0\"\n  backend {}\n  backend \"s3\" {\n    x {}\n  }\n  backend \"s3\" {}\n}\nquorate {\n  required_version = \"2\"\n  cloud {}\n}\n",
        "3:3: Missing block label
  Blocks of type \"backend\" must have 1 label (type).
5:5: Unsupported block type
  Blocks of type \"x\" are not expected here.
  To set the argument \"x\", add an equals sign after its name.
7:3: Duplicate declaration
  A \"backend\" block was already declared at main.hcl:4.
11:3: Unsupported block type
  Blocks of type \"cloud\" are not expected here.
10:22: Duplicate declaration
  required_version was already set at main.hcl:2.",
    )]);
    let config = loaded(&[(
        "main.hcl",
        "quorate {\n  required_version = \">= 0.1\"\n  backend \"local\" {}\n}\n",
    )])
    .unwrap();
    assert_eq!(config.settings.required_version.unwrap().constraints, ">= 0.1");
    assert!(load_errors("terraform {}\n").contains("\"quorate\" block"));
    assert_eq!(config.settings.backend.unwrap().label.as_deref(), Some("local"));
    for (version, expected) in [
        (
            ">= 99",
            "2:22: Unsupported Quorate version\n  This module requires Quorate >= 99, but this is",
        ),
        ("newest", "2:22: Invalid version constraint\n  \"newest\" is not a valid version"),
    ] {
        let found = load_errors(&format!("quorate {{\n  required_version = \"{version}\"\n}}\n"));
        assert!(found.starts_with(&format!("main.hcl:{expected}")), "{found}");
    }
}

/// Returns a `removed` block with this address on line 2, and these lines after it.
fn removed(from: &str, rest: &str) -> String {
    format!("removed {{\n  from = {from}\n{rest}}}\n")
}

const KEEP: &str = "  lifecycle { destroy = false }\n";

#[test]
fn removed_block_names_a_module() {
    let module = root(&removed("module.a.module.b", KEEP));
    assert_eq!(module.removed[0].from.to_string(), "module.a.module.b");
}

#[test]
fn misused_removed_block_is_reported_at_the_mistake() {
    let declared = "module \"a\" {\n  source = \"builtin:etcd\"\n}\n";
    let lifecycle = |body: &str| removed("module.a", &format!("  lifecycle {{ {body} }}\n"));
    for (text, expected) in [
        (removed("t.a", KEEP), "2:10: Only modules can be removed"),
        (removed("module.a.t.a", KEEP), "2:10: Only modules can be removed"),
        (removed("data.t.a", KEEP), "2:10: Only modules can be removed"),
        (removed("module.a[0]", KEEP), "2:10: Module instance keys not allowed"),
        (removed("\"module.a\"", KEEP), "2:10: Invalid address"),
        (removed("module", KEEP), "2:10: Invalid address"),
        (removed("module.a", KEEP) + declared, "2:10: Removed module still exists"),
        (removed("module.a", ""), "1:1: A removed block cannot destroy"),
        (removed("module.a", &KEEP.repeat(2)), "4:3: Duplicate block"),
        (lifecycle("destroy = true"), "3:25: A removed block cannot destroy"),
        (lifecycle("destroy = null"), "3:25: A removed block cannot destroy"),
        (lifecycle("destroy = var.x"), "3:25: Variables not allowed"),
        (lifecycle(""), "3:3: Missing required argument"),
        (format!("removed {{\n{KEEP}}}\n"), "1:1: Missing required argument"),
    ] {
        let errors = super::load_errors(&text);
        assert!(errors.starts_with(&format!("main.hcl:{expected}\n")), "{text}{errors}");
        assert_eq!(errors.matches("main.hcl:").count(), 1 + errors.matches("is at").count());
    }
}
