# Without `control_plane_endpoint`, each node reaches the API servers through an HAProxy on its own
# loopback address. That address never changes, so no kubeconfig does when a node is replaced.
#
# The proxy uses the servers of two files. `haproxy.cfg` gets the declared ones before any node joins,
# and `joined.cfg` gets them after all have joined. In between, it has the old and the new servers.
locals {
  api_proxy_endpoint = "127.0.0.1:7445"
  endpoint           = var.control_plane_endpoint == null ? local.api_proxy_endpoint : var.control_plane_endpoint
  api_proxy_nodes    = { for name, address in local.addresses : name => address if local.endpoint == local.api_proxy_endpoint }

  api_servers      = sort(values(var.nodes))
  api_server_lines = join("", [for address in local.api_servers : "  server ${address} ${address}:6443\n"])

  api_proxy_settings = <<-EOT
    global
      log stdout format raw daemon notice
      maxconn 4000
      # After a reload, the old process serves its connections for this long.
      hard-stop-after 1h

    listen kubernetes
      bind ${local.api_proxy_endpoint}
      mode tcp
      log global
      balance leastconn
      retries 3
      option redispatch 1
      timeout connect 2s
      timeout check 5s
      # A watch or `kubectl exec` can be silent for long.
      timeout client 1h
      timeout server 1h
      # An old process runs no health checks, so only the kernel tells it of a dead server.
      option srvtcpka
      srvtcpka-idle 10s
      srvtcpka-intvl 5s
      srvtcpka-cnt 3
      # The clients verify the server. This node has no CA before it joins.
      option httpchk GET /readyz
      default-server check check-ssl verify none inter 2s downinter 1s fall 3 rise 1 on-marked-down shutdown-sessions tcp-ut 30s
  EOT

  api_proxy_configuration = "${local.api_proxy_settings}${local.api_server_lines}"
  api_proxy_merge         = "{ cat haproxy.cfg; grep -svxFf haproxy.cfg joined.cfg || true; } > /run/quorate-api-proxy/haproxy.cfg"

  # Under SELinux, an HAProxy that systemd starts directly may not connect to port 6443. Through
  # `env`, it runs as unconfined_service_t, like etcd and the kubelet. (fedora-selinux/selinux-policy:
  # init.te, rhcs.te and unconfined.te.) Debian and Ubuntu have no such policy.
  api_proxy_program = { for name in keys(local.api_proxy_nodes) : name => (
    contains(["debian", "ubuntu"], try(coalesce(local.hosts[name].os.id), "debian")) ? "/usr/sbin/haproxy" : "/usr/bin/env /usr/sbin/haproxy"
  ) }
}

resource "host_package" "api_proxy" {
  for_each = local.api_proxy_nodes

  host  = local.hosts[each.key]
  names = ["haproxy"]
}

resource "host_directory" "api_proxy" {
  for_each = local.api_proxy_nodes

  host = local.hosts[each.key]
  path = "/etc/quorate-api-proxy"
}

resource "host_file" "api_proxy" {
  for_each = local.api_proxy_nodes

  host      = local.hosts[each.key]
  path      = "${host_directory.api_proxy[each.key].path}/haproxy.cfg"
  content   = local.api_proxy_configuration
  overwrite = true
}

resource "host_file" "api_proxy_unit" {
  for_each = local.api_proxy_nodes

  host      = local.hosts[each.key]
  path      = "/etc/systemd/system/quorate-api-proxy.service"
  overwrite = true
  content   = <<-EOT
    [Unit]
    Description=Local proxy to the Kubernetes API servers
    Before=kubelet.service
    StartLimitIntervalSec=0

    [Service]
    Type=notify
    User=haproxy
    NoNewPrivileges=yes
    WorkingDirectory=/etc/quorate-api-proxy
    RuntimeDirectory=quorate-api-proxy
    ExecStartPre=/bin/sh -c '${local.api_proxy_merge}'
    ExecStart=${local.api_proxy_program[each.key]} -Ws -f /run/quorate-api-proxy/haproxy.cfg
    ExecReload=/bin/sh -c '${local.api_proxy_merge}'
    ExecReload=${local.api_proxy_program[each.key]} -c -f /run/quorate-api-proxy/haproxy.cfg
    ExecReload=/bin/sh -c 'kill -USR2 $$MAINPID'
    KillMode=mixed
    SuccessExitStatus=143
    Restart=always
    RestartSec=1
    OOMScoreAdjust=-999

    [Install]
    WantedBy=multi-user.target
  EOT
}

resource "systemd_service" "api_proxy" {
  for_each = local.api_proxy_nodes

  host            = local.hosts[each.key]
  name            = "quorate-api-proxy.service"
  stop_on_destroy = true
  reload_on = {
    api_servers   = join(",", local.api_servers)
    configuration = host_file.api_proxy[each.key].sha256
    packages      = join(",", host_package.api_proxy[each.key].names)
    unit          = host_file.api_proxy_unit[each.key].sha256
  }
}

resource "host_file" "api_proxy_joined" {
  for_each = local.api_proxy_nodes

  host      = local.hosts[each.key]
  path      = "${host_directory.api_proxy[each.key].path}/joined.cfg"
  content   = local.api_server_lines
  overwrite = true

  depends_on = [kubeadm_cluster.this, kubeadm_join.control_plane]
}

resource "host_file" "api_proxy_reload" {
  for_each = local.api_proxy_nodes

  host      = local.hosts[each.key]
  path      = "/etc/systemd/system/quorate-api-proxy-reload.service"
  overwrite = true
  content   = <<-EOT
    [Unit]
    Description=Reload the local proxy to the Kubernetes API servers

    [Service]
    Type=oneshot
    ExecStart=systemctl try-reload-or-restart quorate-api-proxy.service
  EOT
}

# A job, because a second resource for the proxy's own unit would stop it before its node has left.
resource "systemd_service" "api_proxy_reload" {
  for_each = local.api_proxy_nodes

  host            = local.hosts[each.key]
  name            = "quorate-api-proxy-reload.service"
  oneshot         = true
  stop_on_destroy = true
  restart_on = {
    api_servers = host_file.api_proxy_joined[each.key].sha256
    unit        = host_file.api_proxy_reload[each.key].sha256
  }
}
