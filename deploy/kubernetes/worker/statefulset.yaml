# A StatefulSet keeps server IDs stable, so a restarted worker frees its old slots at once.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fermata-worker
spec:
  serviceName: fermata-worker
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: fermata-worker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fermata-worker
    spec:
      # The Service "fermata" would add FERMATA_* variables, the prefix of our own settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Volumes belong to root, so access comes through the group.
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Longer than --drain-timeout-s plus --grace-s.
      terminationGracePeriodSeconds: 320
      containers:
        - name: worker
          image: fermata
          # `cat` prints each job's parameters. Replace it with your command.
          args: [worker, --max-jobs=8, --drain-timeout-s=300, --, cat]
          env:
            - name: FERMATA_SERVER
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: FERMATA_URL, value: "https://fermata:7400"}
            - {name: FERMATA_CA_CERT, value: /etc/fermata/trust/ca.pem}
            - {name: FERMATA_API_KEY_FILE, value: /etc/fermata/worker/api-key}
            - {name: FERMATA_LOG_FORMAT, value: json}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: key, mountPath: /etc/fermata/worker, readOnly: true}
            - {name: trust, mountPath: /etc/fermata/trust, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: key
          secret: {secretName: fermata-worker, defaultMode: 288} # 0440
        - name: trust
          configMap: {name: fermata-trust}
        - name: tmp
          emptyDir: {}
