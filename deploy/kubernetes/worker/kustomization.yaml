# Apply this after the nodes, which issue worker.key. See docs/reference/containers.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: fermata

resources:
  - statefulset.yaml

images:
  - name: fermata
    newName: fermata
    newTag: local

secretGenerator:
  - name: fermata-worker
    files: [api-key=worker.key]
