# Keeps the address of `control_plane_endpoint` on a node whose API server is ready.

locals {
  virtual_ip = {
    address   = "10.0.0.100" # unused, and in the subnet of the nodes
    interface = "eth0"
    router_id = 51 # unique in that subnet
  }

  keepalived_hosts = { for name in keys(local.machines) : name => module.kubernetes.hosts[name] }
}

resource "host_package" "keepalived" {
  for_each = local.keepalived_hosts

  host  = each.value
  names = ["keepalived", "curl"]
}

# The file names no peer, so replacing a node restarts keepalived on no other.
resource "host_file" "keepalived" {
  for_each = local.keepalived_hosts

  host    = each.value
  path    = "/etc/keepalived/keepalived.conf"
  content = <<-EOT
    global_defs {
      enable_script_security
      script_user nobody
    }

    vrrp_script api_server {
      script "/usr/bin/curl --fail --silent --insecure --max-time 2 https://127.0.0.1:6443/readyz"
      interval 2
      fall 2
      rise 1
      init_fail
    }

    vrrp_instance kubernetes {
      state BACKUP
      nopreempt
      interface ${local.virtual_ip.interface}
      virtual_router_id ${local.virtual_ip.router_id}
      virtual_ipaddress {
        ${local.virtual_ip.address}
      }
      track_script {
        api_server
      }
    }
  EOT
}

resource "systemd_service" "keepalived" {
  for_each = local.keepalived_hosts

  host       = each.value
  name       = "keepalived.service"
  restart_on = { configuration = host_file.keepalived[each.key].sha256 }

  depends_on = [host_package.keepalived]
}
