# Five independent Redis masters as lock nodes, of which two may fail. They have no replicas and no
# failover, evict nothing, and write to disk before they reply. So they forget nothing in a restart,
# and clients with `trustAof` usually need no quarantine. A server still gets one if it had no
# client for about maxExpiration, or has just rewritten its append only file.
#
# The cluster needs a default StorageClass, and five machines with the label
# topology.kubernetes.io/zone. Otherwise pods stay Pending. Locks survive the loss of a zone only if
# there are three zones. Let the cluster's DNS cache its names for 5 s at most.
#
# First change the passwords, here and in secret.yaml, and the image in the other files. Then run
# this once:
#   kubectl apply -f secret.yaml -f redis.yaml
#   kubectl wait --timeout=10m --for=jsonpath='{.status.readyReplicas}'=5 statefulset/redlock-redis
#   ./kubectl-redlock wait
#   ./kubectl-redlock doctor --fail-on error
#   kubectl apply -f reports.yaml
# `wait` takes maxExpiration (30 s) on new servers. It is safe at any time, so a deploy script can
# repeat it.
#
# For a small cluster, such as kind or minikube, remove the rules of placement before you apply this
# file, and delete pods that are already Pending. One machine can then take all locks down.
#   sed -i.orig '/^ *# Placement begins/,/^ *# Placement ends/d' redis.yaml
#
# `kubectl apply` restarts no server, so a new image, ACL file or redis.conf has no effect yet. Run
# this as a script after each change or upgrade of this file, and apply a new secret.yaml only
# afterwards. It stops at the first server that cannot grant:
#   ./kubectl-redlock wait || exit
#   for index in 4 3 2 1 0; do
#     kubectl delete pod "redlock-redis-$index" || exit
#     ./kubectl-redlock wait --timeout 10m || exit
#   done
#
# A new password needs two such restarts, because the servers must first list both passwords.
# examples/kubernetes.md has these steps, and those for a lost volume and for adding or removing a
# server.
#
# Clients trust the volumes. Never repair, copy or restore one, and never switch the append only
# file off: a lock could get two holders. Delete a damaged volume instead. docs/operations.md has
# all duties, under "Persistence".
---
apiVersion: v1
kind: Secret
metadata:
  name: redlock-redis-users
  labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
type: Opaque
stringData:
  # - default: Nobody can log in as it. Redis 7.0 to 8.4 and Valkey replay their append only file
  #   with these permissions, and drop locks without them.
  # - locker: Clients and the command. `trustAof` needs +config|get. `redlock list`, `init` and
  #   `nodes` need +scan.
  # - admin: People who follow the runbook with redis-cli.
  users.acl: |
    user default off ~* +@all
    user locker reset on >CHANGE-ME ~redlock:* ~#redlock:aux:* ~#redlock:marker ~#redlock:top +info +script|load +evalsha +time +get +set +del +pttl +pexpire +client|tracking +client|id +hello +mget +exists +config|get +scan
    user admin reset on >CHANGE-ME-TOO ~* +@all
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: redlock-redis-config
  labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
data:
  redis.conf: |
    port 6379
    protected-mode no
    aclfile /etc/redis/users/users.acl
    dir /data
    # Every grant is on disk before the reply, and a server with a damaged AOF does not start.
    # `trustAof` relies on both.
    appendonly yes
    appendfsync always
    no-appendfsync-on-rewrite no
    aof-load-truncated no
    save ""
    # With more threads, some versions reply before the write despite `appendfsync always`.
    io-threads 1
    # A full node refuses new locks, but never drops one.
    maxmemory 256mb
    maxmemory-policy noeviction
    # Redis remembers names that clients have waited for. The default of a million can take 160 MB.
    tracking-table-max-keys 100000
---
apiVersion: v1
kind: Service
metadata:
  name: redlock-redis
  labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
spec:
  # Each server has a name of its own, because clients must reach every one of them.
  clusterIP: None
  # Clients must find a restarted server at once, but its readiness probe is delayed on purpose.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: redlock-redis}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redlock-redis
  labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
spec:
  # Never change this number alone. Follow "Adding or removing a node" in examples/kubernetes.md.
  replicas: 5
  serviceName: redlock-redis
  podManagementPolicy: Parallel
  # A rolling update could delete a pod while two others are down, and no probe shows whether
  # clients can use a server.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: redlock-redis}
  template:
    metadata:
      labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      # Placement begins.
      affinity:
        podAntiAffinity:
          # Two servers on one machine would fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: redlock-redis}
      topologySpreadConstraints:
        # Three zones get 2, 2 and 1 servers, so the loss of a zone leaves a quorum.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app.kubernetes.io/name: redlock-redis}
      # Placement ends.
      containers:
        - name: redis
          image: docker.io/library/redis:7.4-bookworm
          command: ["redis-server", "/etc/redis/redis.conf"]
          ports:
            - {name: redis, containerPort: 6379}
          # A restarted node normally grants at once. But its new address takes time to pass DNS
          # caches, and after a long absence or on an empty volume it has a quarantine of
          # maxExpiration (30 s). The delay keeps a drain from stopping the next node earlier.
          readinessProbe:
            tcpSocket: {port: redis}
            initialDelaySeconds: 45
            periodSeconds: 5
          livenessProbe:
            tcpSocket: {port: redis}
            initialDelaySeconds: 20
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            # This is more than maxmemory, because a copy of the process rewrites the append only
            # file.
            limits: {memory: 640Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/redis/redis.conf, subPath: redis.conf, readOnly: true}
            - {name: users, mountPath: /etc/redis/users, readOnly: true}
      volumes:
        - name: config
          configMap: {name: redlock-redis-config}
        - name: users
          secret: {secretName: redlock-redis-users}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redlock-redis
  labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
spec:
  # A quorum survives the loss of two nodes. The second one is reserved for unplanned failures.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: redlock-redis}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: redlock-redis
  labels: {app.kubernetes.io/name: redlock-redis, app.kubernetes.io/part-of: redlock}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: redlock-redis}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {redlock-client: "true"}
      ports:
        - {port: redis, protocol: TCP}
  # A lock node opens no connections.
  egress: []
