# Alerts on the metrics of the library, which redlock/src/manual/monitoring.md lists.
# `promtool test rules prometheus-rules.test.yaml` tests them.
#
# The severity `page` wakes somebody, and `ticket` can wait for the morning. docs/runbook.md says
# what to do about each alert. Where `for` is longer than the range of the expression, one short
# fault raises no alert.
#
# `increase` misses a counter that is above zero at its first scrape, as after the first run of a
# job. The clauses with `offset` find it. They need a target that was up before, so that old counts
# raise no alert in a new Prometheus, or after a gap.
groups:
  - name: redlock-locks
    rules:
      - alert: RedlockLockLost
        expr: >-
          sum by (job, instance, reason) (increase(redlock_losses_total{reason!~"renew_limit|revoked"}[5m])) > 0
          or sum by (job, instance, reason) (
            redlock_losses_total{reason!~"renew_limit|revoked"} > 0
            unless last_over_time(redlock_losses_total[1d] offset 5m)
            and on (job, instance) up offset 5m == 1
          )
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} lost a lock while it was held ({{ $labels.reason }})"
          description: "Somebody worked under a lock that ended. With superseded or missing another may have held it at the same time."
      - alert: RedlockNotHeldAtRelease
        expr: >-
          sum by (job, instance) (increase(redlock_releases_total{outcome="not_held"}[5m])) > 0
          or sum by (job, instance) (
            redlock_releases_total{outcome="not_held"} > 0
            unless last_over_time(redlock_releases_total[1d] offset 5m)
            and on (job, instance) up offset 5m == 1
          )
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} released a lock that it did not hold any more"
          description: "What was done under it lately may have overlapped with another holder."
      - alert: RedlockUnavailable
        # Calls keep failing, or none has reached the nodes lately, as with a nightly job. The
        # command labels its metrics with `lock`, so the success of one job hides no failure of
        # another.
        expr: >-
          sum by (job, instance, lock) (increase(redlock_acquire_seconds_count{outcome="unavailable"}[2m])) > 0
          or (
            sum by (job, instance, lock) (increase(redlock_acquire_seconds_count{outcome="unavailable"}[5m])) > 0
            unless sum by (job, instance, lock) (increase(redlock_acquire_seconds_count{outcome=~"acquired|busy"}[5m])) > 0
          )
          or sum by (job, instance, lock) (
            redlock_acquire_seconds_count{outcome="unavailable"} > 0
            unless last_over_time(redlock_acquire_seconds_count[1d] offset 5m)
            and on (job, instance) up offset 5m == 1
          ) unless sum by (job, instance, lock) (redlock_acquire_seconds_count{outcome=~"acquired|busy"}) > 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot acquire locks: too few nodes answer"
      - alert: RedlockClientOverloaded
        expr: sum by (job, instance) (increase(redlock_acquire_seconds_count{outcome="overloaded"}[2m])) > 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} asks for more locks than it can acquire in time"
      - alert: RedlockRenewalsFail
        # Each step of a node change can make one renewal of each lock fail.
        expr: >-
          sum by (job, instance) (rate(redlock_renewal_seconds_count{outcome="failed"}[2m]))
          > sum by (job, instance) (rate(redlock_renewal_seconds_count[2m])) / 10
        for: 3m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has renewals that reach no quorum"
          description: "A lock is lost unless one of them gets through before its validity ends."
      - alert: RedlockWaitsLong
        # Adapt the limit to your service.
        expr: histogram_quantile(0.99, sum by (job, le) (rate(redlock_lock_wait_seconds_bucket[5m]))) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} waits {{ $value | humanizeDuration }} for a lock (99th percentile)"
      - alert: RedlockReleasesPileUp
        # A release is given up when its key has expired, so a backlog may stop growing. It then
        # counts if it exceeds two seconds of traffic.
        expr: >-
          min_over_time(redlock_unsettled_releases[10m]) > 100
          and (
            deriv(redlock_unsettled_releases[10m]) > 0
            or redlock_unsettled_releases > 2 * rate(redlock_acquire_rounds_sum[10m])
          )
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} releases that nodes do not confirm"

  - name: redlock-nodes
    rules:
      - alert: RedlockNoQuorum
        expr: >-
          count by (job, instance, lock) (redlock_connections == 0 or (redlock_connections and ignoring (reason) redlock_node_faults > 0))
          >= count by (job, instance, lock) (redlock_connections) / 2
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot use {{ $value }} of its nodes: no quorum"
      - alert: RedlockNoNodeToSpare
        # There is an alert for each missing node, so the times of a rolling restart do not add up.
        expr: >-
          (redlock_connections == 0 or (redlock_connections and ignoring (reason) redlock_node_faults > 0))
          and on (job, instance, lock) (
            count by (job, instance, lock) (redlock_connections > 0 unless ignoring (reason) redlock_node_faults > 0)
            == floor(count by (job, instance, lock) (redlock_connections) / 2) + 1
          )
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot use {{ $labels.node }}: one more failure, and nothing can be locked"
      - alert: RedlockOnlyTwoNodes
        # Clients have two nodes for a while when one of three is replaced.
        expr: count by (job, instance, lock) (redlock_node_faults{reason="unreachable"}) == 2
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has a list of two nodes, which tolerates no failure"
      - alert: RedlockNodeDown
        expr: max by (job, node) (redlock_connections) == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Lock node {{ $labels.node }} is down for every client"
      - alert: RedlockNodeUnreachable
        expr: redlock_connections == 0 unless on (job, node) (max by (job, node) (redlock_connections) == 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not reach lock node {{ $labels.node }}, and others do"
      - alert: RedlockNodeLags
        expr: sum by (job, node) (rate(redlock_skipped_requests_total[2m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Lock node {{ $labels.node }} cannot keep up with its clients"
          description: "If another node fails, this one limits the throughput. Check its CPU, disk and link."
      - alert: RedlockNodeForgot
        # A rolling restart can cost each node one quarantine, one after the other.
        expr: >-
          max by (job, node) (increase(redlock_quarantines_total[1h])) > 1.5
          or (
            max by (job, node) (increase(redlock_quarantines_total[15m])) > 0
            and on (job) max_over_time(count by (job, instance, lock) (redlock_node_faults{reason="quarantined"} > 0)[15m:15s]) > 1
          )
        labels: {severity: ticket}
        annotations:
          summary: "Lock node {{ $labels.node }} lost its data repeatedly, or together with another node"
          description: "It grants nothing new for maxExpiration. Take no other node down until then, and find out why."
      - alert: RedlockNodeClockJumped
        expr: max by (job, node) (increase(redlock_clock_jumps_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The clock of lock node {{ $labels.node }} was set, or runs away"
      - alert: RedlockOwnClockJumped
        expr: increase(redlock_own_clock_jumps_total[15m]) > 0
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} moved against those of a quorum, or the machine stood still"
          description: "New locks wait for maxExpiration. If a lock was lost, what was done under it may have overlapped."
      - alert: RedlockNodeUnsafe
        expr: max by (job, node) (redlock_node_unsafe) > 0
        labels: {severity: page}
        annotations:
          summary: "Lock node {{ $labels.node }} has a setting that can lose held locks, such as eviction"
          description: "New clients ignore the node, and start only if the others form a quorum. If it evicts keys, running ones take no new locks from it. `redlock doctor` says what to change."
      - alert: RedlockNodeNeedsAttention
        # A restarted client needs over five minutes to warn again near a threshold, which must not
        # resolve the alert.
        expr: max by (job, node, reason) (max_over_time(redlock_node_warnings[7m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Lock node {{ $labels.node }} is heading for an outage ({{ $labels.reason }})"
          description: "The clients' logs and `redlock doctor` say what to do."
      - alert: RedlockNodeUnfit
        # A restart or a node change can cause a few votes of the kinds in the last line.
        expr: >-
          sum by (job, node, vote) (
            increase(redlock_votes_total{vote=~"denied|tls|protocol|unsupported|read_only|wrong_type"}[10m]) > 0
            or label_replace(redlock_node_faults{reason!~"unreachable|quarantined"} > 0, "vote", "$1", "reason", "(.*)")
            or increase(redlock_votes_total{vote=~"clock|foreign"}[2m]) > 0
          )
        for: 3m
        labels: {severity: ticket}
        annotations:
          summary: "Lock node {{ $labels.node }} is not as it should be ({{ $labels.vote }})"
          description: "`redlock doctor` says what is wrong, and what to do."

  - name: redlock-elections
    rules:
      - alert: RedlockNoLeader
        # Candidates that are down report nothing, so an election counts for a day after its last
        # report. Silence the alert for an election that you retire. A killed `elect --metrics-file`
        # leaves its gauges behind, so a file that no longer changes is ignored.
        expr: >-
          max by (job, election) (max_over_time(redlock_election_leading[1d]))
          unless sum by (job, election) (
            redlock_election_leading
            unless on (job, instance, lock) (redlock_file_timestamp_seconds == redlock_file_timestamp_seconds offset 1m)
          ) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Nobody leads {{ $labels.election }}"
      - alert: RedlockSeveralLeaders
        # `for` is longer than two scrapes, because processes are scraped at different times. A file
        # counts only if it still changes.
        expr: >-
          sum by (job, election) (
            redlock_election_leading
            unless on (job, instance, lock) (redlock_file_timestamp_seconds == redlock_file_timestamp_seconds offset 1m)
          ) > 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} processes say that they lead {{ $labels.election }}"
          description: "The one with the greatest redlock_election_epoch leads. Look at what the others do, and at their clocks."
      - alert: RedlockLeadershipLost
        expr: >-
          sum by (job, instance, election, end) (increase(redlock_election_ends_total{end!~"resigned|renew_limit|revoked"}[5m])) > 0
          or sum by (job, instance, election, end) (
            redlock_election_ends_total{end!~"resigned|renew_limit|revoked"} > 0
            unless last_over_time(redlock_election_ends_total[1d] offset 5m)
            and on (job, instance) up offset 5m == 1
          )
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} lost the leadership of {{ $labels.election }} ({{ $labels.end }})"
      - alert: RedlockLeaderOverran
        expr: >-
          sum by (job, instance, election) (increase(redlock_election_overruns_total[5m])) > 0
          or sum by (job, instance, election) (
            redlock_election_overruns_total > 0
            unless last_over_time(redlock_election_overruns_total[1d] offset 5m)
            and on (job, instance) up offset 5m == 1
          )
        labels: {severity: page}
        annotations:
          summary: "The work of {{ $labels.election }} on {{ $labels.instance }} went on after its leadership had ended"
      - alert: RedlockLeaderStalled
        expr: >-
          sum by (job, instance, election) (increase(redlock_election_stalls_total[5m])) > 0
          or sum by (job, instance, election) (
            redlock_election_stalls_total > 0
            unless last_over_time(redlock_election_stalls_total[1d] offset 5m)
            and on (job, instance) up offset 5m == 1
          )
        labels: {severity: ticket}
        annotations:
          summary: "The work of {{ $labels.election }} on {{ $labels.instance }} missed a heartbeat or failed its check"
      - alert: RedlockLeaderWorkFails
        expr: sum by (job, election) (increase(redlock_election_work_errors_total[3m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The work of {{ $labels.election }} keeps failing"
      - alert: RedlockLeaderFlaps
        # A node change restarts all candidates twice. Raise the limit if you have more than five.
        expr: sum by (job, election) (increase(redlock_election_wins_total[15m])) > 10
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.election }} has had {{ $value | humanize }} leaders in 15 minutes"
      - alert: RedlockCampaignsFail
        expr: sum by (job, election, reason) (increase(redlock_election_failures_total{reason!="busy"}[4m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Campaigns for {{ $labels.election }} fail ({{ $labels.reason }})"

  - name: redlock-jobs
    rules:
      - alert: RedlockJobOverdue
        # 26 hours suit a daily job, also on a day of 25 hours. For another schedule, copy the rule
        # with its own hours, and select the jobs by their label `lock`. Leave out a service that
        # stays under `redlock run`. The range keeps the success of a machine that has gone since.
        expr: >-
          time() - max by (job, lock) (max_over_time(redlock_job_last_success_timestamp_seconds[26h])) > 26 * 3600
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The job {{ $labels.lock }} has not succeeded for too long"
          description: "redlock_job_exit_code shows how its latest run on each machine has ended."
