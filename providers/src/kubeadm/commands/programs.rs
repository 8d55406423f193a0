//! A selection of the programs on a node, and what the checks about them read from its host.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::world::{Query, Reply, Requirement, WantContent, WorldError};
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};

use crate::kube_formats::container::Container;
use crate::kubeadm::spec::component::Component;

/// Some programs of a node. A check ignores those that the node does not run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Programs {
    pub(crate) components: BTreeSet<Component>,
    pub(crate) has_kubelet: bool,
}

impl Programs {
    /// The API server, the controller manager and the scheduler.
    pub fn components() -> Programs {
        Programs::of(Component::ALL)
    }

    /// Only the kubelet.
    pub fn kubelet() -> Programs {
        Programs { components: BTreeSet::new(), has_kubelet: true }
    }

    /// The components and the kubelet.
    pub fn all() -> Programs {
        Programs { has_kubelet: true, ..Programs::components() }
    }

    pub(crate) fn of(components: impl IntoIterator<Item = Component>) -> Programs {
        Programs { components: components.into_iter().collect(), has_kubelet: false }
    }

    /// Names the programs in a step. A node may lack the components, so all three go unnamed.
    pub(crate) fn describe(&self) -> String {
        if self.components.len() == Component::ALL.len() {
            return "the node's components".to_owned();
        }
        let mut names: Vec<&str> =
            self.components.iter().map(|component| component.name()).collect();
        if self.has_kubelet {
            names.push("the kubelet");
        }
        names.join(" and ")
    }

    /// Reads the manifests of the components. Omits one that is missing or cannot be parsed.
    pub(crate) async fn containers(
        &self,
        caller: &Caller,
    ) -> Result<BTreeMap<Component, Container>, WorldError> {
        let paths: Vec<String> =
            self.components.iter().map(|component| component.manifest()).collect();
        let manifests = self.components.iter().zip(texts(caller, &paths).await?);
        Ok(manifests
            .filter_map(|(component, text)| Some((*component, Container::first(&text)?)))
            .collect())
    }
}

/// Sends queries. One that fails by itself, as for a directory in the place of a file, is `Absent`.
pub(crate) async fn ask(caller: &Caller, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
    if queries.is_empty() {
        return Ok(Vec::new());
    }
    let replies = caller.batcher.clone().ask(queries).await?;
    Ok(replies.into_iter().map(|reply| reply.unwrap_or(Reply::Absent)).collect())
}

/// Returns the text of each file, which is empty if it cannot be read.
pub(crate) async fn texts(caller: &Caller, paths: &[String]) -> Result<Vec<String>, WorldError> {
    let query = |path: &String| Query::File { path: path.clone(), content: WantContent::Always };
    let text = |reply| match reply {
        Reply::File(file) => {
            String::from_utf8_lossy(&file.content.unwrap_or_default()).into_owned()
        }
        _ => String::new(),
    };
    Ok(ask(caller, paths.iter().map(query).collect()).await?.into_iter().map(text).collect())
}

/// Returns the `subjects` whose requirement the host does not meet, each with the reason.
pub(crate) async fn unmet<T>(
    caller: &Caller,
    subjects: Vec<T>,
    requirement: fn(&T) -> Requirement,
) -> Result<Vec<(T, String)>, WorldError> {
    let queries = subjects.iter().map(requirement).map(Query::Unmet).collect();
    let replies = ask(caller, queries).await?;
    let mut found = Vec::new();
    for (subject, reply) in subjects.into_iter().zip(replies) {
        if let Some(reason) = reply.unmet_reason() {
            found.push((subject, reason));
        }
    }
    Ok(found)
}
