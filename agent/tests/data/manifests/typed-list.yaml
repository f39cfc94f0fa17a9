apiVersion: v1
kind: ConfigMapList
items:
- metadata:
    name: typed-list-1
