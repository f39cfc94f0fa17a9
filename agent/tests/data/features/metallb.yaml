apiVersion: "metallb.io/v1beta1"
kind: "IPAddressPool"
metadata:
  name: "kindling"
  namespace: "metallb-system"
spec:
  addresses:
  - "10.0.0.200-10.0.0.220"
  - "10.0.0.224-10.0.0.239"
---
apiVersion: "metallb.io/v1beta1"
kind: "L2Advertisement"
metadata:
  name: "kindling"
  namespace: "metallb-system"
spec:
  ipAddressPools:
  - "kindling"
