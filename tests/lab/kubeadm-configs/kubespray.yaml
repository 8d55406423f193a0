# As in kubernetes-sigs/kubespray, roles/kubernetes/control-plane/templates, with etcd run by kubeadm.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: cluster.local
controlPlaneEndpoint: 10.77.0.11:6443
certificatesDir: /etc/kubernetes/ssl
encryptionAlgorithm: RSA-2048
apiServer:
  certSANs: [kubernetes, localhost, 127.0.0.1, lb-apiserver.kubernetes.local]
  extraArgs:
    - { name: anonymous-auth, value: "True" }
    - { name: bind-address, value: "::" }
    - { name: default-not-ready-toleration-seconds, value: "300" }
    - { name: enable-aggregator-routing, value: "False" }
    - { name: event-ttl, value: 1h0m0s }
    - { name: profiling, value: "False" }
    - { name: storage-backend, value: etcd3 }
controllerManager:
  extraArgs:
    - { name: node-cidr-mask-size, value: "24" }
    - { name: terminated-pod-gc-threshold, value: "12500" }
etcd:
  local:
    extraArgs:
      - { name: auto-compaction-retention, value: "8" }
      - { name: election-timeout, value: "5000" }
      - { name: heartbeat-interval, value: "250" }
networking: { dnsDomain: cluster.local, podSubnet: 10.233.64.0/18, serviceSubnet: 10.233.0.0/18 }
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
clusterDNS: [169.254.25.10]
