# As in kubermatic/kubeone, pkg/templates/kubeadm.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: production
controlPlaneEndpoint: 10.77.0.11:6443
certificateValidityPeriod: 8760h
caCertificateValidityPeriod: 87600h
apiServer:
  certSANs: [10.77.0.11, api.example.org]
  extraArgs:
    - { name: enable-admission-plugins, value: NodeRestriction }
    - { name: endpoint-reconciler-type, value: lease }
    - { name: kubelet-certificate-authority, value: /etc/kubernetes/pki/ca.crt }
    - { name: kubelet-preferred-address-types, value: "InternalIP,ExternalIP,Hostname" }
    - { name: profiling, value: "false" }
    - { name: request-timeout, value: 1m }
    - { name: service-node-port-range, value: 30000-32767 }
    - name: tls-cipher-suites
      value: TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
controllerManager:
  extraArgs:
    - { name: profiling, value: "false" }
    - { name: terminated-pod-gc-threshold, value: "1000" }
scheduler:
  extraArgs: [{ name: profiling, value: "false" }]
etcd:
  local:
    extraArgs:
      - { name: corrupt-check-time, value: 240m }
      - name: cipher-suites
        value: TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256
networking: { dnsDomain: cluster.local, podSubnet: 10.244.0.0/16, serviceSubnet: 10.96.0.0/12 }
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
readOnlyPort: 0
rotateCertificates: true
serverTLSBootstrap: true
containerLogMaxSize: 100Mi
containerLogMaxFiles: 5
authentication: { anonymous: { enabled: false } }
kubeReserved: { cpu: 200m, memory: 200Mi }
systemReserved: { cpu: 200m, memory: 200Mi }
