locals {
  filtered = { for name, address in var.members : name => address if var.clients != null }
  peers    = concat(["127.0.0.1", "::1"], values(local.addresses), compact([for member in local.members : member.peer_address]))
  sources  = { client = distinct(concat(local.peers, values(var.control_planes), var.clients == null ? [] : var.clients)), peer = local.peers }

  # Each cluster on a host has its own table. The prefix keeps the name from being an nft keyword.
  table = "inet ${startswith(local.name, "etcd") ? "" : "etcd-"}${local.name}"

  firewall = var.clients == null ? null : { table = local.table, unit = "${local.name}-firewall.service" }

  # The members' ports, and any others that the listen-*-urls flags open.
  ports = { for kind, default in { client = tostring(coalesce(var.client_port, 2379)), peer = tostring(coalesce(var.peer_port, 2380)) } : kind => join(", ", distinct(flatten([default, [
    for args in concat([var.extra_args], values(var.member_extra_args)) : [for flag, urls in args : regexall(":([0-9]+)(?:,|$)", urls) if startswith(flag, "listen-${kind}-")]
  ]]))) }
}

# Uses a separate nftables table, so other firewall rules on the host are unaffected.
resource "host_file" "firewall" {
  for_each = local.filtered

  host    = local.hosts[each.key]
  path    = "/etc/${local.name}-firewall.nft"
  content = <<-EOT
    table ${local.table}
    delete table ${local.table}
    table ${local.table} {
      # Members that are listed but not configured, or the reverse. A join adds them.
      set listed_ip { type ipv4_addr; timeout 1h; }
      set listed_ip6 { type ipv6_addr; timeout 1h; }
      chain input {
        type filter hook input priority filter; policy accept;
        # A member that is being removed keeps its connections, because it still votes.
        tcp dport { ${local.ports.peer} } tcp flags & syn == 0 accept
        ${join("\n    ", flatten([for kind, sources in local.sources : [for source in sources : "tcp dport { ${local.ports[kind]} } ${strcontains(source, ":") ? "ip6" : "ip"} saddr ${source} accept"]]))}
        tcp dport { ${join(", ", values(local.ports))} } ip saddr @listed_ip accept
        tcp dport { ${join(", ", values(local.ports))} } ip6 saddr @listed_ip6 accept
        tcp dport { ${join(", ", values(local.ports))} } drop
      }
    }
  EOT
}

# Reloading or starting nftables.service flushes every table. This unit reloads its table whenever
# the table changes, and fails if it cannot, so the unit's state shows whether the rules are loaded.
# The ports are open between a flush and the reload. A table with the `owner` flag needs Linux 5.12.
resource "host_file" "firewall_service" {
  for_each = local.filtered

  host    = local.hosts[each.key]
  path    = "/etc/systemd/system/${local.name}-firewall.service"
  content = <<-EOT
    [Unit]
    Description=Firewall rules for the etcd client and peer ports
    After=nftables.service
    Before=${local.runner_unit}

    [Service]
    ExecStartPre=/usr/sbin/nft -f ${host_file.firewall[each.key].path}
    ExecStart=/bin/bash -c 'rules=$$(nft --terse list table ${local.table}) && \
      while [ "$$(nft --terse list table ${local.table} 2>&1)" = "$$rules" ] || nft -f ${host_file.firewall[each.key].path}; do \
        read -rt 5 || [ $$? -gt 128 ] || break; \
      done < <(nft monitor | grep --line-buffered "${local.table}"); exit 1'
    ExecStopPost=-/bin/bash -c '[ "$$SERVICE_RESULT" != success ] || nft delete table ${local.table}'
    Restart=on-failure

    [Install]
    WantedBy=multi-user.target
  EOT
}

resource "systemd_service" "firewall" {
  for_each = local.filtered

  host       = local.hosts[each.key]
  name       = "${local.name}-firewall.service"
  restart_on = { rules = host_file.firewall[each.key].sha256, unit = host_file.firewall_service[each.key].sha256 }

  # After a lost state, the unit is already running when it is created.
  stop_on_destroy = true
}
