use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorate_engine::value::Value;
use sha2::{Digest, Sha256};

use super::*;
use crate::view::plan::tests::sample::*;

fn file(host: &str, text: &str) -> Value {
    let host = Value::object([("name", host.into()), ("transport", "ssh".into())]);
    Value::object([("content", text.into()), ("host", host), ("path", "/etc/a".into())])
}

fn sample() -> Plan {
    let object = |host: &str| {
        let addr = format!("etcd_static_pod.m[\"{host}\"]");
        update(&addr, file(host, "a\nb\n"), file(host, "a\nc\n"), vec![wait(host, "up")])
    };
    let plan =
        plan([object("infra0"), no_op("host_file.x", file("infra0", "x")), object("infra1")]);
    restarting(plan, &["infra0", "infra1"])
}

fn page(plan: &Plan) -> String {
    let mut out = Vec::new();
    render(plan, &Origin::default(), &[], &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn a_page_shows_order_quorum_and_every_object() {
    let text = page(&sample());
    for part in [
        "0 to add</span>, <span class=\"change\">2 to change",
        "2. infra1, the leader, restarts</th><td><div class=\"risk\">⚠ 1 of 2 members up",
        "title=\"serves\">·</td><td class=\"machine down\" title=\"its etcd member is down\">E<",
        "<span class=\"destroy\">          - b</span>",
        "→ infra1: wait until up (at most 120 s)",
    ] {
        assert!(text.contains(part), "{part}\n{text}");
    }
    assert!(!text.contains("http://") && !text.contains("https://"), "no network");
}

#[test]
fn page_shows_the_plans_origin() {
    let dir = "clusters/prod".to_owned();
    let time = "2026-01-01T00:00:00Z".to_owned();
    let mut out = Vec::new();
    let plan = sample();
    render(&plan, &Origin { directory: dir, serial: 7, time }, &[], &mut out).unwrap();
    let origin = "clusters/prod, state serial 7, planned 2026-01-01T00:00:00Z";
    assert!(String::from_utf8(out).unwrap().contains(origin));
}

#[test]
fn steps_are_not_dimmed() {
    let mut faint = STYLE.split('}').filter(|rule| rule.contains("color: var(--soft)"));
    assert!(faint.all(|rule| !rule.contains(".step")));
}

#[test]
fn yaml_list_item_is_not_styled_as_a_deletion() {
    assert_eq!(class(&Row::new(2, Mark::Same, "- item")), None);
}

#[test]
fn every_link_has_a_target() {
    let text = page(&sample());
    let links = text.split("href=\"#").skip(1).map(|rest| rest.split('"').next().unwrap());
    for link in links {
        assert!(text.contains(&format!("id=\"{link}\"")), "{link}");
    }
}

#[test]
fn values_are_html_escaped() {
    let evil = "<script>alert(1)</script>\n</pre><img src=x onerror=alert(2)>\n";
    let addr = "host_file.a[\"<img src=x onerror=alert(3)>\"]";
    let text =
        page(&plan([create(addr, file("<b>h\u{1b}[2J</b>", evil), vec![write("<i>", "/\"'")])]));
    assert!(!text.contains("<img") && !text.contains("<b>") && !text.contains("<i>"), "{text}");
    assert!(!text.contains('\u{1b}'), "{text}");
    assert_eq!(text.matches("<script>").count(), 1);
}

#[test]
fn csp_hash_matches_the_script() {
    let digest = BASE64.encode(Sha256::digest(SCRIPT));
    assert_eq!(digest, SCRIPT_SHA256);
}
