//! Values of the root module's variables.

use std::collections::BTreeMap;

use super::{Diagnostics, MemoryFiles, Sources, format_diagnostics, load};
use crate::config::{Missing, VarInputs, VarSource, root_values};

const DECLARED: &str = "variable \"s\" {
  type    = string
  default = \"default\"
}
variable \"l\" {
  type    = list(number)
  default = []
}
variable \"any\" {
  default = null
}
variable \"pw\" {
  type      = list(string)
  default   = []
  sensitive = true
}
variable \"solid\" {
  type     = bool
  default  = true
  nullable = false
}
";

/// Returns the formatted values and diagnostics.
fn values(files: &[(&str, &str)], env: &[(&str, &str)], line: &[&str]) -> (String, String) {
    let memory: MemoryFiles = files.iter().copied().collect();
    let mut sources = Sources::default();
    let mut diags = Diagnostics::default();
    let config = load(".", &memory, &BTreeMap::new(), &mut sources, &mut diags);
    let Ok(config) = config else { panic!("{}", format_diagnostics(&diags, &sources)) };
    let environment = env.iter().map(|(name, text)| (name.to_string(), text.to_string())).collect();
    let given = |text: &&str| match text.strip_prefix('@') {
        Some(path) => VarSource::File(path.to_owned()),
        None => VarSource::Assignment(text.to_string()),
    };
    let line: Vec<VarSource> = line.iter().map(given).collect();
    let inputs = VarInputs { environment: &environment, command_line: &line };
    let values = root_values(&config, inputs, Missing::Reject, &memory, &mut sources, &mut diags);
    let text =
        values.unwrap_or_default().iter().map(|(name, v)| format!("{name}={v:?} ")).collect();
    for source in sources.iter() {
        assert!(!source.text.contains("hunter2") || source.name.ends_with(".vars.hcl"));
    }
    (text, format_diagnostics(&diags, &sources))
}

fn errors_for(files: &[(&str, &str)], env: &[(&str, &str)], line: &[&str]) -> String {
    let declared = [&[("main.hcl", DECLARED)], files].concat();
    values(&declared, env, line).1
}

#[test]
fn later_sources_win() {
    let declared = ("main.hcl", DECLARED);
    let own = ("quorate.vars.hcl", "s = \"own\"\n");
    let auto = ("b.auto.vars.hcl", "s = \"b\"\n");
    let earlier = ("a.auto.vars.hcl", "s = \"a\"\n");
    let other = ("x.vars.hcl", "s = \"x\"\n");
    let env = [("s", "env"), ("unknown", "not mentioned")];
    let rest = "solid=true ";
    for (files, env, line, expected) in [
        (vec![declared, other], &[][..], &[][..], "default"),
        (vec![declared, other], &env, &[], "env"),
        (vec![declared, own], &env, &[], "own"),
        (vec![declared, own, auto, earlier], &env, &[], "b"),
        (vec![declared, own, other], &env, &["@x.vars.hcl"], "x"),
        (vec![declared, other], &env, &["@x.vars.hcl", "s=line"], "line"),
        (vec![declared, other], &env, &["s=line", "@x.vars.hcl"], "x"),
    ] {
        let (text, messages) = values(&files, env, line);
        assert_eq!(messages, "");
        assert_eq!(text, format!("any=null l=[] pw=(sensitive) s={expected:?} {rest}"));
    }
}

#[test]
fn variable_type_decides_how_text_is_parsed() {
    let line = ["s=[1]", "l=[1, \"2\"]", "any={ a = 1 }", "pw=[\"hunter2\"]", "solid=null"];
    let (text, _) = values(&[("main.hcl", DECLARED)], &[], &line[..4]);
    assert_eq!(text, "any=\"{ a = 1 }\" l=[1, 2] pw=(sensitive) s=\"[1]\" solid=true ");
    let solid = errors_for(&[], &[], &line[4..]);
    assert!(solid.contains("bool required") || solid.contains("a bool is required"), "{solid}");
}

#[test]
fn null_means_the_default_where_null_is_not_allowed() {
    let files = [("main.hcl", DECLARED), ("quorate.vars.hcl", "solid = null\ns = null\n")];
    let (text, messages) = values(&files, &[], &[]);
    assert_eq!(
        (text.contains("solid=true"), text.contains("s=null"), &*messages),
        (true, true, "")
    );
    let bare = [
        ("main.hcl", "variable \"x\" {\n  type = string\n  nullable = false\n}\n"),
        ("quorate.vars.hcl", "x = null\n"),
    ];
    assert_eq!(
        values(&bare, &[], &[]).1,
        "quorate.vars.hcl:1:5: Required variable not set\n  The value given for the variable \"x\" at \
         quorate.vars.hcl:1 is null, but the variable has no default and is declared with nullable \
         = false.\n"
    );
}

#[test]
fn undeclared_and_malformed_values_are_reported() {
    let own = ("quorate.vars.hcl", "sl = 1\nb {}\n");
    assert_eq!(
        errors_for(&[own], &[], &["soild=1", "nonsense", "@none.vars.hcl"]),
        "quorate.vars.hcl:2:1: Unexpected block in a variables file
  A variables file may contain only name = value assignments. Move blocks to a configuration file (*.hcl).
quorate.vars.hcl:1:1: warning: Value for undeclared variable
  A value was given for \"sl\", but the root module does not declare that variable.
  Did you mean \"l\"?
Value for undeclared variable
  The -var option sets \"soild\", but the root module does not declare that variable.
  Did you mean \"solid\"?
Invalid -var option
  The -var option requires a variable name and a value separated by an equals sign, as in -var 'name=value'.
Unreadable file
  Failed to read a configuration file: no file exists at \"none.vars.hcl\".
"
    );
}

#[test]
fn missing_value_error_includes_the_description() {
    let text = "variable \"size\" {\n  description = \"How many members.\"\n}\n";
    assert_eq!(
        values(&[("main.hcl", text)], &[], &[]).1,
        "main.hcl:1:1: No value for required variable
  The variable \"size\" is not set and has no default value. Description: How many members.
  Set it with -var 'size=...', in quorate.vars.hcl, or with the QUORATE_VAR_size environment variable. Put a secret in secrets.auto.vars.hcl, and keep that file out of Git.
"
    );
}

#[test]
fn type_errors_point_at_the_value() {
    let own = ("quorate.vars.hcl", "s = \"fine\"\nl = [\"x\"]\n");
    let found = errors_for(&[own], &[], &[]);
    let start = "quorate.vars.hcl:2:5: Invalid value for input variable\n  The value given for the \
                 variable \"l\" at quorate.vars.hcl:2 does not match its type: [0]: ";
    assert!(found.starts_with(start), "{found}");
    let found = errors_for(&[], &[], &["l=[\"x\"]"]);
    assert!(
        found.starts_with("<value of var.l>:1:1: Invalid value for input variable\n"),
        "{found}"
    );
    assert!(errors_for(&[], &[], &["l=[1"]).starts_with("<value of var.l>:1:"));
}

#[test]
fn sensitive_values_are_not_echoed() {
    for line in [
        "pw=hunter2",
        "pw=[hunter2",
        "pw={ hunter2 = hunter2 }",
        "pw=hunter2()",
        "pw={x=\"hunter2\"}",
    ] {
        let found = errors_for(&[], &[], &[line]);
        assert!(
            found.contains("The value given for the variable \"pw\" on the command line"),
            "{found}"
        );
        assert!(!found.contains("hunter2"), "{found}");
    }
    assert_eq!(format!("{:?}", VarSource::Assignment("pw=hunter2".into())), "-var=pw=...");
}

#[test]
fn function_calls_and_padded_names_are_rejected() {
    let refused = errors_for(&[], &[], &["l=concat([1], [2])"]);
    assert!(refused.contains("Function calls not allowed"), "{refused}");
    assert!(errors_for(&[], &[], &["l =[1]"]).contains("Invalid -var option"));
}

/// A map larger than 32 KiB is accepted as a default and in HCL and JSON variables files.
#[test]
fn large_maps_are_accepted() {
    let name = |n: usize| format!("{n:060}");
    let native: String = (0..700).map(|n| format!("  \"{}\" = {n}\n", name(n))).collect();
    let json: Vec<String> = (0..700).map(|n| format!("\"{}\": {n}", name(n))).collect();
    let native = format!("{{\n{native}}}");
    let json = format!("{{{}}}", json.join(",\n"));
    let bare = "variable \"m\" {\n}\n".to_owned();
    for files in [
        [("main.hcl", format!("variable \"m\" {{\n  default = {native}\n}}\n")), ("a", "".into())],
        [("main.hcl", bare.clone()), ("quorate.vars.hcl", format!("m = {native}\n"))],
        [("main.hcl", bare), ("quorate.vars.hcl.json", format!("{{\"m\": {json}}}"))],
    ] {
        let files = files.each_ref().map(|(name, text)| (*name, &**text));
        let (text, messages) = values(&files, &[], &[]);
        assert_eq!(messages, "", "{}", files[0].0);
        assert!(text.contains(&name(0)) && text.contains(&name(699)), "{}", files[0].0);
    }
}

/// The error points at the offending literal, in defaults, variables files and `-var`.
#[test]
fn duplicate_keys_are_reported() {
    let twice = |place: &str| format!("{place}: Duplicate key\n");
    let found = super::load_errors("variable \"m\" {\n  default = { a = 1, a = 2 }\n}\n");
    assert!(found.starts_with(&twice("main.hcl:2:22")), "{found}");
    let own = ("quorate.vars.hcl", "l = { a = 1, a = 2 }\n");
    assert!(errors_for(&[own], &[], &[]).starts_with(&twice("quorate.vars.hcl:1:14")));
    assert!(errors_for(&[], &[], &["l={a=1,a=2}"]).starts_with(&twice("<value of var.l>:1:6")));
    let found = super::load_errors("variable \"m\" {\n  default = 1e30\n}\n");
    assert!(found.starts_with("main.hcl:2:13: Invalid number literal"), "{found}");
}

#[test]
fn json_values_are_literal() {
    let text = "{\"//\": \"a comment\", \"s\": \"${x}\", \"l\": [1, \"2\"]}";
    let json = ("quorate.vars.hcl.json", text);
    let (found, messages) = values(&[("main.hcl", DECLARED), json], &[], &[]);
    assert_eq!(messages, "");
    assert_eq!(found, "any=null l=[1, 2] pw=(sensitive) s=\"${x}\" solid=true ");
    let refused = errors_for(&[("quorate.vars.hcl.json", "[1]")], &[], &[]);
    assert!(refused.contains("Invalid JSON"), "{refused}");
    assert!(!refused.contains("No value for required variable"), "{refused}");
}
