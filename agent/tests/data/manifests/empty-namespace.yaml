apiVersion: v1
kind: ConfigMap
metadata:
  name: empty-namespace-1
  namespace:
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: empty-namespace-2
  namespace: ""
