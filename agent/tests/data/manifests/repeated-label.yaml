apiVersion: v1
kind: ConfigMap
metadata:
  name: repeated-label-1
  labels:
    app: a
    app: b
