# A service with three replicas, of which one works and two stand by. Its image is based on that of
# redlock (see Dockerfile). examples/kubernetes.md describes its rollouts and alerts.
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: reports
  labels: {app.kubernetes.io/name: reports}
spec:
  replicas: 3
  selector:
    matchLabels: {app.kubernetes.io/name: reports}
  strategy:
    # An old pod stops only when a new one is available, so a bad revision stops none.
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  # A pod that passes its startup probe and then exits must not count as available.
  minReadySeconds: 10
  template:
    metadata:
      labels:
        app.kubernetes.io/name: reports
        # The network policy of the lock nodes admits pods with this label.
        redlock-client: "true"
      annotations: {kubectl.kubernetes.io/default-container: reports}
    spec:
      automountServiceAccountToken: false
      # This is longer than --stop-timeout. The service ends or is killed first, then redlock
      # resigns, and the next replica leads at once.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: reports}
      containers:
        - name: reports
          image: registry.example.com/reports:1.0.0
          # After SIGTERM the service has --stop-timeout to end. When the leadership is lost, it has
          # --grace.
          command: ["redlock", "elect", "--log", "text", "--grace", "5s", "--stop-timeout", "5s", "--health-file", "/run/redlock/health"]
          args:
            - --metrics-file=/run/redlock/reports.prom
            # If your service has a check, uncomment and adapt these lines. The image has no shell,
            # so the check is a JSON array.
            # - '--check=["/usr/local/bin/reports", "ping"]'
            # - --check-start-period=60s
            - reports
            - --
            - /usr/local/bin/reports
          env:
            - {name: REDLOCK_CONFIG, value: /etc/redlock/etc.toml}
          # A new pod is ready once it is able to lead, even as a standby. The high threshold keeps
          # an outage from restarting it.
          startupProbe:
            exec:
              command: ["redlock", "doctor", "--fail-on", "error"]
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 1000000
          # A standby is healthy, and so is a leader. A process is unhealthy if it hangs, or still
          # works after it has lost the leadership.
          livenessProbe:
            exec:
              command: ["redlock", "elect", "--probe", "/run/redlock/health"]
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # Uncomment the next probe only if a Service must route to the leader alone. Standbys are
          # then never ready. So set both `maxUnavailable` in this file to "100%", or rollouts and
          # drains stall. `kubectl rollout status` will never report success, and a bad revision
          # replaces all pods. With --check, the leader gets traffic only after its first good
          # check.
          # readinessProbe: {exec: {command: ["redlock", "leading", "--ready", "/run/redlock/health"]}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 1}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: redlock, mountPath: /etc/redlock, readOnly: true}
            - {name: run, mountPath: /run/redlock}
        # Serves the file of --metrics-file to Prometheus.
        - name: metrics
          image: quay.io/prometheus/node-exporter:v1.9.1
          args:
            - --collector.disable-defaults
            - --collector.textfile
            - --collector.textfile.directory=/run/redlock
            - --web.disable-exporter-metrics
          ports:
            - {name: redlock-metrics, containerPort: 9100}
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: run, mountPath: /run/redlock, readOnly: true}
      volumes:
        - name: redlock
          secret: {secretName: redlock-client}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: reports
  labels: {app.kubernetes.io/name: reports}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: reports}
