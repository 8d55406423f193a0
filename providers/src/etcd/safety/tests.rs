//! Plans that the planner does not produce, or only for handwritten configurations. The rest is
//! tested through the modules, in `simulator/tests/modules`.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::addr::{InstanceAddr, ModuleInstance};
use quorate_engine::plan::{Job, ScheduledObject, ScheduledPlan};
use quorate_engine::provider::revocations::{ListUpdate, Revocation, Revocations};
use quorate_engine::quorum::{
    MemberChange, MemberChangeKind, MemberIds, MemberView, ObservedMember, ProbeResult,
    ViewedMember, group_into_clusters,
};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{Content, Expect, Op, Step, UnitVerb};

use crate::attrs;
use crate::host::files::{self, WantedFile};
use crate::host::unit;
use crate::registry::resource_types;
use crate::testing::{host, host_value, list};
use crate::tls::Certificate;

const CA_FILE: &str = "/etc/kubernetes/pki/etcd/ca.crt";
const SERVER_CERTIFICATE: &str = "/etc/kubernetes/pki/etcd/server.crt";

/// An object of a plan. Its job is its position in the plan.
#[derive(Clone)]
struct Object {
    addr: InstanceAddr,
    before: Option<Value>,
    after: Option<Value>,
    steps: Vec<Step>,
    member_changes: Vec<MemberChange>,
}

fn unchanged(addr: &str, value: Value) -> Object {
    Object {
        addr: addr.parse().unwrap(),
        before: Some(value.clone()),
        after: Some(value),
        steps: Vec::new(),
        member_changes: Vec::new(),
    }
}

fn removed(object: Object, steps: Vec<Step>) -> Object {
    Object { after: None, steps, ..object }
}

fn address(name: &str) -> String {
    format!("10.0.0.{}", name.as_bytes()[0])
}

fn url(name: &str) -> String {
    format!("https://{}:2379", address(name))
}

fn member(name: &str) -> Object {
    let cluster = ["a", "b", "c", "d"].map(|name| (name, address(name).into()));
    let value = Value::object([
        ("host", host_value(name)),
        ("name", name.into()),
        ("address", address(name).into()),
        ("cluster", Value::map(Type::String, cluster)),
        ("client_url", url(name).into()),
        ("kubernetes_version", "1.34.3".into()),
    ]);
    unchanged(&format!("etcd_static_pod.member[{name:?}]"), value)
}

fn changed(kind: MemberChangeKind, name: &str) -> Object {
    let steps = vec![Step::on(&host(name), Op::DaemonReload)];
    let before = if kind == MemberChangeKind::Join { None } else { member(name).before };
    Object {
        before,
        steps,
        member_changes: vec![MemberChange::new(kind, name, "")],
        ..member(name)
    }
}

fn leaving(name: &str) -> Object {
    let set_aside = Op::SetAside { path: "/var/lib/etcd/member".to_owned(), what: String::new() };
    removed(member(name), vec![Step::on(&host(name), set_aside)])
}

fn removed_certificate(name: &str) -> Object {
    let value = Value::object([("host", host_value(name))]);
    removed(
        unchanged("pki_certificate.a", value),
        vec![files::remove(&host(name), SERVER_CERTIFICATE)],
    )
}

/// Returns the probe result of a healthy member of a cluster with these members.
fn healthy(own: &str, all: &[&str]) -> ProbeResult {
    let listed = |name: &&str| ViewedMember {
        id: (*name).into(),
        name: (*name).into(),
        peer_url: format!("https://{}:2380", address(name)).into(),
        client_url: url(name).into(),
        is_voter: true,
    };
    ProbeResult::Responding(MemberView {
        is_healthy: true,
        cluster_id: "c".into(),
        member_id: own.into(),
        version: "3.6.5".into(),
        cluster_version: "3.6".into(),
        leader: Some(all[0].into()),
        members: all.iter().map(listed).collect(),
        revision: 1,
        db_size: 0,
        downgrade: None,
    })
}

/// Returns the summaries of the findings. The jobs run in order, or else all at once.
fn verify(objects: &[Object], is_ordered: bool) -> Vec<&'static str> {
    let found = with_plan(objects, is_ordered, &[], super::verify);
    found.iter().map(|found| found.summary).collect()
}

/// Schedules the objects. The existing members are healthy, except for those that are `down`. Each
/// of these is given with the ID of the cluster whose data it has. The healthy ones are in `c`.
fn with_plan<T>(
    objects: &[Object],
    is_ordered: bool,
    down: &[(&str, &str)],
    check: fn(&ScheduledPlan<'_>) -> T,
) -> T {
    let registry = resource_types();
    let members = objects.iter().filter(|object| registry.membership(&object.addr).is_some());
    fn name(object: &Object) -> Option<&str> {
        attrs::text(object.before.as_ref()?, "name")
    }
    let names: Vec<&str> = members.clone().filter_map(name).collect();
    let members = members.map(|object| {
        let probe = Some(match name(object) {
            None => ProbeResult::NoData,
            Some(name) => match down.iter().find(|(stopped, _)| *stopped == name) {
                Some(&(_, cluster)) => ProbeResult::Down(Some(MemberIds {
                    cluster_id: cluster.into(),
                    member_id: name.into(),
                })),
                None => healthy(name, &names),
            },
        });
        let existing = object.before.clone();
        let configured = object.after.clone();
        (object.addr.clone(), ObservedMember { existing, configured, probe, ..Default::default() })
    });
    let clusters = group_into_clusters(&members.collect::<BTreeMap<_, _>>(), &registry);
    let block = member("a").addr.config();
    let scheduled = objects.iter().enumerate().map(|(index, object)| {
        let job = Some((Job::Object(index), &*object.steps)).filter(|(_, steps)| !steps.is_empty());
        ScheduledObject {
            is_planned: true,
            is_imported: false,
            is_resumed: false,
            early_jobs: Vec::new(),
            addr: &object.addr,
            before: object.before.as_ref(),
            after: object.after.as_ref(),
            destroy: if object.after.is_none() { job } else { None },
            apply: if object.after.is_some() { job } else { None },
            member_changes: &object.member_changes,
            depends_on: vec![&block],
        }
    });
    let precedes = |a, b| is_ordered && matches!((a, b), (Job::Object(a), Job::Object(b)) if a < b);
    let objects = scheduled.collect();
    let clusters = clusters.into_iter().map(Arc::new).collect();
    check(&ScheduledPlan {
        objects,
        clusters,
        precedes: &precedes,
        is_lost: &|_| false,
        disruptions: &[],
        survey: None,
        revocations: Revocations::default(),
        is_part_of_restore: false,
        now: 0,
    })
}

#[test]
fn data_is_compared_only_while_a_majority_is_known_to_be_healthy() {
    let plan = [changed(MemberChangeKind::Restart, "a"), member("b"), member("c"), member("d")];
    let steps = |down| with_plan(&plan, true, down, super::safeguards).before.len();
    assert_eq!((steps(&[("d", "c")]), steps(&[("c", "c"), ("d", "c")])), (1, 0));
}

// The verifier only compares these certificates, so a leaf can stand for the new CA.
const OLD: &str = include_str!("../../../tests/x509/fixtures/kubeadm-1.20.2/ca.crt");
const NEW: &str = include_str!("../../../tests/x509/fixtures/kubeadm-1.20.2/peer.crt");

/// Returns an object that writes a file on host a.
fn rewritten(addr: &str, path: &str, before: Value, after: Value) -> Object {
    let file = WantedFile::new(path, 0o644, Content::Unknown);
    let steps = vec![Step::on(&host("a"), files::write(&file, Expect::Anything))];
    Object { after: Some(after), steps, ..unchanged(addr, before) }
}

fn certificate_from_new_ca() -> Object {
    let issued_by = |ca: &str| {
        let ca = Value::object([("certificate_pem", ca.into())]);
        let path = SERVER_CERTIFICATE.into();
        Value::object([("host", host_value("a")), ("cert_path", path), ("ca", ca)])
    };
    rewritten("pki_certificate.a", SERVER_CERTIFICATE, issued_by(OLD), issued_by(NEW))
}

fn changed_ca_file(before: &str, after: &str) -> Object {
    let with = |cas: &str| {
        Value::object([
            ("host", host_value("a")),
            ("path", CA_FILE.into()),
            ("content", cas.into()),
        ])
    };
    rewritten("host_file.ca", CA_FILE, with(before), with(after))
}

/// The member trusts the new CA now, and would reject the certificate only after a restart.
#[test]
fn certificate_is_not_issued_by_a_ca_that_leaves_the_bundle() {
    let findings = |bundle: &str| {
        let ca_file = changed_ca_file(&format!("{OLD}{NEW}"), bundle);
        verify(&[member("a"), certificate_from_new_ca(), ca_file], true)
    };
    assert_eq!(findings(&format!("{NEW}{OLD}")), [""; 0]);
    assert_eq!(findings(OLD), ["A member does not trust the new CA yet"]);
}

#[test]
fn cas_do_not_change_in_the_plan_that_first_records_a_running_api_server() {
    let is_refused = |running_on: &str| {
        let value = Value::object([
            ("control_planes", Value::object([("a", Value::object([("host", host_value("a"))]))])),
            ("ca_file", CA_FILE.into()),
            ("etcd_servers", Value::map(Type::String, [(running_on, url("b").into())])),
        ]);
        let servers = Object { before: None, ..unchanged("kubeadm_external_etcd.x", value) };
        let plan = [member("b"), changed_ca_file(OLD, &format!("{OLD}{NEW}")), servers];
        verify(&plan, true).contains(&"API server is not managed yet")
    };
    assert!(is_refused("a"));
    assert!(!is_refused("other"));
}

/// etcd reads its certificate at every handshake, so it presents a new one before it restarts.
#[test]
fn member_that_distrusts_a_new_ca_stops_before_its_certificates_are_written() {
    let trusting = |object: Object, bundle: &str| {
        let with = |member: Value| attrs::with(&member, [("ca_certificate_pem", bundle.into())]);
        Object { before: object.before.map(with), after: object.after.map(with), ..object }
    };
    let reissued = certificate_from_new_ca();
    let restarts = trusting(changed(MemberChangeKind::Restart, "a"), &format!("{OLD}{NEW}"));
    let leaves = trusting(leaving("b"), OLD);
    let is_refused =
        |plan: &[Object]| verify(plan, true).contains(&"Cannot rotate the CA in one step");
    assert!(!is_refused(&[leaves.clone(), reissued.clone(), restarts.clone()]));
    assert!(is_refused(&[reissued, leaves, restarts]));
}

const NOT_REVOKED: &str = "Certificates of removed members stay valid";

#[test]
fn healthy_members_stop_one_at_a_time() {
    let restart = |name| changed(MemberChangeKind::Restart, name);
    let plan = [restart("a"), restart("b"), member("c")];
    assert_eq!(verify(&plan, true), [""; 0]);
    assert_eq!(verify(&plan, false), ["Members would stop together"]);
    assert_eq!(verify(&[leaving("a"), leaving("b")], false), [""; 0], "destroy");
}

#[test]
fn last_copy_is_dropped_only_after_a_promotion() {
    let join = changed(MemberChangeKind::Join, "b");
    assert_eq!(verify(&[join.clone(), leaving("a")], true), [NOT_REVOKED]);
    assert_eq!(verify(&[leaving("a"), join], true), ["The last copy of the data would be lost"]);
}

#[test]
fn stopped_data_of_another_cluster_is_no_copy() {
    let is_refused = |cluster_of_b| {
        let plan = [leaving("a"), member("b")];
        let findings = with_plan(&plan, true, &[("b", cluster_of_b)], super::verify);
        findings.iter().any(|found| found.summary == "The last copy of the data would be lost")
    };
    assert!(!is_refused("c"));
    assert!(is_refused("other"));
}

#[test]
fn file_is_removed_only_after_its_member_has_stopped() {
    let in_use = ["Cannot remove what a running member depends on"];
    let [stays, leaves, certificate] = [member("b"), leaving("a"), removed_certificate("a")];
    let revoked = ["Certificates of removed members stay valid"];
    assert_eq!(verify(&[stays.clone(), leaves.clone(), certificate.clone()], true), revoked);
    assert_eq!(verify(&[stays.clone(), certificate.clone(), leaves], true), in_use);
    assert_eq!(verify(&[stays, member("a"), certificate], true), in_use);
}

#[test]
fn final_update_revokes_no_certificate_that_a_member_still_presents() {
    let mut params = rcgen::CertificateParams::default();
    params.serial_number = Some(0x1a.into());
    let der = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let pem = der.pem();
    let value = Value::object([
        ("host", host_value("a")),
        ("cert_path", SERVER_CERTIFICATE.into()),
        ("fingerprint", Certificate::from_pem(&pem).unwrap().fingerprint().into()),
        ("certificate_pem", pem.into()),
    ]);
    let certificate = unchanged("pki_certificate.a", value);
    let verify_revoking = |plan: &ScheduledPlan<'_>| {
        let serials = ["1a".to_owned()].into();
        let update = ListUpdate {
            addr: "pki_crl.b".parse().unwrap(),
            added: vec![Revocation { module: ModuleInstance::default(), host: None, serials }],
            step: Step::on(&host("b"), Op::DaemonReload),
            attributes: Value::NULL,
        };
        let findings = super::verify(&ScheduledPlan {
            objects: plan.objects.clone(),
            clusters: plan.clusters.clone(),
            revocations: Revocations { updates: vec![update], ..Revocations::default() },
            ..*plan
        });
        findings.iter().any(|found| found.summary == "Cannot revoke a certificate in use")
    };
    assert!(with_plan(
        &[member("b"), member("a"), certificate.clone()],
        true,
        &[],
        verify_revoking
    ));
    assert!(!with_plan(&[member("b"), leaving("a"), certificate], true, &[], verify_revoking));
}

#[test]
fn member_that_left_the_state_keeps_its_files() {
    let cluster = |name: &str| {
        let members = Value::object([("a", member("a").before.unwrap())]);
        let names = crate::testing::list([name]);
        unchanged("etcd_cluster.x", Value::object([("members", members), ("responding", names)]))
    };
    let in_use = ["Cannot remove what a running member depends on"];
    assert_eq!(verify(&[cluster("a"), removed_certificate("a")], true), in_use, "state rm");
    let forgotten = removed(member("a"), Vec::new());
    assert_eq!(verify(&[cluster("a"), forgotten, removed_certificate("a")], true), in_use);
    assert_eq!(verify(&[cluster("a"), leaving("a"), removed_certificate("a")], true), [""; 0]);
    assert_eq!(verify(&[cluster("other"), removed_certificate("a")], true), [""; 0]);
}

#[test]
fn pod_keeps_its_kubelet() {
    let kubelet = unchanged("kubelet_dropin.this", Value::object([("host", host_value("a"))]));
    let stop = vec![unit::unit(&host("a"), "kubelet.service", UnitVerb::Stop)];
    let kubelet = removed(kubelet, stop);
    assert_eq!(
        verify(&[member("a"), kubelet.clone()], true),
        ["An etcd pod still needs the kubelet"]
    );
    assert_eq!(verify(&[leaving("a"), kubelet.clone()], true), [""; 0]);
    assert_eq!(verify(&[member("b"), kubelet], true), [""; 0]);
}

fn endpoints(addr: &str, before: &[String], after: &[String]) -> Object {
    let value =
        |urls: &[String]| Value::object([("endpoints", list(urls.iter().map(|url| &**url)))]);
    Object { after: Some(value(after)), ..unchanged(addr, value(before)) }
}

#[test]
fn clients_keep_a_known_endpoint_or_are_updated() {
    let [known, new] = [["a", "b"], ["c", "d"]].map(|names| names.map(url));
    let join = |name| changed(MemberChangeKind::Join, name);
    let first = |b: Object, used: &[String]| {
        let cluster = endpoints("etcd_cluster.x", &known, &new);
        let servers = endpoints("module.k8s.kubeadm_external_etcd.x", &known, used);
        verify(&[join("c"), join("d"), cluster, servers, leaving("a"), b], true).first().copied()
    };
    assert_eq!(first(member("b"), &known), Some("Clients need the new endpoints"));
    assert_eq!(first(leaving("b"), &known), Some("Clients would lose access to the cluster"));
    assert_eq!(first(leaving("b"), &[url("z")]), Some("Clients would lose access to the cluster"));
    assert_eq!(first(leaving("b"), &new), Some(NOT_REVOKED));
}

/// A member that was adopted under its DNS name starts to advertise its IP address instead.
#[test]
fn dns_name_and_its_address_are_one_endpoint() {
    let name = ["https://etcd1.example.com:2379".to_owned()];
    let before =
        Some(attrs::with(&member("a").before.unwrap(), [("client_url", (&*name[0]).into())]));
    let cluster = endpoints("etcd_cluster.x", &name, &name);
    let stays = Object { before: before.clone(), ..member("a") };
    assert_eq!(verify(&[cluster.clone(), stays], true), [""; 0]);
    let moves = Object { before, after: member("b").after, ..member("a") };
    assert_eq!(verify(&[cluster, moves], true), ["Clients would lose access to the cluster"]);
}
