# The kernel accepts VXLAN on every interface and from every sender, and delivers the packet inside
# to any pod. These rules leave that to the private network of the nodes.
#
# They list no other node. So a new worker changes no other machine, and one that a user joins by
# hand works too.
variable "vxlan_firewall" {
  type        = bool
  default     = false
  nullable    = false
  description = "If true, each node accepts VXLAN (UDP port 8472) only from private addresses, at its declared address and on the interface that has it. It also drops the VXLAN that its pods send. Every node needs a private IPv4 address. Quorate installs nftables."

  validation {
    condition     = !var.vxlan_firewall || length(local.not_private) == 0
    error_message = "The other nodes would drop the pod traffic of ${join(", ", local.not_private)}. Declare each node with an IP address in ${join(", ", local.private_networks)}. If a node has none, remove vxlan_firewall, and open UDP port 8472 only to the nodes in a firewall of your own."
  }
}

locals {
  # Those of RFC 1918, and that of RFC 6598, which VPNs such as Tailscale use.
  private_networks = ["10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16"]

  not_private = [for name, address in local.addresses : "${name} (${address})" if !anytrue([
    for network in local.private_networks : try(cidrhost("${address}/${split("/", network)[1]}", 0) == cidrhost(network, 0), false)
  ])]

  vxlan_nodes = { for name, address in local.addresses : name => address if var.vxlan_firewall }
  vxlan_table = "inet quorate-vxlan"
}

resource "host_package" "vxlan_firewall" {
  for_each = local.vxlan_nodes

  host  = local.hosts[each.key]
  names = ["nftables"]
}

# A packet must pass every table. So this one opens no port that ufw or firewalld has closed, and
# nothing that they or a CNI accept gets past it.
resource "host_file" "vxlan_firewall" {
  for_each = local.vxlan_nodes

  host      = local.hosts[each.key]
  path      = "/etc/quorate-vxlan.nft"
  overwrite = true
  content   = <<-EOT
    table ${local.vxlan_table}
    delete table ${local.vxlan_table}
    table ${local.vxlan_table} {
      chain input {
        type filter hook input priority filter; policy accept;
        # A Service must not lead from another port to this one.
        udp dport 8472 ct status dnat drop
        # `fib` matches only if the packet has arrived on the interface that has this address.
        udp dport 8472 ip saddr { ${join(", ", local.private_networks)} } ip daddr ${each.value} fib daddr . iif type local accept
        udp dport 8472 drop
      }
      chain forward {
        type filter hook forward priority filter; policy accept;
        # Masquerading would give a pod's packet the address of this node, which the others accept.
        udp dport 8472 drop
      }
    }
  EOT
}

# Like the unit in ../etcd-common/firewall.hcl, this one loads its table again whenever the table
# changes, as after `nft flush ruleset`. Without the default dependencies, a shutdown does not stop
# it, which would open the port while the pods still run.
resource "host_file" "vxlan_firewall_unit" {
  for_each = local.vxlan_nodes

  host      = local.hosts[each.key]
  path      = "/etc/systemd/system/quorate-vxlan.service"
  overwrite = true
  content   = <<-EOT
    [Unit]
    Description=Firewall rules for the VXLAN of the pod network
    DefaultDependencies=no
    After=sysinit.target nftables.service
    Before=kubelet.service
    StartLimitIntervalSec=0

    [Service]
    ExecStartPre=/usr/sbin/nft -f ${host_file.vxlan_firewall[each.key].path}
    ExecStart=/bin/bash -c 'rules=$$(nft --terse list table ${local.vxlan_table}) && \
      while [ "$$(nft --terse list table ${local.vxlan_table} 2>&1)" = "$$rules" ] || nft -f ${host_file.vxlan_firewall[each.key].path}; do \
        read -rt 5 || [ $$? -gt 128 ] || break; \
      done < <(nft monitor | grep --line-buffered "${local.vxlan_table}"); exit 1'
    ExecStopPost=-/bin/bash -c '[ "$$SERVICE_RESULT" != success ] || nft delete table ${local.vxlan_table}'
    Restart=on-failure
    RestartSec=1

    [Install]
    WantedBy=multi-user.target
  EOT
}

resource "systemd_service" "vxlan_firewall" {
  for_each = local.vxlan_nodes

  host            = local.hosts[each.key]
  name            = "quorate-vxlan.service"
  stop_on_destroy = true
  restart_on = {
    packages = join(",", host_package.vxlan_firewall[each.key].names)
    rules    = host_file.vxlan_firewall[each.key].sha256
    unit     = host_file.vxlan_firewall_unit[each.key].sha256
  }
}
