use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_engine::value::Value;

use super::diff::diff_line;
use super::*;
use crate::review::{Mark, Row};
use crate::view::notice::notices;
use crate::view::plan::tests::sample::*;

fn file(host: &str, text: &str) -> Value {
    let host = Value::object([("name", host.into()), ("transport", "ssh".into())]);
    Value::object([("content", text.into()), ("host", host), ("path", "/etc/a".into())])
}

fn comment(plan: &Plan, notices: &[Notice], limit: usize) -> String {
    render(&[Source { notices: notices.to_vec(), ..plan.into() }], limit)
}

fn named<'a>(directory: &str, plan: &'a Plan) -> Source<'a> {
    let origin = Origin { directory: directory.to_owned(), ..Origin::default() };
    Source { origin, ..plan.into() }
}

fn hundred(text: &str) -> Plan {
    let objects = (0..100).map(|n| {
        let host = format!("h{n:02}");
        let addr = format!("host_file.f{n:02}[\"x\"]");
        create(&addr, file(&host, text), vec![write(&host, "/etc/a")])
    });
    plan(objects)
}

#[test]
fn comment_has_a_collapsible_section_per_host() {
    let steps = |host: &str| vec![write(host, "/etc/a"), wait(host, "3 members answer")];
    let update = |host: &str| {
        let addr = format!("etcd_static_pod.m[\"{host}\"]");
        let old = file(host, "a: 1\nb: 2\n");
        let new = file(host, "a: 1\nb: 3\n");
        update(&addr, old, new, steps(host))
    };
    let mut plan = restarting(plan([update("infra0"), update("infra1")]), &["infra0", "infra1"]);
    output(&mut plan, "url", Some("a".into()), Some("b".into()));
    let dir = "clusters/prod".to_owned();
    let time = "2026-01-01T00:00:00Z".to_owned();
    let origin = Origin { directory: dir, serial: 7, time };
    let text = render(&[Source { plan: &plan, origin, notices: Vec::new() }], COMMENT_LIMIT);
    let path =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/view/markdown/comment.md");
    snapbox::assert_data_eq!(text, snapbox::Data::read_from(&path, None).raw());
}

#[test]
fn long_comment_is_truncated_with_a_note() {
    let long: String = (0..50).map(|n| format!("line {n} of a long text\n")).collect();
    let plan = hundred(&long);
    for limit in [5_000, 20_000, COMMENT_LIMIT, 1_000_000] {
        let text = comment(&plan, &[], limit);
        assert!(text.chars().count() <= limit, "{limit}");
        assert_eq!(text.contains("This comment was truncated"), limit < 1_000_000, "{limit}");
        assert!(text.contains("| Resources: 100 to add"));
        assert_eq!(text.matches("<details>").count(), text.matches("</details>").count());
    }
}

#[test]
fn values_cannot_close_the_fence_or_the_section() {
    let object = create("host_file.a", file("h", "x\n```\n</details>\n@all\n````\n"), vec![]);
    let text = comment(&plan([object]), &[], COMMENT_LIMIT);
    assert!(text.contains("`````diff"), "{text}");
    assert_eq!(escape("root@cp0 (@org/team)"), "root&#64;cp0 (&#64;&#8203;org/team)");
    assert_eq!(escape("<b> @all `x` [l](u)"), "&lt;b&gt; &#64;&#8203;all \\`x\\` \\[l\\](u)");
    assert_eq!(escape("a\u{1b}[2J\n# b"), "a\\\\u001b\\[2J \\# b");
}

#[test]
fn symbols_are_in_the_first_column() {
    for (row, line) in [
        (Row::new(0, Mark::Add, "resource"), "+   resource"),
        (Row::new(1, Mark::Change, "a = 1"), "!       a = 1"),
        (Row::new(0, Mark::Replace, "b"), "! -/+ b"),
        // A YAML list item must not look like a deletion.
        (Row::new(2, Mark::Same, "- item"), "            - item"),
    ] {
        assert_eq!(diff_line(&row), line);
    }
}

#[test]
fn warnings_that_do_not_fit_are_counted() {
    let notice = |n: usize| Notice {
        title: "Members are not healthy".into(),
        detail: format!("number {n} is <wrong>"),
        addresses: vec!["m.c".into()],
    };
    let all: Vec<Notice> = (0..100).map(notice).collect();
    let text = comment(&hundred("a\n"), &all[..1], COMMENT_LIMIT);
    let expected = "> m.c: Members are not healthy. number 0 is &lt;wrong&gt;\n";
    assert!(text.contains(expected), "{text}");
    let text = comment(&hundred("a\n"), &all, 10_000);
    assert!(text.chars().count() <= 10_000);
    let listed = text.matches("> m.c").count();
    assert!(text.contains(&format!("Not shown in full: {} warnings", 100 - listed)), "{text}");
}

#[test]
fn warning_for_many_objects_is_shown_once() {
    let mut plan = hundred("a\n");
    let old = |n| Diagnostic::warning("Old", "It is old.").about(format!("a.b[{n}]"));
    plan.warnings.extend((0..50).map(old));
    let sentences: Vec<String> = notices(&plan.warnings).iter().map(Notice::sentence).collect();
    assert_eq!(
        sentences,
        ["a.b[0], a.b[1], a.b[2], a.b[3], a.b[4], a.b[5], a.b[6] and 43 more: Old. It is old."]
    );
}

#[test]
fn oversized_section_lists_its_first_objects() {
    let text: String = (0..50).map(|n| format!("line {n} of a long text\n")).collect();
    let object = |n| create(&format!("host_file.f{n}"), file("h", &format!("{n} {text}")), vec![]);
    let plan = plan((0..2_000).map(object));
    // Each file is an entry of the top table, which is never truncated.
    let limit = length(&comment(&plan, &[], 0)) + 10_000;
    let text = comment(&plan, &[], limit);
    assert!(text.chars().count() <= limit);
    assert!(text.matches("host_file.f").count() > 100, "{text}");
    assert!(text.contains("h (ssh) · 2000 to create (names only)"), "{text}");
}

#[test]
fn identical_clusters_share_a_row_and_the_assumptions_appear_once() {
    let offline = |plan: Plan| Plan { offline: Some(Default::default()), ..plan };
    let changed = offline(hundred("a\n"));
    let unchanged = offline(plan([]));
    let sources = [named("dev", &changed), named("qa", &unchanged), named("prod", &changed)];
    let text = render(&sources, usize::MAX);
    assert!(text.starts_with("### Quorate plan: changes to 2 clusters"), "{text}");
    assert!(text.contains("| dev<br>prod | Resources: 100 to add"), "{text}");
    assert!(text.contains("| qa | No changes | None | No change |"), "{text}");
    assert!(!text.contains("Details of qa"), "{text}");
    for line in ["No host was contacted", "The hosts are as the state records them", "Drift, the"] {
        assert_eq!(text.matches(line).count(), 1, "{line}: {text}");
    }
}

#[test]
fn first_cluster_leaves_space_for_the_last() {
    let large = hundred(&"a long line of text\n".repeat(50));
    let text = render(&[named("dev", &large), named("prod", &large)], COMMENT_LIMIT);
    let (_, last) = text.split_once("Details of prod").unwrap();
    assert!(last.contains("a long line of text") && last.contains("was truncated"), "{last}");
}

#[test]
fn long_word_cannot_push_the_access_out_of_view() {
    let word = "w".repeat(100);
    let text = comment(&hundred(&word), &[], usize::MAX);
    let (top, details) = text.split_once("<details>").unwrap();
    assert!(!top.contains(&word[..40]), "{top}");
    assert!(top.replace('\u{200b}', "").contains(&word), "{top}");
    assert!(details.contains(&word), "{details}");
}

#[test]
fn title_of_a_section_is_escaped_as_html() {
    let section = syntax::collapsed("a_b</summary>\n\n@all", "");
    assert!(
        section.contains("<summary>a_b&lt;/summary&gt;  &#64;&#8203;all</summary>"),
        "{section}"
    );
}
