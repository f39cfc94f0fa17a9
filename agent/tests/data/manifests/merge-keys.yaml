apiVersion: v1
kind: List
items:
- &base
  apiVersion: v1
  kind: ConfigMap
  metadata: {name: merge-keys-1}
- <<: *base
  metadata: {name: merge-keys-2}
