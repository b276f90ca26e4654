# Three nodes with API keys and TLS. Run ./create-secrets first; see docs/reference/containers.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: fermata

resources:
  - namespace.yaml
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml

images:
  - name: fermata
    newName: fermata
    newTag: local

# Nodes reload certificates, so a renewal need not replace the pods.
generatorOptions:
  disableNameSuffixHash: true
secretGenerator:
  - name: fermata-node
    files: [secrets/bootstrap.key, secrets/node.pem, secrets/node-key.pem]
configMapGenerator:
  - name: fermata-trust
    files: [secrets/ca.pem]
