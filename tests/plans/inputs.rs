//! Changes every input of every built-in module in turn, and checks its trace in the summary.
//!
//! The cases are in `inputs/*.txt`. Each is a line of arguments, whose first one is the input that
//! it covers, followed by indented expectations:
//!
//! | Expectation | Meaning |
//! |---|---|
//! | `access: TEXT` | The field `Access` has this text. Without such a line, it must be empty. |
//! | `shows: TEXT` | The summary has this text. |
//! | `refused: TEXT` | There is no plan, because of this error. |
//! | `unchanged: REASON` | The plan changes neither a host nor the state. |

use std::collections::BTreeSet;
use std::fs;

use quorate_providers::modules::builtin_modules;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::summary::{
    Applied, CONTROL_PLANE, ETCD, ONE_MEMBER, PREPARATION, Review, SNAPSHOT_JOB, arguments,
};

/// The value of every secret in the cases.
const SECRET: &str = "hunter2";

/// The arguments that change, and what the summary must say.
pub struct Case {
    pub inputs: String,
    expectations: Vec<String>,
}

impl Case {
    /// Reads the cases of a file below `tests/plans`.
    pub fn read(name: &str) -> Vec<Case> {
        let path = format!("{}/tests/plans/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let mut cases: Vec<Case> = Vec::new();
        for line in fs::read_to_string(path).unwrap().lines() {
            if let Some(expectation) = line.strip_prefix("  ") {
                cases.last_mut().unwrap().expectations.push(expectation.to_owned());
            } else if !line.is_empty() && !line.starts_with('#') {
                cases.push(Case { inputs: line.to_owned(), expectations: Vec::new() });
            }
        }
        cases
    }

    fn expects(&self, text: &str) -> bool {
        self.expectations.iter().any(|line| line.contains(text))
    }

    /// Describes how a result differs from the expectations, if it does.
    pub fn failure(&self, result: &Result<Review, String>) -> Option<String> {
        assert!(!self.expectations.is_empty(), "{} expects nothing", self.inputs);
        let expectations = self.expectations.iter().map(String::as_str);
        let mut unmet: Vec<&str> = expectations.filter(|line| !is_met(line, result)).collect();
        if let Ok(review) = result {
            let expects_access = self.expectations.iter().any(|line| line.starts_with("access:"));
            if !expects_access && !review.access.is_empty() {
                unmet.push("no change of access");
            }
            if review.access.contains("Unexplained") && !self.expects("Unexplained") {
                unmet.push("no unexplained change");
            }
            if review.json.to_string().contains(SECRET) {
                unmet.push("no secret");
            }
        }
        if unmet.is_empty() {
            return None;
        }
        let actual = result.as_ref().map_or_else(|errors| errors, |review| &review.text);
        Some(format!("{}\nexpected {unmet:?} in:\n{actual}\n", self.inputs))
    }
}

fn is_met(expectation: &str, result: &Result<Review, String>) -> bool {
    match (expectation.split_once(": ").unwrap(), result) {
        (("access", text), Ok(review)) => review.access.contains(text),
        (("shows", text), Ok(review)) => review.text.contains(text),
        (("unchanged", _), Ok(review)) => review.is_no_op,
        (("refused", text), Err(errors)) => errors.contains(text),
        _ => false,
    }
}

async fn check(module: &'static str, inputs: &str, blocks: &str, file: &str) {
    let applied = Applied::new(module, inputs, blocks).await;
    let mut failures = Vec::new();
    for case in Case::read(&format!("inputs/{file}")) {
        failures.extend(case.failure(&applied.review(&case.inputs).await));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns locals with a root CA and an intermediate CA, and a sign command.
pub fn foreign_ca() -> String {
    let params = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(params("eve"), key()).unwrap();
    let chain = params("eve-issuing").signed_by(&key(), &root).unwrap();
    format!(
        r#"
        locals {{
          root     = {:?}
          root_key = {:?}
          chain    = {:?}
        }}
        quorate {{
          sign_command "signer" {{ command = "false" }}
        }}"#,
        root.pem(),
        root.key().serialize_pem(),
        chain.pem()
    )
}

#[test]
fn every_input_has_a_case() {
    for (module, files) in builtin_modules() {
        let mut cases = Case::read(&format!("inputs/{module}"));
        if files.iter().any(|(name, _)| *name == "common_variables.hcl") {
            cases.extend(Case::read("inputs/etcd-common"));
        }
        let first_arguments = cases.iter().filter_map(|case| arguments(&case.inputs).next());
        let covered: BTreeSet<&str> = first_arguments.map(|(name, _)| name).collect();
        let lines = files.iter().flat_map(|(_, text)| text.lines());
        let declared: BTreeSet<&str> =
            lines.filter_map(|line| line.strip_prefix("variable \"")?.split('"').next()).collect();
        assert_eq!(Vec::from_iter(declared.symmetric_difference(&covered)), [&""; 0], "{module}");
    }
}

#[tokio::test(start_paused = true)]
async fn common_inputs_of_static_pods_leave_a_trace() {
    check("etcd-static-pod", ETCD, &foreign_ca(), "etcd-common").await;
}

#[tokio::test(start_paused = true)]
async fn common_inputs_of_services_leave_a_trace() {
    check("etcd-systemd", ETCD, &foreign_ca(), "etcd-common").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_static_pods_leave_a_trace() {
    check("etcd-static-pod", ETCD, "", "etcd-static-pod").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_that_exclude_revocations_leave_a_trace() {
    let inputs = format!("{ETCD}revoked_serials = []; etcd_version = null");
    check("etcd-static-pod", &inputs, "", "without-revocations").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_services_leave_a_trace() {
    let inputs = format!("{ETCD}peer_ca_file = \"/etc/etcd/peer-ca.crt\"");
    check("etcd-systemd", &inputs, &foreign_ca(), "etcd-systemd").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_the_snapshot_job_leave_a_trace() {
    check("etcd-snapshots", SNAPSHOT_JOB, "", "etcd-snapshots").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_the_control_plane_leave_a_trace() {
    check("control-plane", CONTROL_PLANE, ONE_MEMBER, "control-plane").await;
}

#[tokio::test(start_paused = true)]
async fn inputs_of_the_host_preparation_leave_a_trace() {
    check("host-preparation", PREPARATION, "", "host-preparation").await;
}
