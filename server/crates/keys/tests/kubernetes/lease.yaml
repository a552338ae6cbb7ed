apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  creationTimestamp: '2026-12-26T11:56:33Z'
  managedFields:
    - apiVersion: coordination.k8s.io/v1
      fieldsType: FieldsV1
      fieldsV1:
        f:spec:
          f:holderIdentity: {}
          f:renewTime: {}
      manager: node
      operation: Update
      time: '2026-12-26T11:56:33Z'
  name: web
  namespace: shop
  uid: 05deed9f-f240-44cd-a31f-1b7703d1ef1c
spec:
  holderIdentity: web
  renewTime: '2026-01-02T03:04:05.000678Z'
