//! Tests of static reference checks.

use super::{load_errors, loaded};

/// Each case is a configuration and its expected diagnostics.
fn check(cases: &[(&str, &str)]) {
    for (text, messages) in cases {
        let found = load_errors(text);
        let found: Vec<&str> =
            found.lines().map(|line| line.trim_start_matches("main.hcl:")).collect();
        let messages: Vec<&str> = messages.lines().collect();
        assert_eq!(found, messages, "\n{text}");
    }
}

#[test]
fn declared_references_are_accepted() {
    let text = r#"
variable "a" {
  type = map(string)
  validation {
    condition     = length(var.a) > 0
    error_message = "Not ${var.a}."
  }
}
locals {
  b = { for k, v in var.a : k => "${v}${local.c}${path.module}${terraform.workspace}" }
  c = [data.h.one.address, data.h.many[*].address, data.h.many[0].address, r.keyed]
}
data "h" "one" {}
data "h" "many" {
  count = length(var.a)
  name  = count.index
}
resource "r" "keyed" {
  for_each = var.a
  name     = each.value
}
output "o" {
  value      = values(r.keyed)[*].name
  depends_on = [r.keyed, var.a]
}
import {
  for_each = var.a
  to       = r.keyed[each.key]
  id       = each.value
}
"#;
    assert_eq!(load_errors(text), "");
}

#[test]
fn undeclared_references_are_reported() {
    check(&[
        (
            "variable \"size\" {}\nlocals {\n  a = var.sise\n  b = local.aa\n  c = module.x\n  d = foo\n  e = size\n  f = var\n}\n",
            "3:7: Reference to undeclared input variable
  An input variable with the name \"sise\" has not been declared.
  Did you mean \"size\"?
4:7: Reference to undeclared local value
  A local value with the name \"aa\" has not been declared.
  Did you mean \"a\"?
5:7: Reference to undeclared module
  No module call named \"x\" is declared in the root module.
6:7: Invalid reference
  \"foo\" is not a valid reference. Use TYPE.NAME for a resource, var.NAME for a variable or local.NAME for a local value. For a literal string, add quotes.
7:7: Invalid reference
  \"size\" is not a valid reference. Use TYPE.NAME for a resource, var.NAME for a variable or local.NAME for a local value. For a literal string, add quotes.
  Did you mean \"var.size\"?
8:7: Invalid reference
  \"var\" must be followed by a dot and a name.",
        ),
        (
            "data \"host\" \"one\" {}\nresource \"pki_ca\" \"etcd\" {}\nlocals {\n  a = pki_ca.ectd.crt\n  b = pki_cs.etcd.crt\n  c = host.one.x\n  d = data.pki_ca.etcd\n  e = vars.x\n  f = nothing.near\n  g = data.host\n}\n",
            "4:7: Reference to undeclared resource
  A managed resource \"pki_ca\" \"ectd\" has not been declared in the root module.
  Did you mean pki_ca.etcd?
5:7: Reference to undeclared resource
  A managed resource \"pki_cs\" \"etcd\" has not been declared in the root module.
  Did you mean pki_ca.etcd?
6:7: Reference to undeclared resource
  A managed resource \"host\" \"one\" has not been declared in the root module.
  Did you mean data.host.one?
7:7: Reference to undeclared resource
  A data resource \"pki_ca\" \"etcd\" has not been declared in the root module.
  Did you mean pki_ca.etcd?
8:7: Reference to undeclared resource
  A managed resource \"vars\" \"x\" has not been declared in the root module.
  Did you mean var.x?
9:7: Reference to undeclared resource
  A managed resource \"nothing\" \"near\" has not been declared in the root module.
10:7: Invalid reference
  \"data\" must be followed by a data source type and name.",
        ),
        (
            "locals {\n  a = path.modul\n  b = terraform.workspaces\n  c = each.key\n  d = count.index\n}\nresource \"r\" \"a\" {\n  count = each.key\n  x = each.key\n  y = count.indx\n  z = r.a.x\n}\n",
            "2:7: Unsupported attribute
  The \"path\" object does not have an attribute named \"modul\". Valid attributes: module, root, cwd.
  Did you mean \"module\"?
3:7: Unsupported attribute
  The \"terraform\" object does not have an attribute named \"workspaces\". Valid attributes: workspace.
  Did you mean \"workspace\"?
4:7: Reference to \"each\" in context without for_each
  The \"each\" object can be used only in resource, data and module blocks, and only when the \"for_each\" argument is set.
5:7: Reference to \"count\" in non-counted context
  The \"count\" object can be used only in resource, data and module blocks, and only when the \"count\" argument is set.
8:11: Reference to \"each\" in context without for_each
  The \"each\" object can be used only in resource, data and module blocks, and only when the \"for_each\" argument is set.
9:7: Reference to \"each\" in context without for_each
  The \"each\" object can be used only in resource, data and module blocks, and only when the \"for_each\" argument is set.
10:7: Unsupported attribute
  The \"count\" object does not have an attribute named \"indx\". Valid attributes: index.
  Did you mean \"index\"?
11:7: Self-referential block
  Configuration for r.a may not refer to itself.",
        ),
        (
            "resource \"r\" \"a\" {\n  for_each = {}\n  depends_on = [r.b, module.m, r.a]\n}\nresource \"r\" \"n\" {\n  count = 2\n}\nlocals {\n  x = r.a.id\n  y = r.n.id\n}\n",
            "9:7: Missing resource instance key
  Because r.a has \"for_each\" set, its attributes must be accessed on specific instances, for example r.a[each.key].
10:7: Missing resource instance key
  Because r.n has \"count\" set, its attributes must be accessed on specific instances, for example r.n[count.index].
3:17: Reference to undeclared resource
  A managed resource \"r\" \"b\" has not been declared in the root module.
3:22: Reference to undeclared module
  No module call named \"m\" is declared in the root module.
3:32: Self-referential block
  A block cannot depend on itself.",
        ),
    ]);
}

#[test]
fn validation_must_refer_to_its_variable() {
    check(&[(
        "variable \"a\" {\n  validation {\n    condition = 1 > 2\n    error_message = \"No.\"\n  }\n}\n",
        "3:17: Invalid variable validation condition
  The condition must refer to var.a, the variable that it validates.",
    )]);
}

#[test]
fn undeclared_import_target_is_reported() {
    check(&[(
        "resource \"r\" \"a\" {}\nimport {\n  to = r.nope\n  id = \"x\"\n}\n",
        "3:8: Configuration for import target does not exist
  The configuration for the given import target r.nope does not exist. All target instances must have an associated configuration to be imported.
  Declare the resource in the root module first: resource \"r\" \"nope\" { ... }",
    )]);
}

#[test]
fn module_calls_are_checked_against_the_child() {
    let root = "module \"m\" {\n  source = \"./m\"\n  sise = 1\n}\nmodule \"n\" {\n  source = \"./m\"\n  count = 2\n  size = count.index\n}\nlocals {\n  a = module.m.uot\n  b = module.m.out\n  c = module.n.out\n  d = module.n[0].out\n  e = module.m\n}\nimport {\n  to = module.m.r.b\n  id = \"\"\n}\n";
    let child = "variable \"size\" {\n  description = \"How many.\"\n}\nvariable \"opt\" {\n  type = string\n}\noutput \"out\" {\n  value = var.siz\n}\nresource \"r\" \"a\" {}\n";
    let messages = loaded(&[("main.hcl", root), ("m/main.hcl", child)]).unwrap_err();
    let expected = "main.hcl:11:7: Unsupported attribute
  The module \"m\" declares no output named \"uot\".
  Did you mean \"out\"?
main.hcl:13:7: Missing resource instance key
  Because module.n has \"count\" set, its attributes must be accessed on specific instances, for example module.n[count.index].
main.hcl:3:3: Unsupported argument
  An argument named \"sise\" is not expected here: ./m does not declare a variable with that name.
  Did you mean \"size\"?
main.hcl:1:1: Missing required argument
  The module requires the argument \"opt\".
main.hcl:1:1: Missing required argument
  The module requires the argument \"size\". Description: How many.
main.hcl:5:1: Missing required argument
  The module requires the argument \"opt\".
main.hcl:18:8: Configuration for import target does not exist
  The configuration for the given import target module.m.r.b does not exist. All target instances must have an associated configuration to be imported.
  Declare the resource in its module first: resource \"r\" \"b\" { ... }
m/main.hcl:8:11: Reference to undeclared input variable
  An input variable with the name \"siz\" has not been declared.
  Did you mean \"size\"?
";
    assert_eq!(messages, expected);
}

#[test]
fn syntax_error_suppresses_undeclared_errors() {
    let messages =
        loaded(&[("a.hcl", "locals {\n  x = var.y\n}\n"), ("b.hcl", "variable \"y\" {\n")]);
    let messages = messages.unwrap_err();
    assert!(!messages.contains("undeclared"), "{messages}");
}

#[test]
fn all_errors_are_reported_but_suggestions_are_capped() {
    let mut text = String::new();
    for n in 0..4_000 {
        text += &format!(
            "variable \"some_rather_long_name_{n:05}\" {{}}\nlocals {{\n  l{n} = var.some_rather_lnog_name_{n:05}\n}}\n"
        );
    }
    let messages = load_errors(&text);
    assert_eq!(messages.matches("Reference to undeclared input variable").count(), 4_000);
    assert_eq!(messages.matches("Did you mean").count(), 20);
}
