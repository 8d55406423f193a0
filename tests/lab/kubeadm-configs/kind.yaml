# As in kubernetes-sigs/kind, pkg/cluster/internal/kubeadm/config.go.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: kind
controlPlaneEndpoint: 10.77.0.11:6443
apiServer:
  certSANs: [localhost, 127.0.0.1]
  extraArgs: [{ name: runtime-config, value: "" }]
controllerManager:
  extraArgs: [{ name: enable-hostpath-provisioner, value: "true" }]
scheduler: {}
networking: { podSubnet: 10.244.0.0/16, serviceSubnet: 10.96.0.0/16 }
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failSwapOn: false
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0% }
