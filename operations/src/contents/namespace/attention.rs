//! Compares exported objects with the live cluster, and says what applying them does not solve.

use std::collections::{BTreeMap, BTreeSet};

use quorate_transport::sh;
use serde_json::Value as Json;

use super::api::{self, Api, elements, encoded, text};
use super::manifest::Object;
use super::resources::DEFINITIONS;

/// Keeps a released volume reserved for the claim's name, so that no other claim can take it.
const RELEASE_PATCH: &str = r#"{"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}"#;
const RETAIN_PATCH: &str = r#"{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}"#;

/// Something that the operator must know or do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attention {
    /// Complete sentences.
    pub text: String,
    /// The shell command that they refer to.
    pub command: Option<String>,
}

/// Returns what needs attention, and removes the addresses and ports that are taken from `objects`.
pub(super) fn review(
    namespace: &str,
    objects: &mut [Object],
    live: &mut dyn Api,
) -> Vec<Attention> {
    let mut review = Review { namespace, live, notes: Vec::new() };
    review.snapshot(objects);
    // The manifests are useful without the comparison, for example for another cluster.
    if let Err(why) = review.live_cluster(objects) {
        review.note(format!(
            "The comparison with the running cluster failed, so check volumes, cluster IPs, node \
             ports, tokens and CRDs yourself: {why}"
        ));
    }
    review.notes
}

struct Review<'r> {
    namespace: &'r str,
    live: &'r mut dyn Api,
    notes: Vec<Attention>,
}

impl Review<'_> {
    fn note(&mut self, text: String) {
        self.notes.push(Attention { text, command: None });
    }

    /// Adds a note that ends with the names of the objects, if there are any.
    fn note_about<'o>(&mut self, text: &str, objects: impl Iterator<Item = &'o Object>) {
        let references: Vec<String> = objects.map(Object::reference).collect();
        if !references.is_empty() {
            self.note(format!("{text}: {}.", references.join(", ")));
        }
    }

    /// Adds the notes that do not depend on the live cluster.
    fn snapshot(&mut self, objects: &[Object]) {
        self.note_about(
            "These were already being deleted, so an earlier snapshot may have more",
            objects.iter().filter(|object| is_terminating(&object.json)),
        );
        self.note_about(
            "These lose their owner references. If their controller refuses to adopt them, save \
             their data and delete them",
            objects.iter().filter(|object| !object.owners().is_empty()),
        );
        self.note_about(
            "These get new tokens, which their users must copy",
            objects.iter().filter(|object| object.is_token()),
        );
        self.note_about(
            "These may get new load balancers, with other addresses",
            of_resource(objects, "services")
                .filter(|service| service.json["spec"]["type"] == "LoadBalancer"),
        );
        self.note_about(
            "The export has these claims, but not the contents of their volumes",
            of_resource(objects, "persistentvolumeclaims"),
        );
    }

    fn live_cluster(&mut self, objects: &mut [Object]) -> Result<(), String> {
        self.namespace(objects)?;
        self.definitions(objects)?;
        self.service_accounts(objects)?;
        self.services(objects)?;
        of_resource(objects, "persistentvolumeclaims").try_for_each(|claim| self.volume(claim))
    }

    fn collection(&self, plural: &str) -> String {
        format!("/api/v1/namespaces/{}/{plural}", encoded(self.namespace))
    }

    fn namespace(&mut self, objects: &[Object]) -> Result<(), String> {
        let name = self.namespace;
        let is_exported = of_resource(objects, "namespaces").next().is_some();
        match api::find(self.live, "/api/v1/namespaces", name)? {
            Some(live) if is_terminating(&live) => self.note(format!(
                "The namespace {name} is still being deleted, and accepts no new objects. Wait \
                 until it is gone, and export again."
            )),
            Some(_) => self.note(format!(
                "The namespace {name} exists, so applying the file can revert later changes. To \
                 add only the missing objects, use `kubectl create -f`."
            )),
            None if is_exported => {}
            None => self.note(format!("The namespace {name} does not exist. Create it first.")),
        }
        Ok(())
    }

    fn definitions(&mut self, objects: &[Object]) -> Result<(), String> {
        let custom = objects.iter().filter(|object| object.resource.is_custom);
        let used: BTreeSet<(String, &str)> = custom
            .map(|object| (object.resource.name(), text(&object.json["apiVersion"])))
            .collect();
        for (name, api_version) in used {
            let Some(definition) = api::find(self.live, DEFINITIONS, &name)? else {
                self.note(format!("The CRD {name} is missing. Install it first."));
                continue;
            };
            let version = api_version.rsplit('/').next().unwrap_or_default();
            let serves = |served: &Json| served["name"] == version && served["served"] == true;
            if !elements(&definition["spec"]["versions"]).iter().any(serves) {
                self.note(format!(
                    "The CRD {name} no longer serves {version}. Convert its objects."
                ));
            }
        }
        Ok(())
    }

    /// A token is valid only for the UID that its service account had.
    fn service_accounts(&mut self, objects: &[Object]) -> Result<(), String> {
        if of_resource(objects, "serviceaccounts").next().is_none() {
            return Ok(());
        }
        let collection = self.collection("serviceaccounts");
        let live = api::list(self.live, &collection)?;
        let uids: BTreeSet<&str> = live.iter().map(uid).collect();
        self.note_about(
            "The tokens of these accounts ended with them. Pods get new ones, but clients outside \
             the cluster do not",
            of_resource(objects, "serviceaccounts")
                .filter(|account| !uids.contains(uid(&account.json))),
        );
        Ok(())
    }

    /// A Service keeps its cluster IP and node ports if they are free, because clients may have
    /// them in their configuration.
    fn services(&mut self, objects: &mut [Object]) -> Result<(), String> {
        if of_resource(objects, "services").next().is_none() {
            return Ok(());
        }
        let live = api::list(self.live, "/api/v1/services")?;
        let mut holders = BTreeMap::new();
        for service in &live {
            let metadata = &service["metadata"];
            let holder = format!("{}/{}", text(&metadata["namespace"]), text(&metadata["name"]));
            for allocation in cluster_ips(service).into_iter().chain(node_ports(service)) {
                holders.insert(allocation, holder.clone());
            }
        }
        for service in objects.iter_mut().filter(|object| object.resource.is("services")) {
            self.release_taken(service, &holders);
        }
        Ok(())
    }

    /// `holders` has the `NAMESPACE/NAME` of the live Service with each cluster IP and node port.
    fn release_taken(&mut self, service: &mut Object, holders: &BTreeMap<String, String>) {
        let identity = format!("{}/{}", self.namespace, service.name());
        let reference = service.reference();
        let other_holder =
            |allocation: &String| holders.get(allocation).filter(|holder| **holder != identity);
        // The cluster IP of a Service that exists cannot be changed.
        if holders.values().any(|holder| *holder == identity) {
            service.remove("/spec", &["clusterIP", "clusterIPs"]);
        }
        for address in cluster_ips(&service.json) {
            let Some(holder) = other_holder(&address) else { continue };
            self.note(format!(
                "{reference} gets a new cluster IP, because {holder} has {address}."
            ));
            service.remove("/spec", &["clusterIP", "clusterIPs"]);
        }
        for (parent, field) in node_port_fields(&service.json) {
            let Some(port) = node_port(&service.json, &parent, field) else { continue };
            let Some(holder) = other_holder(&port) else { continue };
            self.note(format!("{reference} gets a new node port, because {holder} has {port}."));
            service.remove(&parent, &[field]);
        }
    }

    /// The claim keeps its `volumeName` in every case. Without it, a database would start on a new,
    /// empty volume before the operator has looked for the old one.
    fn volume(&mut self, claim: &Object) -> Result<(), String> {
        let name = text(&claim.json["spec"]["volumeName"]);
        if name.is_empty() {
            return Ok(());
        }
        let reference = claim.reference();
        let claims = self.collection("persistentvolumeclaims");
        if let Some(live) = api::find(self.live, &claims, claim.name())? {
            // With the policy `Delete`, this is the last moment at which the data can be saved.
            if is_terminating(&live) && live["spec"]["volumeName"] == name {
                let volume = format!("pv/{name}");
                self.notes.push(Attention {
                    text: format!("{reference} is being deleted. To keep its data, run now:"),
                    command: Some(sh::join(["kubectl", "patch", &volume, "-p", RETAIN_PATCH])),
                });
            }
            if live["spec"]["volumeName"] != name {
                self.note(format!(
                    "{reference} exists, but is not bound to its earlier volume {name}. A claim's \
                     volume cannot be changed."
                ));
            }
            return Ok(());
        }
        let Some(volume) = api::find(self.live, "/api/v1/persistentvolumes", name)? else {
            self.note(format!(
                "The volume {name} is gone, so {reference} stays Pending. Create that volume from \
                 your storage or its backup, or remove `volumeName` to get an empty one."
            ));
            return Ok(());
        };
        let holder = &volume["spec"]["claimRef"];
        if holder.is_null() {
            return Ok(());
        }
        if holder["namespace"] != self.namespace || holder["name"] != claim.name() {
            self.note(format!(
                "The volume {name} now belongs to {}/{}, so {reference} stays Pending.",
                text(&holder["namespace"]),
                text(&holder["name"])
            ));
            return Ok(());
        }
        // The volume is already reserved for a new claim of this name.
        if text(&holder["uid"]).is_empty() {
            return Ok(());
        }
        let volume = format!("pv/{name}");
        self.notes.push(Attention {
            text: format!(
                "The volume {name} refers to the deleted claim. To bind {reference}, run:"
            ),
            command: Some(sh::join(["kubectl", "patch", &volume, "-p", RELEASE_PATCH])),
        });
        Ok(())
    }
}

fn of_resource<'o>(objects: &'o [Object], plural: &'o str) -> impl Iterator<Item = &'o Object> {
    objects.iter().filter(move |object| object.resource.is(plural))
}

fn is_terminating(object: &Json) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

fn uid(object: &Json) -> &str {
    text(&object["metadata"]["uid"])
}

/// Returns no address for a headless Service.
fn cluster_ips(service: &Json) -> Vec<String> {
    let addresses = elements(&service["spec"]["clusterIPs"]).iter().map(text);
    addresses.filter(|address| *address != "None").map(str::to_owned).collect()
}

/// Returns the places that may have a node port: the pointer to an object, and a field of it.
fn node_port_fields(service: &Json) -> Vec<(String, &'static str)> {
    let indexes = 0..elements(&service["spec"]["ports"]).len();
    let ports = indexes.map(|index| (format!("/spec/ports/{index}"), "nodePort"));
    ports.chain([("/spec".to_owned(), "healthCheckNodePort")]).collect()
}

fn node_port(service: &Json, parent: &str, field: &str) -> Option<String> {
    Some(service.pointer(parent)?[field].as_u64()?.to_string())
}

fn node_ports(service: &Json) -> Vec<String> {
    let fields = node_port_fields(service).into_iter();
    fields.filter_map(|(parent, field)| node_port(service, &parent, field)).collect()
}
