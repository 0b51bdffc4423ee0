# promtool test rules: in each test, the fault begins after 20 minutes.
rule_files: [../../../corosyncctl/data/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'corosync_up{instance="a"}', values: 1x19 0x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncDown", instance="a"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_up{instance="a", job="j"}', values: 1x19 stale}
      - {series: 'up{instance="a", job="j"}', values: 1x19 0x39}
      - {series: 'up{instance="other", job="j"}', values: 0x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncExporterDown", instance="a", job="j"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_quorate{instance="a", cluster_name="c"}', values: 1x19 0x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncNoQuorum", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_votes{instance="a", cluster_name="c"}', values: 3x19 2x39}
      - {series: 'corosync_votes_largest{instance="a", cluster_name="c"}', values: 1x59}
      - {series: 'corosync_votes_needed{instance="a", cluster_name="c"}', values: 2x59}
      - {series: 'corosync_votes_expected{instance="a", cluster_name="c"}', values: 3x59}
      - {series: 'corosync_quorate{instance="a", cluster_name="c"}', values: 1x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncQuorumAtRisk", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_node_member{instance="a", cluster_name="c", peer="b", peer_id="2"}', values: 1x19 0x39}
      - {series: 'corosync_quorate{instance="a", cluster_name="c"}', values: 1x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncNodeMissing", instance="a", cluster_name="c", peer="b", peer_id="2"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_qdevice_votes{instance="a", cluster_name="c"}', values: 0x59}
      - {series: 'corosync_qdevice_configured{instance="a", cluster_name="c"}', values: 0x19 1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncQuorumDeviceNotVoting", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_ring_stalled{instance="a", cluster_name="c"}', values: 0x19 1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncRingStalled", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_membership_changes_total{instance="a", cluster_name="c"}', values: 2x19 4+2x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{alertname="CorosyncMembershipUnstable", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_link_up{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0x59}
      - {series: 'corosync_node_member{instance="a", cluster_name="c", peer="b", peer_id="2"}', values: 0x19 1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncLinkDown", instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', value: 1}]
  # Two rolling restarts on a, four restarts of the peer on b, and on c a port that flaps and stalls the ring each time.
  - interval: 1m
    input_series:
      - {series: 'corosync_link_down_total{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 2x19 1 2 2 1 2x39}
      - {series: 'corosync_link_down_total{instance="b", cluster_name="c", peer="a", peer_id="1", link="0"}', values: 1x19 2+1x3 5x39}
      - {series: 'corosync_membership_changes_total{instance="b", cluster_name="c"}', values: 2x19 4+2x3 10x39}
      - {series: 'corosync_token_losses_total{instance="b", cluster_name="c"}', values: 0x59}
      - {series: 'corosync_link_down_total{instance="c", cluster_name="c", peer="a", peer_id="1", link="0"}', values: 1x19 2+1x3 5x39}
      - {series: 'corosync_membership_changes_total{instance="c", cluster_name="c"}', values: 2x19 4+2x3 10x39}
      - {series: 'corosync_token_losses_total{instance="c", cluster_name="c"}', values: 0x19 1+1x3 4x39}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 27m
        exp_samples: [{labels: '{alertname="CorosyncLinkFlapping", instance="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_link_down_total{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 1x9 2x9 3+1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncLinkFlapping", instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_link_pings_total{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0+100x59}
      - {series: 'corosync_link_pongs_total{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0+100x19 1980+80x39}
      - {series: 'corosync_link_up{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 1x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="CorosyncLinkLossy", instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_link_loss_ratio{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0.025x19 0.029x19 0x19}
      - {series: 'corosync_link_pings_total{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0+100x59}
      - {series: 'corosync_link_pongs_total{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0+80x59}
      - {series: 'corosync_link_up{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 1x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples: [{labels: '{alertname="CorosyncLinkLossy", instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', value: 1}]
      - {expr: ALERTS, eval_time: 41m, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'corosync_link_latency_seconds{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 0.001x19 0.02x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="CorosyncLinkSlow", instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_link_mtu_bytes{instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', values: 1397x19 1093x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncLinkMtuShrank", instance="a", cluster_name="c", peer="b", peer_id="2", link="0"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_last_long_pause_timestamp_seconds{instance="a", cluster_name="c"}', values: -1000x19 1190x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncPaused", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_engine_restarts_total{instance="a", cluster_name="c", engine="cpg"}', values: 0x19 1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncEngineRestarted", instance="a", cluster_name="c", engine="cpg"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_engine_disabled{instance="a", cluster_name="c", engine="cpg"}', values: 0x19 1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncEngineDisabled", instance="a", cluster_name="c", engine="cpg"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_config_in_force{instance="a", cluster_name="c"}', values: 1x19 0x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="CorosyncConfigNotInForce", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_config_version{instance="a", cluster_name="c"}', values: 4x19 5x39}
      - {series: 'corosync_config_version{instance="b", cluster_name="c"}', values: 4x59}
      - {series: 'corosync_config_version{instance="x", cluster_name="other"}', values: 9x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncConfigVersionsDiffer", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_key_in_force{instance="a", cluster_name="c"}', values: 1x19 0x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CorosyncKeyNotInForce", instance="a", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_quarantine_info{instance="a", peer="b", cause="stalled"}', values: _x20 1x39}
      - {series: 'corosync_node_quarantined{instance="a", peer="b"}', values: 0x19 1x39}
      - {series: 'corosync_node_recent_faults{instance="a", peer="b"}', values: 1x19 2x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncNodeQuarantined", instance="a", peer="b", cause="stalled"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_node_quarantined{instance="a", peer="b"}', values: 0x59}
      - {series: 'corosync_node_recent_faults{instance="a", peer="b"}', values: 1x19 2x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncNodeUnstable", instance="a", peer="b"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_quorate{cluster_name="c", instance="a"}', values: 1x59}
      - {series: 'corosync_quorate{cluster_name="c", instance="b"}', values: 1x59}
      - {series: 'corosync_node_member{cluster_name="c", instance="a", peer="a"}', values: 1x59}
      - {series: 'corosync_node_member{cluster_name="c", instance="a", peer="b"}', values: 1x19 0x39}
      - {series: 'corosync_node_member{cluster_name="c", instance="b", peer="a"}', values: 1x19 0x39}
      - {series: 'corosync_node_member{cluster_name="c", instance="b", peer="b"}', values: 1x59}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncSplitBrain", cluster_name="c"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_finding{instance="a", id="crash-loop", severity="fail"}', values: _x20 1x39}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 19m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncFinding", instance="a", id="crash-loop"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_finding{instance="a", id="resource-down", severity="critical"}', values: _x19 1x39}
      - {series: 'corosync_finding{instance="b", id="resource-down", severity="critical"}', values: _x19 1 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 18m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{alertname="CorosyncServiceDown", instance="a", id="resource-down"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_finding{instance="a", id="failover-at-risk", severity="warn"}', values: _x19 1x2 stale 1x30}
      - {series: 'corosync_finding{instance="b", id="failover-at-risk", severity="warn"}', values: _x19 1x1 stale}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 18m, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="CorosyncFailoverAtRisk", instance="a", id="failover-at-risk"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'corosync_failover_obstacles{instance="a", id="outage", is_failure="false"}', values: _x19 1x99 stale 1x200}
      - {series: 'corosync_failover_obstacles{instance="b", id="quorum", is_failure="false"}', values: 1x320}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4h, exp_samples: []}
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 4h30m
        exp_samples: [{labels: '{alertname="CorosyncFailoverSuspended", instance="a"}', value: 1}]
