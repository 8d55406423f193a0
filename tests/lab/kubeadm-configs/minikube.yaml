# As in kubernetes/minikube, pkg/minikube/bootstrapper/bsutil/ktmpl.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: mk
controlPlaneEndpoint: 10.77.0.11:6443
certificatesDir: /var/lib/minikube/certs
apiServer:
  certSANs: [127.0.0.1, localhost, 10.77.0.11]
controllerManager:
  extraArgs:
    - { name: allocate-node-cidrs, value: "true" }
    - { name: leader-elect, value: "false" }
scheduler:
  extraArgs: [{ name: leader-elect, value: "false" }]
etcd:
  local: { dataDir: /var/lib/minikube/etcd }
networking: { dnsDomain: cluster.local, podSubnet: 10.244.0.0/16, serviceSubnet: 10.96.0.0/12 }
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
hairpinMode: hairpin-veth
runtimeRequestTimeout: 15m
failSwapOn: false
