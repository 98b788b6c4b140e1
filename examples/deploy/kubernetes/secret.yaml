# The configuration of all clients of these nodes, with the password of the user `locker` in
# redis.yaml.
---
apiVersion: v1
kind: Secret
metadata:
  name: redlock-client
  labels: {app.kubernetes.io/part-of: redlock}
type: Opaque
stringData:
  # Clients read this file for each new connection. To change it, follow "A new password" in
  # examples/kubernetes.md.
  password: CHANGE-ME
  etc.toml: |
    [lock.redlock]
    nodes = [
      "redis://redlock-redis-0.redlock-redis:6379",
      "redis://redlock-redis-1.redlock-redis:6379",
      "redis://redlock-redis-2.redlock-redis:6379",
      "redis://redlock-redis-3.redlock-redis:6379",
      "redis://redlock-redis-4.redlock-redis:6379",
    ]
    username = "locker"
    passwordFile = "password"
    # A restarted node grants at once. redis.yaml has the settings and the duties that this needs.
    trustAof = true
    expiration = "30s"
    maxExpiration = "30s"
