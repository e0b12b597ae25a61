# Runs a service with `tally agent` as its sidecar. docs/operate/packages.md says what to change, and what to create.
apiVersion: v1
kind: ConfigMap
metadata: { name: billing-agent }
data:
  agent.toml: |
    profile = "/run/tally-profile/profile.toml"
    socket = "/run/tally-agent/agent.sock"
    monitor_listen = "0.0.0.0:9465"

    [keys.service-tokens]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: billing }
spec:
  replicas: 2
  selector: { matchLabels: { app: billing } }
  template:
    metadata: { labels: { app: billing } }
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        # Only the agent's user can open its socket, so both containers run as that user.
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: tally-agent
          # This makes it a sidecar, which starts before the service and stops after it.
          restartPolicy: Always
          image: registry.example/tigertally:0.5.0
          command: [/usr/bin/tally, agent, --config, /etc/tally-agent/agent.toml]
          resources: { requests: { cpu: 100m, memory: 128Mi }, limits: { memory: 128Mi } }
          ports: [{ name: monitor, containerPort: 9465 }]
          startupProbe: { httpGet: { path: /healthz, port: 9465 }, periodSeconds: 1, failureThreshold: 30 }
          livenessProbe: { httpGet: { path: /healthz, port: 9465 }, timeoutSeconds: 10 }
          # The whole pod gets no traffic while a key cannot be used. Remove this if the service is useful even then.
          readinessProbe: { httpGet: { path: /readyz, port: 9465 }, timeoutSeconds: 10 }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # No subPath: such a mount would never get a renewed certificate.
          volumeMounts:
            - { name: config, mountPath: /etc/tally-agent, readOnly: true }
            - { name: profile, mountPath: /run/tally-profile, readOnly: true }
            - { name: socket, mountPath: /run/tally-agent }
      containers:
        - name: billing
          image: registry.example/billing:1.0.0
          env: [{ name: TALLY_AGENT_SOCKET, value: /run/tally-agent/agent.sock }]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts: [{ name: socket, mountPath: /run/tally-agent }]
      volumes:
        - { name: config, configMap: { name: billing-agent } }
        # 256 is mode 0400. fsGroup adds group read permission. The agent refuses keys with the default mode, 0644.
        - { name: profile, secret: { secretName: billing-profile, defaultMode: 256 } }
        - { name: socket, emptyDir: { medium: Memory } }
