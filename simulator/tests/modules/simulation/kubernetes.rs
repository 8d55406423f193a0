//! Simulates control planes that use the cluster, with stacked or external etcd.

use std::ops::Range;

use quorate_simulator::{API_SERVER, api_server_manifest};

use super::run::Run;

impl Run {
    /// Creates the cluster, then starts API servers on these hosts, as kubeadm does.
    pub async fn add_control_planes(&mut self, hosts: Range<usize>) -> Result<(), String> {
        self.log(format!("control planes on the hosts {hosts:?}"));
        self.desired.control_planes = hosts.clone();
        hosts.clone().for_each(|host| self.start_kubelet(host));
        self.converge().await?;
        let urls = self.desired.members.values().map(|(_, at)| format!("https://{at}:2379"));
        let urls = match hosts == (0..self.desired.members.len()) {
            true => "https://127.0.0.1:2379".to_owned(),
            false => urls.collect::<Vec<_>>().join(","),
        };
        let manifest = api_server_manifest(&urls);
        hosts.for_each(|host| self.hosts[host].put(API_SERVER, 0o600, manifest.as_bytes()));
        self.converge().await
    }

    /// Starts kubelet on a control plane, where it runs without Quorate's drop-in.
    pub fn start_kubelet(&self, host: usize) {
        if self.desired.control_planes.contains(&host) {
            self.hosts[host].unit("kubelet.service", "active", "enabled", &[]);
        }
    }

    /// Checks that every API server whose manifest is anywhere on its host runs and reaches etcd.
    pub fn check_api_servers_reach_etcd(&self) -> Result<(), String> {
        let running = self.simulation.api_servers();
        let has_one = |host: &usize| {
            self.hosts[*host].world().files.keys().any(|path| path.contains("kube-apiserver"))
        };
        let mut hosts = self.desired.control_planes.clone().filter(has_one);
        match hosts.find(|host| running.get(&format!("h{host}")) != Some(&true)) {
            Some(host) => Err(format!(
                "the plan is empty, but an API server cannot reach etcd | h{host} {running:?}"
            )),
            None => Ok(()),
        }
    }
}
