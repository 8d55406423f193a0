//! The recovery of a deleted namespace, on one etcd member and one control plane node.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value as Json;

use super::kubernetes::{install_kubectl, lab_inputs, wait_for_nodes};
use super::reader::{Hosts, Reader, assert_contains};
use crate::kubernetes::until;
use crate::s3_server::S3Server;
use crate::{judge, lab};

const NODE: &str = "h2";
const ENCRYPTION_FILE: &str = "/etc/kubernetes/pki/enc.yaml";
const ENCRYPTION: &str = "---
{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [{
  resources: [secrets],
  providers: [aescbc: {keys: [{name: key1, secret: key1key1key1key1key1key1key1key1}]}]}]}";

/// The pods stay pending, because the only node is tainted.
const SHOP: &str = r#"
kubectl create namespace shop
kubectl apply -f - <<'END'
---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
 metadata: {name: widgets.example.org},
 spec: {group: example.org, scope: Namespaced, names: {plural: widgets, kind: Widget},
   versions: [{name: v1, served: true, storage: true,
     schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: shop-data},
 spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/shop}}}
END
kubectl wait --for=condition=Established crd/widgets.example.org
shop() { kubectl --namespace=shop "$@"; }
shop apply -f - <<'END'
---
{apiVersion: example.org/v1, kind: Widget, metadata: {name: blue}, spec: {size: 3, "on": "1.0"}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: report},
 spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: pause}]}}}}
END
shop create deployment web --image=registry.k8s.io/pause:3.10
shop create service clusterip web --tcp=80
shop create service nodeport admin --tcp=80 --node-port=30080
shop create secret generic db --from-literal=password=hidden
head -c 700000 /dev/urandom > ~/logo
shop create configmap settings --from-literal=motd=$'yes\n: "é"' --from-file ~/logo
shop create serviceaccount ci
shop create role reader --verb=get --resource=secrets
shop create rolebinding ci --role=reader --serviceaccount=shop:ci
shop wait --for=jsonpath='{.status.phase}'=Bound pvc/data --timeout=180s
quorate etcdctl put /app/kept old; quorate etcdctl put '/app/lost key' 'a "value"'
"#;

/// The objects that must return as they were. The Job gets a new selector, and `admin` a new port.
const UNCHANGED: &str = "deployment/web service/web secret/db configmap/settings pvc/data \
                         serviceaccount/ci role/reader rolebinding/ci widget/blue";

/// Prints a line for each request to the live API server, until `/tmp/enough` exists.
const PROBE: &str = "until test -e /tmp/enough; do
    kubectl --kubeconfig=/etc/kubernetes/admin.conf get --raw /readyz || echo FAILED; echo; sleep 2
done";

const TEMPORARY_PID: &str =
    "grep -l 'secure-port=2644[3]' /proc/[0-9]*/cmdline | cut -d/ -f3 | grep .";

fn create_cluster() -> Reader {
    let reader = Reader::new(Hosts::WithKubelet, &["10.0.0.6", "10.0.0.11"]);
    lab::lab(&["kubernetes", NODE]);
    lab::on(
        NODE,
        &format!("mkdir -p /etc/kubernetes/pki; echo '{ENCRYPTION}' > {ENCRYPTION_FILE}"),
    );
    install_kubectl(&reader);
    let mirror = lab::mirror();
    reader.run(&format!(
        "mkdir prod; cd prod; quorate init -etcd-mirror={mirror} infra0=ops@10.77.0.11"
    ));
    let lab_inputs = lab_inputs();
    let module = format!(
        r#"module "kubernetes" {{
          source                 = "builtin:control-plane"
          etcd                   = module.etcd
          host_user              = "ops"
          nodes                  = {{ cp0 = "10.77.0.12" }}
          control_plane_endpoint = "10.77.0.12:6443"
          cluster_configuration  = {{
            apiServer = {{
              extraArgs = [{{ name = "encryption-provider-config", value = "{ENCRYPTION_FILE}" }}]
            }}
          }}
          {lab_inputs}
        }}"#
    );
    reader.configure("kubernetes", &module);
    reader.run("quorate apply; quorate kubernetes kubeconfig ~/.kube/config");
    wait_for_nodes(&reader, 1);
    judge::deploy(NODE);
    reader
}

/// Returns the objects without their metadata and status.
fn contents(reader: &Reader) -> Vec<Json> {
    reader.run(&format!("kubectl --namespace=shop get {UNCHANGED} -o json > ~/objects.json"));
    let listed = std::fs::read(reader.terminal.home().join("objects.json")).unwrap();
    let mut listed: Json = serde_json::from_slice(&listed).unwrap();
    let objects = listed["items"].as_array_mut().unwrap();
    for object in objects.iter_mut().filter_map(Json::as_object_mut) {
        object.retain(|field, _| field != "metadata" && field != "status");
    }
    objects.clone()
}

/// Returns the revision of each key outside the namespace, without those that the control plane
/// writes by itself, and without its records of the addresses and ports in use.
fn other_revisions(reader: &Reader) -> BTreeMap<String, Json> {
    let volatile = ["leases/", "/events/", "/minions/", "/pods/", "/ipaddresses/", "/ranges/"];
    let response = reader.run("quorate etcdctl get /registry --prefix --keys-only -w json");
    let response: Json = serde_json::from_str(&response).unwrap();
    let mut revisions = BTreeMap::new();
    for entry in response["kvs"].as_array().unwrap() {
        let key = BASE64_STANDARD.decode(entry["key"].as_str().unwrap()).unwrap();
        let key = String::from_utf8(key).unwrap();
        let is_in_shop = key.split('/').any(|part| part == "shop");
        if !is_in_shop && !volatile.iter().any(|part| key.contains(part)) {
            revisions.insert(key, entry["mod_revision"].clone());
        }
    }
    revisions
}

/// Undoes the wrapping of a summary or an error.
fn unwrapped(output: &str) -> String {
    output.split_whitespace().filter(|word| *word != "│").collect::<Vec<_>>().join(" ")
}

fn is_sandbox_gone() -> bool {
    let script = format!(
        "! {TEMPORARY_PID} && ! pidof etcd && ! grep quorate-export /proc/1/mounts &&
         ! ls -A /run /run/systemd/system | grep quorate-export"
    );
    lab::succeeds_on(NODE, &script)
}

fn recover_namespace(reader: &mut Reader) {
    let original = contents(reader);
    let stored = reader.run("quorate etcdctl get /registry/secrets/shop/db | cat -v");
    assert_contains(&stored, "k8s:enc:aescbc:v1:key1:");
    reader.run("kubectl delete namespace shop --timeout=300s");
    reader.run("kubectl create service nodeport later --tcp=80 --node-port=30080");
    reader
        .run("kubectl wait --for=jsonpath='{.status.phase}'=Released pv/shop-data --timeout=180s");
    let mut before = other_revisions(reader);
    let probe = lab::begin(NODE, PROBE);

    let section = "backup-and-restore.md#recover-a-deleted-namespace";
    let diff = reader.step(section);
    println!("{diff}");
    for text in ["- /registry/secrets/shop/db", "+ /registry/services/specs/default/later"] {
        assert_contains(&diff, text);
    }
    assert_contains(&diff, "Deleted: shop.");
    let export = reader.step(section);
    println!("{export}");
    let patch = reader.code_of(section);
    let patch = patch.lines().find(|line| line.starts_with("kubectl patch")).unwrap();
    for text in [patch, "new node port, because default/later has 30080", "serviceaccount/ci"] {
        assert_contains(&unwrapped(&export), text);
    }
    assert!(is_sandbox_gone());
    assert_eq!(other_revisions(reader), before);
    assert_eq!(reader.run("stat -c %a shop.export.yaml").trim(), "600");
    assert_contains(&reader.run("quorate history | tail -n 1"), "succeeded    snapshot export");
    println!("{}", reader.follow(section));

    reader
        .run("kubectl -n shop wait --for=jsonpath='{.status.phase}'=Bound pvc/data --timeout=180s");
    assert!(contents(reader) == original);
    reader.run("kubectl -n shop get job/report service/admin");
    reader.run("kubectl -n shop auth can-i get secrets --as=system:serviceaccount:shop:ci");
    until("the Deployment and the Job have one pod each", || {
        reader.run("kubectl -n shop get pods -o name").lines().count() == 2
    });
    let mut after = other_revisions(reader);
    let volume = "/registry/persistentvolumes/shop-data";
    assert_ne!(after.remove(volume), before.remove(volume));
    assert_eq!(after, before);
    lab::on(NODE, "touch /tmp/enough");
    let requests = String::from_utf8(probe.wait_with_output().unwrap().stdout).unwrap();
    assert!(requests.contains("ok") && !requests.contains("FAILED"), "{requests}");
}

/// The node's file lacks the key, as after a rotation, so the key comes from the state.
fn recover_secret_with_captured_key(reader: &mut Reader) {
    lab::on(NODE, &format!("sed -i s/key1/key2/g {ENCRYPTION_FILE}"));
    reader.run("kubectl -n shop delete secret db");
    reader.follow("backup-and-restore.md#recover-one-kind-or-object");
    assert_contains(&reader.run("kubectl -n shop get secret db -o yaml"), "aGlkZGVu");
    lab::on(NODE, &format!("sed -i s/key2/key1/g {ENCRYPTION_FILE}"));

    reader.run(
        "quorate snapshot save ~/a.db; head -c -32 ~/a.db | sed s/v1:key1:/v1:key9:/g > ~/b.db",
    );
    let refused = reader.run_expecting("quorate snapshot export ~/b.db -namespace=shop", 1);
    assert_contains(&unwrapped(&refused), "secrets/db is encrypted with the key aescbc:key9");
}

/// Stops Quorate while the temporary API server runs, inspects that server, and sends the signal.
fn interrupt_export(reader: &Reader, signal: &str) {
    let start = "setsid quorate snapshot export latest -namespace=shop >~/log 2>&1 </dev/null &
                 echo $! >~/pid; sleep 1";
    reader.run(start);
    let stop = format!("until {TEMPORARY_PID}; do sleep 0.1; done");
    let pid = lab::on(NODE, &format!("timeout 300 sh -c \"{stop}\""));
    reader.run("kill -STOP $(cat ~/pid)");
    let pid = pid.lines().next().unwrap();
    assert_ne!(lab::on(NODE, &format!("stat -c %u /proc/{pid}")).trim(), "0");
    let connect = "bash -c 'exec 3<>/dev/tcp/10.77.0.11/2379'";
    assert!(lab::succeeds_on(NODE, connect));
    assert!(!lab::succeeds_on(NODE, &format!("nsenter --net --target={pid} {connect}")));
    reader.run(&format!(
        "kill -{signal} $(cat ~/pid); kill -CONT $(cat ~/pid) || true
         while grep -qs 'State:.[RSD]' /proc/$(cat ~/pid)/status; do sleep 0.2; done"
    ));
    // The unit has a lifetime of 30 minutes, so only the end of the session can do this in time.
    until("the sandbox has removed itself", is_sandbox_gone);
    reader.run("test -z \"$(find . -name '*.export.*' -o -name '*.db' -o -name '.quorate-*')\"");
}

#[test]
#[ignore = "needs the lab"]
fn deleted_namespace_returns_from_a_bucket_while_the_api_serves() {
    let mut reader = create_cluster();
    reader.run(SHOP);
    let server = S3Server::start("ACCESS_KEY", "SECRET_KEY");
    server.request(&["-X", "PUT"], "backups").unwrap();
    reader.follow("backup-and-restore.md#store-backups-in-s3");
    // Otherwise `latest` could be the copy on the host.
    lab::on("h1", "rm /var/backups/etcd/etcd-*");
    let shown = reader.run("quorate snapshot show latest");
    println!("{shown}");
    assert_contains(&unwrapped(&shown), "Snapshot s3://backups/etcd/prod/etcd-");

    judge::keeps_serving(|| recover_namespace(&mut reader));
    interrupt_export(&reader, "KILL");
    interrupt_export(&reader, "TERM");
    assert_contains(&reader.run("quorate history | tail -n 1"), "interrupted");
    judge::keeps_serving(|| recover_secret_with_captured_key(&mut reader));

    reader.run("quorate etcdctl put /app/kept new; quorate etcdctl del '/app/lost key'");
    reader.follow("backup-and-restore.md#recover-other-keys");
    assert_eq!(reader.value("/app/kept"), "new");
    assert_eq!(reader.value("'/app/lost key'"), "a \"value\"");

    let unapproved = reader.run_expecting("quorate restore latest -input=false", 1);
    assert_contains(&unapproved, "quorate snapshot diff s3://backups/etcd/prod/etcd-");
    reader.run("quorate plan -detailed-exitcode");
}
