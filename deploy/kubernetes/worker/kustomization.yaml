# Apply this after the conductors, which issue worker.key. See docs/deploy.md.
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
