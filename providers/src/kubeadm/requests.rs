//! Passes each [request](crate::kubeadm::api::request) to the code that answers it.

use quorate_engine::world::{Reply, WorldError};
use quorate_transport::services::Caller;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use super::encryption::installed::KeysRequest;
use super::encryption::usage::UsageRequest;
use crate::kubeadm::api::bindings::{BindingsQuery, SetBinding};
use crate::kubeadm::api::client::ClientCall;
use crate::kubeadm::api::crossing::RestartIfCutOff;
use crate::kubeadm::api::drain::{NodeEdit, NodeQuery};
use crate::kubeadm::api::dry_run::DryRun;
use crate::kubeadm::api::kube_proxy::ProxyChange;
use crate::kubeadm::api::network::{NetworkQuery, RestartFlannel, SpreadDns};
use crate::kubeadm::api::objects::{ApplyObject, ObjectsQuery};
use crate::kubeadm::api::request::NodeRequest;
use crate::kubeadm::api::trust::TrustQuery;
use crate::kubeadm::api::trust::add_ons::AddOnRestart;
use crate::kubeadm::api::trust::config_maps::PublishCas;
use crate::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use crate::kubeadm::api::trust::proof::Proof;
use crate::kubeadm::observe::capture::CaptureRequest;
use crate::kubeadm::observe::health::Purpose;
use crate::kubeadm::observe::in_effect::Expected;
use crate::kubeadm::observe::reading::ReadingRequest;
use crate::kubeadm::observe::startup::NodeStop;
use crate::kubeadm::resource::join::flags_file::FlagsEdit;
use crate::kubeadm::turn::manifest_edit::ManifestEdit;

/// A request to a Kubernetes node, or to the API server on it.
#[derive(Debug, Deserialize)]
pub struct ApiServerCall {
    api_server: Json,
}

impl ApiServerCall {
    /// Answers a query.
    pub(crate) async fn ask(&self, caller: &Caller) -> Result<Reply, WorldError> {
        if let Some(request) = self.of_kind::<Purpose>() {
            Box::pin(request.answer(caller)).await
        } else if let Some(request) = self.of_kind::<ReadingRequest>() {
            Box::pin(request.answer(caller)).await
        } else if let Some(request) = self.of_kind::<CaptureRequest>() {
            request.answer(caller).await
        } else if let Some(request) = self.of_kind::<KeysRequest>() {
            request.answer(caller).await
        } else if let Some(request) = self.of_kind::<UsageRequest>() {
            Box::pin(request.answer(caller)).await
        } else if let Some(request) = self.of_kind::<NodeStop>() {
            request.answer(caller).await
        } else if let Some(request) = self.of_kind::<Expected>() {
            request.answer(caller).await
        } else if let Some(request) = self.of_kind::<NodeQuery>() {
            Ok(request.answer(caller).await)
        } else if let Some(request) = self.of_kind::<ObjectsQuery>() {
            Box::pin(request.answer(caller)).await
        } else if let Some(request) = self.of_kind::<BindingsQuery>() {
            Box::pin(request.answer(caller)).await
        } else if let Some(request) = self.of_kind::<DryRun>() {
            Box::pin(request.answer(caller)).await
        } else if let Some(request) = self.of_kind::<NetworkQuery>() {
            Ok(Box::pin(request.answer(caller)).await)
        } else if let Some(request) = self.of_kind::<TrustQuery>() {
            Ok(Box::pin(request.answer(caller)).await)
        } else {
            self.client_call(caller)?.ask(caller).await
        }
    }

    /// Runs a step.
    pub(crate) async fn change(&self, caller: &Caller) -> Result<Reply, WorldError> {
        if let Some(edit) = self.of_kind::<NodeEdit>() {
            edit.run(caller).await
        } else if let Some(edit) = self.of_kind::<ManifestEdit>() {
            edit.run(caller).await
        } else if let Some(edit) = self.of_kind::<FlagsEdit>() {
            edit.run(caller).await
        } else if let Some(request) = self.of_kind::<ApplyObject>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<SetBinding>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<RestartFlannel>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<RestartIfCutOff>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<ProxyChange>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<SpreadDns>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<KubeconfigEdit>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<PublishCas>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<AddOnRestart>() {
            Box::pin(request.run(caller)).await
        } else if let Some(request) = self.of_kind::<Proof>() {
            Box::pin(request.run(caller)).await
        } else {
            self.client_call(caller)?.change(caller).await
        }
    }

    fn of_kind<R: NodeRequest + DeserializeOwned>(&self) -> Option<R> {
        R::deserialize(self.api_server.get(R::NAME)?).ok()
    }

    /// The error does not quote the request, which can contain settings that are secret.
    fn client_call(&self, caller: &Caller) -> Result<ClientCall, WorldError> {
        ClientCall::deserialize(&self.api_server)
            .map_err(|_| caller.unknown("a request to a Kubernetes node is malformed"))
    }
}
