//! Recognizes the members that Kubespray has installed. Each of its runs writes their unit, their
//! settings and their binary again, even over a later release of etcd, which then cannot start.

/// Returns true for the unit that Kubespray writes. Quorate's may name the same settings file, but
/// has another type. (Kubespray, roles/etcd/templates/etcd-host.service.j2)
pub fn has_written(unit: &str) -> bool {
    let has_line = |expected: &str| unit.lines().any(|line| line.trim() == expected);
    has_line("EnvironmentFile=/etc/etcd.env") && has_line("Type=notify")
}

/// How to keep Kubespray away from etcd. The three playbooks run its role `etcd` under that tag.
/// (Kubespray, playbooks/install_etcd.yml) Its inventory decides the API servers' `--etcd-servers`.
pub const KEEP_AWAY: &str = "Pass --skip-tags=etcd to every run of Kubespray's cluster.yml, \
    upgrade-cluster.yml and scale.yml, and keep its inventory group `etcd` equal to `members`. Do \
    not run reset.yml, remove-node.yml or recover-control-plane.yml on the members' hosts.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_of_quorate_with_the_settings_file_of_kubespray_is_told_apart() {
        assert!(has_written("[Service]\nType=notify\nEnvironmentFile=/etc/etcd.env\n"));
        assert!(!has_written("[Service]\nType=exec\nEnvironmentFile=/etc/etcd.env\n"));
        assert!(!has_written("[Service]\nType=notify\nEnvironmentFile=-/etc/default/%p\n"));
    }
}
