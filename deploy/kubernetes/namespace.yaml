apiVersion: v1
kind: Namespace
metadata:
  name: fermata
  labels:
    pod-security.kubernetes.io/enforce: restricted
