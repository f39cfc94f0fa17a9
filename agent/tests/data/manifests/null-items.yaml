apiVersion: v1
kind: List
items: null
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: null-items-1
