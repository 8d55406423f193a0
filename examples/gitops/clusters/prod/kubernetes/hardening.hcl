# Pod Security, and the settings of the CIS Kubernetes Benchmark that kubeadm lacks and that break no
# workload. Edit them or add your own, and apply.
locals {
  api_server = {
    extraArgs = {
      audit-log-maxage    = 30
      audit-log-maxbackup = 10
      audit-log-maxsize   = 100
      audit-log-path      = "/var/log/kubernetes/audit.log"
      audit-policy-file   = "/etc/kubernetes/audit/policy.yaml"
      profiling           = false
      tls-cipher-suites   = join(",", local.cipher_suites)

      admission-control-config-file = "/etc/kubernetes/admission/config.yaml"

      # Ends open watches at a restart. Otherwise they hold up the API server until it is killed.
      shutdown-watch-termination-grace-period = "5s"
    }
    extraVolumes = [
      {
        name      = "admission"
        hostPath  = "/etc/kubernetes/admission"
        mountPath = "/etc/kubernetes/admission"
        readOnly  = true
      },
      {
        name      = "audit"
        hostPath  = "/etc/kubernetes/audit"
        mountPath = "/etc/kubernetes/audit"
        readOnly  = true
      },
      {
        name      = "audit-log"
        hostPath  = "/var/log/kubernetes"
        mountPath = "/var/log/kubernetes"
        pathType  = "DirectoryOrCreate"
      },
    ]
  }

  controller_manager = { extraArgs = { profiling = false, terminated-pod-gc-threshold = 1000 } }
  scheduler          = { extraArgs = { profiling = false } }
  kubelet            = merge(local.reserved, { tlsCipherSuites = local.cipher_suites })

  # Pods cannot request what is reserved. The system's share includes etcd, and the other is for the
  # kubelet and containerd. Raise both on large machines.
  reserved = {
    systemReserved = { cpu = "250m", memory = "384Mi" }
    kubeReserved   = { cpu = "100m", memory = "128Mi" }
  }

  files = {
    "/etc/kubernetes/admission/config.yaml" = local.admission
    "/etc/kubernetes/audit/policy.yaml"     = local.audit_policy
  }

  cipher_suites = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
  ]

  # Records who has changed anything, used a Secret or entered a pod. The first rule that matches
  # counts. Any level above Metadata would write the contents of Secrets and tokens to the log.
  audit_policy = <<-EOT
    apiVersion: audit.k8s.io/v1
    kind: Policy
    omitStages: [RequestReceived]
    rules:
      - level: Metadata
        resources:
          - resources: [secrets, configmaps, pods/attach, pods/exec, pods/portforward]
          - resources: [nodes/proxy, pods/proxy, services/proxy]
      - level: None
        verbs: [get, list, watch]
      - level: None
        verbs: [update]
        resources: [{ group: coordination.k8s.io, resources: [leases] }]
      - level: Metadata
  EOT

  # Refuses pods that could become root on their node, and so read the keys of the cluster. To allow
  # them in a namespace, give it the label pod-security.kubernetes.io/enforce=privileged.
  admission = <<-EOT
    apiVersion: apiserver.config.k8s.io/v1
    kind: AdmissionConfiguration
    plugins:
      - name: PodSecurity
        configuration:
          apiVersion: pod-security.admission.config.k8s.io/v1
          kind: PodSecurityConfiguration
          defaults: { enforce: baseline, warn: baseline }
          exemptions: { namespaces: [kube-system] }
  EOT
}
