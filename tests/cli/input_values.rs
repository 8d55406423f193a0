//! A wrong value is refused where the user wrote it, and a misplaced secret is never printed.

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::Workspace;
use super::compatibility::fixture;
use super::file_forms::{offline_plan, recorded_cluster};
use super::saved::{path, refused, succeeds, text};

const LAST_INPUT: &str = "encryption_keys    = [\"key1\"]";
const KUBELET: &str = "merge(local.kubelet, { failCgroupV1 = false })";
const MANIFESTS: &str = "{ cni = local.flannel }";

/// Asserts that the plan of an edit fails for this reason, and shows the line of this `input`.
fn assert_refused(old: &str, new: &str, input: &str, reason: &str) {
    let workspace = recorded_cluster(&[(old, new)]);
    let main = fs::read_to_string(path(&workspace, "main.hcl")).unwrap();
    let line = 1 + main.lines().position(|line| line.trim_start().starts_with(input)).unwrap();
    let (status, printed) = offline_plan(&workspace);
    let printed = Vec::from_iter(printed.replace('│', " ").split_whitespace()).join(" ");
    assert_eq!(status, 1, "{new}: {printed}");
    assert!(printed.contains(reason), "{new}: {printed}");
    assert!(printed.contains(&format!(" {line}: ")), "{new}: {printed}");
    assert!(printed.contains("on main.hcl line"), "{new}: {printed}");
    assert_eq!(printed.matches("Error:").count(), 1, "{new}: {printed}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn mistyped_worker_is_refused_at_its_line() {
    let long_name = format!("{} = \"10.77.0.21\"", "w".repeat(70));
    for (workers, reason) in [
        (r#"w0 = "10.77.0.21:2222""#, "without a port"),
        (r#"w0 = "10.77.0.021""#, "without leading zeros"),
        (long_name.as_str(), "longer than the 63 characters"),
    ] {
        let inputs = format!("{LAST_INPUT}\nworkers = {{ {workers} }}");
        assert_refused(LAST_INPUT, &inputs, "workers", reason);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn two_workers_with_one_address_are_refused_for_that() {
    let inputs = format!("{LAST_INPUT}\nworkers = {{ w0 = \"10.77.0.21\", w1 = \"10.77.0.21\" }}");
    let (status, printed) = offline_plan(&recorded_cluster(&[(LAST_INPUT, &inputs)]));
    assert_eq!(status, 1, "{printed}");
    assert!(printed.contains("both have the address 10.77.0.21"), "{printed}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn mistyped_setting_is_refused_at_its_line() {
    let kubelet = "kubelet_configuration";
    assert_refused(KUBELET, r#"{ maxPods = "200" }"#, kubelet, "`maxPods` must be a whole number");
    assert_refused(KUBELET, r#"yamldecode("")"#, kubelet, "it is empty");
    for (flags, reason) in [
        (r#"{ feature-gates = ["A=true", "B=true"] }"#, "is a list"),
        (r#"[{ name = "feature-gates", value = { A = true } }]"#, "is a map"),
        (r#"{ v = "2\n" }"#, "ends with a line break"),
    ] {
        let scheduler = format!("{{ extraArgs = {flags} }}");
        assert_refused("local.scheduler", &scheduler, "cluster_configuration", reason);
    }
    let with_path = r#"{ cni = local.flannel, a = "extra.yaml" }"#;
    assert_refused(MANIFESTS, with_path, "manifests", "read it with file(");
}

/// Returns the `manifests` of the recorded cluster, and one with these YAML documents.
fn with_manifest(documents: &[String]) -> String {
    format!("{{ cni = local.flannel, a = {:?} }}", documents.join("\n---\n"))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn secret_is_refused_only_if_it_has_data() {
    let secret = |data| {
        with_manifest(&[format!("{{apiVersion: v1, kind: Secret, metadata: {{name: a}}, {data}}}")])
    };
    assert_refused(MANIFESTS, &secret("data: {a: eA==}"), "manifests", "would be in plaintext");
    let (status, printed) = offline_plan(&recorded_cluster(&[(MANIFESTS, &secret(""))]));
    assert_eq!(status, 2, "{printed}");
    assert!(printed.contains("The manifest a sets Secret a"), "{printed}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn large_manifest_counts_its_kinds_and_lists_its_grants() {
    let map =
        |number| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: m{number}}}}}");
    let binding = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, \
                   metadata: {name: b}, roleRef: {kind: ClusterRole, name: admin}, \
                   subjects: [{kind: User, name: eve}]}";
    let manifests = with_manifest(&Vec::from_iter((0..30).map(map).chain([binding.to_owned()])));
    let (status, printed) = offline_plan(&recorded_cluster(&[(MANIFESTS, &manifests)]));
    assert_eq!(status, 2, "{printed}");
    let expected = "~ The manifest a binds ClusterRole admin to User eve \
                    ~ The manifest a sets 31 objects: 1 ClusterRoleBinding, 30 ConfigMap";
    assert!(Vec::from_iter(printed.split_whitespace()).join(" ").contains(expected), "{printed}");
}

#[test]
fn certificate_file_that_has_its_key_is_named_as_the_cause() {
    let workspace = Workspace::of("/nonexistent".as_ref());
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap();
    fs::write(path(&workspace, "ca.pem"), certificate.pem() + &key.serialize_pem()).unwrap();
    let hcl = r#"resource "pki_ca" "a" {
        certificate_pem = file("ca.pem")
        private_key_pem = file("ca.pem")
    }"#;
    fs::write(path(&workspace, "main.hcl"), hcl).unwrap();
    let printed = refused(&workspace, "quorate plan", 1);
    assert!(printed.contains("it has a private key"), "{printed}");
    assert!(!printed.contains("PRIVATE KEY"), "{printed}");
}

#[test]
fn identity_in_another_encoding_is_never_printed() {
    let workspace = recorded_cluster(&[]);
    let identity = fs::read_to_string(fixture("identity.txt")).unwrap();
    let key = identity.lines().find(|line| line.starts_with("AGE-SECRET-KEY-")).unwrap();
    let hex = String::from_iter(key.bytes().map(|byte| format!("{byte:02x}")));
    for value in [BASE64_STANDARD.encode(&identity), key.to_lowercase(), hex] {
        let line = format!("QUORATE_IDENTITY={value} quorate kubernetes export-keys keys");
        let printed = refused(&workspace, &line, 1);
        assert!(printed.contains("neither an age identity nor the path of a file"), "{printed}");
        assert!(!printed.contains(&value[30..50]), "{printed}");

        // `init` would create an identity file of that name.
        let printed = text(&workspace.run(&format!("QUORATE_IDENTITY={value} quorate init")));
        assert!(!printed.contains(&value[30..50]), "{printed}");
        assert!(!path(&workspace, &value).exists());
    }
    let with_mark = format!("QUORATE_IDENTITY=\u{feff}{key} quorate kubernetes export-keys keys");
    succeeds(&workspace, &with_mark);
}

#[test]
fn identity_that_age_has_encrypted_is_named_as_the_cause() {
    let workspace = recorded_cluster(&[]);
    // The backup of the recorded cluster is a file that age has encrypted.
    let mut files = fs::read_dir(fixture("")).unwrap().map(|entry| entry.unwrap().path());
    let encrypted = files.find(|file| file.extension().is_some_and(|it| it == "age")).unwrap();
    fs::copy(encrypted, path(&workspace, "id.age")).unwrap();
    let line = "QUORATE_IDENTITY=id.age quorate kubernetes export-keys keys";
    let printed = refused(&workspace, line, 1);
    assert!(printed.contains("age has encrypted the file"), "{printed}");
}

#[test]
fn error_quotes_no_secret_from_a_variables_file_a_url_or_an_argument() {
    const KEY: &str = "AGE-SECRET-KEY-1HUNTER2HUNTER2HUNTER2";
    let sensitive = "variable \"s3\" {\n  sensitive = true\n}\n".to_owned();
    let mirror = r#"module "etcd" {
      source = "builtin:etcd-systemd"
      members = { a = "10.0.0.6" }
      etcd_mirror = "https://ada:HUNTER2@mirror.invalid" x
    }"#;
    let recipients = format!("quorate {{\n  seal {{\n    recipients = [{KEY:?}]\n  }}\n}}\n");
    for (main, name, content, line) in [
        (&*sensitive, "a.auto.vars.hcl", "\ns3 = { secret_key = \"HUNTER2 }\n", 2),
        (&sensitive, "a.auto.vars.hcl", "s3 = 1\nS3 = \"HUNTER2\"\n", 2),
        (&sensitive, "a.auto.vars.hcl.json", "{\n\n  \"s3\": \"HUNTER2\" x\n}\n", 3),
        (mirror, "a.auto.vars.hcl", "", 4),
        (&recipients, "a.auto.vars.hcl", "", 3),
    ] {
        let workspace = Workspace::of("/nonexistent".as_ref());
        fs::write(path(&workspace, "main.hcl"), main).unwrap();
        fs::write(path(&workspace, name), content).unwrap();
        let printed = text(&workspace.run("quorate plan -offline"));
        let places = [format!("line {line}"), format!("hcl:{line}")];
        assert!(places.iter().any(|place| printed.contains(place)), "{printed}");
        let json = text(&workspace.run("quorate validate -json"));
        assert!(!printed.contains("HUNTER2") && !json.contains("HUNTER2"), "{printed}{json}");
    }
    let printed = refused(
        &Workspace::of("/nonexistent".as_ref()),
        &format!("quorate state recover {KEY}"),
        1,
    );
    assert!(printed.contains("AGE-SECRET-KEY-1***") && !printed.contains("HUNTER2"), "{printed}");
}
