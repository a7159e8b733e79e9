# promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x30'}
      - {series: 'holdfast_ready{instance="a"}', values: '1x30'}
      - {series: 'holdfast_hindered{instance="a", reason="no_quorum"}', values: '0x30'}
      - {series: 'holdfast_table_has_leader{instance="a"}', values: '1x30'}
      - {series: 'holdfast_sessions{instance="a", lac="carrier"}', values: '1000x30'}
      - {series: 'holdfast_pool_addresses{instance="a", pool="default"}', values: '4000x30'}
      - {series: 'holdfast_pool_addresses_in_use{instance="a", pool="default"}', values: '1000x30'}
      - {series: 'holdfast_pool_exhausted_total{instance="a"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 20m, alertname: HoldfastNodeDown}
      - {eval_time: 20m, alertname: HoldfastNotReady}
      - {eval_time: 20m, alertname: HoldfastHindered}
      - {eval_time: 20m, alertname: HoldfastNoLeader}
      - {eval_time: 20m, alertname: HoldfastManySubscribersGone}
      - {eval_time: 20m, alertname: HoldfastLacGone}
      - {eval_time: 20m, alertname: HoldfastPoolNearlyFull}
      - {eval_time: 20m, alertname: HoldfastPoolFull}

  - name: a session table fails, and the daemon exits
    interval: 1m
    input_series:
      - {series: 'holdfast_table_failed{instance="a"}', values: '0x9 1 stale'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastTableFailed}
      - eval_time: 12m
        alertname: HoldfastTableFailed
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "The session table of a has failed"
              description: "Run holdfast status on the node for the cause and the remedy. If all members are frozen, restart them one at a time before the isolation limit passes."

  - name: one node of a pair restarts, and later fails
    interval: 1m
    input_series:
      - {series: 'holdfast_promotion_needed{instance="a"}', values: '0 1 0 1x5'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HoldfastPromotionNeeded}
      - eval_time: 4m
        alertname: HoldfastPromotionNeeded
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "a has lost the other node of its pair and takes no new calls"
              description: "Bring the other node back, or power it off and run holdfast cluster promote --force on this node before its isolation limit passes."

  - name: a node rides through
    interval: 1m
    input_series:
      - {series: 'holdfast_ride_through_remaining_seconds{instance="a"}', values: '0 0 570 510 0'}
    alert_rule_test:
      - eval_time: 3m
        alertname: HoldfastRidingThrough
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "a has no quorum, and keeps its subscribers online for another 8m 30s"
              description: "New calls fail on this node. Restore a quorum before the time is up; holdfast status gives the remedy."
      - {eval_time: 4m, alertname: HoldfastRidingThrough}

  - name: a small LAC loses all sessions while the total barely changes
    interval: 1m
    input_series:
      - {series: 'holdfast_sessions{instance="a", lac="large"}', values: '5000x40'}
      - {series: 'holdfast_sessions{instance="a", lac="small"}', values: '50x19 0x20'}
    alert_rule_test:
      - eval_time: 24m
        alertname: HoldfastLacGone
        exp_alerts:
          - exp_labels: {severity: critical, lac: small}
            exp_annotations:
              summary: "LAC small has lost all its sessions"
              description: "Run holdfast tunnels to see whether the LAC's tunnels are up, and contact the carrier."
      - {eval_time: 24m, alertname: HoldfastManySubscribersGone}

  - name: a failover raises no alert about lost sessions
    interval: 1m
    input_series:
      - {series: 'holdfast_sessions{instance="a", lac="carrier"}', values: '1000x19 0x20'}
      - {series: 'holdfast_sessions{instance="b", lac="carrier"}', values: '0x19 1000x20'}
    alert_rule_test:
      - {eval_time: 22m, alertname: HoldfastManySubscribersGone}
      - {eval_time: 24m, alertname: HoldfastLacGone}

  - name: half of the sessions are lost
    interval: 1m
    input_series:
      - {series: 'holdfast_sessions{instance="a", lac="carrier"}', values: '1000x19 500x20'}
    alert_rule_test:
      - eval_time: 21m
        alertname: HoldfastManySubscribersGone
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The number of sessions fell by more than 20% in five minutes"
              description: "Check the sessions per LAC. If one LAC fell to zero, the fault is probably at the carrier. If all LACs fell at once, it is probably local."

  - name: the round-trip time outgrows the failure timeout
    interval: 1m
    input_series:
      - {series: 'holdfast_failure_timeout_seconds{instance="a"}', values: '0.3x30'}
      - {series: 'holdfast_failure_timeout_needed_seconds{instance="a"}', values: '0.3x9 0.6x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastTimersTooShort}
      - eval_time: 12m
        alertname: HoldfastTimersTooShort
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "The members are too far apart for the cluster's failure timeout, so new calls may fail"
              description: "Run holdfast cluster status to see the round-trip times and the remedy."
  - name: a node loses its route to the core
    interval: 1m
    input_series:
      - {series: 'holdfast_hindered{instance="a", reason="no_way_to_core"}', values: '0x9 1x20'}
      - {series: 'holdfast_ready{instance="a"}', values: '1x9 0x20'}
    alert_rule_test:
      - eval_time: 12m
        alertname: HoldfastHindered
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, reason: no_way_to_core}
            exp_annotations:
              summary: "a is degraded: no_way_to_core"
              description: "The node's /ready endpoint and holdfast status give the remedy."
      - {eval_time: 12m, alertname: HoldfastNotReady}
      - eval_time: 16m
        alertname: HoldfastNotReady
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a is not ready for new calls"
              description: "The node's /ready endpoint gives the reason and the remedy."
  - name: a carrier's lines lose packets
    interval: 1m
    input_series:
      - {series: 'holdfast_lac_probes_total{job="holdfast", instance="a", lac="big"}', values: '0+60000x30'}
      - {series: 'holdfast_lac_probes_lost_total{job="holdfast", instance="a", lac="big"}', values: '0+2400x30'}
      - {series: 'holdfast_lac_probes_total{job="holdfast", instance="a", lac="small"}', values: '0+600x30'}
      - {series: 'holdfast_lac_probes_lost_total{job="holdfast", instance="a", lac="small"}', values: '0+60x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HoldfastLacLoss
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, lac: big}
            exp_annotations:
              summary: "The lines of big lose 4% of their packets"
              description: "The link to the carrier may be congested. Run holdfast lacs to see which LACs are affected."
  - name: one upgrade has a deadline, one has none, and one is finalized
    interval: 4m
    input_series:
      - {series: 'holdfast_finalization_pending{job="timed"}', values: '1x2600'}
      - {series: 'holdfast_finalization_deadline_timestamp_seconds{job="timed"}', values: '90000x2600'}
      - {series: 'holdfast_finalization_pending{job="paused"}', values: '1x2600'}
      - {series: 'holdfast_finalization_deadline_timestamp_seconds{job="paused"}', values: '0x2600'}
      - {series: 'holdfast_finalization_pending{job="done"}', values: '0x2600'}
      - {series: 'holdfast_finalization_deadline_timestamp_seconds{job="done"}', values: '0x2600'}
    alert_rule_test:
      - {eval_time: 30m, alertname: HoldfastFinalizationDue}
      - eval_time: 2h
        alertname: HoldfastFinalizationDue
        exp_alerts:
          - exp_labels: {severity: warning, job: timed}
            exp_annotations:
              summary: "The upgrade will be finalized within a day"
              description: "A rollback is impossible afterwards. To keep that option, set [node] auto_finalize to never on one node and reload."
      - eval_time: 7d1h
        alertname: HoldfastNotFinalized
        exp_alerts:
          - exp_labels: {severity: warning, job: paused}
            exp_annotations:
              summary: "An upgrade has not been finalized for a week, and has no deadline"
              description: "The session table keeps its old format. Run holdfast status for the reason, then holdfast cluster finalize."
  - name: a cluster is almost full
    interval: 1m
    input_series:
      - {series: 'holdfast_limit{instance="a", limit="max_sessions"}', values: '200000x30'}
      - {series: 'holdfast_limit_current{instance="a", limit="max_sessions"}', values: '190000x30'}
      - {series: 'holdfast_limit{instance="a", limit="max_tunnels"}', values: '20000x30'}
      - {series: 'holdfast_limit_current{instance="a", limit="max_tunnels"}', values: '900x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: HoldfastNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, limit: max_sessions}
            exp_annotations:
              summary: "a uses more than 90% of max_sessions"
              description: "Raise the limit or add a cluster. docs/requirements.md lists the limits and their effects."
  - name: members differ for longer than a rolling change takes
    interval: 1m
    input_series:
      - {series: 'holdfast_member_differs{instance="a", member="2"}', values: '1x30'}
      - {series: 'holdfast_member_differs{instance="b", member="1"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: HoldfastMembersDiffer
      - eval_time: 20m
        alertname: HoldfastMembersDiffer
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The members' configurations differ"
              description: "holdfast cluster status names the members and the sections."
  - name: a node cannot decode a row
    interval: 1m
    input_series:
      - {series: 'holdfast_unserved_rows{instance="a"}', values: '1x5'}
      - {series: 'holdfast_unserved_rows{instance="b"}', values: '0x5'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastUndecodableRows
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a does not serve some sessions"
              description: "The node cannot decode their stored state. Upgrade it if another member runs a newer release, or else disconnect the sessions that its log names."
  - name: only the unverified sessions of an outage raise an alert
    interval: 1m
    input_series:
      - {series: 'holdfast_unverified_sessions{instance="a", reason="rejected"}', values: '90x5'}
      - {series: 'holdfast_unverified_sessions{instance="a", reason="outage"}', values: '0 0 7 7'}
      - {series: 'holdfast_unverified_sessions{instance="b", reason="outage"}', values: '0 0 7 7'}
    alert_rule_test:
      - {eval_time: 1m, alertname: HoldfastUnverifiedSessions, exp_alerts: []}
      - eval_time: 3m
        alertname: HoldfastUnverifiedSessions
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "7 sessions are online without authentication or accounting, because of a RADIUS outage"
              description: "Repair RADIUS. If the sessions stay afterwards, run holdfast problems, and check the test account and accounting."
  - name: each problem raises one alert for the cluster
    interval: 1m
    input_series:
      - {series: 'holdfast_problems{instance="a", code="lac_outage"}', values: '1x30'}
      - {series: 'holdfast_problems{instance="b", code="lac_outage"}', values: '1x30'}
      - {series: 'holdfast_problem_subscribers{instance="a", code="lac_outage"}', values: '30x30'}
      - {series: 'holdfast_problem_subscribers{instance="b", code="lac_outage"}', values: '30x30'}
      - {series: 'holdfast_problems{instance="a", code="calls_refused"}', values: '0x30'}
      - {series: 'holdfast_problems{instance="a", code="site_down"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastOutage
        exp_alerts:
          - exp_labels: {severity: critical, code: lac_outage}
            exp_annotations:
              summary: "Subscribers are offline or cannot log in: lac_outage"
              description: "Run holdfast problems for the number of subscribers, the likely cause and the remedy. If a LAC was retired, run holdfast dismiss."
      - eval_time: 20m
        alertname: HoldfastProblem
        exp_alerts:
          - exp_labels: {severity: warning, code: site_down}
            exp_annotations:
              summary: "A problem has lasted 15 minutes: site_down"
              description: "Run holdfast problems for the node, the cause and the remedy."

  - name: a node in maintenance goes down, and then the quorum is lost
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x4 0x30'}
      - {series: 'holdfast_build_info{instance="a", id="1"}', values: '1x4 stale'}
      - {series: 'holdfast_member_up{instance="b", member="1"}', values: '1x4 0x30'}
      - {series: 'holdfast_member_maintenance{instance="b", member="1"}', values: '1x30'}
      - {series: 'holdfast_problems{instance="b", code="maintenance"}', values: '1x30'}
      - {series: 'holdfast_table_has_leader{instance="b"}', values: '1x24 0x10'}
    alert_rule_test:
      - {eval_time: 20m, alertname: HoldfastNodeDown}
      - {eval_time: 20m, alertname: HoldfastMemberSilent}
      - {eval_time: 20m, alertname: HoldfastProblem}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28m
        exp_samples: [{labels: '{alertname="HoldfastNoLeader"}', value: 1}]
  - name: a node in maintenance serves as the last resort
    interval: 1m
    input_series:
      - {series: 'holdfast_build_info{instance="a", id="1"}', values: '1x30'}
      - {series: 'holdfast_member_maintenance{instance="a", member="1"}', values: '1x30'}
      - {series: 'holdfast_tunnels{instance="a"}', values: '0x14 7x15'}
      - {series: 'holdfast_ready{instance="a"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 14m}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28m
        exp_samples: [{labels: '{alertname="HoldfastNotReady"}', value: 1}]
