# Run with `promtool test rules alerts.test.yml`. Each test lists all alerts that fired at any time,
# so it also shows that the other rules stayed silent. A sample is one minute.
rule_files: [alerts.yml]
tests:
  - name: healthy clusters with and without consensus, beside a job of another program
    interval: 1m
    input_series:
      - {series: 'up{job="tidings", instance="a"}', values: 1x30}
      - {series: 'tidings_synced{job="tidings", instance="a"}', values: 1x30}
      - {series: 'tidings_disk_failed{job="tidings", instance="a"}', values: 0x30}
      - {series: 'tidings_members{job="tidings", instance="a", status="alive"}', values: 1x30}
      - {series: 'tidings_members{job="tidings", instance="a", status="failed"}', values: 0x30}
      - {series: 'tidings_members{job="tidings", instance="a", status="left"}', values: 5x30}
      - {series: 'tidings_services{job="tidings", instance="a", status="degraded"}', values: 0x30}
      - {series: 'tidings_services{job="tidings", instance="a", status="unavailable"}', values: 0x30}
      - {series: 'tidings_consensus_founded{job="tidings", instance="a"}', values: 1x30}
      - {series: 'tidings_consensus_leader{job="tidings", instance="a"}', values: 1x30}
      - {series: 'tidings_consensus_has_leader{job="tidings", instance="a"}', values: 1x30}
      - {series: 'tidings_consensus_voters_silent{job="tidings", instance="a"}', values: 0x30}
      - {series: 'tidings_spread_seconds{job="tidings", instance="a"}', values: 1x30}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="gossip", le="0.512"}', values: 0+100x30}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="gossip", le="+Inf"}', values: 0+100x30}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="sync", le="4.096"}', values: 0+100x30}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="sync", le="+Inf"}', values: 0+100x30}
      # An old alarm, and one that was raised only once.
      - {series: 'tidings_alarm_age_seconds{job="tidings", instance="a", alarm="name_conflict"}', values: 3600+60x30}
      - {series: 'tidings_alarm_age_seconds{job="tidings", instance="a", alarm="foreign_cluster"}', values: 0+60x30}
      - {series: 'up{job="tidings-plain", instance="a"}', values: 1x30}
      - {series: 'tidings_synced{job="tidings-plain", instance="a"}', values: 1x30}
      - {series: 'tidings_members{job="tidings-plain", instance="a", status="alive"}', values: 1x30}
      - {series: 'up{job="node", instance="a"}', values: 0x30}
    promql_expr_test:
      - eval_time: 30m
        expr: &fired max without (alertstate) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples: []

  - name: a slow rolling restart, in which some agent is away for nine minutes
    interval: 1m
    input_series:
      - {series: 'up{job="tidings", instance="a"}', values: 1 0 0 0 1 1 1 1 1 1 1 1}
      - {series: 'up{job="tidings", instance="b"}', values: 1 1 1 1 0 0 0 1 1 1 1 1}
      - {series: 'up{job="tidings", instance="c"}', values: 1 1 1 1 1 1 1 0 0 0 1 1}
      - {series: 'tidings_synced{job="tidings", instance="a"}', values: 1 stale _ _ 0 1 1 1 1 1 1 1}
      - {series: 'tidings_synced{job="tidings", instance="b"}', values: 1 1 1 1 stale _ _ 0 1 1 1 1}
      - {series: 'tidings_synced{job="tidings", instance="c"}', values: 1 1 1 1 1 1 1 stale _ _ 0 1}
      - {series: 'tidings_members{job="tidings", instance="a", status="alive"}', values: 3 stale _ _ 1 2 2 2 2 2 3 3}
      - {series: 'tidings_members{job="tidings", instance="b", status="alive"}', values: 3 2 2 2 stale _ _ 1 2 2 3 3}
      - {series: 'tidings_members{job="tidings", instance="c", status="alive"}', values: 3 2 2 2 2 2 2 stale _ _ 1 3}
      - {series: 'tidings_members{job="tidings", instance="a", status="failed"}', values: 0 stale _ _ 0x7}
      - {series: 'tidings_members{job="tidings", instance="b", status="failed"}', values: 0x3 stale _ _ 0x4}
      - {series: 'tidings_consensus_founded{job="tidings", instance="b"}', values: 1x3 stale _ _ 1x4}
      - {series: 'tidings_consensus_has_leader{job="tidings", instance="a"}', values: 1 stale _ _ 0 1x6}
      - {series: 'tidings_consensus_has_leader{job="tidings", instance="b"}', values: 1 0 1 1 stale _ _ 0 1x3}
      - {series: 'tidings_consensus_leader{job="tidings", instance="c"}', values: 0 0 1x4 stale}
      - {series: 'tidings_consensus_voters_silent{job="tidings", instance="c"}', values: 0 0 1x4 stale}
    promql_expr_test:
      - {eval_time: 11m, expr: *fired, exp_samples: []}

  - name: one of two clusters is down
    interval: 1m
    input_series:
      - {series: 'up{job="tidings-eu", instance="a"}', values: 1 0x20}
      - {series: 'up{job="tidings-eu", instance="b"}', values: 1 0x20}
      - {series: 'tidings_members{job="tidings-eu", instance="a", status="failed"}', values: 0 stale}
      - {series: 'up{job="tidings-us", instance="a"}', values: 1x20}
      - {series: 'tidings_members{job="tidings-us", instance="a", status="failed"}', values: 0x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsClusterDown", job="tidings-eu", severity="critical"}', value: 1}

  - name: an agent that is cut off sees members and services as failed
    interval: 1m
    input_series:
      - {series: 'tidings_synced{job="tidings", instance="a"}', values: 1x20}
      - {series: 'tidings_synced{job="tidings", instance="b"}', values: 1x20}
      - {series: 'tidings_synced{job="tidings", instance="c"}', values: 1x20}
      - {series: 'tidings_members{job="tidings", instance="a", status="alive"}', values: 3 2x19}
      - {series: 'tidings_members{job="tidings", instance="b", status="alive"}', values: 3 2x19}
      - {series: 'tidings_members{job="tidings", instance="c", status="alive"}', values: 3 3 1x18}
      - {series: 'tidings_members{job="tidings", instance="a", status="failed"}', values: 0 1x19}
      - {series: 'tidings_expected_losses{job="tidings", instance="a"}', values: 0x20}
      - {series: 'tidings_members{job="tidings", instance="b", status="failed"}', values: 0 1x19}
      - {series: 'tidings_expected_losses{job="tidings", instance="b"}', values: 0x20}
      - {series: 'tidings_members{job="tidings", instance="c", status="failed"}', values: 0 0 2x18}
      - {series: 'tidings_expected_losses{job="tidings", instance="c"}', values: 0x20}
      - {series: 'tidings_services{job="tidings", instance="a", status="unavailable"}', values: 0x20}
      - {series: 'tidings_services{job="tidings", instance="b", status="unavailable"}', values: 0x20}
      - {series: 'tidings_services{job="tidings", instance="c", status="unavailable"}', values: 0 0 1x18}
      - {series: 'tidings_service_unavailable{job="tidings", instance="c", service="db"}', values: _ _ 1x18}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsClusterSplit", job="tidings", problem="cut_off", severity="critical"}', value: 1}

  - name: a member crashes in one cluster, and an agent refuses the scrape in another
    interval: 1m
    input_series:
      - {series: 'up{job="tidings-eu", instance="a"}', values: 1x20}
      - {series: 'up{job="tidings-eu", instance="b"}', values: 1x20}
      - {series: 'up{job="tidings-eu", instance="c"}', values: 1 0x19}
      - {series: 'tidings_members{job="tidings-eu", instance="a", status="failed"}', values: 0 1x19}
      - {series: 'tidings_expected_losses{job="tidings-eu", instance="a"}', values: 0x20}
      - {series: 'tidings_members{job="tidings-eu", instance="b", status="failed"}', values: 0 1x19}
      - {series: 'tidings_expected_losses{job="tidings-eu", instance="b"}', values: 0x20}
      - {series: 'up{job="tidings-us", instance="a"}', values: 1x20}
      - {series: 'up{job="tidings-us", instance="b"}', values: 0x20}
      - {series: 'tidings_members{job="tidings-us", instance="a", status="failed"}', values: 0x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsMembersFailed", job="tidings-eu", problem="members_failed", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsAgentsUnreachable", job="tidings-us", severity="warning"}', value: 1}

  - name: autoscaled hosts keep dying in two clusters, of which one also loses and refuses another
    interval: 1m
    input_series:
      - {series: 'tidings_members{job="tidings-1", instance="a", status="failed"}', values: 1+1x20}
      - {series: 'tidings_expected_losses{job="tidings-1", instance="a"}', values: 1+1x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings-1", instance="a", alarm="uncertified"}', values: 30x20}
      - {series: 'tidings_members{job="tidings-2", instance="a", status="failed"}', values: 2+1x20}
      - {series: 'tidings_expected_losses{job="tidings-2", instance="a"}', values: 1+1x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings-2", instance="a", alarm="uncertified"}', values: 30x20}
      - {series: 'tidings_problem{job="tidings-2", instance="a", name="uncertified", level="warning"}', values: 1x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsMembersFailed", job="tidings-2", problem="members_failed", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsAlarmRepeats", job="tidings-2", alarm="uncertified", problem="uncertified", severity="warning"}', value: 1}

  - name: two agents cannot join, and two have full disks
    interval: 1m
    input_series:
      - {series: 'tidings_synced{job="tidings", instance="a"}', values: 0x10}
      - {series: 'tidings_synced{job="tidings", instance="b"}', values: 0x10}
      - {series: 'tidings_synced{job="tidings", instance="c"}', values: 1x10}
      - {series: 'tidings_synced{job="tidings", instance="d"}', values: 1x10}
      - {series: 'tidings_members{job="tidings", instance="a", status="alive"}', values: 1x10}
      - {series: 'tidings_members{job="tidings", instance="c", status="alive"}', values: 2x10}
      - {series: 'tidings_disk_failed{job="tidings", instance="c"}', values: 0 1x9}
      - {series: 'tidings_disk_failed{job="tidings", instance="d"}', values: 0 1x9}
    promql_expr_test:
      - eval_time: 10m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsAgentsNotSynced", job="tidings", problem="not_ready", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsDiskFailed", job="tidings", problem="disk_failed", severity="critical"}', value: 1}

  - name: one member of the store cannot write, and two refuse additions
    interval: 1m
    input_series:
      - {series: 'tidings_store_disk_failed{job="tidings", instance="a"}', values: 0 1x30}
      - {series: 'tidings_store_full{job="tidings", instance="b"}', values: 0 1x30}
      - {series: 'tidings_store_full{job="tidings", instance="c"}', values: 0 1x30}
    promql_expr_test:
      - eval_time: 30m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsDiskFailed", job="tidings", problem="disk_failed", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsStoreFull", job="tidings", problem="store_full", severity="critical"}', value: 1}

  - name: one service has lost all its instances, and another one some
    interval: 1m
    input_series:
      - {series: 'tidings_services{job="tidings", instance="a", status="unavailable"}', values: 1x20}
      - {series: 'tidings_services{job="tidings", instance="b", status="unavailable"}', values: 1x20}
      - {series: 'tidings_service_unavailable{job="tidings", instance="a", service="db"}', values: 1x20}
      - {series: 'tidings_service_unavailable{job="tidings", instance="b", service="db"}', values: 1x20}
      - {series: 'tidings_services{job="tidings", instance="a", status="degraded"}', values: 1x20}
      - {series: 'tidings_services{job="tidings", instance="b", status="degraded"}', values: 1x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsServiceUnavailable", job="tidings", service="db", problem="service_unavailable", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsChecksFailing", job="tidings", problem="service_degraded", severity="warning"}', value: 1}

  - name: clusters that have lost one voter, two voters and all voters, and one before `init`
    interval: 1m
    input_series:
      - {series: 'tidings_consensus_founded{job="tidings-1", instance="a"}', values: 1x10}
      - {series: 'tidings_consensus_has_leader{job="tidings-1", instance="a"}', values: 1x10}
      - {series: 'tidings_consensus_leader{job="tidings-1", instance="a"}', values: 1x10}
      - {series: 'tidings_consensus_voters_silent{job="tidings-1", instance="a"}', values: 0 1x9}
      - {series: 'tidings_consensus_founded{job="tidings-2", instance="a"}', values: 1x10}
      - {series: 'tidings_consensus_has_leader{job="tidings-2", instance="a"}', values: 1 0x9}
      - {series: 'tidings_consensus_leader{job="tidings-2", instance="a"}', values: 1 0x9}
      - {series: 'tidings_consensus_voters_silent{job="tidings-2", instance="a"}', values: 0 2x9}
      - {series: 'tidings_consensus_founded{job="tidings-3", instance="d"}', values: 1x10}
      - {series: 'tidings_consensus_has_leader{job="tidings-3", instance="a"}', values: 1 stale}
      - {series: 'tidings_consensus_founded{job="tidings-new", instance="a"}', values: 0x10}
    promql_expr_test:
      - eval_time: 10m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsVoterSilent", job="tidings-1", problem="consensus_voter_silent", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsNoQuorum", job="tidings-2", problem="consensus_no_quorum", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsNoQuorum", job="tidings-3", problem="consensus_no_quorum", severity="critical"}', value: 1}

  - name: a tenth of the updates are late
    interval: 1m
    input_series:
      - {series: 'tidings_spread_seconds{job="tidings", instance="a"}', values: 1x20}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="gossip", le="0.512"}', values: 0+90x20}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="gossip", le="4.096"}', values: 0+100x20}
      - {series: 'tidings_convergence_seconds_bucket{job="tidings", path="gossip", le="+Inf"}', values: 0+100x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsSlowSpread", job="tidings", severity="warning"}', value: 1}

  - name: a handler fails once, another drops events, and an agent with old failures restarts
    interval: 1m
    input_series:
      - {series: 'tidings_handler_failures_total{job="tidings-1", instance="a"}', values: 0x4 1x15}
      - {series: 'tidings_handler_dropped_total{job="tidings-2", instance="a"}', values: 0+5x20}
      - {series: 'tidings_handler_failures_total{job="tidings-3", instance="a"}', values: 7x9 0x10}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsHandlersFailing", job="tidings-1", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsHandlersFailing", job="tidings-2", severity="warning"}', value: 1}

  - name: a name conflict occurs once, and packets of another cluster keep arriving
    interval: 1m
    input_series:
      - {series: 'tidings_alarm_age_seconds{job="tidings", instance="a", alarm="name_conflict"}', values: 0+60x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings", instance="b", alarm="name_conflict"}', values: 0+60x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings", instance="a", alarm="foreign_cluster"}', values: 1x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings", instance="b", alarm="foreign_cluster"}', values: 1x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsAlarm", job="tidings", alarm="name_conflict", problem="name_conflict", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsAlarmRepeats", job="tidings", alarm="foreign_cluster", problem="foreign_cluster", severity="warning"}', value: 1}

  # The tests begin at Unix time 0, and 2592000 s are 30 days.
  - name: a certificate comes within 30 days of its end, one is renewed at once, and one has a year
    interval: 1m
    input_series:
      - {series: 'tidings_certificate_expiry_seconds{job="tidings-1", instance="a"}', values: 2592300x20}
      - {series: 'tidings_certificate_expiry_seconds{job="tidings-2", instance="a"}', values: 2592300x9 31536000x10}
      - {series: 'tidings_certificate_expiry_seconds{job="tidings-3", instance="a"}', values: 31536000x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsCertificateExpiring", job="tidings-1", problem="certificate_expires", severity="warning"}', value: 1}

  - name: two short-lived certificates, of which one is not renewed
    interval: 1m
    input_series:
      - {series: 'tidings_certificate_expiry_seconds{job="tidings-1", instance="a"}', values: 400000x20}
      - {series: 'tidings_verdict{job="tidings-1", instance="a"}', values: 0x20}
      - {series: 'tidings_certificate_expiry_seconds{job="tidings-2", instance="a"}', values: 90000x20}
      - {series: 'tidings_verdict{job="tidings-2", instance="a"}', values: 1x20}
      - {series: 'tidings_problem{job="tidings-2", instance="a", name="certificate_expires", level="warning"}', values: 1x20}
      - {series: 'tidings_problem{job="tidings-2", instance="a", name="renewal_failing", level="warning"}', values: 1x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsCertificateExpiring", job="tidings-2", problem="certificate_expires", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsProblem", job="tidings-2", level="warning", problem="renewal_failing", severity="warning"}', value: 1}

  - name: an audit log loses a line now, and another has lost some long ago
    interval: 1m
    input_series:
      - {series: 'tidings_audit_lines_lost_total{job="tidings-1", instance="a"}', values: 0x5 1x14}
      - {series: 'tidings_audit_lines_lost_total{job="tidings-2", instance="a"}', values: 7x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsAuditLinesLost", job="tidings-1", problem="audit_failed", severity="warning"}', value: 1}

  - name: a forgery now and one long ago, a revocation, and a node without a certificate that keeps trying
    interval: 1m
    input_series:
      - {series: 'tidings_alarm_age_seconds{job="tidings-1", instance="a", alarm="rejected"}', values: 0+60x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings-2", instance="a", alarm="rejected"}', values: 3600+60x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings-2", instance="a", alarm="revoked"}', values: 0+60x20}
      - {series: 'tidings_alarm_age_seconds{job="tidings-2", instance="a", alarm="uncertified"}', values: 1x20}
    promql_expr_test:
      - eval_time: 20m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsDataRejected", job="tidings-1", problem="rejected", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsAlarm", job="tidings-2", alarm="revoked", problem="revoked", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsAlarmRepeats", job="tidings-2", alarm="uncertified", problem="uncertified", severity="warning"}', value: 1}

  - name: a lost quorum that only an owner knows, missing copies, and a restart of nine minutes
    interval: 1m
    input_series:
      - {series: 'tidings_store_partitions_without_quorum{job="tidings-1", instance="a"}', values: 0 512x29}
      - {series: 'tidings_store_partitions_without_quorum{job="tidings-1", instance="b"}', values: 0x30}
      - {series: 'tidings_store_partitions_without_quorum{job="tidings-1", instance="c"}', values: 0x30}
      - {series: 'tidings_problem{job="tidings-1", instance="a", name="store_no_quorum", level="critical"}', values: _ 1x29}
      - {series: 'tidings_store_partitions_missing_copies{job="tidings-2", instance="a"}', values: 0 768x29}
      - {series: 'tidings_store_partitions_missing_copies{job="tidings-3", instance="a"}', values: 0 768x8 0x20}
      - {series: 'tidings_problem{job="tidings-3", instance="a", name="store_copies_missing", level="warning"}', values: _ 1x8 stale}
    promql_expr_test:
      - eval_time: 30m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsStoreNoQuorum", job="tidings-1", problem="store_no_quorum", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsStoreCopiesMissing", job="tidings-2", problem="store_copies_missing", severity="warning"}', value: 1}

  - name: an agent that is cut off speaks for the store only if no other agent is left
    interval: 1m
    input_series:
      - {series: 'tidings_verdict{job="tidings-1", instance="a"}', values: 1x30}
      - {series: 'tidings_verdict{job="tidings-2", instance="a"}', values: 2x30}
      - {series: 'tidings_store_partitions_without_quorum{job="tidings-1", instance="a"}', values: 0x30}
      - {series: 'tidings_store_partitions_without_quorum{job="tidings-1", instance="b"}', values: 1024x30}
      - {series: 'tidings_store_partitions_missing_copies{job="tidings-1", instance="b"}', values: 1024x30}
      - {series: 'tidings_problem{job="tidings-1", instance="b", name="cut_off", level="critical"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-1", instance="b", name="store_no_quorum", level="critical"}', values: 1x30}
      - {series: 'tidings_store_partitions_without_quorum{job="tidings-2", instance="a"}', values: 1024x30}
      - {series: 'tidings_problem{job="tidings-2", instance="a", name="cut_off", level="critical"}', values: 1x30}
    promql_expr_test:
      - eval_time: 30m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsClusterSplit", job="tidings-1", problem="cut_off", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsProblem", job="tidings-2", level="critical", problem="cut_off", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsStoreNoQuorum", job="tidings-2", problem="store_no_quorum", severity="critical"}', value: 1}

  - name: problems without a rule, one that its rule misses, and one that moves from agent to agent
    interval: 1m
    input_series:
      - {series: 'tidings_problem{job="tidings-1", instance="a", name="consensus_stuck", level="critical"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-1", instance="b", name="consensus_stuck", level="critical"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-1", instance="b", name="redis_refused", level="warning"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-2", instance="a", name="consensus_voter_silent", level="warning"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-3", instance="a", name="not_ready", level="critical"}', values: 1 1 1 stale}
      - {series: 'tidings_problem{job="tidings-3", instance="b", name="not_ready", level="critical"}', values: _x3 1 1 1 stale}
      - {series: 'tidings_problem{job="tidings-3", instance="c", name="not_ready", level="critical"}', values: _x6 1 1 1 stale}
    promql_expr_test:
      - eval_time: 30m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsProblem", job="tidings-1", level="critical", problem="consensus_stuck", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsProblem", job="tidings-1", level="warning", problem="redis_refused", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsProblem", job="tidings-2", level="warning", problem="consensus_voter_silent", severity="warning"}', value: 1}

  - name: sites that all gateways miss, that one misses, and that restart; a lost gateway; old prefixes
    interval: 1m
    input_series:
      - {series: 'tidings_site_reachable{job="tidings-1", instance="a", site="west"}', values: 0x30}
      - {series: 'tidings_site_kept_age_seconds{job="tidings-1", instance="a", site="west"}', values: 0+60x30}
      - {series: 'tidings_problem{job="tidings-1", instance="a", name="site_unreachable", level="warning"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-1", instance="a", name="kept_prefix_behind", level="warning"}', values: 1x30}
      - {series: 'tidings_site_reachable{job="tidings-2", instance="a", site="west"}', values: 0x30}
      - {series: 'tidings_site_reachable{job="tidings-2", instance="b", site="west"}', values: 1x30}
      - {series: 'tidings_problem{job="tidings-2", instance="a", name="site_unreachable", level="warning"}', values: 1x30}
      - {series: 'tidings_site_reachable{job="tidings-3", instance="a", site="west"}', values: 1 0 0 1x27}
      - {series: 'tidings_site_kept_age_seconds{job="tidings-3", instance="a", site="west"}', values: 0 30 90 0x27}
      - {series: 'tidings_gateway_serving{job="tidings-3", instance="a"}', values: 1x30}
      - {series: 'tidings_gateway_serving{job="tidings-3", instance="b"}', values: 0x30}
      - {series: 'tidings_problem{job="tidings-4", instance="a", name="gateways_lost", level="warning"}', values: 1x30}
      - {series: 'tidings_gateway_serving{job="tidings-5", instance="a"}', values: 0x30}
    promql_expr_test:
      - eval_time: 30m
        expr: *fired
        exp_samples:
          - {labels: '{alertname="TidingsSiteUnreachable", job="tidings-1", site="west", problem="site_unreachable", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsKeptPrefixBehind", job="tidings-1", site="west", problem="kept_prefix_behind", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsProblem", job="tidings-2", level="warning", problem="site_unreachable", severity="warning"}', value: 1}
          - {labels: '{alertname="TidingsNoGateway", job="tidings-4", problem="gateways_lost", severity="critical"}', value: 1}
          - {labels: '{alertname="TidingsNoGateway", job="tidings-5", problem="gateways_lost", severity="critical"}', value: 1}
