apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - secretbox:
          keys:
            - name: key-3321f0ef
              secret: "b25seS1hLXRlc3Qta2V5LW9mLTMyLWJ5dGVzLW5vLTI="
            - name: key-8be0cd9a
              secret: "b25seS1hLXRlc3Qta2V5LW9mLTMyLWJ5dGVzLW5vLTE="
      - identity: {}
