apiVersion: v1
binaryData:
  blob: AP8=
data:
  empty: ''
  flag: 'true'
  number: '1.10'
  text: |
    two
    lines ü
kind: ConfigMap
metadata:
  creationTimestamp: '2026-12-26T11:56:33Z'
  managedFields:
    - apiVersion: v1
      fieldsType: FieldsV1
      fieldsV1:
        f:binaryData:
          .: {}
          f:blob: {}
        f:data:
          .: {}
          f:empty: {}
          f:flag: {}
          f:number: {}
          f:text: {}
      manager: node
      operation: Update
      time: '2026-12-26T11:56:33Z'
  name: web
  namespace: shop
  uid: ca265c9a-5708-4922-8c74-0924a7da32a9
