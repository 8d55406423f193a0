# The pod network: Flannel, with VXLAN between the nodes' declared addresses.
#
# VXLAN is neither encrypted nor authenticated, so open UDP port 8472 only between the nodes.
# Flannel has no network policies. To use another CNI, replace this manifest before the first apply,
# or delete this file and `manifests` in main.hcl. See docs/pod-network.md.

locals {
  flannel = <<-EOT
    apiVersion: v1
    kind: Namespace
    metadata:
      name: kube-flannel
      labels: { pod-security.kubernetes.io/enforce: privileged }
    ---
    apiVersion: v1
    kind: ServiceAccount
    metadata: { name: flannel, namespace: kube-flannel }
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: { name: flannel }
    rules:
      - { apiGroups: [""], resources: [pods], verbs: [get] }
      - { apiGroups: [""], resources: [nodes], verbs: [get, list, watch] }
      - { apiGroups: [""], resources: [nodes/status], verbs: [patch] }
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: flannel }
    roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flannel }
    subjects: [{ kind: ServiceAccount, name: flannel, namespace: kube-flannel }]
    ---
    apiVersion: v1
    kind: ConfigMap
    metadata: { name: kube-flannel-cfg, namespace: kube-flannel }
    data:
      cni-conf.json: |
        {
          "name": "cbr0",
          "cniVersion": "1.0.0",
          "plugins": [
            { "type": "flannel", "delegate": { "hairpinMode": true, "isDefaultGateway": true } },
            { "type": "portmap", "capabilities": { "portMappings": true } }
          ]
        }
      net-conf.json: |
        { "Network": "${local.pod_subnet}", "Backend": { "Type": "vxlan" } }
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: { name: kube-flannel-ds, namespace: kube-flannel }
    spec:
      selector: { matchLabels: { app: flannel } }
      template:
        metadata: { labels: { app: flannel } }
        spec:
          nodeSelector: { kubernetes.io/os: linux }
          tolerations: [{ operator: Exists }]
          hostNetwork: true
          priorityClassName: system-node-critical
          serviceAccountName: flannel
          initContainers:
            - name: install-cni-plugin
              image: ghcr.io/flannel-io/flannel-cni-plugin:v1.10.0-flannel1
              command: [cp, -f, /flannel, /opt/cni/bin/flannel]
              volumeMounts: [{ name: plugins, mountPath: /opt/cni/bin }]
            - name: install-cni
              image: ghcr.io/flannel-io/flannel:v0.28.11
              command: [/opt/bin/install-conf]
              args: [/etc/kube-flannel/cni-conf.json, /etc/cni/net.d/10-flannel.conflist]
              volumeMounts:
                - { name: networks, mountPath: /etc/cni/net.d }
                - { name: configuration, mountPath: /etc/kube-flannel }
          containers:
            - name: kube-flannel
              image: ghcr.io/flannel-io/flannel:v0.28.11
              command: [/opt/bin/flanneld]
              args:
                - --ip-masq
                - --kube-subnet-mgr
                # By default, Flannel takes the interface of the default route, which may be public.
                - --iface=$(NODE_ADDRESS)
                - --healthz-ip=127.0.0.1
                - --healthz-port=8081
              env:
                - { name: NODE_ADDRESS, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
                - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
                - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
              readinessProbe: { httpGet: { host: 127.0.0.1, port: 8081, path: /readyz } }
              resources: { requests: { cpu: 100m, memory: 50Mi } }
              securityContext: { capabilities: { add: [NET_ADMIN, NET_RAW] } }
              volumeMounts:
                - { name: run, mountPath: /run/flannel }
                - { name: configuration, mountPath: /etc/kube-flannel }
                - { name: xtables-lock, mountPath: /run/xtables.lock }
          volumes:
            - { name: configuration, configMap: { name: kube-flannel-cfg } }
            - { name: networks, hostPath: { path: /etc/cni/net.d } }
            - { name: plugins, hostPath: { path: /opt/cni/bin } }
            - { name: run, hostPath: { path: /run/flannel } }
            - { name: xtables-lock, hostPath: { path: /run/xtables.lock, type: FileOrCreate } }
  EOT
}
