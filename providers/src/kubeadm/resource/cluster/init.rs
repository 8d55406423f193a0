//! Runs `kubeadm init` in two parts, and checks the endpoint between them.
//!
//! kubeadm's later phases reach the API server through `control_plane_endpoint`. If that is dead,
//! they time out after minutes, and blame the kubelet. It cannot be checked any earlier, because a
//! load balancer or a virtual IP may answer only once an API server is ready.

use std::time::Duration;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::WaitStatus;
use quorate_engine::world::{Host, Op, Reply, Step};
use zeroize::Zeroizing;

use super::ClusterWait;
use crate::host::steps;
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use crate::kubeadm::commands::node::{self, Options};
use crate::kubeadm::spec::api_proxy;
use crate::kubeadm::spec::paths::{ADMIN_CONF, API_SERVER, INIT_CONFIG};
use crate::kubeadm::turn::{crash, restart};
use crate::kubelet::failure_log;
use crate::tls::{LEAF_LIFETIME, random_hex};

/// The phases that start the control plane.
const LOCAL_PHASES: [&str; 6] =
    ["preflight", "certs", "kubeconfig", "etcd", "control-plane", "kubelet-start"];
/// The phases that need it to run.
const LATER_PHASES: [&str; 8] = [
    "wait-control-plane",
    "upload-config",
    "upload-certs",
    "mark-control-plane",
    "bootstrap-token",
    "kubelet-finalize",
    "addon",
    "show-join-command",
];
/// Longer than the four minutes that kubeadm gives a control plane.
const START_LIMIT: Duration = Duration::from_secs(300);
/// The time for a load balancer's health checks to find the API server.
const ENDPOINT_LIMIT: Duration = Duration::from_secs(20);

/// The ID of the bootstrap token of `kubeadm init`. The phase that creates the token cannot be
/// skipped, because it also lets the kubelets renew their certificates. With a fixed ID, Quorate
/// deletes that token and no other, also when it resumes.
const TOKEN_ID: &str = "quorat";

/// A run of `kubeadm init`.
pub(super) struct KubeadmInit<'a> {
    pub host: &'a Host,
    pub node_name: &'a str,
    pub endpoint: &'a str,
    pub options: &'a Options,
    /// The phases that neither part runs.
    pub skipped: &'a [&'a str],
    /// The lifetime of the certificates that kubeadm issues.
    pub certificate_lifetime: time::Duration,
    /// True for a rebuild between the steps of a rotation of the keys.
    pub has_two_generations: bool,
    pub is_retry: bool,
}

impl KubeadmInit<'_> {
    pub fn steps(&self) -> Vec<Step> {
        let KubeadmInit { host, options, is_retry, .. } = *self;
        let later = self.skipping(&LATER_PHASES);
        let skip_local = format!("--skip-phases={}", self.skipping(&LOCAL_PHASES).join(","));
        let mut steps = Vec::new();
        // kubeadm keeps the kubeconfigs that it finds, so the programs start with both CAs.
        if self.has_two_generations {
            let phase = ["kubeadm", "init", "phase", "kubeconfig", "all", "--config", INIT_CONFIG];
            steps.extend([node::command(host, &phase), KubeconfigEdit::OF_CAS.step(host)]);
        }
        steps.extend([
            options.kubeadm(host, ["init", INIT_CONFIG], &later, is_retry),
            self.until_api_server_is_ready(),
            self.until_endpoint_answers(),
        ]);
        if self.certificate_lifetime > LEAF_LIFETIME {
            steps.push(self.shorten_kubelet_certificate());
        }
        steps.push(node::command(host, &["kubeadm", "init", &skip_local, "--config", INIT_CONFIG]));
        if !self.skipped.contains(&"bootstrap-token") {
            let token = format!("secret/bootstrap-token-{TOKEN_ID}");
            let kubectl = ["kubectl", "--kubeconfig", ADMIN_CONF, "--namespace=kube-system"];
            let delete = ["delete", &token, "--ignore-not-found"];
            steps.push(node::command(host, &[&kubectl[..], &delete].concat()));
        }
        steps
    }

    /// kubeadm issues the first kubelet's certificate like those of the components. Nothing can
    /// revoke it, and the kubelet renews it, so it should last no longer than on any other node.
    /// The phase `kubelet-finalize` then drops the long one from `kubelet.conf`, and restarts the
    /// kubelet.
    fn shorten_kubelet_certificate(&self) -> Step {
        let script = include_str!("kubelet_certificate.sh");
        let lifetime = format!("{}h", LEAF_LIFETIME.whole_hours());
        let words = [script, "kubelet-certificate", INIT_CONFIG, self.node_name, &lifetime];
        steps::script(self.host, "give the kubelet a certificate for a year", &words, node::LIMIT)
    }

    fn skipping(&self, phases: &[&'static str]) -> Vec<&str> {
        let mut skipped = self.skipped.to_vec();
        skipped.extend(phases.iter().filter(|phase| !self.skipped.contains(phase)));
        skipped
    }

    fn until_api_server_is_ready(&self) -> Step {
        let host = self.host;
        let pod = format!("{API_SERVER}-{}", self.node_name);
        let wait = Op::Await {
            condition: ClusterWait::FirstApiServer.into(),
            what: "the API server is ready".to_owned(),
            asks: vec![
                node::process(host, &[API_SERVER]),
                client::readiness(host),
                steps::ask(host, failure_log::query(Some(&pod))),
            ],
            progress: Vec::new(),
            limit: START_LIMIT,
            retry: None,
        };
        Step::on(host, wait)
    }

    fn until_endpoint_answers(&self) -> Step {
        let route = ApiRoute::Kubeconfig(ADMIN_CONF.to_owned());
        let wait = Op::Await {
            condition: ClusterWait::Endpoint(self.endpoint.to_owned()).into(),
            what: format!("{} reaches the API server", self.endpoint),
            asks: vec![client::get(self.host, route, "/readyz")],
            progress: Vec::new(),
            limit: ENDPOINT_LIMIT,
            retry: None,
        };
        Step::on(self.host, wait)
    }
}

/// Generates the token for [`KubeadmInit::steps`], which nobody gets.
pub(super) fn token() -> Result<Zeroizing<String>, Diagnostic> {
    let secret = random_hex(8)
        .map_err(|why| Diagnostic::external("Cannot generate a key", format!("{why}.")))?;
    Ok(format!("{TOKEN_ID}.{}", *secret).into())
}

/// Evaluates [`ClusterWait::FirstApiServer`].
pub(super) fn api_server_status(step: &Step, replies: &[Reply]) -> WaitStatus {
    let [process, _, log @ ..] = replies else {
        return WaitStatus::Pending("the host's reply is incomplete".to_owned());
    };
    match crash::unless_crashing(restart::has_started(&replies[..2]), process, log) {
        // There is nothing to roll back, and the next start may work, as after a timeout of etcd.
        WaitStatus::Failed(why) => WaitStatus::Failing(why),
        // Until it is ready, the kubelet logs only that it cannot reach it.
        status if node::runs(process) => status,
        status => failure_log::explained(status, step, replies),
    }
}

/// Evaluates [`ClusterWait::Endpoint`].
pub(super) fn endpoint_status(endpoint: &str, replies: &[Reply]) -> WaitStatus {
    let cause = match replies {
        // The server has a certificate of this cluster's CA.
        [Reply::Http { .. }] => return WaitStatus::Met,
        [Reply::Failed(failure)] => failure.message.as_str(),
        [Reply::Value(why)] => why.as_str().unwrap_or_default(),
        _ => "nothing accepts connections there",
    };
    if endpoint == api_proxy::ENDPOINT {
        let why = format!("the API server is ready, but {endpoint} does not reach it: {cause}");
        let advice = help!(
            "{}\nTo continue, run: {}",
            Help::from(api_proxy::HELP),
            Quorate::Apply.scope(Scope::AsWritten)
        );
        return WaitStatus::Advised(Box::new(WaitStatus::Pending(why)), advice);
    }
    let why = format!(
        "the API server is ready, but `control_plane_endpoint` {endpoint} does not reach it: \
         {cause}"
    );
    let advice = help!(
        "The API server keeps running. Make the endpoint forward TCP to port 6443 of the nodes, \
         also for connections from the nodes themselves. examples/virtual-ip needs no load \
         balancer.\nIf the endpoint of a new cluster is wrong, correct it, and run this as root on \
         the node:\n  cd /etc/kubernetes && rm *admin.conf kubelet.conf pki/apiserver.* \
         manifests/kube-apiserver.yaml\nTo continue, run: {}",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    WaitStatus::Advised(Box::new(WaitStatus::Pending(why)), advice)
}
