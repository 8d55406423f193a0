//! The control planes that use a cluster, on the hosts of its first members or on their own.

use std::ops::Range;

use quorate_providers::etcd::simulation::API_SERVER;

use super::life::Life;

impl Life {
    /// Sets up the cluster, and then API servers on these hosts, as kubeadm does.
    pub async fn gets_control_planes(&mut self, hosts: Range<usize>) -> Result<(), String> {
        self.tell(format!("control planes on the hosts {hosts:?}"));
        self.wish.control_planes = hosts.clone();
        hosts.clone().for_each(|host| self.starts_node(host));
        self.settle().await?;
        let urls = self.wish.members.values().map(|(_, at)| format!("https://{at}:2379"));
        let urls = match hosts == (0..self.wish.members.len()) {
            true => "https://127.0.0.1:2379".to_owned(),
            false => urls.collect::<Vec<_>>().join(","),
        };
        let manifest = format!("--etcd-servers={urls}\n");
        hosts.for_each(|host| self.hosts[host].put(API_SERVER, 0o600, manifest.as_bytes()));
        self.settle().await
    }

    /// The kubelet of a control plane runs without a drop-in of Quorate.
    pub fn starts_node(&self, host: usize) {
        if self.wish.control_planes.contains(&host) {
            self.hosts[host].unit("kubelet.service", "active", "enabled", &[]);
        }
    }

    /// Checks that each API server whose manifest is anywhere on its host runs and has an etcd.
    pub fn serves_api_servers(&self) -> Result<(), String> {
        let running = self.simulation.api_servers();
        let has_one = |host: &usize| {
            self.hosts[*host].world().files.keys().any(|path| path.contains("kube-apiserver"))
        };
        let mut hosts = self.wish.control_planes.clone().filter(has_one);
        match hosts.find(|host| running.get(&format!("h{host}")) != Some(&true)) {
            Some(host) => Err(format!(
                "nothing is left to do, and an API server has no etcd | h{host} {running:?}"
            )),
            None => Ok(()),
        }
    }
}
