//! Compares handwritten plans with golden files. `SNAPSHOTS=overwrite cargo test` updates them.

mod completeness;
pub(in crate::view) mod sample;

use std::path::Path;

use quorate_engine::plan::{Change, DeleteReason, ReplaceOrder};
use quorate_engine::value::{Type, Value};

use super::*;
use crate::review::Detail;
use crate::wording::invocation::Invocation;
use sample::*;

fn shown(plan: &Plan, color: bool) -> String {
    let mut out = Vec::new();
    render(plan, ViewOptions::new(color, 80), &mut out).unwrap();
    let page = &mut Page::new(&mut out, ViewOptions::new(color, 80));
    crate::view::summary::write_fields(
        page,
        &crate::review::Summary::of(plan, []).fields(&Invocation::default()),
    )
    .unwrap();
    String::from_utf8(out).unwrap()
}

#[track_caller]
fn check(name: &str, plan: &Plan) {
    golden(name, &shown(plan, false));
}

#[track_caller]
fn golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/view/plan/golden").join(name);
    snapbox::assert_data_eq!(text, snapbox::Data::read_from(&path, None).raw());
}

#[test]
fn empty_plan_reports_no_changes() {
    let object = no_op("host_file.motd", file("/etc/motd", "hello\n"));
    check("no-changes.txt", &plan([object]));
}

#[test]
fn hosts_that_differ_by_their_port_have_their_own_headings() {
    let on = |port: i64| {
        let parts = [("name", "b".into()), ("transport", "ssh".into()), ("address", "b".into())];
        let host = parts.into_iter().chain([("port", port.into())]);
        Value::object([("host", Value::object(host))])
    };
    let plan = plan([create("x.a", on(2201), vec![]), create("x.b", on(2202), vec![])]);
    assert_eq!(crate::review::sections(&plan, Detail::Full).len(), 2);
}

#[test]
fn create_with_nested_values_unknown_and_sensitive() {
    let after = Value::object([
        ("certificate", Value::unknown(Type::String)),
        ("empty", Value::list(Type::String, [])),
        ("hosts", Value::list(Type::String, ["infra0".into(), "infra1".into()])),
        ("labels", Value::map(Type::String, [("tier", "1".into()), ("a b", "2".into())])),
        ("member", Value::object([("name", "infra0".into()), ("port", 2379.into())])),
        ("note", Value::NULL),
        ("secure", true.into()),
        ("token", Value::string("hush").sensitive()),
    ]);
    check("create.txt", &plan([create("etcd_cluster.main", after, vec![compute("sign")])]));
}

#[test]
fn file_creation_lists_its_steps() {
    let steps = vec![make_dir("infra0", "/etc/q"), write("infra0", "/etc/q/a.conf")];
    let after = file("/etc/q/a.conf", "one\n\ttwo\nthree\n");
    check("create-file.txt", &plan([create("host_file.a[\"infra0\"]", after, steps)]));
}

#[test]
fn host_is_shown_on_one_line_unless_it_changes() {
    let host = |address: &str| {
        Value::object([
            ("address", address.into()),
            ("name", "infra0".into()),
            ("port", Value::NULL),
            ("transport", "ssh".into()),
            ("user", "root".into()),
        ])
    };
    let with = |address: &str| Value::object([("host", host(address)), ("path", "/etc/a".into())]);
    let objects = [
        create("host_file.a", with("10.0.0.6"), vec![]),
        update("host_file.b", with("10.0.0.6"), with("10.0.0.7"), vec![]),
    ];
    check("host.txt", &plan(objects));
}

#[test]
fn multi_line_strings_are_diffed_by_line() {
    let before: String = (1..=20).map(|n| format!("line {n}\n")).collect();
    let after = before.replace("line 5\n", "line five\n").replace("line 19\n", "") + "line 21\n";
    let object = update(
        "host_file.a",
        file("/etc/a", &before),
        file("/etc/a", &after),
        vec![write("infra0", "/etc/a")],
    );
    check("text-diff.txt", &plan([object.clone()]));
    golden("text-diff-colour.txt", &shown(&plan([object]), true));
}

#[test]
fn trailing_newline_change_is_shown() {
    let texts = (file("/etc/a", "a\nb\n"), file("/etc/a", "a\nb"));
    check("final-newline.txt", &plan([update("host_file.a", texts.0, texts.1, vec![])]));
}

#[test]
fn values_change_inside_lists_maps_and_objects() {
    let before = Value::object([
        ("a_secret", Value::string("old").sensitive()),
        ("gone", "x".into()),
        ("hosts", Value::list(Type::String, ["a".into(), "b".into(), "c".into()])),
        ("labels", Value::map(Type::String, [("keep", "1".into()), ("tier", "1".into())])),
        ("later", Value::object([("x", 1.into())])),
        ("members", Value::tuple([member("infra0", 1), member("infra1", 1)])),
        ("name", "main".into()),
        ("same", 1.into()),
        ("size", 3.into()),
        ("turns_secret", "x".into()),
    ]);
    let after = Value::object([
        ("a_secret", Value::string("new").sensitive()),
        ("hosts", Value::list(Type::String, ["a".into(), "c".into(), "d".into()])),
        ("labels", Value::map(Type::String, [("keep", "1".into()), ("tier", "2".into())])),
        ("later", Value::unknown(Type::Any)),
        ("members", Value::tuple([member("infra0", 1), member("infra1", 2)])),
        ("name", "main".into()),
        ("new", Value::string("y")),
        ("same", 1.into()),
        ("size", 5.into()),
        ("turns_secret", Value::string("x").sensitive()),
    ]);
    check("update-values.txt", &plan([update("etcd_cluster.main", before, after, vec![])]));
}

#[test]
fn a_replacement_marks_what_forces_it() {
    let values = (file("/etc/a", "x\n"), file("/etc/b", "x\n"));
    let mut object = replace("host_file.a", values.0, values.1, &["path", "its host was rebuilt"]);
    check("replace.txt", &plan([object.clone()]));
    if let Change::Replace { order, .. } = &mut object.change {
        *order = ReplaceOrder::CreateThenDestroy;
    }
    check("replace-create-first.txt", &plan([object]));
}

#[test]
fn deletions_show_their_reason() {
    let steps = || vec![remove("infra0", "/etc/a")];
    let value = || Some(file("/etc/a", "one\ntwo\n"));
    let objects = [
        delete("host_file.a", value(), steps(), DeleteReason::NotInConfiguration),
        delete("host_file.b[\"x\"]", value(), steps(), DeleteReason::NoSuchInstance),
        delete("host_file.c[2]", value(), steps(), DeleteReason::NoSuchInstance),
        delete("module.m[\"k\"].host_file.d", value(), steps(), DeleteReason::NotInConfiguration),
        delete("host_file.e", None, vec![], DeleteReason::AlreadyGone),
        delete("host_file.f", value(), steps(), DeleteReason::Destroy),
    ];
    check("delete.txt", &plan(objects));
}

#[test]
fn drift_comes_first_and_names_exactly_what_changed() {
    let stored = file("/etc/a", "one\ntwo\nthree\n");
    let seen = file("/etc/a", "one\n2\nthree\n");
    let mut changed = update("host_file.a", seen, stored.clone(), vec![write("infra0", "/etc/a")]);
    changed.drift = drift_changed(&stored, "content", "one\n2\nthree\n");
    let mut gone = create("host_file.b", file("/etc/b", "b\n"), vec![write("infra1", "/etc/b")]);
    gone.drift = drift_gone(file("/etc/b", "b\n"));
    check("drift.txt", &plan([changed, gone, no_op("host_file.c", file("/etc/c", "c\n"))]));
}

#[test]
fn drift_that_needs_no_change_is_shown_too() {
    let mut object = no_op("host_file.a", file("/etc/a", "a"));
    object.drift = drift_changed(&file("/etc/a", "a"), "path", "/etc/other");
    check("drift-only.txt", &plan([object]));
}

#[test]
fn certificates_and_keys_are_summarized() {
    const CA: &str =
        include_str!("../../../../providers/tests/x509/fixtures/kubeadm-1.20.2/ca.crt");
    const PEER: &str =
        include_str!("../../../../providers/tests/x509/fixtures/kubeadm-1.20.2/peer.crt");
    let with = |certificate: &str| {
        Value::object([
            ("certificate", certificate.into()),
            ("key", "-----BEGIN AGE ENCRYPTED FILE-----\nYQ==\n".into()),
            ("name", "etcd-ca".into()),
        ])
    };
    let mut renewed = update("pki_certificate.peer", with(CA), with(PEER), vec![compute("sign")]);
    note(&mut renewed, "renewed: expires in 20 days");
    check("certificates.txt", &plan([create("pki_ca.etcd", with(CA), vec![]), renewed]));
}

#[test]
fn rollout_lists_member_restarts_in_order() {
    let objects = ["infra0", "infra1", "infra2"].map(|name| {
        let steps = vec![
            write(name, "/etc/kubernetes/manifests/etcd.yaml"),
            reload(name),
            restart(name, "kubelet.service"),
            wait(name, "3 members answer"),
        ];
        let addr = format!("module.etcd.etcd_static_pod.this[\"{name}\"]");
        let values = (member(name, 1), member(name, 2));
        update(&addr, values.0, values.1, steps)
    });
    check("rollout.txt", &restarting(plan(objects), &["infra1", "infra2", "infra0"]));
}

#[test]
fn json_and_yaml_are_compared_semantically() {
    let objects = [
        ("a", "b: 2\na: 1\n", "a: 1\nb: 2\n"),
        ("b", "{\n \"b\": 2,\n \"a\": 1\n}\n", "{\n \"a\": 1,\n \"b\": 3\n}\n"),
    ];
    let objects = objects.map(|(name, old, new)| {
        let name = format!("host_file.{name}");
        update(&name, file("/etc/a", old), file("/etc/a", new), vec![])
    });
    check("meaning.txt", &plan(objects));
}

#[test]
fn moved_objects_show_their_previous_address() {
    let mut still = no_op("module.b.host_file.a", file("/etc/a", "a"));
    still.moved_from = Some(addr("host_file.a"));
    let mut changed = update(
        "host_file.new",
        file("/etc/a", "a"),
        file("/etc/a", "b"),
        vec![write("h", "/etc/a")],
    );
    changed.moved_from = Some(addr("host_file.old"));
    check("moved.txt", &plan([still.clone(), changed]));
    check("moved-only.txt", &plan([still]));
}

#[test]
fn read_and_forget_have_their_own_symbols() {
    let read = object("data.host.a", Change::Read { after: Value::unknown(Type::Any) });
    let forget = object("host_file.a", Change::Forget { before: file("/etc/a", "a") });
    check("read-forget.txt", &plan([read, forget]));
}

#[test]
fn output_only_changes_are_shown() {
    let mut plan = plan([no_op("host_file.a", file("/etc/a", "a"))]);
    output(&mut plan, "added", None, Some(Value::list(Type::String, ["a".into()])));
    output(&mut plan, "changed", Some("a".into()), Some("b".into()));
    output(&mut plan, "gone", Some(1.into()), None);
    output(&mut plan, "hidden", None, Some(Value::string("x").sensitive()));
    output(&mut plan, "later", Some("a\nb\n".into()), Some(Value::unknown(Type::String)));
    output(&mut plan, "same", Some("a".into()), Some("a".into()));
    // Outputs have no schema, so null attributes are shown and maps render like objects.
    let free = |word: &str| {
        let map = Value::map(Type::String, [("a", word.into()), ("b c", "x".into())]);
        Value::object([("map", map), ("none", Value::NULL)])
    };
    output(&mut plan, "free", None, Some(free("x")));
    output(&mut plan, "free_changed", Some(free("x")), Some(free("y")));
    check("outputs.txt", &plan);
}

#[test]
fn control_characters_in_values_are_escaped() {
    let value = Value::object([
        ("a", "x\u{1b}[2Jy".into()),
        ("b\u{1b}", "one\n\u{1b}]0;title\u{7}two\n".into()),
    ]);
    let text =
        shown(&plan([create("host_file.a", value, vec![write("h\u{1b}", "/\u{1b}c")])]), false);
    assert!(!text.contains('\u{1b}') && !text.contains('\u{7}'), "{text}");
}

#[test]
fn no_secret_is_shown() {
    let secret = || Value::string("hush").sensitive();
    let with = |value: Value| {
        Value::object([
            ("list", Value::tuple([value.clone(), 1.into()])),
            ("map", Value::map(Type::String, [("k", value.clone())])),
            ("whole", Value::object([("k", Value::string("hush-inside"))]).sensitive()),
            ("x", value),
        ])
    };
    let open = with(Value::string("open"));
    let mut all = plan([
        create("a.a", with(secret()), vec![]),
        update("a.b", with(secret()), open.clone(), vec![]),
        update("a.c", open.clone(), with(secret()), vec![]),
        replace("a.d", with(secret()), with(Value::unknown(Type::Any)), &["x"]),
        delete("a.e", Some(with(secret())), vec![], DeleteReason::Destroy),
    ]);
    all.objects[1].drift = drift_gone(with(secret()));
    output(&mut all, "o", Some(secret()), Some("open".into()));
    let text = shown(&all, true);
    assert!(!text.contains("hush"), "{text}");
}

#[test]
fn large_plans_account_for_every_change() {
    let before: String = (1..=60).map(|n| format!("line {n}\n")).collect();
    let after = before.replace("line 30\n", "line thirty\n");
    let objects = (0..10_000).map(|n| {
        let name = format!("host_file.a[{n}]");
        update(&name, file("/etc/a", &before), file("/etc/a", &after), vec![write("h", "/etc/a")])
    });
    let plan = plan(objects);
    let whole = shown(&plan, false);
    assert_eq!(whole.matches("will be updated in-place").count(), 10_000);
}
