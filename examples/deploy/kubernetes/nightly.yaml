# A job that runs once a night, even if Kubernetes or a person starts it twice. Its image is that of
# reports.yaml.
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly
  labels: {app.kubernetes.io/name: nightly}
spec:
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # The period of a late start must end before the next night. So both deadlines and --once-per add
  # up to less than a day.
  startingDeadlineSeconds: 3600
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A pod that is killed has used its period. A second pod would skip the work, and the Job
      # would count as complete.
      backoffLimit: 0
      # Without this, a pod that cannot start would never fail, and would block all later nights. It
      # exceeds --wait plus --max-time.
      activeDeadlineSeconds: 9000
      template:
        metadata:
          labels:
            app.kubernetes.io/name: nightly
            # The network policy of the lock nodes admits pods with this label.
            redlock-client: "true"
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          # This is longer than --stop-timeout, so that redlock can record a success and release the
          # lock.
          terminationGracePeriodSeconds: 15
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: nightly
              image: registry.example.com/reports:1.0.0
              command: ["redlock", "run", "--once-per", "20h", "--retry-failed", "--max-time", "2h", "--stop-timeout", "5s"]
              args:
                # A run is skipped if it is not due, or if its lock stays held. It then succeeds,
                # and logs the reason.
                - --conflict-exit-code=0
                - --verbose
                # The job waits through a short outage of the nodes.
                - --wait=10m
                - nightly
                - --
                - /usr/local/bin/reports
                - nightly
              env:
                - {name: REDLOCK_CONFIG, value: /etc/redlock/etc.toml}
              resources:
                requests: {cpu: 50m, memory: 64Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: redlock, mountPath: /etc/redlock, readOnly: true}
          volumes:
            - name: redlock
              secret: {secretName: redlock-client}
