# A Service of two pods as one that must not fail is written: with a budget, a probe, and time to be forgotten before a pod ends.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      terminationGracePeriodSeconds: 6
      containers:
        - name: shop
          image: kindling.test/tools:1
          imagePullPolicy: IfNotPresent
          command: [sh, -c, "mkdir -p /tmp/www && echo open >/tmp/www/index.html && exec httpd -f -p 80 -h /tmp/www"]
          readinessProbe:
            httpGet: {port: 80}
            periodSeconds: 2
          lifecycle:
            preStop:
              sleep: {seconds: 5}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  minAvailable: 1
  selector:
    matchLabels: {app: shop}
---
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  type: NodePort
  selector: {app: shop}
  ports: [{port: 80, nodePort: 30080}]
