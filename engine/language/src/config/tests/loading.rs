//! Tests of file discovery and module source resolution.

use std::sync::Arc;

use super::{Builtins, MemoryFiles, load, load_errors, loaded};

fn paths(files: &[(&str, &str)]) -> Vec<String> {
    let config = loaded(files).unwrap();
    config.modules.iter().map(|(path, module)| format!("{path}={}", module.dir)).collect()
}

#[test]
fn files_of_a_directory_are_one_module() {
    let config = loaded(&[
        ("b.hcl", "locals {\n  b = 1\n}\n"),
        ("a.hcl", "locals {\n  a = 1\n}\n"),
        ("x.vars.hcl", "not = parsed ="),
        ("x.lock.hcl", "not = parsed ="),
        (".hidden.hcl", "not = parsed ="),
        ("README.md", "not parsed"),
    ])
    .unwrap();
    let names: Vec<&str> = config.sources.iter().map(|text| &*text.name).collect();
    assert_eq!(names, ["a.hcl", "b.hcl"]);
    let root = config.modules.values().next().unwrap();
    assert_eq!(root.locals.keys().map(|name| &**name).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn local_and_builtin_sources_are_resolved() {
    let call =
        |name: &str, source: &str| format!("module \"{name}\" {{\n  source = {source:?}\n}}\n");
    let root = call("a", "./modules/a") + &call("s", "builtin:etcd-systemd");
    let files = [
        ("main.hcl", &*root),
        ("modules/a/main.hcl", &*call("b", "../b")),
        ("modules/b/main.hcl", ""),
    ];
    assert_eq!(
        paths(&files),
        [
            "=.",
            "module.a=modules/a",
            "module.a.module.b=modules/b",
            "module.s=builtin:etcd-systemd",
            "module.s.module.etcd=builtin:etcd",
        ]
    );
}

#[test]
fn a_directory_called_twice_is_parsed_once() {
    let root =
        "module \"a\" {\n  source = \"./m\"\n}\nmodule \"b\" {\n  source = \"./x/../m\"\n}\n";
    let config = loaded(&[("main.hcl", root), ("m/main.hcl", "locals {\n  x = 1\n}\n")]).unwrap();
    let modules: Vec<_> = config.modules.values().collect();
    assert!(Arc::ptr_eq(modules[1], modules[2]));
    assert_eq!(config.sources.iter().count(), 2);
}

#[test]
fn all_broken_files_are_reported() {
    let text = loaded(&[("a.hcl", "a {\n"), ("b.hcl", "x = = 1\n"), ("c.hcl", "nonsense {}\n")])
        .unwrap_err();
    for place in ["a.hcl:", "b.hcl:", "c.hcl:1:1: Unsupported block type"] {
        assert!(text.contains(place), "{text}");
    }
}

#[test]
fn invalid_module_sources_are_reported() {
    let errors_for =
        |source: &str| load_errors(&format!("module \"m\" {{\n  source = {source:?}\n}}\n"));
    assert_eq!(
        errors_for("./none"),
        "main.hcl:2:12: Unreadable module\n  The directory \"none\" does not exist.\n"
    );
    assert_eq!(
        errors_for("builtin:ectd"),
        "main.hcl:2:12: Unknown built-in module\n  There is no built-in module named \"ectd\". \
         Available modules: builtin:broken, builtin:etcd, builtin:etcd-systemd.\n  \
         Did you mean \"builtin:etcd\"?\n"
    );
    assert_eq!(
        errors_for("hashicorp/consul/aws"),
        "main.hcl:2:12: Unsupported module source\n  \"hashicorp/consul/aws\" is neither a local \
         path (starting with \"./\" or \"../\") nor a built-in module (\"builtin:NAME\"). \
         Modules from registries and repositories are not supported.\n"
    );
    assert!(errors_for("etcd").ends_with("Did you mean \"builtin:etcd\"?\n"));
    assert!(errors_for("builtin:broken").contains("can only call other built-in modules"));
}

#[test]
fn local_source_without_dot_prefix_gets_a_hint() {
    let text =
        loaded(&[("main.hcl", "module \"m\" {\n  source = \"mods\"\n}\n"), ("mods/a.hcl", "")])
            .unwrap_err();
    assert!(text.ends_with("Did you mean \"./mods\"?\n"), "{text}");
}

#[test]
fn recursive_module_calls_are_rejected() {
    let text = loaded(&[
        ("main.hcl", "module \"a\" {\n  source = \"./a\"\n}\n"),
        ("a/main.hcl", "module \"b\" {\n  source = \"../b\"\n}\n"),
        ("b/main.hcl", "module \"c\" {\n  source = \"../a\"\n}\n"),
    ])
    .unwrap_err();
    assert_eq!(
        text,
        "b/main.hcl:2:12: Module calls itself\n  The module in \"a\" is called recursively: \
         module.a -> module.b -> module.c.\n"
    );
    let own = load_errors("module \"a\" {\n  source = \"./\"\n}\n");
    assert!(own.contains("called recursively: module.a."), "{own}");
}

#[test]
fn exponential_module_calls_hit_the_limit() {
    let mut files = vec![];
    for level in 0..40 {
        let next = level + 1;
        let text = format!(
            "module \"a\" {{\n  source = \"../m{next}\"\n}}\nmodule \"b\" {{\n  source = \"../m{next}\"\n}}\n"
        );
        files.push((format!("m{level}/main.hcl"), text));
    }
    files.push(("m40/main.hcl".into(), String::new()));
    files.push(("main.hcl".into(), "module \"a\" {\n  source = \"./m0\"\n}\n".into()));
    let files: Vec<_> = files.iter().map(|(path, text)| (&**path, &**text)).collect();
    let text = loaded(&files).unwrap_err();
    let detail = "The configuration has more than 1000 module calls.";
    assert_eq!(text, format!("Too many module calls\n  {detail}\n"));
}

#[test]
fn no_files_and_no_directory() {
    assert!(loaded(&[("x.txt", "")]).unwrap_err().starts_with("No configuration files\n"));
    assert!(loaded(&[]).unwrap_err().starts_with("Unreadable configuration\n"));
}

#[test]
fn invalid_utf8_is_reported_with_its_line() {
    let files: MemoryFiles = [("main.hcl", b"a {\n}\n\xff".as_slice())].into_iter().collect();
    let (mut sources, mut diags) = Default::default();
    let outcome = load(".", &files, &Default::default(), &mut sources, &mut diags);
    assert!(outcome.is_err());
    let printed = super::format_diagnostics(&diags, &sources);
    assert!(printed.contains("In \"main.hcl\", line 3 is not valid UTF-8."), "{printed}");
}

#[test]
fn configuration_reloads_from_its_saved_sources() {
    let call = "module \"s\" {\n  source = \"builtin:etcd-systemd\"\n}\n";
    let first = loaded(&[("main.hcl", call)]).unwrap();
    let again: MemoryFiles = first.sources.iter().map(|text| (&*text.name, &*text.text)).collect();
    let (mut sources, mut diags) = Default::default();
    let second = load(".", &again, &Builtins::new(), &mut sources, &mut diags).unwrap();
    assert_eq!(first.modules.keys().collect::<Vec<_>>(), second.modules.keys().collect::<Vec<_>>());
    assert_eq!(format!("{:?}", first.modules), format!("{:?}", second.modules));
}

#[test]
fn files_that_only_terraform_reads_are_refused() {
    for (name, summary) in [
        ("extra.hcl.json", "Unsupported JSON configuration\n  Cannot load \"extra.hcl.json\""),
        ("override.hcl", "Unsupported override file\n  Cannot load \"override.hcl\""),
        ("a_override.hcl", "Unsupported override file\n  Cannot load \"a_override.hcl\""),
    ] {
        let refused = loaded(&[("main.hcl", ""), (name, "")]).unwrap_err();
        assert!(refused.starts_with(summary), "{refused}");
    }
}
