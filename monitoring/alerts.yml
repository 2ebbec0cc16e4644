# Prometheus alert rules for Tidings. Scrape all agents of a cluster in one job, and put "tidings"
# in its name. Each rule aggregates by job, so an incident is one alert in a cluster of any size.
# What all agents report about the cluster is read from their majority, because an agent that is
# cut off sees everything else as failed. The label `problem` is the name in the agents' verdict.
groups:
  - name: tidings
    rules:
      - alert: TidingsClusterDown
        expr: max by (job) (up{job=~".*tidings.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No agent of {{ $labels.job }} answers Prometheus."
          action: >-
            Run `tidings status` on one of the hosts. If the agent runs, check the network and the
            token of Prometheus.

      # Every partition has a side with at most half of the agents. An agent that hears nobody says
      # so long before it has declared the others failed.
      - alert: TidingsClusterSplit
        expr: |
          count by (job) (
            (tidings_members{status="alive"} and ignoring (status) tidings_synced == 1) * 2
              <= on (job) group_left count by (job) (tidings_synced == 1)
            or on (job, instance) (
              tidings_problem{name="cut_off"} and on (job)
                (tidings_verdict unless on (job, instance) tidings_problem{name="cut_off"})
            )
          )
        for: 2m
        labels: {severity: critical, problem: cut_off}
        annotations:
          summary: "Agents of {{ $labels.job }} that see at most half of the cluster: {{ $value }}."
          action: >-
            Compare `tidings members` on several hosts, and repair the network partition.
            If the sides were never one cluster, use `tidings join ADDRESS`.

      # A member that stops cleanly has left, not failed. The rule above must come first.
      - alert: TidingsMembersFailed
        expr: |
          floor(quantile by (job) (0.5,
            tidings_members{status="failed"} - ignoring (status) tidings_expected_losses
          )) > 0
            unless on (job) ALERTS{alertname="TidingsClusterSplit"}
        for: 2m
        labels: {severity: warning, problem: members_failed}
        annotations:
          summary: "Failed members in {{ $labels.job }}: {{ $value }}."
          action: >-
            `tidings members --status failed` names them, and `tidings why NAME` shows the evidence.
            Start them, or remove them with `tidings force-leave NAME`.

      # The range ignores a rolling restart, in which some agent is down at all times.
      - alert: TidingsAgentsUnreachable
        expr: |
          count by (job) (max_over_time(up{job=~".*tidings.*"}[3m]) == 0)
            > max by (job) (tidings_members{status="failed"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Agents of {{ $labels.job }} that do not answer Prometheus: {{ $value }}."
          action: >-
            Not all of them have failed, so some were stopped or refuse the scrape. Compare the
            targets of Prometheus with `tidings members`.

      - alert: TidingsAgentsNotSynced
        expr: count by (job) (max_over_time(tidings_synced[3m]) == 0)
        for: 5m
        labels: {severity: warning, problem: not_ready}
        annotations:
          summary: "Agents of {{ $labels.job }} that are not synced: {{ $value }}."
          action: >-
            They cannot serve clients. Query tidings_synced == 0 to find them. `tidings status` on
            those hosts gives the reason.

      - alert: TidingsDiskFailed
        expr: count by (job) (tidings_disk_failed == 1 or tidings_store_disk_failed == 1)
        for: 1m
        labels: {severity: critical, problem: disk_failed}
        annotations:
          summary: "Agents of {{ $labels.job }} whose disk refuses writes: {{ $value }}."
          action: >-
            Query tidings_disk_failed == 1 or tidings_store_disk_failed == 1 to find them. Free or
            repair the disk of the data directory, which `tidings status` names.

      # Only voters and members of the store know of damaged files, so the majority cannot decide.
      - alert: TidingsStoreNoQuorum
        expr: |
          max by (job) (
            tidings_store_partitions_without_quorum
              unless on (job, instance) tidings_problem{name="cut_off"}
          ) > 0
          or min by (job) (tidings_store_partitions_without_quorum) > 0
        for: 1m
        labels: {severity: critical, problem: store_no_quorum}
        annotations:
          summary: "Partitions of the store of {{ $labels.job }} without a quorum: {{ $value }}."
          action: >-
            Reads and writes of their keys fail. Start the members that `tidings ring status` names,
            or run the command that it gives.

      # Copies are missing during most of a rolling restart.
      - alert: TidingsStoreCopiesMissing
        expr: |
          max by (job) (
            tidings_store_partitions_missing_copies
              unless on (job, instance) tidings_problem{name="cut_off"}
          ) > 0
        for: 10m
        labels: {severity: warning, problem: store_copies_missing}
        annotations:
          summary: "Partitions of the store of {{ $labels.job }} that lack a replica: {{ $value }}."
          action: >-
            They may lose their quorum if another member fails. Start the members that
            `tidings ring status` names. If one has lost its data directory, run
            `tidings ring commit`.

      - alert: TidingsStoreFull
        expr: count by (job) (tidings_store_full == 1)
        for: 1m
        labels: {severity: critical, problem: store_full}
        annotations:
          summary: "Members of the store of {{ $labels.job }} that refuse additions: {{ $value }}."
          action: >-
            `tidings ring status` names them. Delete keys, enlarge their disks, or add a member.

      - alert: TidingsServiceUnavailable
        expr: |
          count by (job, service) (tidings_service_unavailable) * 2
            > on (job) group_left count by (job) (tidings_services{status="unavailable"})
        for: 2m
        labels: {severity: critical, problem: service_unavailable}
        annotations:
          summary: "All instances of {{ $labels.service }} in {{ $labels.job }} are critical."
          action: "`tidings why SERVICE` shows the checks and members that have failed."

      - alert: TidingsChecksFailing
        expr: floor(quantile by (job) (0.5, tidings_services{status="degraded"})) > 0
        for: 10m
        labels: {severity: warning, problem: service_degraded}
        annotations:
          summary: "Services in {{ $labels.job }} with a failing check: {{ $value }}."
          action: >-
            Other instances still serve. `tidings services` lists the services, and
            `tidings why SERVICE` shows the checks that fail.

      # Agents that are no voters keep this alert firing when all voters are gone.
      - alert: TidingsNoQuorum
        expr: |
          max by (job) (tidings_consensus_founded) == 1
            unless on (job) tidings_consensus_has_leader == 1
        for: 1m
        labels: {severity: critical, problem: consensus_no_quorum}
        annotations:
          summary: "Consensus in {{ $labels.job }} has no leader: locks and strong keys fail."
          action: >-
            Start the voters that `tidings consensus status` names. If a majority is lost for good,
            use `tidings consensus recover`.

      - alert: TidingsVoterSilent
        expr: |
          max by (job) (tidings_consensus_voters_silent and tidings_consensus_leader == 1) > 0
        for: 5m
        labels: {severity: warning, problem: consensus_voter_silent}
        annotations:
          summary: "Voters in {{ $labels.job }} that do not answer the leader: {{ $value }}."
          action: >-
            Raft may lose its quorum if another voter fails. Start the voters that
            `tidings consensus status` names, or replace them with `tidings consensus voters set`.

      - alert: TidingsSlowSpread
        expr: |
          histogram_quantile(0.99,
            sum by (job, le) (rate(tidings_convergence_seconds_bucket{path="gossip"}[5m]))
          ) > max by (job) (tidings_spread_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            1 % of the updates in {{ $labels.job }} take over {{ $value | humanizeDuration }}.
          action: >-
            `tidings trace KEY` shows where a write was delayed. Look for packet loss, a lack of
            CPU, or a byte budget that is too small (`tidings status`).

      # No run is repeated, so one failure or drop needs attention.
      - alert: TidingsHandlersFailing
        expr: |
          count by (job) (
            increase(tidings_handler_failures_total[15m]) > 0
            or increase(tidings_handler_dropped_total[15m]) > 0
          )
        labels: {severity: warning}
        annotations:
          summary: "Agents of {{ $labels.job }} whose handlers failed or dropped work: {{ $value }}."
          action: >-
            Query tidings_handler_failures_total and tidings_handler_dropped_total to find them.
            Their logs name the handler and the reason, and `tidings validate` checks its settings.

      - alert: TidingsAuditLinesLost
        expr: count by (job) (increase(tidings_audit_lines_lost_total[15m]) > 0)
        labels: {severity: warning, problem: audit_failed}
        annotations:
          summary: "Agents of {{ $labels.job }} that have lost lines of the audit log: {{ $value }}."
          action: >-
            Query tidings_audit_lines_lost_total to find them. Their logs give the reason, and so
            does `tidings status` while it lasts. Free or repair the disk of the audit log.

      # A short-lived certificate is always near its end, so the verdict of its agent has to agree.
      - alert: TidingsCertificateExpiring
        expr: |
          count by (job) (
            tidings_certificate_expiry_seconds - time() < 30 * 86400 unless on (job, instance) (
              tidings_verdict unless on (job, instance)
                tidings_problem{name=~"certificate_expires|certificate_expired"}
            )
          )
        for: 10m
        labels: {severity: warning, problem: certificate_expires}
        annotations:
          summary: "Agents of {{ $labels.job }} whose certificate expires soon: {{ $value }}."
          action: >-
            `tidings certificates` shows the dates. Run `tidings setup renew FOLDER`, or without
            such a folder `tidings authority issue NAME`, and copy the files there. A member with an
            expired certificate is refused.
            A host that has enrolled renews by itself, and `tidings status` there says why it cannot.

      - alert: TidingsDataRejected
        expr: count by (job) (tidings_alarm_age_seconds{alarm=~"rejected"} < 15 * 60)
        labels: {severity: critical, problem: rejected}
        annotations:
          summary: "Agents of {{ $labels.job }} that have rejected forged data: {{ $value }}."
          action: >-
            `tidings anomalies` on those hosts names the sender. If it is compromised, use
            `tidings authority revoke NAME`.

      # If only some gateways miss the site, TidingsProblem says so.
      - alert: TidingsSiteUnreachable
        expr: max by (job, site) (tidings_site_reachable) == 0
        for: 2m
        labels: {severity: critical, problem: site_unreachable}
        annotations:
          summary: "No gateway of {{ $labels.job }} reaches the site {{ $labels.site }}."
          action: >-
            `tidings sites` says why. If the site is gone for good, run `tidings sites remove NAME`
            on a gateway.

      - alert: TidingsNoGateway
        expr: |
          count by (job) (tidings_gateway_serving or tidings_problem{name="gateways_lost"})
            unless on (job) tidings_gateway_serving == 1
        for: 2m
        labels: {severity: critical, problem: gateways_lost}
        annotations:
          summary: "No gateway connects {{ $labels.job }} with the other sites."
          action: Start a gateway, or run `tidings status` on one that runs.

      - alert: TidingsKeptPrefixBehind
        expr: count by (job, site) (tidings_site_kept_age_seconds > 0)
        for: 5m
        labels: {severity: warning, problem: kept_prefix_behind}
        annotations:
          summary: "Gateways of {{ $labels.job }} whose keys of {{ $labels.site }} are old or missing: {{ $value }}."
          action: >-
            `tidings status` on those gateways names the prefix and the cause.

      # One occurrence of these alarms needs attention, so the alert stays for a while.
      - alert: TidingsAlarm
        expr: |
          count by (job, alarm) ((
            tidings_alarm_age_seconds{alarm=~"unreadable|bit_rot|state_fault|two_values|full"}
            or tidings_alarm_age_seconds{alarm=~"name_conflict|policy_conflict|older_release"}
            or tidings_alarm_age_seconds{alarm=~"clock_ahead|incarnation_jump|forged_accusation"}
            or tidings_alarm_age_seconds{alarm=~"consensus_(storage|nearly_full|foreign_log)"}
            or tidings_alarm_age_seconds{alarm=~"consensus_(hidden_key|voter_(replaced|rolled_back))"}
            or tidings_alarm_age_seconds{alarm=~"store_(disk|damaged|outdated|foreign_ring)"}
            or tidings_alarm_age_seconds{alarm=~"store_(waiting|deletes_lost|conflicts|clock)"}
            or tidings_alarm_age_seconds{alarm=~"revoked|value_oversized"}
          ) < 15 * 60)
        labels: {severity: warning, problem: "{{ $labels.alarm }}"}
        annotations:
          summary: "Agents of {{ $labels.job }} that raised {{ $labels.alarm }}: {{ $value }}."
          action: >-
            Query tidings_alarm_age_seconds to find them. `tidings status` on those hosts shows the
            alarm with its cause.

      # A port scan or a short overload raises these alarms too, so they matter only if they last.
      # The certificates of dead autoscaled hosts expire one by one, so there the verdict has to agree.
      - alert: TidingsAlarmRepeats
        expr: |
          count by (job, alarm) ((
            tidings_alarm_age_seconds{alarm=~"(datagrams|streams)_blocked|unreachable_address"}
            or tidings_alarm_age_seconds{alarm=~"packet_loss|link_cut|transfer_slow"}
            or tidings_alarm_age_seconds{alarm=~"foreign_cluster|stranger|unknown_key|flapping"}
            or tidings_alarm_age_seconds{alarm=~"broken_packet|unproven_connection|flood"}
            or tidings_alarm_age_seconds{alarm=~"certificate_refused|network_refused"}
            or tidings_alarm_age_seconds{alarm=~"uncertified"} unless on (job, instance) (
              tidings_expected_losses > 0
                unless on (job, instance) max_over_time(tidings_problem{name="uncertified"}[5m])
            )
          ) < 5 * 60)
        for: 15m
        labels: {severity: warning, problem: "{{ $labels.alarm }}"}
        annotations:
          summary: "Agents of {{ $labels.job }} keep raising {{ $labels.alarm }}."
          action: >-
            Query tidings_alarm_age_seconds to find them. `tidings status` and `tidings anomalies`
            on those hosts name the member or address that causes it.

      # Whatever else the verdict names, also in later releases. This rule must come last. The offset
      # ignores a problem that moves from agent to agent, as in a rolling restart. An agent that is
      # cut off speaks only for itself.
      - alert: TidingsProblem
        expr: |
          count by (job, problem, level) (label_replace(
            (
              tidings_problem{name!="members_failed"}
                unless on (job, instance) tidings_problem{name="cut_off"}
              or tidings_problem{name=~"cut_off|certificate_expired"}
            ) and tidings_problem offset 3m,
            "problem", "$1", "name", "(.+)"
          )) unless on (job, problem) ALERTS{alertname!="TidingsProblem"}
        for: 2m
        labels: {severity: "{{ $labels.level }}"}
        annotations:
          summary: "Agents of {{ $labels.job }} that report {{ $labels.problem }}: {{ $value }}."
          action: >-
            Query tidings_problem to find them. `tidings status` on those hosts says what is wrong,
            what it costs clients, and what to do.
