# Gives each pod a stable DNS name.
apiVersion: v1
kind: Service
metadata:
  name: fermata-peers
spec:
  clusterIP: None
  # A pod is ready only in a working cluster, and an election needs these names.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: fermata
  ports:
    - {name: https, port: 7400}
    - {name: peer, port: 7401}
---
# Sends clients to a ready pod.
apiVersion: v1
kind: Service
metadata:
  name: fermata
spec:
  ipFamilyPolicy: PreferDualStack
  selector:
    app.kubernetes.io/name: fermata
  ports:
    - {name: https, port: 7400}
