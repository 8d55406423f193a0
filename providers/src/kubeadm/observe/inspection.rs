//! Compares a node that is in no state with the settings that `adopt` would declare for it.

use quorate_engine::world::{Host, Look};

use super::drift::{self, CONFIG_MAPS, why_not_generated};
use super::reading::{Documents, Reading, ReadingRequest, Versions};
use crate::kube_formats::container::Container;
use crate::kube_formats::fields::Fields;
use crate::kube_formats::kubeadm_config::Settings;
use crate::kube_formats::version::minor_of;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::encryption_config::layout::KeyLayout;
use crate::kubelet::failure_log::plain;

/// What a node has, and what its kubeadm generates from some settings.
pub(crate) struct NodeInspection {
    request: ReadingRequest,
    reading: Reading,
    generated: Documents,
}

impl NodeInspection {
    /// Reads the node `name`. A worker has no `address`.
    ///
    /// # Errors
    /// Says why the node could not be compared, as a clause about it.
    pub async fn of(
        look: &dyn Look,
        host: &Host,
        name: &str,
        address: Option<&str>,
        declared: &Declared,
    ) -> Result<NodeInspection, String> {
        let request = || ReadingRequest {
            name: name.to_owned(),
            address: address.map(str::to_owned),
            settings: Some(Versions { recorded: declared.clone(), wanted: declared.clone() }),
        };
        let queries = request().with_health(host).into_iter().map(|ask| ask.query);
        let replies = look.ask(host, queries.collect()).await;
        let replies =
            replies.map_err(|error| format!("it cannot be reached ({})", error.detail))?;
        let reading = Reading::with_health(&replies).ok_or("it could not be read")?;
        if !reading.is_set_up {
            return Err("kubeadm has not set up the host at its address".to_owned());
        }
        let generated = reading.generated.as_ref().ok_or_else(|| why_not_generated(&reading))?;
        let generated = generated.wanted.clone();
        let generated = generated
            .map_err(|why| format!("its kubeadm rejects the settings: {}", plain(&why)))?;
        Ok(NodeInspection { request: request(), reading, generated })
    }

    /// Returns kubeadm's ConfigMaps, if the node's API server has returned them.
    pub fn config_maps(&self) -> Option<&Settings> {
        self.reading.config_maps.as_ref()
    }

    /// Returns the keys of the node's API server, if it has an encryption configuration.
    pub fn encryption_keys(&self) -> Option<&KeyLayout> {
        self.reading.encryption_keys()
    }

    /// Returns the minor version of the node's kubeadm.
    pub fn kubeadm_minor(&self) -> Option<u32> {
        minor_of(self.reading.kubeadm_version.as_deref()?)
    }

    /// Returns the generated `ClusterConfiguration`, with kubeadm's defaults.
    pub fn generated_cluster(&self) -> &Fields {
        &self.generated.cluster
    }

    /// Returns the generated `KubeletConfiguration`.
    pub fn generated_kubelet(&self) -> &Fields {
        &self.generated.kubelet
    }

    /// Returns the container of a generated manifest.
    pub fn generated_pod(&self, component: Component) -> Option<&Container> {
        self.generated.containers.get(component.name())
    }

    /// Returns the names in the API server's certificate that the settings do not account for.
    pub fn undeclared_alt_names(&self) -> Vec<String> {
        drift::undeclared_alt_names(&self.request, &self.reading)
    }

    /// Says what a plan would have to change on the node, or why it could not manage it. An update
    /// of the ConfigMaps restarts nothing, and does not count.
    pub fn objections(&self) -> Vec<String> {
        let (mut drift, condition) = drift::of(&self.request, &self.reading);
        drift.remove(CONFIG_MAPS);
        let mut objections = Vec::new();
        objections.extend(condition.obstacle);
        if condition.lacks_ca_key {
            objections.push("it lacks the key of the cluster CA".to_owned());
        }
        if condition.is_unready {
            objections.push("its API server is not ready".to_owned());
        }
        for (part, changes) in drift {
            objections.push(format!("in {part}, an apply would {}", changes.join(", and ")));
        }
        objections
    }
}
