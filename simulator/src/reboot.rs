//! Simulates the commands that reboot a host, terminate a member's process or open a firewall.

use quorate_transport::fake::{HostFault, World};

use super::{Inner, upgrade};

/// The number of queries that a host and its member answer after `systemctl reboot` has returned.
const SHUTDOWN_QUERIES: u32 = 8;

impl Inner {
    pub(super) fn run_command(&mut self, host: &str, world: &mut World, argv: &[String]) {
        let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
        // A test that has pods names its hosts after their nodes.
        self.workload.run_command(host, &argv);
        match &argv[..] {
            ["systemctl", "reboot"] => {
                world.reboots += 1;
                self.shutting_down.entry(host.to_owned()).or_insert(SHUTDOWN_QUERIES);
            }
            ["sh", "-c", script] if script.starts_with("kill ") => {
                self.processes.retain(|_, process| *script != format!("kill {}", process.pid));
                self.elect(&format!("{host} terminated a member"));
            }
            ["sh", "-c", script, _table, _set, source] if script.contains("nft add element") => {
                self.admit(host, source);
            }
            ["kubeadm", arguments @ ..] => self.run_kubeadm(host, world, arguments),
            [path, arguments @ ..] if path.ends_with("/kubeadm") => {
                self.run_staged_kubeadm(host, world, path, arguments);
            }
            ["mv", _, "/usr/local/bin/kubelet"] => self.replace_kubelet(host, world),
            ["sh", "-c", _, "repair", backups, paths @ ..] => {
                upgrade::repair(world, backups, paths)
            }
            ["sh", "-c", _, "remove", paths @ ..] => {
                world.files.retain(|path, _| !paths.contains(&path.as_str()));
            }
            ["sh", "-c", _, "serving", name] => super::kubelet_pki::install(world, name),
            _ => {}
        }
    }

    /// Stops the processes of a rebooting host once its shutdown is over, and boots it again.
    pub(super) fn continue_shutdown(&mut self, host: &str, world: &mut World) {
        let Some(left) = self.shutting_down.remove(host) else { return };
        if left > 0 {
            self.shutting_down.insert(host.to_owned(), left - 1);
            return;
        }
        self.processes.retain(|(of, _), _| of != host);
        self.api_servers.remove(host);
        self.elect(&format!("{host} rebooted"));
        if world.fails_to_boot {
            self.dead.insert(host.to_owned());
            world.fault = Some((0, HostFault::Unreachable));
        } else {
            *self.boots.entry(host.to_owned()).or_default() += 1;
        }
    }
}

impl super::Simulation {
    /// Returns true if a host has been told to reboot and is still up.
    pub fn is_shutting_down(&self) -> bool {
        !self.inner().shutting_down.is_empty()
    }
}
