apiVersion: v1
kind: Service
metadata:
  creationTimestamp: '2026-12-26T11:56:33Z'
  managedFields:
    - apiVersion: v1
      fieldsType: FieldsV1
      fieldsV1:
        f:spec:
          f:internalTrafficPolicy: {}
          f:ports:
            .: {}
            k:{"port":80,"protocol":"TCP"}:
              .: {}
              f:port: {}
              f:protocol: {}
              f:targetPort: {}
          f:sessionAffinity: {}
          f:type: {}
      manager: node
      operation: Update
      time: '2026-12-26T11:56:33Z'
  name: web
  namespace: shop
  uid: d8c3aa6a-36f9-4f74-972e-e0c317bb7ad3
spec:
  clusterIP: 10.96.0.95
  clusterIPs:
    - 10.96.0.95
  internalTrafficPolicy: Cluster
  ipFamilies:
    - IPv4
  ipFamilyPolicy: SingleStack
  ports:
    - port: 80
      protocol: TCP
      targetPort: http
  sessionAffinity: None
  type: ClusterIP
status:
  loadBalancer: {}
