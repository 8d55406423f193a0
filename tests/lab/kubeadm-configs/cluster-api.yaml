# As in the templates of Cluster API's providers, with the metrics that kube-prometheus asks for.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: workload
controlPlaneEndpoint: 10.77.0.11:6443
apiServer:
  certSANs: [localhost, 127.0.0.1, 0.0.0.0, host.docker.internal]
controllerManager:
  extraArgs:
    - { name: allocate-node-cidrs, value: "false" }
    - { name: bind-address, value: 0.0.0.0 }
    - { name: cloud-provider, value: external }
    - { name: cluster-name, value: workload }
scheduler:
  extraArgs: [{ name: bind-address, value: 0.0.0.0 }]
etcd:
  local:
    dataDir: /var/lib/etcddisk/etcd
    extraArgs:
      - { name: listen-metrics-urls, value: "http://0.0.0.0:2381" }
      - { name: quota-backend-bytes, value: "8589934592" }
networking: { dnsDomain: cluster.local, podSubnet: 192.168.0.0/16, serviceSubnet: 10.128.0.0/12 }
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
