# Prometheus alerts for Holdfast. Load this file with rule_files, or use it as the spec of a PrometheusRule.
groups:
  - name: holdfast
    rules:
      # Any member reports who is in maintenance, so this also covers a node that is down. One that serves as the last
      # resort keeps its alerts.
      - record: instance:maintenance:active
        expr: >-
          group by (instance, pod) (label_replace(last_over_time(holdfast_build_info[7d]), "member", "$1", "id", "(.*)")
          and on (namespace, service, member) holdfast_member_maintenance == 1)
          unless on (instance, pod) holdfast_tunnels > 0
      - alert: HoldfastNodeDown
        expr: up{job="holdfast"} == 0 unless on (instance, pod) instance:maintenance:active
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: "In a cluster, its tunnels fail over to the other nodes if the node is down. Check that the host and the service are running: journalctl -u holdfast."
      - alert: HoldfastNotReady
        expr: holdfast_ready == 0 unless on (instance, pod) instance:maintenance:active
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready for new calls"
          description: "The node's /ready endpoint gives the reason and the remedy."
      - alert: HoldfastHindered
        expr: holdfast_hindered{reason="no_quorum"} == 1 or (holdfast_hindered == 1 unless on (instance, pod) instance:maintenance:active)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is degraded: {{ $labels.reason }}"
          description: "The node's /ready endpoint and holdfast status give the remedy."
      - alert: HoldfastTableFailed
        # The range keeps the alert firing while the daemon is in a restart loop.
        expr: max_over_time(holdfast_table_failed[5m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "The session table of {{ $labels.instance }} has failed"
          description: "Run holdfast status on the node for the cause and the remedy. If all members are frozen, restart them one at a time before the isolation limit passes."
      - alert: HoldfastNoLeader
        expr: max by (namespace, service) (holdfast_table_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader: new calls fail, and established sessions end at the isolation limit"
          description: "Start the other members, or repair the network between the members. Unless a node rides through, LACs give up their tunnels after about 31 seconds."
      - alert: HoldfastRidingThrough
        expr: holdfast_ride_through_remaining_seconds > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum, and keeps its subscribers online for another {{ $value | humanizeDuration }}"
          description: "New calls fail on this node. Restore a quorum before the time is up; holdfast status gives the remedy."
      - alert: HoldfastPromotionNeeded
        expr: holdfast_promotion_needed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost the other node of its pair and takes no new calls"
          description: "Bring the other node back, or power it off and run holdfast cluster promote --force on this node before its isolation limit passes."
      - alert: HoldfastMemberSilent
        expr: min by (namespace, service, member) (holdfast_member_up) == 0 unless on (namespace, service, member) holdfast_member_maintenance == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} is unreachable from at least one other member"
          description: "Run holdfast cluster status to see which members cannot reach it, why, and how many more failures the cluster tolerates."
      - alert: HoldfastTimersTooShort
        expr: holdfast_failure_timeout_needed_seconds > holdfast_failure_timeout_seconds
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The members are too far apart for the cluster's failure timeout, so new calls may fail"
          description: "Run holdfast cluster status to see the round-trip times and the remedy."
      - alert: HoldfastOutage
        expr: max by (namespace, service, code) (holdfast_problems{code=~"lac_outage|profile_outage|lac_cannot_connect|logins_unanswered|logins_rejected|pool_exhausted|calls_refused|calls_failing|switching_failing"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Subscribers are offline or cannot log in: {{ $labels.code }}"
          description: "Run holdfast problems for the number of subscribers, the likely cause and the remedy. If a LAC was retired, run holdfast dismiss."
      - alert: HoldfastProblem
        # Only outages have the second metric.
        expr: max by (namespace, service, code) (holdfast_problems{code!="maintenance"} unless holdfast_problem_subscribers unless on (instance, pod) instance:maintenance:active) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A problem has lasted 15 minutes: {{ $labels.code }}"
          description: "Run holdfast problems for the node, the cause and the remedy."
      - alert: HoldfastManySubscribersGone
        expr: >-
          sum by (namespace, service) (holdfast_sessions) < 0.8 * sum by (namespace, service) (holdfast_sessions offset 5m)
          and sum by (namespace, service) (holdfast_sessions offset 5m) > 100
        labels: {severity: critical}
        annotations:
          summary: "The number of sessions fell by more than 20% in five minutes"
          description: "Check the sessions per LAC. If one LAC fell to zero, the fault is probably at the carrier. If all LACs fell at once, it is probably local."
      - alert: HoldfastLacGone
        expr: >-
          (sum by (namespace, service, lac) (holdfast_sessions offset 10m) > 10)
          unless (sum by (namespace, service, lac) (holdfast_sessions) > 0)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "LAC {{ $labels.lac }} has lost all its sessions"
          description: "Run holdfast tunnels to see whether the LAC's tunnels are up, and contact the carrier."
      - alert: HoldfastPoolNearlyFull
        expr: max by (namespace, service, pool) (holdfast_pool_addresses_in_use / holdfast_pool_addresses) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} is {{ $value | humanizePercentage }} full"
          description: "Add a prefix to the [[pool]] in the configuration file of every node, then reload."
      - alert: HoldfastPoolFull
        expr: increase(holdfast_pool_exhausted_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Subscribers are rejected because an address pool is exhausted"
          description: "Add a prefix to the [[pool]] in the configuration file of every node, then reload."
      - alert: HoldfastRadiusServerDown
        expr: holdfast_radius_up == 0 unless on (instance, pod) instance:maintenance:active
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "RADIUS server {{ $labels.server }} does not answer {{ $labels.instance }} ({{ $labels.purpose }})"
          description: "Check that the RADIUS server is running and has this node's address and shared secret in its client list."
      - alert: HoldfastUnverifiedSessions
        expr: max by (namespace, service) (holdfast_unverified_sessions{reason="outage"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} sessions are online without authentication or accounting, because of a RADIUS outage"
          description: "Repair RADIUS. If the sessions stay afterwards, run holdfast problems, and check the test account and accounting."
      - alert: HoldfastNoRadius
        expr: max by (instance, group, purpose) (holdfast_radius_up unless on (instance, pod) instance:maintenance:active) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No RADIUS server of group {{ $labels.group }} answers {{ $labels.instance }} ({{ $labels.purpose }})"
          description: "Without an authentication server, RADIUS logins fail. Without an accounting server, records are queued until a server answers."
      - alert: HoldfastNearLimit
        expr: holdfast_limit_current{limit=~"max_sessions|max_tunnels|table_entries|tunnel_ids|fast_path_sessions|outside_networks"} / holdfast_limit > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of {{ $labels.limit }}"
          description: "Raise the limit or add a cluster. docs/requirements.md lists the limits and their effects."
      - alert: HoldfastAccountingWaits
        expr: holdfast_limit_current{limit="accounting_outbox"} / holdfast_limit{limit="accounting_outbox"} > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue of pending accounting records is more than half full"
          description: "Restore the RADIUS accounting servers before the queue overflows and records are lost."
      - alert: HoldfastAccountingLost
        expr: increase(holdfast_accounting_dropped_total[10m]) + increase(holdfast_accounting_given_up_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Accounting records were lost, or moved to a file"
          description: "The queue overflowed, or no RADIUS server acknowledged the records for 24 hours. Check the accounting servers, and replay the file that holdfast problems names."
      - alert: HoldfastAccountingDiscarded
        expr: increase(holdfast_accounting_no_server_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Accounting records were moved to a file, because no node has their server group"
          description: "Replay the file in the directory undelivered on {{ $labels.instance }} with radclient."
      - alert: HoldfastLacking
        expr: holdfast_lacking == 1 unless on (instance, pod) instance:maintenance:active
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks a filter or RADIUS: {{ $labels.reason }}"
          description: "holdfast status on that node gives the remedy."
      - alert: HoldfastVrfDown
        expr: holdfast_vrf_up == 0 unless on (instance, pod) instance:maintenance:active
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach the routers of the VRF {{ $labels.vrf }}"
          description: "holdfast status on that node gives the cause and the remedy."
      - alert: HoldfastMembersDiffer
        expr: max without (instance, pod, member) (holdfast_member_differs) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The members' configurations differ"
          description: "holdfast cluster status names the members and the sections."
      - alert: HoldfastDiskLow
        expr: holdfast_limit_current{limit="free_space_min"} < holdfast_limit{limit="free_space_min"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value }} MiB left"
          description: "Free up space on the volume of the data directory. When the volume is full, the node refuses new calls."
      - alert: HoldfastLacLoss
        # With fewer probes, one CPE that is switched off would raise the alert.
        expr: sum by (job, lac) (rate(holdfast_lac_probes_lost_total[5m])) / (sum by (job, lac) (rate(holdfast_lac_probes_total[5m])) > 100) > 0.02
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The lines of {{ $labels.lac }} lose {{ $value | humanizePercentage }} of their packets"
          description: "The link to the carrier may be congested. Run holdfast lacs to see which LACs are affected."
      - alert: HoldfastFinalizationDue
        expr: max by (job) (holdfast_finalization_deadline_timestamp_seconds > 0) - time() < 86400
        labels: {severity: warning}
        annotations:
          summary: "The upgrade will be finalized within a day"
          description: "A rollback is impossible afterwards. To keep that option, set [node] auto_finalize to never on one node and reload."
      - alert: HoldfastNotFinalized
        expr: max by (job) (holdfast_finalization_pending == 1 and holdfast_finalization_deadline_timestamp_seconds == 0)
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: "An upgrade has not been finalized for a week, and has no deadline"
          description: "The session table keeps its old format. Run holdfast status for the reason, then holdfast cluster finalize."
      - alert: HoldfastCertificateEnds
        expr: holdfast_certificate_ends_soon == 1
        # cert-manager renews a certificate at the time when this condition starts, so allow time for the renewal.
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster certificate of {{ $labels.instance }} expires within 30 days or is invalid"
          description: "Without a valid certificate, the node cannot connect to the other members. Renew it with holdfast cluster certificate --replace."
      - alert: HoldfastUndecodableRows
        expr: holdfast_unserved_rows > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve some sessions"
          description: "The node cannot decode their stored state. Upgrade it if another member runs a newer release, or else disconnect the sessions that its log names."
      - alert: HoldfastPanics
        expr: increase(holdfast_session_actor_restarts_total[15m]) + increase(holdfast_tunnel_actor_restarts_total[15m]) > 0 or increase(holdfast_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Holdfast recovered from an internal error (panic) on {{ $labels.instance }}"
          description: "The affected session, tunnel or background task was restarted, which normally disconnects no subscriber. holdfast status names a failed task. Please report the bug with the log lines around \"panicked\"."
