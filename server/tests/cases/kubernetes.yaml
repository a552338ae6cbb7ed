# Objects with explicit zeros, embedded structs, quantities, ports by name and number, and binary data.
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: shop}, automountServiceAccountToken: false}
- {apiVersion: v1, kind: Secret, metadata: {name: db, namespace: shop}, stringData: {password: example}}
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: web, namespace: shop}
  data: {empty: "", flag: "true", number: "1.10", text: "two\nlines ü\n"}
  binaryData: {blob: AP8=}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: shop}
  spec:
    replicas: 0
    selector: &selector {matchLabels: {app: web}}
    template: &template
      metadata: {labels: {app: web}}
      spec: &pod
        containers:
          - name: web
            image: web:1
            ports: [{name: http, containerPort: 80}]
            envFrom: [{configMapRef: {name: web}}]
            resources: {limits: {cpu: 500m, memory: 1Gi}}
            readinessProbe: {httpGet: {path: /, port: http}}
            livenessProbe: {tcpSocket: {port: 80}}
            securityContext: {runAsUser: 0, allowPrivilegeEscalation: false}
        volumes: [{name: tmp, emptyDir: {}}, {name: db, secret: {secretName: db}}]
- {apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop}, spec: *pod}
- {apiVersion: v1, kind: PodTemplate, metadata: {name: web, namespace: shop}, template: *template}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: web, namespace: shop}, spec: {selector: *selector, template: *template}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: web, namespace: shop}, spec: {selector: *selector, template: *template}}
- {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: web, namespace: shop}, revision: 0, data: {spec: {a: 1}}}
- {apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {ports: [{port: 80, targetPort: http}]}}
- {apiVersion: v1, kind: Node, metadata: {name: node1}, spec: {unschedulable: true}}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: data}
  spec: {capacity: {storage: 5Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /data}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: report, namespace: shop}
  spec:
    schedule: 0 3 * * *
    jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: report, image: report}]}}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web, namespace: shop}
  spec: {rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: web, namespace: shop}
  spec: {selector: *selector, maxUnavailable: 0}
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata: {name: web, namespace: shop}
  spec: {holderIdentity: web, renewTime: "2026-01-02T03:04:05.000678Z"}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local}, provisioner: example.com/local}
