# The workload that judges a Kubernetes cluster: a web server whose only page is a Secret.
apiVersion: v1
kind: Namespace
metadata: { name: judge }
---
apiVersion: v1
kind: Secret
metadata: { name: web, namespace: judge }
stringData: { index.html: from-the-secret }
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: judge }
spec:
  type: NodePort
  selector: { app: web }
  ports: [{ port: 80, nodePort: 30001 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: web, namespace: judge }
spec:
  minAvailable: 1
  selector: { matchLabels: { app: web } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: judge }
spec:
  replicas: 2
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      # `workload deploy` removes the next line if the cluster has two workers.
      tolerations: [{ key: node-role.kubernetes.io/control-plane, operator: Exists }]
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          labelSelector: { matchLabels: { app: web } }
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # A cordoned node does not count, so an evicted replica can join the other one.
          nodeTaintsPolicy: Honor
      volumes: [{ name: page, secret: { secretName: web } }]
      containers:
        - name: web
          image: lab.test/busybox:1
          # As PID 1, httpd would ignore SIGTERM.
          command: [sh, -c, "trap exit TERM; httpd -f -h /www & wait"]
          volumeMounts: [{ name: page, mountPath: /www }]
          readinessProbe: { httpGet: { port: 80 }, periodSeconds: 5, timeoutSeconds: 5 }
          # The replica serves until every kube-proxy has removed it.
          lifecycle: { preStop: { exec: { command: [sleep, "3"] } } }
