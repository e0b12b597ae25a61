# Runs one node. Each node needs its own operator and infrastructure: `replicas: 3` would defeat threshold security.
# node.toml names /run/tls/{ca.crt,tls.crt,tls.key}, /run/pin/pin and /var/lib/tigertally/data, and listens on 0.0.0.0:7101.
apiVersion: v1
kind: Service
metadata: { name: node-1 }
spec:
  selector: { app: node-1 }
  ports: [{ name: grpc, port: 7101 }]
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: node-1 }
spec:
  secretName: node-1-tls
  issuerRef: { name: tally-authority }
  dnsNames: [node-1.tally.example]
  uris: ["spiffe://prod/node/node-1"]
  usages: [digital signature, server auth, client auth]
  # The roster pins this key, so cert-manager must not rotate it on renewal.
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Never }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: node-1 }
spec:
  serviceName: node-1
  replicas: 1
  # Operators coordinate the order and timing of upgrades.
  updateStrategy: { type: OnDelete }
  selector: { matchLabels: { app: node-1 } }
  template:
    metadata: { labels: { app: node-1 } }
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: tallyd
          image: tigertally
          ports: [{ containerPort: 7101 }]
          # No liveness probe: a restart fixes neither the HSM nor a peer, and would retry a wrong PIN.
          readinessProbe: { tcpSocket: { port: 7101 } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/tigertally }
            - { name: config, mountPath: /etc/tigertally, readOnly: true }
            - { name: tls, mountPath: /run/tls, readOnly: true }
            - { name: pin, mountPath: /run/pin, readOnly: true }
            - { name: module, mountPath: /opt/vendor, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: config, configMap: { name: node-1 } }
        # 256 is mode 0400. fsGroup adds group read permission.
        - { name: tls, secret: { secretName: node-1-tls, defaultMode: 256 } }
        - { name: pin, secret: { secretName: node-1-pin, defaultMode: 256 } }
        - { name: module, hostPath: { path: /opt/vendor, type: Directory } }
        - { name: tmp, emptyDir: { medium: Memory } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOncePod]
        resources: { requests: { storage: 20Gi } }
