# The pod network: Flannel connects the pods through the nodes' declared addresses, and kube-router
# enforces network policies.
#
# Flannel's backend cannot change on a running cluster. To use another CNI, replace this manifest
# before the first apply. See docs/pod-network.md.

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
    ---
    apiVersion: v1
    kind: ServiceAccount
    metadata: { name: kube-router, namespace: kube-system }
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: { name: kube-router }
    rules:
      - { apiGroups: [""], resources: [nodes], verbs: [get, list, watch] }
      - { apiGroups: [""], resources: [namespaces, pods, services], verbs: [list, watch] }
      - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
      - { apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch] }
    ---
    apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: kube-router }
    roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-router }
    subjects: [{ kind: ServiceAccount, name: kube-router, namespace: kube-system }]
    ---
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: { name: kube-router, namespace: kube-system }
    spec:
      selector: { matchLabels: { k8s-app: kube-router } }
      template:
        metadata: { labels: { k8s-app: kube-router } }
        spec:
          nodeSelector: { kubernetes.io/os: linux }
          tolerations: [{ operator: Exists }]
          hostNetwork: true
          priorityClassName: system-node-critical
          serviceAccountName: kube-router
          containers:
            - name: kube-router
              image: docker.io/cloudnativelabs/kube-router:v2.12.1
              args:
                # Only the policy controller runs. Flannel routes, and kube-proxy serves Services.
                - --run-firewall=true
                - --run-router=false
                - --run-service-proxy=false
                - --enable-cni=false
                # This must be the cluster's `serviceSubnet`.
                - --service-cluster-ip-range=10.96.0.0/12
                - --health-addr=127.0.0.1
                - --health-port=20244
                - --metrics-port=0
              env:
                - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
              readinessProbe:
                httpGet: { host: 127.0.0.1, port: 20244, path: /healthz }
                periodSeconds: 5
              # A controller that hangs would leave the policies of new pods unenforced.
              livenessProbe:
                httpGet: { host: 127.0.0.1, port: 20244, path: /healthz }
                timeoutSeconds: 5
                failureThreshold: 6
              resources: { requests: { cpu: 50m, memory: 50Mi } }
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL], add: [NET_ADMIN, NET_RAW] }
              volumeMounts: [{ name: xtables-lock, mountPath: /run/xtables.lock }]
          volumes:
            - { name: xtables-lock, hostPath: { path: /run/xtables.lock, type: FileOrCreate } }
  EOT
}
