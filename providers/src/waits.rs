//! Every condition that a step can wait for, and its evaluation.
//!
//! A condition's type is declared beside the code that builds and evaluates its step. Only the
//! types in `Wait` convert into the condition of a step, and `status` matches all of them. So a
//! wait that nothing evaluates does not compile, and no job needs to know which waits it may get.

use quorate_engine::provider::{Conditions, WaitStatus};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Reply, Step, WaitCondition};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::etcd;
use crate::etcd::plan::data_mount;
use crate::host::{incarnation, kernel, package, unit};
use crate::kubeadm::api::drain;
use crate::kubeadm::api::trust::add_ons;
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::health::gate;
use crate::kubeadm::observe::{in_effect, startup};
use crate::kubeadm::plan::service;
use crate::kubeadm::resource::kube_proxy::steps::ProxyWorks;
use crate::kubeadm::resource::manifest::pod_network;
use crate::kubeadm::resource::{cluster, join, node_config, readiness};
use crate::kubeadm::turn::pod_network::{self as node_network, NodeNetworkWait};
use crate::kubeadm::turn::restart;
use crate::kubelet::dropin;

/// Evaluates the waits of plans and of commands.
pub const CONDITIONS: Conditions = Conditions { status, activity: etcd::activity::of };

/// Declares the enum, and converts the type of each variant to and from a [`WaitCondition`]. The
/// layers below build their steps with those conversions, because they cannot import the enum.
macro_rules! waits {
    ($(#[$attribute:meta])* enum Wait { $($variant:ident($subject:ty),)* }) => {
        $(#[$attribute])*
        enum Wait {
            $($variant($subject),)*
        }

        $(
            impl From<$subject> for WaitCondition {
                fn from(subject: $subject) -> WaitCondition {
                    WaitCondition(json!(Wait::$variant(subject)))
                }
            }

            /// Fails for the condition of another subject.
            impl TryFrom<&WaitCondition> for $subject {
                type Error = ();

                fn try_from(WaitCondition(json): &WaitCondition) -> Result<$subject, ()> {
                    match Wait::deserialize(json) {
                        Ok(Wait::$variant(subject)) => Ok(subject),
                        _ => Err(()),
                    }
                }
            }
        )*
    };
}

waits! {
    /// A condition, by its subject.
    #[derive(Serialize, Deserialize)]
    enum Wait {
        // Any host.
        Incarnation(incarnation::IncarnationEnded),
        Kernel(kernel::KernelHasSettings),
        Packages(package::PackagesInstalled),
        Unit(unit::UnitActive),

        // etcd, and the kubelet that runs a member.
        EtcdCluster(etcd::resource::cluster::MembersAgree),
        Member(etcd::wait::Condition),
        StandaloneKubelet(dropin::KubeletHealthy),

        // A new control plane, and nodes that join or leave.
        ControlPlane(cluster::ClusterWait),
        Join(join::JoinWait),
        NewNode(readiness::NewNode),
        PodNetwork(pod_network::NetworkWait),
        Setup(node::SetupWait),

        // The add-ons.
        AddOns(add_ons::AddOnsRestarted),
        KubeProxy(ProxyWorks),

        // The turn of a running node.
        Drain(drain::DrainWait),
        InEffect(in_effect::InEffect),
        NodeChange(node_config::waits::NodeWait),
        NodeHealth(gate::KubernetesWorks),
        NodeNetwork(NodeNetworkWait),
        Restart(restart::RestartWait),
        Runtime(service::RuntimeServes),
        Startup(startup::CouldStartAgain),
    }
}

/// Evaluates the condition of a step. `after` is the planned object of its job, which a few
/// conditions compare the hosts with.
pub(crate) fn status(after: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
    let Op::Await { condition: WaitCondition(json), .. } = &step.op else {
        return WaitStatus::unevaluated();
    };
    let Ok(wait) = Wait::deserialize(json) else { return WaitStatus::unevaluated() };
    match wait {
        Wait::Incarnation(wait) => incarnation::status(&wait, replies),
        Wait::Kernel(kernel::KernelHasSettings) => kernel::wait_status(after, replies),
        Wait::Packages(package::PackagesInstalled) => package::wait_status(after, replies),
        Wait::Unit(unit::UnitActive) => unit::wait_status(replies),

        Wait::EtcdCluster(etcd::resource::cluster::MembersAgree) => {
            etcd::resource::cluster::wait_status(after, step, replies)
        }
        Wait::Member(condition) => {
            etcd::wait::status(condition, step, data_mount::without_own_reply(step, replies))
        }
        Wait::StandaloneKubelet(dropin::KubeletHealthy) => dropin::wait_status(step, replies),

        Wait::ControlPlane(wait) => cluster::wait_status(wait, after, step, replies),
        Wait::Join(wait) => join::wait_status(wait, replies),
        Wait::NewNode(new_node) => new_node.status(replies),
        Wait::PodNetwork(wait) => pod_network::status(&wait, replies),
        Wait::Setup(wait) => node::status(wait, replies),

        Wait::AddOns(add_ons::AddOnsRestarted) => add_ons::status(replies),
        Wait::KubeProxy(wait) => wait.status(replies),

        Wait::Drain(wait) => drain::status(&wait, replies),
        Wait::InEffect(in_effect::InEffect) => in_effect::status(replies),
        Wait::NodeChange(wait) => node_config::waits::status(wait, step, replies),
        Wait::NodeHealth(wait) => gate::status(&wait, replies),
        Wait::NodeNetwork(wait) => node_network::status(&wait, replies),
        Wait::Restart(wait) => restart::status(wait, replies),
        Wait::Runtime(service::RuntimeServes) => service::status(replies),
        Wait::Startup(startup::CouldStartAgain) => startup::status(step, replies),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::host::steps;
    use crate::testing::host;

    fn evaluate(condition: impl Into<WaitCondition>) -> WaitStatus {
        let step = steps::wait(&host("h1"), condition, "", Vec::new(), Duration::ZERO);
        status(&Value::NULL, &step, &[])
    }

    #[test]
    fn unknown_condition_fails_its_wait() {
        for json in [json!(null), json!("a gate that nobody evaluates"), json!({ "Join": "x" })] {
            assert_eq!(evaluate(WaitCondition(json)), WaitStatus::unevaluated());
        }
    }

    #[test]
    fn wait_that_compares_with_its_object_is_not_met_without_it() {
        let conditions: [WaitCondition; 5] = [
            kernel::KernelHasSettings.into(),
            package::PackagesInstalled.into(),
            etcd::resource::cluster::MembersAgree.into(),
            cluster::ClusterWait::SettingsAccepted.into(),
            cluster::ClusterWait::Capture.into(),
        ];
        for condition in conditions {
            assert_ne!(evaluate(condition.clone()), WaitStatus::Met, "{condition:?}");
        }
    }

    #[test]
    fn condition_converts_back_only_to_its_own_subject() {
        let condition = WaitCondition::from(drain::DrainWait::Drained);
        assert!(drain::DrainWait::try_from(&condition).is_ok());
        assert!(startup::CouldStartAgain::try_from(&condition).is_err());
    }
}
