apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fermata
spec:
  serviceName: fermata-peers
  replicas: 3
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and stops a pod while another is down. Run
  # ./roll-out instead.
  updateStrategy:
    type: OnDelete
    # Clears the default of a StatefulSet that was created with rolling updates.
    rollingUpdate: null
  # How long a new pod must stay ready before ./roll-out stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels:
      app.kubernetes.io/name: fermata
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fermata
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: fermata
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: fermata
      containers:
        - name: conductor
          image: fermata
          args:
            - serve
            - --bootstrap-expect=3
            - --join=fermata-0.$(PEER_DOMAIN):7401,fermata-1.$(PEER_DOMAIN):7401,fermata-2.$(PEER_DOMAIN):7401
            - --advertise=https://$(POD_NAME).$(PEER_DOMAIN):7400
            - --peer-advertise=$(POD_NAME).$(PEER_DOMAIN):7401
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: PEER_DOMAIN, value: "fermata-peers.$(POD_NAMESPACE).svc"}
            # A subdirectory, because the volume's root belongs to root and may hold lost+found.
            - {name: FERMATA_DATA, value: /var/lib/fermata/data}
            # IPv4 and IPv6, or whichever the pod has.
            - {name: FERMATA_LISTEN, value: "[::]:7400"}
            - {name: FERMATA_PEER_LISTEN, value: "[::]:7401"}
            - {name: FERMATA_TIME_ZONE, value: UTC}
            - {name: FERMATA_LOG_FORMAT, value: json}
            - {name: FERMATA_BOOTSTRAP_KEY_FILE, value: /etc/fermata/node/bootstrap.key}
            - {name: FERMATA_TLS_CA, value: /etc/fermata/trust/ca.pem}
            - {name: FERMATA_TLS_CERT, value: /etc/fermata/node/node.pem}
            - {name: FERMATA_TLS_KEY, value: /etc/fermata/node/node-key.pem}
            # The dashboard's origin through `kubectl port-forward`. Add that of your ingress.
            - {name: FERMATA_PUBLIC_URL, value: "https://localhost:7400"}
            # For `kubectl exec fermata-0 -- fermata cluster status`.
            - {name: FERMATA_URL, value: "https://localhost:7400"}
            - {name: FERMATA_CA_CERT, value: /etc/fermata/trust/ca.pem}
            - {name: FERMATA_API_KEY_FILE, value: /etc/fermata/node/bootstrap.key}
          ports:
            - {name: https, containerPort: 7400}
            - {name: peer, containerPort: 7401}
          # Allows ten minutes to load a large state.
          startupProbe:
            httpGet: {scheme: HTTPS, port: https, path: /livez}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /livez}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /readyz}
            periodSeconds: 3
            timeoutSeconds: 3
          # No CPU limit, because throttling causes elections.
          # The memory fits the default budget. Lower both together: see docs/deploy.md.
          resources:
            requests: {cpu: 500m, memory: 6Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/fermata}
            - {name: node, mountPath: /etc/fermata/node, readOnly: true}
            - {name: trust, mountPath: /etc/fermata/trust, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: node
          secret: {secretName: fermata-node, defaultMode: 288} # 0440
        - name: trust
          configMap: {name: fermata-trust}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
