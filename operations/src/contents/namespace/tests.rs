use serde_json::{Value as Json, json};

use super::sandbox::{Images, transactions};
use super::shell::{SERVE, Shell};
use super::*;
use crate::backup::snapshot_file::Revision;
use crate::contents::key::ObjectKey;

/// The plural and the kind of the built-in resources. The fake serves all in the core group.
const KINDS: [(&str, &str); 11] = [
    ("configmaps", "ConfigMap"),
    ("deployments", "Deployment"),
    ("endpoints", "Endpoints"),
    ("jobs", "Job"),
    ("namespaces", "Namespace"),
    ("persistentvolumeclaims", "PersistentVolumeClaim"),
    ("pods", "Pod"),
    ("resourcequotas", "ResourceQuota"),
    ("secrets", "Secret"),
    ("serviceaccounts", "ServiceAccount"),
    ("services", "Service"),
];
const WIDGETS: &str = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.org";

/// The objects of a cluster, by their key below `/registry`.
#[derive(Clone, Default)]
struct Cluster {
    objects: BTreeMap<String, Json>,
    /// A request fails if its path contains this.
    failing: Option<&'static str>,
}

impl Cluster {
    fn with(mut self, key: &str, mut object: Json) -> Cluster {
        let key = format!("/registry/{key}");
        let ObjectKey { namespace, name, .. } = ObjectKey::parse(key.as_bytes()).unwrap();
        object["metadata"]["name"] = name.into();
        if let Some(namespace) = namespace {
            object["metadata"]["namespace"] = namespace.into();
        }
        self.objects.insert(key, object);
        self
    }

    fn failing(self, part: &'static str) -> Cluster {
        Cluster { failing: Some(part), ..self }
    }

    /// Secrets are encrypted with `aescbc:old`.
    fn stored(&self, namespace: &str, only: Option<&str>) -> Result<StoredNamespace, Diagnostic> {
        let scan = |visit: &mut dyn FnMut(Revision<'_>)| {
            for (key, object) in &self.objects {
                let is_secret = key.starts_with("/registry/secrets/");
                let value =
                    if is_secret { "k8s:enc:aescbc:v1:old:".into() } else { object.to_string() };
                visit(Revision {
                    number: 2,
                    key: key.as_bytes(),
                    value: Some(value.as_bytes()),
                    has_lease: false,
                });
            }
            Ok(())
        };
        StoredNamespace::select(&scan, namespace, only.map(|only| only.parse().unwrap()))
    }

    fn export(&self, only: Option<&str>, live: &Cluster) -> Result<NamespaceExport, Diagnostic> {
        let keys = ["aescbc:old".to_owned()].into();
        export(&self.stored("shop", only)?, &keys, &mut self.clone(), &mut live.clone())
    }
}

impl Api for Cluster {
    /// Returns one object per page.
    fn get(&mut self, path: &str) -> Result<Json, String> {
        if self.failing.is_some_and(|part| path.contains(part)) {
            return Err("refused.".to_owned());
        }
        let Some((collection, query)) = path.split_once('?') else {
            let resources = KINDS.map(|(plural, kind)| {
                let short_name = plural.get(..6).unwrap_or(plural);
                json!({ "name": plural, "kind": kind, "shortNames": [short_name] })
            });
            return Ok(json!({ "resources": resources }));
        };
        let is_listed = |key: &String| {
            let object = ObjectKey::parse(key.as_bytes()).unwrap();
            let name = query.strip_prefix("fieldSelector=metadata.name%3D");
            collection.ends_with(&format!("/{}", object.plural))
                && (!collection.contains("/shop/") || object.namespace == Some("shop"))
                && name.is_none_or(|name| name == object.name)
        };
        let listed: Vec<_> = self.objects.iter().filter(|(key, _)| is_listed(key)).collect();
        let index: usize =
            query.split_once("continue=").map_or(0, |(_, index)| index.parse().unwrap());
        let items: Vec<_> = listed.get(index).map(|(_, object)| object).into_iter().collect();
        let next = (index + 1 < listed.len()).then(|| (index + 1).to_string());
        Ok(json!({ "items": items, "metadata": { "continue": next } }))
    }
}

fn shop() -> Cluster {
    Cluster::default().with("namespaces/shop", json!({ "spec": { "finalizers": ["kubernetes"] } }))
}

fn with_widget(cluster: Cluster) -> Cluster {
    let names = json!({ "plural": "widgets", "kind": "Widget" });
    let versions = json!([
        { "name": "v2", "served": true, "storage": true },
        { "name": "v3", "served": true },
    ]);
    let spec = json!({ "group": "example.org", "names": names, "versions": versions });
    cluster.with(WIDGETS, json!({ "spec": spec })).with("example.org/widgets/shop/a", json!({}))
}

fn controlled() -> Json {
    json!({ "metadata": { "ownerReferences": [{ "controller": true }] } })
}

fn manifests(export: &NamespaceExport) -> Vec<Json> {
    let documents = export.text.split("---\n").skip(1);
    documents.map(|document| quorate_engine::yaml::read(document).unwrap()).collect()
}

fn references(export: &NamespaceExport) -> String {
    let reference = |manifest: &Json| {
        format!("{}/{}", api::text(&manifest["kind"]), api::text(&manifest["metadata"]["name"]))
    };
    manifests(export).iter().map(reference).collect::<Vec<_>>().join(" ")
}

fn notes(export: &NamespaceExport) -> String {
    let lines = export.attention.iter().flat_map(|note| [Some(&note.text), note.command.as_ref()]);
    lines.flatten().map(|line| format!("{line}\n")).collect()
}

/// Returns the manifest of one object, without its type and name, and the notes.
fn exported(key: &str, object: Json, live: &Cluster) -> (Json, String) {
    let export = shop().with(key, object).export(None, live).unwrap();
    let mut manifest = manifests(&export).pop().unwrap();
    manifest.as_object_mut().unwrap().retain(|field, _| field != "apiVersion" && field != "kind");
    let metadata = manifest["metadata"].as_object_mut().unwrap();
    metadata.retain(|field, _| field != "name" && field != "namespace");
    (manifest, notes(&export))
}

#[test]
fn objects_are_exported_in_order_without_those_that_return_by_themselves() {
    let done = json!({ "status": { "conditions": [{ "type": "Complete", "status": "True" }] } });
    let ephemeral = json!({ "metadata": { "ownerReferences": [{ "kind": "Pod" }] } });
    let cluster = with_widget(shop())
        .with("resourcequotas/shop/limit", json!({}))
        .with("deployments/shop/web", json!({}))
        .with("pods/shop/web-1", controlled())
        .with("pods/shop/once", json!({ "status": { "phase": "Succeeded" } }))
        .with("jobs/shop/migration", done)
        .with("events/shop/started", json!({}))
        .with("configmaps/shop/kube-root-ca.crt", json!({}))
        .with("serviceaccounts/shop/default", json!({}))
        .with("secrets/shop/generated", controlled())
        .with("secrets/other/db", json!({}))
        .with("persistentvolumeclaims/shop/scratch", ephemeral)
        .with("services/specs/shop/web", json!({ "spec": { "selector": { "app": "web" } } }))
        .with("services/endpoints/shop/web", json!({}))
        .with("services/specs/shop/external", json!({}))
        .with("services/endpoints/shop/external", json!({}));
    let export = cluster.export(None, &Cluster::default()).unwrap();
    assert_eq!(
        references(&export),
        "Namespace/shop Secret/generated Service/external Service/web Widget/a Deployment/web \
         Endpoints/external ResourceQuota/limit"
    );
    let left_out = |omission| export.left_out[&omission].keys().cloned().collect::<Vec<_>>();
    assert_eq!(
        left_out(Omission::Recreated),
        ["configmaps", "endpoints", "persistentvolumeclaims", "pods", "serviceaccounts"]
    );
    assert_eq!(left_out(Omission::Finished), ["jobs", "pods"]);
    assert_eq!(left_out(Omission::Transient), ["events"]);
    assert!(export.text.contains("apiVersion: example.org/v2\n") && export.failures.is_empty());
    assert!(notes(&export).contains("delete them: secret/generated.\n"));
    assert!(notes(&export).contains("The CRD widgets.example.org is missing."));

    let only =
        |selector| cluster.export(Some(selector), &cluster).map(|export| references(&export));
    for (selector, expected) in [
        ("Service", "Service/external Service/web"),
        ("deploy/web", "Deployment/web"),
        ("widgets.example.org", "Widget/a"),
        ("endpoints", "Endpoints/external"),
        ("pod/web-1", "Pod/web-1"),
    ] {
        assert_eq!(only(selector).unwrap(), expected);
    }
    for (selector, help) in
        [("pods", "anyway"), ("gadgets", "has: configmaps, "), ("pod/x", "name")]
    {
        assert!(only(selector).unwrap_err().help.unwrap().plain().contains(help), "{selector}");
    }
}

#[test]
fn fields_that_the_server_sets_are_removed() {
    let metadata = json!({
        "uid": "1",
        "resourceVersion": "2",
        "managedFields": [{}],
        "ownerReferences": [{ "uid": "3" }],
        "annotations": { "pv.kubernetes.io/bind-completed": "yes" },
        "finalizers": ["kubernetes.io/pvc-protection", "example.org/keep"],
    });
    let labels = json!({ "metadata": { "labels": { "controller-uid": "1", "app": "a" } } });
    let own_labels = json!({ "metadata": { "labels": { "app": "a" } } });
    let manual = json!({ "metadata": {}, "spec": { "manualSelector": true, "selector": {} } });
    let pulling = json!({ "metadata": {}, "imagePullSecrets": [{ "name": "registry" }] });
    let token = "kubernetes.io/service-account-token";
    for (key, object, expected) in [
        (
            "persistentvolumeclaims/shop/a",
            json!({ "metadata": metadata, "status": {} }),
            json!({ "metadata": { "finalizers": ["example.org/keep"] } }),
        ),
        (
            "jobs/shop/a",
            json!({ "spec": { "selector": {}, "template": labels } }),
            json!({ "metadata": {}, "spec": { "template": own_labels } }),
        ),
        ("jobs/shop/a", manual.clone(), manual),
        ("serviceaccounts/shop/default", pulling.clone(), pulling),
        (
            "pods/shop/a",
            json!({ "spec": { "nodeName": "a" } }),
            json!({ "metadata": {}, "spec": {} }),
        ),
        (
            "secrets/shop/a",
            json!({ "type": token, "data": { "token": "" } }),
            json!({ "metadata": {}, "type": token }),
        ),
    ] {
        let (manifest, _) = exported(key, object, &Cluster::default());
        assert_eq!(manifest, expected, "{key}");
    }
}

#[test]
fn service_keeps_its_address_and_ports_unless_they_are_taken() {
    let service = |address: &str, ports: &[u16]| {
        let ports: Json = ports.iter().map(|port| json!({ "nodePort": port })).collect();
        let spec = json!({ "clusterIP": address, "clusterIPs": [address], "ports": ports });
        json!({ "metadata": {}, "spec": spec })
    };
    let export = |address: &str, live_key: &str, live: Json| {
        let live = Cluster::default().with(&format!("services/specs/{live_key}"), live);
        exported("services/specs/shop/web", service(address, &[30001, 30002]), &live)
    };
    for (address, other) in [("10.96.0.5", "10.96.0.6"), ("None", "None")] {
        let unchanged = (service(address, &[30001, 30002]), String::new());
        assert_eq!(export(address, "other/web", service(other, &[30003])), unchanged);
    }
    let (manifest, notes) = export("10.96.0.5", "other/web", service("10.96.0.5", &[30002]));
    assert_eq!(manifest["spec"], json!({ "ports": [{ "nodePort": 30001 }, {}] }));
    assert_eq!(
        notes,
        "service/web gets a new cluster IP, because other/web has 10.96.0.5.\n\
         service/web gets a new node port, because other/web has 30002.\n"
    );
    let (manifest, notes) = export("10.96.0.5", "shop/web", service("10.96.0.6", &[30002]));
    assert_eq!(
        manifest["spec"],
        json!({ "ports": [{ "nodePort": 30001 }, { "nodePort": 30002 }] })
    );
    assert_eq!(notes, "");
}

#[test]
fn claim_keeps_its_volume_and_only_a_released_one_is_patched() {
    let claim = |volume: &str| json!({ "metadata": {}, "spec": { "volumeName": volume } });
    let volume = |holder: Json| {
        Cluster::default().with("persistentvolumes/disk", json!({ "spec": { "claimRef": holder } }))
    };
    let key = "persistentvolumeclaims/shop/data";
    let released = volume(json!({ "namespace": "shop", "name": "data", "uid": "1" }));
    for (live, expected) in [
        (released.clone(), Some("kubectl patch pv/disk -p '{")),
        (released.clone().with(key, claim("disk")), None),
        (released.clone().with(key, claim("new")), Some("is not bound to its earlier volume")),
        (released.failing("persistentvolumes"), Some("yourself: refused.")),
        (volume(json!({ "namespace": "shop", "name": "data" })), None),
        (volume(json!({ "namespace": "other", "name": "data", "uid": "2" })), Some("other/data")),
        (volume(Json::Null), None),
        (Cluster::default(), Some("The volume disk is gone")),
    ] {
        let (manifest, notes) = exported(key, claim("disk"), &live);
        assert_eq!(manifest, claim("disk"));
        let (first, rest) = notes.split_once('\n').unwrap();
        assert!(first.contains("not the contents"), "{notes}");
        assert!(expected.map_or(rest.is_empty(), |text| rest.contains(text)), "{notes}");
    }
}

#[test]
fn state_of_the_namespace_and_ended_tokens_are_reported() {
    let key = "serviceaccounts/shop/ci";
    let account = |uid: &str| json!({ "metadata": { "uid": uid } });
    let notes_with = |live: Cluster| {
        let (_, notes) = exported(key, account("1"), &live);
        notes
    };
    let same = notes_with(shop().with(key, account("1")));
    assert!(same.contains("can revert later changes") && !same.contains("tokens"), "{same}");
    assert!(notes_with(shop().with(key, account("2"))).contains("do not: serviceaccount/ci."));
    let terminating = json!({ "metadata": { "deletionTimestamp": "2026-12-20T02:00:00Z" } });
    let terminating = Cluster::default().with("namespaces/shop", terminating);
    assert!(notes_with(terminating.clone()).contains("is still being deleted"));
    let export = terminating.export(None, &Cluster::default()).unwrap();
    assert!(notes(&export).contains("an earlier snapshot may have more: namespace/shop."));
}

#[test]
fn resource_that_cannot_be_read_is_a_failure_unless_it_is_stored_as_json() {
    let old = json!({ "apiVersion": "example.org/v1" });
    let cluster = with_widget(shop())
        .with("example.org/widgets/shop/a", old)
        .with("example.org/orphans/shop/a", json!({}))
        .with("secrets/shop/db", json!({}));
    let live = with_widget(Cluster::default());
    let export = cluster.clone().failing("/shop/").export(None, &live).unwrap();
    assert_eq!(references(&export), "Namespace/shop Widget/a");
    assert!(notes(&export).contains("no longer serves v1"));
    let orphans = "orphans.example.org: neither the API server nor a CRD defines them.";
    assert_eq!(export.failures, [orphans, "secrets: refused."]);
    let error = cluster.failing("/").export(None, &live).err().unwrap();
    assert_eq!(error.summary, "Cannot export the namespace");
}

#[test]
fn missing_key_stops_only_an_export_that_needs_it() {
    let cluster = shop().with("secrets/shop/db", json!({})).with("configmaps/shop/a", json!({}));
    let keys = ["aescbc:new".to_owned()].into();
    let error = cluster.stored("shop", None).unwrap().check_essential_keys(&keys).unwrap_err();
    assert!(error.detail.starts_with("secrets/db is encrypted with the key aescbc:old,"));
    for (only, summary) in [("secrets", Some("Encryption key is missing")), ("configmaps", None)] {
        let stored = cluster.stored("shop", Some(only)).unwrap();
        stored.check_essential_keys(&keys).unwrap();
        let result = export(&stored, &keys, &mut cluster.clone(), &mut Cluster::default());
        assert_eq!(result.err().map(|error| error.summary), summary);
    }
}

#[test]
fn unknown_namespace_lists_near_names() {
    let cluster = shop().with("namespaces/shop-test", json!({})).with("namespaces/blog", json!({}));
    let detail = |cluster: &Cluster, name| cluster.stored(name, None).err().unwrap().detail;
    assert!(detail(&cluster, "shpo").ends_with("Similar names: shop."));
    assert!(detail(&cluster, "sho").ends_with("Similar names: shop, shop-test."));
    assert!(detail(&cluster, "wiki").ends_with("include: blog, shop, shop-test."));
    assert!(detail(&Cluster::default(), "shop").contains("no Kubernetes namespaces"));
}

#[test]
fn only_the_namespace_and_its_definitions_reach_the_node_in_batches() {
    let mut cluster = with_widget(shop())
        .with("apiextensions.k8s.io/customresourcedefinitions/gadgets.example.org", json!({}))
        .with("namespaces/other", json!({}))
        .with("secrets/other/db", json!({}))
        .with("configmaps/shop/large", json!({ "data": "x".repeat(500_000) }));
    for number in 0..150 {
        cluster = cluster.with(&format!("pods/shop/{number}"), json!({}));
    }
    let batches: Vec<_> = transactions(&cluster.stored("shop", None).unwrap()).collect();
    let sizes: Vec<usize> = batches.iter().map(|batch| batch.matches("\nput ").count()).collect();
    assert_eq!(sizes, [2, 100, 52]);
    assert!(batches.iter().all(|batch| !batch.contains("other") && !batch.contains("gadgets")));
}

#[test]
fn images_come_from_the_manifest_and_cannot_change_the_unit() {
    let images = |image: &str, member| {
        let manifest = json!({ "spec": { "containers": [{ "image": image }] } }).to_string();
        Images::of(&manifest, member).map(|Images { api_server, etcd }| [api_server, etcd])
    };
    let pinned = images("r:5000/k/kube-apiserver:v1.34.3@sha256:a", None).unwrap();
    assert_eq!(pinned, ["r:5000/k/kube-apiserver@sha256:a", "r:5000/k/etcd:3.6.5-0"]);
    assert_eq!(images("r/api", Some("r:5000/e@sha256:b")).unwrap(), ["r/api", "r:5000/e@sha256:b"]);
    assert_eq!(images("r/api", None), None);
    assert_eq!(images("r/api\nUser=root", Some("r/etcd")), None);
}

#[tokio::test]
async fn shell_separates_output_errors_and_unread_input() {
    let connection = r#"{"name":"h","transport":"local"}"#.into();
    let host = quorate_engine::world::Host { name: "h".into(), connection };
    let mut shell = Shell::open(&quorate_transport::Hosts::default(), &host, SERVE).await.unwrap();
    let mut run = |command: &str, input: &str| {
        shell
            .run(command, input.as_bytes())
            .map(|output| String::from_utf8(output.to_vec()).unwrap())
    };
    assert_eq!(run("cat; echo warning >&2", "a\n\\b"), Ok("a\n\\b".to_owned()));
    assert_eq!(run("echo no >&2; exit 1", &"0 echo injected\n".repeat(9000)), Err("no".to_owned()));
    assert_eq!(run("printf %s 'a\\ b'", ""), Ok("a\\ b".to_owned()));
    assert!(run("true\n0 echo injected", "").is_err());
    assert!(run("kill $$", "").is_err() && run("true", "").is_err());
}
