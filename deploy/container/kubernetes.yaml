# Runs one node. Each node needs its own operator and infrastructure: `replicas: 3` would defeat threshold security.
# docs/operate/packages.md lists what to change here, and the objects that you create yourself.
# kubernetes-agent.yaml runs a client's service, with the agent as its sidecar.
apiVersion: v1
kind: Service
metadata: { name: node-1 }
spec:
  # Peers and clients are outside this Kubernetes cluster. The load balancer must forward TCP without terminating TLS.
  type: LoadBalancer
  loadBalancerSourceRanges: [192.0.2.0/24]
  selector: { app: node-1 }
  ports: [{ name: grpc, port: 7101 }]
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
      # Lets the container `reload` signal the node.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: tallyd
          image: registry.example/tigertally:0.5.0
          # Keeps the node stopped, for --new-store or a restore through `kubectl exec`.
          #command: [sleep, infinity]
          # No CPU limit: throttling one signer would delay the signatures of its peers.
          resources: { requests: { cpu: "2", memory: 2Gi }, limits: { memory: 2Gi } }
          ports: [{ containerPort: 7101 }]
          # No liveness probe: a restart fixes neither the HSM nor a peer, and would retry a wrong PIN.
          readinessProbe: { tcpSocket: { port: 7101 } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/tigertally }
            - { name: backups, mountPath: /mnt/backups }
            - { name: config, mountPath: /etc/tigertally, readOnly: true }
            - { name: tls, mountPath: /run/tls, readOnly: true }
            - { name: pin, mountPath: /run/pin, readOnly: true }
            - { name: module, mountPath: /opt/vendor, readOnly: true }
            - { name: tmp, mountPath: /tmp }
        # The node reads a renewed certificate only on SIGHUP. Its whole command line must match, so that the signal
        # never interrupts a restore.
        - name: reload
          image: registry.example/tigertally:0.5.0
          command:
            - sh
            - -c
            - |
              node='/usr/bin/tallyd --config /etc/tigertally/node.toml'
              loaded=
              while sleep 60; do
                current=$(cat /run/tls/tls.crt /run/tls/ca.crt) || continue
                if [ "$current" != "$loaded" ] && pkill -HUP --exact --full --oldest "$node"; then loaded=$current; fi
              done
          resources: { requests: { cpu: 10m, memory: 32Mi }, limits: { memory: 32Mi } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: [{ name: tls, mountPath: /run/tls, readOnly: true }]
      volumes:
        - { name: config, configMap: { name: node-1 } }
        # 256 is mode 0400. fsGroup adds group read permission.
        - { name: tls, secret: { secretName: node-1-tls, defaultMode: 256 } }
        - { name: pin, secret: { secretName: node-1-pin, defaultMode: 256 } }
        - { name: module, persistentVolumeClaim: { claimName: node-1-module, readOnly: true } }
        - { name: backups, persistentVolumeClaim: { claimName: node-1-backups } }
        - { name: tmp, emptyDir: { medium: Memory } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        # Older versions of Kubernetes do not apply fsGroup to ReadWriteOncePod volumes.
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
