# Every store that a lock can use, on this machine alone: `docker compose up --wait`.
#
# Five independent Redis masters on ports 7001 to 7005, memcached on 11211, etcd on 2379, ZooKeeper
# on 2181. For trying things out: nothing here asks for a password, and no data survives
# `docker compose down`. New servers grant no locks for 30 s, which `redlock init --yes` skips.
#
# The Redis servers write to disk, so with `trustAof` they usually grant at once after a restart, if
# a client is running:
#   docker compose up --wait redis-1 redis-2 redis-3
#   export REDLOCK_NODES=127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 REDLOCK_TRUST_AOF=true
#   redlock init --yes
#   redlock run nightly -- echo "one at a time"
#   docker compose restart redis-1 redis-2 redis-3
#   redlock wait
#   redlock run nightly -- echo "after the restart"
#   docker compose down --volumes
# A server that had no client for 30 s still gets a quarantine, which `redlock wait` sits out. Never
# repair or restore the data. docs/operations.md has all duties, under "Persistence".

name: redlock

# What a Redis that holds locks needs: every grant is on disk before it is answered, a damaged log
# stops the start, and no lock is ever evicted.
x-redis: &redis
  image: redis:7-alpine
  command: redis-server --protected-mode no --appendonly yes --appendfsync always --aof-load-truncated no --io-threads 1 --maxmemory-policy noeviction --tracking-table-max-keys 100000
  restart: unless-stopped
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    interval: 2s
    timeout: 2s
    retries: 15

services:
  redis-1:
    <<: *redis
    ports: ["127.0.0.1:7001:6379"]

  redis-2:
    <<: *redis
    ports: ["127.0.0.1:7002:6379"]

  redis-3:
    <<: *redis
    ports: ["127.0.0.1:7003:6379"]

  redis-4:
    <<: *redis
    ports: ["127.0.0.1:7004:6379"]

  redis-5:
    <<: *redis
    ports: ["127.0.0.1:7005:6379"]

  memcached:
    image: memcached:1.6-alpine
    # -M: answer with an error instead of evicting a lock when the memory is full.
    command: ["memcached", "-M"]
    restart: unless-stopped
    ports: ["127.0.0.1:11211:11211"]
    healthcheck:
      test: ["CMD-SHELL", "echo version | nc -w 1 127.0.0.1 11211 | grep -q VERSION"]
      interval: 2s
      timeout: 2s
      retries: 15

  etcd:
    image: quay.io/coreos/etcd:v3.5.21
    command:
      - etcd
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://127.0.0.1:2379
    restart: unless-stopped
    ports: ["127.0.0.1:2379:2379"]
    healthcheck:
      test: ["CMD", "etcdctl", "endpoint", "health"]
      interval: 2s
      timeout: 2s
      retries: 15

  zookeeper:
    image: zookeeper:3.9
    environment:
      ZOO_4LW_COMMANDS_WHITELIST: ruok,srvr
    restart: unless-stopped
    ports: ["127.0.0.1:2181:2181"]
    healthcheck:
      test: ["CMD", "zkServer.sh", "status"]
      interval: 5s
      timeout: 5s
      retries: 12
