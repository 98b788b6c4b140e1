# Each alarm is raised by its cause, and none by a healthy fleet. Run
# `promtool test rules prometheus-rules.test.yaml`.
rule_files: [prometheus-rules.yaml]
evaluation_interval: 15s
tests:
  - name: a fleet in good order raises nothing
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n3"}', values: '1x80'}
      - {series: 'redlock_losses_total{job="a", instance="1", reason="expired"}', values: '0x80'}
      - {series: 'redlock_losses_total{job="a", instance="1", reason="renew_limit"}', values: '0+1x80'}
      - {series: 'redlock_losses_total{job="a", instance="1", reason="revoked"}', values: '0+1x80'}
      - {series: 'redlock_releases_total{job="a", instance="1", outcome="confirmed"}', values: '0+9x80'}
      - {series: 'redlock_releases_total{job="a", instance="1", outcome="not_held"}', values: '0x80'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="acquired"}', values: '0+9x80'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="unavailable"}', values: '0x80'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="overloaded"}', values: '0x80'}
      - {series: 'redlock_renewal_seconds_count{job="a", instance="1", outcome="failed"}', values: '0x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="a", instance="1", le="1"}', values: '0+9x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="a", instance="1", le="+Inf"}', values: '0+9x80'}
      - {series: 'redlock_unsettled_releases{job="a", instance="1"}', values: '0x20 3x20 1x40'}
      - {series: 'redlock_skipped_requests_total{job="a", instance="1", node="n1"}', values: '0x20 500x60'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n1"}', values: '2x80'}
      - {series: 'redlock_clock_jumps_total{job="a", instance="1", node="n1"}', values: '1x80'}
      - {series: 'redlock_own_clock_jumps_total{job="a", instance="1"}', values: '0x80'}
      - {series: 'redlock_votes_total{job="a", instance="1", node="n1", vote="granted"}', values: '0+9x80'}
      - {series: 'redlock_votes_total{job="a", instance="1", node="n1", vote="foreign"}', values: '0x80'}
      - {series: 'redlock_election_leading{job="a", instance="1", election="e"}', values: '1x80'}
      - {series: 'redlock_election_leading{job="a", instance="2", election="e"}', values: '0x80'}
      - {series: 'redlock_election_wins_total{job="a", instance="1", election="e"}', values: '1x80'}
      - {series: 'redlock_election_ends_total{job="a", instance="1", election="e", end="resigned"}', values: '0x40 1x40'}
      - {series: 'redlock_election_ends_total{job="a", instance="1", election="e", end="expired"}', values: '0x80'}
      - {series: 'redlock_election_overruns_total{job="a", instance="1", election="e"}', values: '0x80'}
      - {series: 'redlock_election_stalls_total{job="a", instance="1", election="e"}', values: '0x80'}
      - {series: 'redlock_election_work_errors_total{job="a", instance="1", election="e"}', values: '0x20 3x60'}
      - {series: 'redlock_election_failures_total{job="a", instance="1", election="e", reason="busy"}', values: '0+1x80'}
      - {series: 'redlock_election_failures_total{job="a", instance="1", election="e", reason="unavailable"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 18m, exp_samples: []}
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[18m])', eval_time: 18m, exp_samples: []}

  - name: everything goes wrong
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '1x20 0x60'}
      - {series: 'redlock_connections{job="a", instance="2", node="n1"}', values: '1x20 0x60'}
      - {series: 'redlock_connections{job="a", instance="1", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="2", node="n2"}', values: '1x20 0x60'}
      - {series: 'redlock_connections{job="a", instance="1", node="n3"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="2", node="n3"}', values: '1x80'}
      - {series: 'redlock_losses_total{job="a", instance="1", reason="superseded"}', values: '0x60 1x20'}
      - {series: 'redlock_releases_total{job="a", instance="1", outcome="not_held"}', values: '0x60 1x20'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="unavailable"}', values: '0x60 0+1x20'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="overloaded"}', values: '0x60 0+1x20'}
      - {series: 'redlock_renewal_seconds_count{job="a", instance="1", outcome="failed"}', values: '0x60 0+1x20'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="a", instance="1", le="5"}', values: '0+1x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="a", instance="1", le="30"}', values: '0+9x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="a", instance="1", le="+Inf"}', values: '0+9x80'}
      - {series: 'redlock_unsettled_releases{job="a", instance="1"}', values: '200+10x80'}
      - {series: 'redlock_skipped_requests_total{job="a", instance="1", node="n1"}', values: '0+9x80'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n1"}', values: '0x40 1x20 2x20'}
      - {series: 'redlock_clock_jumps_total{job="a", instance="1", node="n1"}', values: '0x60 1x20'}
      - {series: 'redlock_own_clock_jumps_total{job="a", instance="1"}', values: '0x60 1x20'}
      - {series: 'redlock_votes_total{job="a", instance="1", node="n1", vote="foreign"}', values: '0x60 0+2x20'}
      - {series: 'redlock_election_leading{job="a", instance="1", election="none"}', values: '1x20 0x60'}
      - {series: 'redlock_election_leading{job="a", instance="1", election="two"}', values: '1x80'}
      - {series: 'redlock_election_leading{job="a", instance="2", election="two"}', values: '0x20 1x60'}
      - {series: 'redlock_election_wins_total{job="a", instance="1", election="flaps"}', values: '0+1x80'}
      - {series: 'redlock_election_ends_total{job="a", instance="1", election="e", end="expired"}', values: '0x60 1x20'}
      - {series: 'redlock_election_overruns_total{job="a", instance="1", election="e"}', values: '0x60 1x20'}
      - {series: 'redlock_election_stalls_total{job="a", instance="1", election="e"}', values: '0x60 1x20'}
      - {series: 'redlock_election_work_errors_total{job="a", instance="1", election="e"}', values: '0x40 0+1x40'}
      - {series: 'redlock_election_failures_total{job="a", instance="1", election="e", reason="late"}', values: '0x50 0+1x30'}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="RedlockLockLost"}', value: 1}
          - {labels: '{alertname="RedlockNotHeldAtRelease"}', value: 1}
          - {labels: '{alertname="RedlockUnavailable"}', value: 1}
          - {labels: '{alertname="RedlockClientOverloaded"}', value: 1}
          - {labels: '{alertname="RedlockRenewalsFail"}', value: 1}
          - {labels: '{alertname="RedlockWaitsLong"}', value: 1}
          - {labels: '{alertname="RedlockReleasesPileUp"}', value: 1}
          # The second client reaches one of three nodes, and the first client two.
          - {labels: '{alertname="RedlockNoQuorum"}', value: 1}
          - {labels: '{alertname="RedlockNoNodeToSpare"}', value: 1}
          - {labels: '{alertname="RedlockNodeDown"}', value: 1}
          - {labels: '{alertname="RedlockNodeUnreachable"}', value: 1}
          - {labels: '{alertname="RedlockNodeLags"}', value: 1}
          - {labels: '{alertname="RedlockNodeForgot"}', value: 1}
          - {labels: '{alertname="RedlockNodeClockJumped"}', value: 1}
          - {labels: '{alertname="RedlockOwnClockJumped"}', value: 1}
          - {labels: '{alertname="RedlockNodeUnfit"}', value: 1}
          - {labels: '{alertname="RedlockNoLeader"}', value: 1}
          - {labels: '{alertname="RedlockSeveralLeaders"}', value: 1}
          - {labels: '{alertname="RedlockLeadershipLost"}', value: 1}
          - {labels: '{alertname="RedlockLeaderOverran"}', value: 1}
          - {labels: '{alertname="RedlockLeaderStalled"}', value: 1}
          - {labels: '{alertname="RedlockLeaderWorkFails"}', value: 1}
          - {labels: '{alertname="RedlockLeaderFlaps"}', value: 1}
          - {labels: '{alertname="RedlockCampaignsFail"}', value: 1}
      - {expr: 'count(ALERTS{alertname="RedlockNodeDown", node="n1"})', eval_time: 19m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="RedlockNodeUnreachable", instance="2", node="n2"})', eval_time: 19m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="RedlockNoQuorum", instance="2"})', eval_time: 19m, exp_samples: [{labels: '{}', value: 1}]}
  - name: without any node there is no quorum
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="RedlockNoQuorum", alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="RedlockNoNodeToSpare"})', eval_time: 5m, exp_samples: []}
  - name: several metrics files of one host do not hide a lost node
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", lock="x", node="n1"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="x", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="x", node="n3"}', values: '0x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="y", node="n1"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="y", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="y", node="n3"}', values: '0x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="z", node="n1"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="z", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", lock="z", node="n3"}', values: '0x80'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="RedlockNoNodeToSpare", alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 3}]}
  - name: nobody leads when all candidates are down
    interval: 15s
    input_series:
      - {series: 'redlock_election_leading{job="a", instance="1", election="e"}', values: '1x20 stale'}
      - {series: 'redlock_election_leading{job="a", instance="2", election="e"}', values: '0x20 stale'}
      - {series: 'redlock_election_leading{job="a", instance="1", election="other"}', values: '1x80'}
    alert_rule_test:
      - {alertname: RedlockNoLeader, eval_time: 5m, exp_alerts: []}
      - alertname: RedlockNoLeader
        eval_time: 7m
        exp_alerts: &nobody
          - exp_labels: {job: a, election: e, severity: page}
            exp_annotations: {summary: Nobody leads e}
      - {alertname: RedlockNoLeader, eval_time: 20m, exp_alerts: *nobody}
  - name: the file of a killed leader hides no missing leader
    interval: 15s
    input_series:
      - {series: 'redlock_election_leading{job="a", instance="1", lock="e", election="e"}', values: '1x80'}
      - {series: 'redlock_file_timestamp_seconds{job="a", instance="1", lock="e"}', values: '0+15x20 300x60'}
      - {series: 'redlock_election_leading{job="a", instance="1", lock="other", election="other"}', values: '1x80'}
      - {series: 'redlock_file_timestamp_seconds{job="a", instance="1", lock="other"}', values: '0+15x80'}
    alert_rule_test:
      - {alertname: RedlockNoLeader, eval_time: 5m, exp_alerts: []}
      - {alertname: RedlockNoLeader, eval_time: 8m, exp_alerts: *nobody}
  - name: the file of a killed leader is no second leader
    interval: 15s
    input_series:
      - {series: 'redlock_election_leading{job="a", instance="1", lock="e", election="e"}', values: '1x80'}
      - {series: 'redlock_file_timestamp_seconds{job="a", instance="1", lock="e"}', values: '0+15x20 300x60'}
      - {series: 'redlock_election_leading{job="a", instance="2", lock="e", election="e"}', values: '0x20 1x60'}
      - {series: 'redlock_file_timestamp_seconds{job="a", instance="2", lock="e"}', values: '0+15x80'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}
  - name: a rollout replaces all candidates and raises nothing
    interval: 15s
    input_series:
      - {series: 'redlock_election_leading{job="a", instance="old", election="e"}', values: '1x20 stale'}
      - {series: 'redlock_election_leading{job="a", instance="new", election="e"}', values: '_x22 1x60'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[15m])', eval_time: 15m, exp_samples: []}
  - name: a rolling restart with quarantines raises nothing
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '1x5 0 0 1x80'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n1", reason="quarantined"}', values: '0x7 1 1 1 0x80'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n1"}', values: '0x7 1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n2"}', values: '1x10 0 0 1x80'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n2", reason="quarantined"}', values: '0x12 1 1 1 0x80'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n2"}', values: '0x12 1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n3"}', values: '1x15 0 0 1x80'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n3", reason="quarantined"}', values: '0x17 1 1 1 0x80'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n3"}', values: '0x17 1x80'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}
  - name: three steps of a node change raise nothing
    interval: 15s
    input_series:
      - {series: 'redlock_renewal_seconds_count{job="a", instance="1", outcome="failed"}', values: '0x10 1x6 2x6 3x60'}
      - {series: 'redlock_renewal_seconds_count{job="a", instance="1", outcome="extended"}', values: '0+4x80'}
      - {series: 'redlock_votes_total{job="a", instance="1", node="n1", vote="not_ready"}', values: '0x10 1x6 2x6 3x60'}
      - {series: 'redlock_votes_total{job="a", instance="1", node="n1", vote="foreign"}', values: '0x10 1x70'}
      - {series: 'redlock_election_wins_total{job="a", instance="1", election="e"}', values: '0x10 1+1x5 6x70'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}
  - name: one short stall raises nothing
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '1x20 0 1x60'}
      - {series: 'redlock_connections{job="a", instance="1", node="n2"}', values: '1x20 0 1x60'}
      - {series: 'redlock_connections{job="a", instance="1", node="n3"}', values: '1x20 0 1x60'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n1", reason="unreachable"}', values: '0x20 1 1 0x60'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n2", reason="unreachable"}', values: '0x20 1 1 0x60'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n3", reason="unreachable"}', values: '0x20 1 1 0x60'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="acquired"}', values: '0+9x80'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="unavailable"}', values: '0x20 50 90x60'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="overloaded"}', values: '0x20 50 90x60'}
      - {series: 'redlock_renewal_seconds_count{job="a", instance="1", outcome="failed"}', values: '0x20 50 90x60'}
      - {series: 'redlock_election_failures_total{job="a", instance="1", election="e", reason="unavailable"}', values: '0x20 50 90x60'}
      - {series: 'redlock_votes_total{job="a", instance="1", node="n1", vote="clock"}', values: '0x20 50 90x60'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}
  - name: a nightly job that finds no nodes pages
    interval: 15s
    input_series:
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", outcome="unavailable"}', values: '0x20 1x60'}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="RedlockUnavailable"}', value: 1}
  - name: another job of the host does not hide a nightly job that finds no nodes
    interval: 15s
    input_series:
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", lock="nightly", outcome="unavailable"}', values: '0x20 1x60'}
      # This job runs every minute, and fails once in the same outage.
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", lock="frequent", outcome="unavailable"}', values: '0x20 1x60'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", lock="frequent", outcome="acquired"}', values: '0+0.25x80'}
    alert_rule_test:
      - alertname: RedlockUnavailable
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: a, instance: "1", lock: nightly, severity: page}
            exp_annotations: {summary: "1 cannot acquire locks: too few nodes answer"}
  - name: connected nodes that are full do not count
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n3"}', values: '1x80'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n1", reason="read_only"}', values: '0x4 1x56 0x20'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n2", reason="read_only"}', values: '0x40 1x20 0x20'}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RedlockNoNodeToSpare"}', value: 1}
          - {labels: '{alertname="RedlockNodeUnfit"}', value: 1}
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RedlockNoQuorum"}', value: 1}
          - {labels: '{alertname="RedlockNodeUnfit"}', value: 1}
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 17m
        exp_samples: []
  - name: a node that begins to evict keys pages once, until it is corrected
    interval: 15s
    input_series:
      - {series: 'redlock_node_unsafe{job="a", instance="1", node="n1"}', values: '0x20 1x20 0x20'}
      - {series: 'redlock_node_unsafe{job="a", instance="2", node="n1"}', values: '0x21 1x19 0x20'}
      - {series: 'redlock_node_unsafe{job="a", instance="1", node="n2"}', values: '0x62'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
      - expr: 'count by (alertname, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RedlockNodeUnsafe", node="n1", severity="page"}', value: 1}
      - {expr: 'ALERTS', eval_time: 12m, exp_samples: []}
  - name: a warning opens one ticket, which outlasts a restart of the client
    interval: 15s
    input_series:
      - {series: 'redlock_node_warnings{job="a", instance="1", node="n1", reason="memory"}', values: '1x64 0x23 1x15 0x40'}
    promql_expr_test:
      - expr: 'count by (alertname, node, reason, severity) (ALERTS{alertstate="firing"})'
        eval_time: 23m
        exp_samples:
          - {labels: '{alertname="RedlockNodeNeedsAttention", node="n1", reason="memory", severity="ticket"}', value: 1}
      - {expr: 'ALERTS', eval_time: 35m, exp_samples: []}
  - name: a quarantine that does not end leaves no node to spare
    interval: 15s
    input_series:
      - {series: 'redlock_connections{job="a", instance="1", node="n1"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n2"}', values: '1x80'}
      - {series: 'redlock_connections{job="a", instance="1", node="n3"}', values: '1x80'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n1", reason="quarantined"}', values: '1x80'}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RedlockNoNodeToSpare"}', value: 1}
  - name: two nodes lose their data together
    interval: 15s
    input_series:
      - {series: 'redlock_node_faults{job="a", instance="1", node="n1", reason="quarantined"}', values: '0x20 1 0x60'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n1"}', values: '0x20 1x60'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n2", reason="quarantined"}', values: '0x20 1 0x60'}
      - {series: 'redlock_quarantines_total{job="a", instance="1", node="n2"}', values: '0x20 1x60'}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RedlockNodeForgot"}', value: 1}
  - name: an unfinished replacement leaves two nodes
    interval: 15s
    input_series:
      - {series: 'redlock_node_faults{job="a", instance="1", node="n1", reason="unreachable"}', values: '0x260'}
      - {series: 'redlock_node_faults{job="a", instance="1", node="n2", reason="unreachable"}', values: '0x260'}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 50m
        exp_samples: []
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 62m
        exp_samples:
          - {labels: '{alertname="RedlockOnlyTwoNodes"}', value: 1}
  - name: only the waits for locks count as long
    interval: 15s
    input_series:
      - {series: 'redlock_acquire_wait_seconds_bucket{job="standby", instance="1", le="5"}', values: '0+1x80'}
      - {series: 'redlock_acquire_wait_seconds_bucket{job="standby", instance="1", le="30"}', values: '0+9x80'}
      - {series: 'redlock_acquire_wait_seconds_bucket{job="standby", instance="1", le="+Inf"}', values: '0+9x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="slow", instance="1", le="5"}', values: '0+1x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="slow", instance="1", le="30"}', values: '0+9x80'}
      - {series: 'redlock_lock_wait_seconds_bucket{job="slow", instance="1", le="+Inf"}', values: '0+9x80'}
    promql_expr_test:
      - expr: 'group by (alertname, job) (ALERTS{alertstate="firing"})'
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="RedlockWaitsLong", job="slow"}', value: 1}
  - name: a steady backlog of releases counts unless the traffic explains it
    interval: 1m
    input_series:
      - {series: 'redlock_unsettled_releases{job="a", instance="stuck"}', values: '200x30'}
      - {series: 'redlock_acquire_rounds_sum{job="a", instance="stuck"}', values: '0+1200x30'}
      - {series: 'redlock_unsettled_releases{job="a", instance="busy"}', values: '200x30'}
      - {series: 'redlock_acquire_rounds_sum{job="a", instance="busy"}', values: '0+240000x30'}
    promql_expr_test:
      - expr: 'group by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RedlockReleasesPileUp", instance="stuck"}', value: 1}

  - name: a failure before the first scrape of its counter raises an alert, which ends
    interval: 15s
    input_series:
      - {series: 'up{job="a", instance="1"}', values: '1x80'}
      - {series: 'redlock_losses_total{job="a", instance="1", lock="l", reason="expired"}', values: '_x40 1x40'}
      - {series: 'redlock_releases_total{job="a", instance="1", lock="l", outcome="not_held"}', values: '_x40 1x40'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", lock="l", outcome="unavailable"}', values: '_x40 1x40'}
      - {series: 'redlock_election_ends_total{job="a", instance="1", lock="l", election="e", end="at_risk"}', values: '_x40 1x40'}
      - {series: 'redlock_election_overruns_total{job="a", instance="1", lock="l", election="e"}', values: '_x40 1x40'}
      - {series: 'redlock_election_stalls_total{job="a", instance="1", lock="l", election="e"}', values: '_x40 1x40'}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="RedlockLockLost"}', value: 1}
          - {labels: '{alertname="RedlockNotHeldAtRelease"}', value: 1}
          - {labels: '{alertname="RedlockUnavailable"}', value: 1}
          - {labels: '{alertname="RedlockLeadershipLost"}', value: 1}
          - {labels: '{alertname="RedlockLeaderOverran"}', value: 1}
          - {labels: '{alertname="RedlockLeaderStalled"}', value: 1}
      - {expr: 'ALERTS', eval_time: 16m, exp_samples: []}

  - name: old counts and a first failure that has passed raise nothing
    interval: 15s
    input_series:
      # Prometheus is new.
      - {series: 'up{job="a", instance="1"}', values: '1x100'}
      - {series: 'redlock_losses_total{job="a", instance="1", lock="l", reason="expired"}', values: '3x100'}
      - {series: 'redlock_releases_total{job="a", instance="1", lock="l", outcome="not_held"}', values: '3x100'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="1", lock="l", outcome="unavailable"}', values: '3x100'}
      - {series: 'redlock_election_ends_total{job="a", instance="1", lock="l", election="e", end="at_risk"}', values: '3x100'}
      - {series: 'redlock_election_overruns_total{job="a", instance="1", lock="l", election="e"}', values: '3x100'}
      - {series: 'redlock_election_stalls_total{job="a", instance="1", lock="l", election="e"}', values: '3x100'}
      # The exporter was down.
      - {series: 'up{job="a", instance="2"}', values: '0x39 1x60'}
      - {series: 'redlock_losses_total{job="a", instance="2", lock="l", reason="expired"}', values: '_x40 3x60'}
      # The file was unreadable.
      - {series: 'up{job="a", instance="3"}', values: '1x100'}
      - {series: 'redlock_losses_total{job="a", instance="3", lock="l", reason="expired"}', values: '3x10 stale _x48 3x40'}
      # The second run has succeeded.
      - {series: 'up{job="a", instance="4"}', values: '1x100'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="4", lock="l", outcome="unavailable"}', values: '_x40 1x60'}
      - {series: 'redlock_acquire_seconds_count{job="a", instance="4", lock="l", outcome="acquired"}', values: '_x44 1x56'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[24m])', eval_time: 24m, exp_samples: []}

  - name: a job is overdue if no machine has had a success for 26 hours
    interval: 5m
    input_series:
      - {series: 'redlock_job_last_success_timestamp_seconds{job="a", instance="1", lock="stopped"}', values: '60x360'}
      # Machines take turns, and the second one has gone since its success.
      - {series: 'redlock_job_last_success_timestamp_seconds{job="a", instance="1", lock="shared"}', values: '60x360'}
      - {series: 'redlock_job_last_success_timestamp_seconds{job="a", instance="2", lock="shared"}', values: '0x287 86400 stale'}
      - {series: 'redlock_job_last_success_timestamp_seconds{job="a", instance="1", lock="repaired"}', values: '60x335 100800x24'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 26h, exp_samples: []}
      - expr: 'group by (alertname, lock) (ALERTS{alertstate="firing"})'
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="RedlockJobOverdue", lock="stopped"}', value: 1}
          - {labels: '{alertname="RedlockJobOverdue", lock="repaired"}', value: 1}
      - expr: 'group by (alertname, lock) (ALERTS{alertstate="firing"})'
        eval_time: 29h
        exp_samples:
          - {labels: '{alertname="RedlockJobOverdue", lock="stopped"}', value: 1}
