//! Tests that no listener admits callers without a certificate unnoticed.

use quorate_engine::scope::PlanOptions;
use quorate_engine::value::Value;
use quorate_operations::adopt::discover;

use crate::adopted::resolve_host;
use crate::hosts::three_members;
use crate::members::{ALL, hcl};
use crate::status::status;
use crate::{NOW, text};

const FLAG: &str = r#"extra_args = { listen-client-http-urls = "http://0.0.0.0:2382" }"#;
const VARIABLE: &str = r#"extra_envs = { ETCD_LISTEN_CLIENT_HTTP_URLS = "http://0.0.0.0:2382" }"#;
const OVERRIDE: &str = r#"override_flags = ["listen-client-http-urls"]"#;
const OPEN: &str = "infra1 accepts clients at http://0.0.0.0:2382 without TLS";

#[tokio::test(start_paused = true)]
async fn plan_that_opens_a_listener_is_refused_unless_its_flag_is_overridden() {
    let (bench, _fakes, _simulation) = three_members().await;
    for input in [FLAG, VARIABLE] {
        let plan = async |overrides: &str| {
            let hcl = hcl(&ALL[..3], &format!("{input}\n{overrides}"));
            let planned = bench.attempt(&hcl, PlanOptions::default(), false).await;
            planned.map(|(planned, _)| text(&planned.diagnostics))
        };
        for overrides in ["", r#"override_flags = ["listen-client-urls"]"#] {
            let error = plan(overrides).await.unwrap_err();
            assert!(error.contains("Listener would require no certificate"), "{error}");
        }
        let warnings = plan(OVERRIDE).await.unwrap();
        assert!(warnings.contains(OPEN), "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn open_listener_is_always_reported_and_blocks_no_plan() {
    let (bench, _fakes, _simulation) = three_members().await;
    bench.apply(&hcl(&ALL[..3], &format!("{FLAG}\n{OVERRIDE}"))).await;
    let findings = status(&bench, &*bench.hosts).await.findings;
    assert_eq!(findings.iter().filter(|finding| finding.name == "open_listener").count(), 3);

    let found = discover(&*bench.hosts, &[ALL[0].1.to_owned()], &resolve_host).await.unwrap();
    assert!(found.findings(NOW).iter().any(|finding| finding.detail.contains(OPEN)));
    let overrides = Value::tuple([Value::from("listen-client-http-urls")]);
    assert!(found.inputs().contains(&("override_flags", overrides)));

    // Without the override, the listener can stay, but not move.
    let unrelated = FLAG.replace(" }", ", snapshot-count = \"5000\" }");
    let warnings = text(&bench.apply(&hcl(&ALL[..3], &unrelated)).await.diagnostics);
    assert!(warnings.contains(OPEN), "{warnings}");
    let moved = hcl(&ALL[..3], &FLAG.replace("2382", "2383"));
    let refused = bench.attempt(&moved, PlanOptions::default(), false).await;
    assert!(refused.is_err_and(|error| error.contains("http://0.0.0.0:2383")));

    bench.apply(&hcl(&ALL[..3], "")).await;
    let findings = status(&bench, &*bench.hosts).await.findings;
    assert!(findings.iter().all(|finding| finding.name != "open_listener"));
}
