use super::difference::{Change, Counts};
use super::group::Group;
use super::key::{ObjectKey, escaped};
use super::prefix::Selection;
use super::usage::{Cause, Totals};
use super::*;

const KUBERNETES: Revision<'_> = put("/registry/namespaces/kube-system", "");

const fn put<'r>(key: &'r str, value: &'r str) -> Revision<'r> {
    Revision { number: 2, key: key.as_bytes(), value: Some(value.as_bytes()), has_lease: false }
}

fn leased<'r>(key: &'r str, value: &'r str) -> Revision<'r> {
    Revision { has_lease: true, ..put(key, value) }
}

fn delete(key: &str) -> Revision<'_> {
    Revision { value: None, ..put(key, "") }
}

fn usage(revisions: &[Revision<'_>]) -> Usage {
    let mut tally = Tally::default();
    revisions.iter().for_each(|revision| tally.add(*revision));
    tally.finish(1000, 900)
}

fn difference(before: &[Revision<'_>], after: &[Revision<'_>]) -> Difference {
    let mut comparison = Comparison::default();
    before.iter().for_each(|revision| comparison.add_before(*revision));
    after.iter().for_each(|revision| comparison.add_after(*revision));
    comparison.finish()
}

fn prefixes(keys: &[String]) -> Vec<String> {
    let revisions: Vec<_> = keys.iter().map(|key| put(key, "")).collect();
    let prefix = |group| match group {
        Group::Prefix(prefix) => prefix,
        Group::Kubernetes { .. } => panic!("{group:?}"),
    };
    usage(&revisions).groups.into_keys().map(prefix).collect()
}

#[test]
fn keys_name_their_resource_and_namespace() {
    for (key, expected) in [
        ("secrets/shop/db", Some(("secrets", Some("shop"), "db"))),
        ("namespaces/shop", Some(("namespaces", None, "shop"))),
        ("services/specs/shop/web", Some(("services", Some("shop"), "web"))),
        ("services/endpoints/shop/web", Some(("endpoints", Some("shop"), "web"))),
        ("minions/a.example.org", Some(("nodes", None, "a.example.org"))),
        ("ingress/shop/web", Some(("ingresses", Some("shop"), "web"))),
        ("example.org/widgets/shop/a", Some(("widgets.example.org", Some("shop"), "a"))),
        ("example.org/planets/mars", Some(("planets.example.org", None, "mars"))),
        ("secrets/shop/db/more", None),
        ("health", None),
    ] {
        let key = format!("/registry/{key}");
        let object = ObjectKey::parse(key.as_bytes());
        let found = object.map(|object| (object.resource(), object.namespace, object.name));
        let expected = expected.map(|(resource, scope, name)| (resource.to_owned(), scope, name));
        assert_eq!(found, expected, "{key}");
    }
}

#[test]
fn hostile_keys_become_printable_and_stay_distinct() {
    assert_eq!(escaped(b"/a b\x1b[2J\n\"\\x00\0\xff'"), r#"/a\x20b\x1b[2J\x0a\"\\x00\x00\xff'"#);
    let groups = usage(&[KUBERNETES, put("/registry/\u{1b}/\u{202e}/a", "")]).groups;
    let namespace = Some(r"\xe2\x80\xae".to_owned());
    assert!(groups.contains_key(&Group::Kubernetes { namespace, resource: r"\x1b".to_owned() }));
}

#[test]
fn other_keys_are_grouped_by_two_directories_unless_the_second_is_an_id() {
    let keys = ["a", "/b", "/c/d", "/c/e/f/g", "h/i", "/registry/services/web/1"];
    let expected = ["", "/c/", "/c/e/", "/registry/services/", "h/"];
    assert_eq!(prefixes(&keys.map(str::to_owned)), expected);
    let jobs: Vec<String> = (0..21).map(|id| format!("/jobs/{id}/state")).collect();
    assert_eq!(prefixes(&jobs[..20]).len(), 20);
    assert_eq!(prefixes(&jobs), ["/jobs/"]);
}

#[test]
fn earlier_values_and_deletions_are_old_revisions() {
    let history =
        [put("a", "12"), put("a", "1234"), put("b", "1"), delete("b"), delete("c"), put("c", "")];
    let found = usage(&history);
    assert_eq!(found.total, Totals { keys: 2, live_bytes: 6, old_revisions: 4, old_bytes: 7 });
    let names = |keys: &[usage::KeyUsage]| -> String { keys.iter().map(|key| &*key.key).collect() };
    assert_eq!(names(&found.largest), "ac");
    assert_eq!(names(&found.most_rewritten), "bac");
}

#[test]
fn only_the_ten_largest_keys_are_kept() {
    let keys: Vec<String> = (1..=30).map(|length| "k".repeat(length)).collect();
    let revisions: Vec<_> = keys.iter().map(|key| put(key, "")).collect();
    let sizes: Vec<u64> =
        usage(&revisions).largest.iter().map(|key| key.totals.live_bytes).collect();
    assert_eq!(sizes, [30, 29, 28, 27, 26, 25, 24, 23, 22, 21]);
}

#[test]
fn cause_is_what_takes_the_most_space() {
    let live = usage(&[put("a", "1"), put("a", "123")]);
    assert_eq!(live.cause(), Cause::LiveKeys);
    assert_eq!(usage(&[put("a", "123"), put("a", "1")]).cause(), Cause::OldRevisions);
    assert_eq!(Usage { free_bytes: 390, ..live.clone() }.cause(), Cause::LiveKeys);
    assert_eq!(Usage { free_bytes: 410, ..live }.cause(), Cause::FreePages);
}

#[test]
fn only_current_values_are_compared() {
    let before = [put("same", "1"), put("changed", "1"), put("deleted", ""), put("gone", "1")];
    let before = [&before[..], &[delete("gone")]].concat();
    let since = [put("same", "2"), put("same", "1"), put("changed", "2"), delete("deleted")];
    let after = [&before[..], &since, &[put("added", ""), put("brief", ""), delete("brief")]];
    let found = difference(&before, &after.concat());
    let keys: Vec<_> = found.groups.values().flatten().map(|key| (&*key.key, key.change)).collect();
    let expected =
        [("added", Change::Added), ("changed", Change::Changed), ("deleted", Change::Deleted)];
    assert_eq!(keys, expected);
}

#[test]
fn events_and_leases_are_folded_and_deleted_namespaces_are_named() {
    let before = [
        KUBERNETES,
        put("/registry/namespaces/shop", ""),
        put("/registry/leases/kube-system/scheduler", "1"),
        put("/registry/example.org/events/shop/concert", ""),
        leased("/leader", "a"),
        put("/config", "1"),
    ];
    let after = [
        KUBERNETES,
        put("/registry/leases/kube-system/scheduler", "2"),
        put("/registry/events/shop/a", ""),
        leased("/config", "1"),
    ];
    let found = difference(&before, &after);
    assert_eq!(found.folded, Counts { added: 1, changed: 1, deleted: 1 });
    assert_eq!(found.counts(), Counts { added: 0, changed: 1, deleted: 2 });
    assert_eq!(found.deleted_namespaces, ["shop"]);
}

#[test]
fn prefix_export_leaves_out_leased_keys_and_those_of_kubernetes() {
    let export = |prefix: &str, revisions: &[Revision<'_>]| {
        let mut selection = Selection::default();
        revisions.iter().for_each(|revision| selection.add(prefix.as_bytes(), *revision));
        let export = selection.finish();
        (export.text.to_string(), export.leased, export.kubernetes)
    };
    let registered = put("/registry/web/1", "up");
    let history = [
        put("/a", "1"),
        put("/a", "2 3"),
        put("/b", ""),
        delete("/b"),
        leased("/c", ""),
        put("d", ""),
    ];
    assert_eq!(export("/", &history), ("\"/a\" \"2\\x203\"\n".to_owned(), 1, 0));
    assert_eq!(export("/", &[registered]), ("\"/registry/web/1\" \"up\"\n".to_owned(), 0, 0));
    assert_eq!(export("/registry/web", &[registered, KUBERNETES]), (String::new(), 0, 1));
}
