# The pod network of `lab kubernetes`, installed as a real CNI is: by a DaemonSet that writes to
# /opt/cni/bin and /etc/cni/net.d. The pods of hN are in 10.244.N.0/24.
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: cni, namespace: kube-system }
spec:
  selector: { matchLabels: { app: cni } }
  template:
    metadata: { labels: { app: cni } }
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 1
      tolerations: [{ operator: Exists }]
      volumes:
        - { name: bin, hostPath: { path: /opt/cni/bin, type: DirectoryOrCreate } }
        - { name: conf, hostPath: { path: /etc/cni/net.d, type: DirectoryOrCreate } }
      containers:
        - name: cni
          image: lab.test/cni:1
          securityContext: { capabilities: { add: [NET_ADMIN] } }
          env: [{ name: ADDRESS, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }]
          volumeMounts:
            - { name: bin, mountPath: /opt/cni/bin }
            - { name: conf, mountPath: /etc/cni/net.d }
          command:
            - sh
            - -ec
            - |
              trap exit TERM
              own=${ADDRESS#10.77.0.1}
              for n in 1 2 3 4 5 6 7 8 9; do
                [ $n = $own ] || ip route replace 10.244.$n.0/24 via 10.77.0.1$n
              done
              cp -f /plugins/* /opt/cni/bin
              cat > /etc/cni/net.d/10-lab.conflist <<X
              {"cniVersion": "0.3.1", "name": "lab", "plugins": [{"type": "ptp", "ipam": {
                "type": "host-local", "dataDir": "/run/cni-leases",
                "subnet": "10.244.$own.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
              X
              sleep 1000000 & wait
