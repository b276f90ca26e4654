# Mounts the volume of a stopped conductor for `fermata inspect`, `recover` or `restore`. Not part
# of the kustomization: set the image and claimName, then follow docs/reference/recovery.md.
apiVersion: v1
kind: Pod
metadata:
  name: fermata-maintenance
spec:
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: maintenance
      image: fermata:local
      command: [tini, --, sleep, infinity]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/fermata}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-fermata-0}
