//! The clients for services that are called from hosts: etcd and the Kubernetes API server.

use quorate_engine::world::{Reply, WorldError};
use quorate_transport::services::{Caller, ServiceApi};
use serde::Deserialize as _;
use serde_json::Value as Json;

use crate::etcd_api::client::EtcdClient;
use crate::kubeadm::ApiServerCall;

/// Dispatches each request to the matching client.
#[derive(Debug)]
pub struct ServiceClients;

#[async_trait::async_trait]
impl ServiceApi for ServiceClients {
    async fn ask(&self, caller: &Caller, request: &Json) -> Result<Reply, WorldError> {
        match ApiServerCall::deserialize(request) {
            Ok(call) => call.ask(caller).await,
            Err(_) => EtcdClient.ask(caller, request).await,
        }
    }

    async fn change(&self, caller: &Caller, request: &Json) -> Result<Reply, WorldError> {
        match ApiServerCall::deserialize(request) {
            Ok(call) => call.change(caller).await,
            Err(_) => EtcdClient.change(caller, request).await,
        }
    }
}
