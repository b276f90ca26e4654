apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fermata
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fermata
