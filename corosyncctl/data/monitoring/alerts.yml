# Prometheus alert rules for corosyncctl serve. Scrape every node: each side of a partition has its own view.
# No rule aggregates across cluster_name, so several clusters can share a job.
groups:
  - name: corosync
    rules:
      - alert: CorosyncDown
        expr: corosync_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The daemon on {{ $labels.instance }} is down or hung. Run corosyncctl explain there."
      - alert: CorosyncExporterDown
        expr: up == 0 and on (job, instance) last_over_time(corosync_up[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. Check the host and corosync-serve.service."
      - alert: CorosyncNoQuorum
        expr: corosync_quorate == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum. Run corosyncctl explain quorum there."
      # More nodes have quorum than the smallest quorate partition has members.
      - alert: CorosyncSplitBrain
        expr: >-
          sum by (job, cluster_name) (corosync_quorate) > 1
          > min by (job, cluster_name) (sum without (peer, peer_id) (corosync_node_member) and corosync_quorate == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Two partitions of {{ $labels.cluster_name }} have quorum. Stop the services on one side; see corosyncctl status --ssh."
      # While Pacemaker's state is read after a change, a series can be absent for a moment. That must not restart the wait.
      - alert: CorosyncServiceDown
        expr: >-
          max without (severity) (max_over_time(corosync_finding{id=~"resource-down|failover-blocked|pacemaker-stopped", severity="critical"}[1m]))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.id }}: a service is down. Run corosyncctl status there."
      - alert: CorosyncFailoverAtRisk
        expr: >-
          max without (severity) (max_over_time(corosync_finding{id=~"failover-at-risk|pacemaker-stopped", severity="warn"}[2m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.id }}: a failover would fail. Run corosyncctl status there."
      - alert: CorosyncFailoverSuspended
        expr: >-
          max without (id, is_failure) (max_over_time(corosync_failover_obstacles{id=~"outage|maintenance-mode|fencing-disabled", is_failure="false"}[5m]))
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "A standby, ban, maintenance or disabled fencing has ruled out a failover for hours. Run corosyncctl status on {{ $labels.instance }}."
      # The findings that no other rule covers.
      - alert: CorosyncFinding
        expr: >-
          max without (severity) (corosync_finding{id=~"crash-loop|clients-refused|address-missing|no-carrier|name-unresolved|node-flapping|expected-votes-high|resources-unknown"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.id }}. Run corosyncctl explain there."
      - alert: CorosyncQuorumAtRisk
        expr: corosync_votes - corosync_votes_largest < corosync_votes_needed and corosync_votes < corosync_votes_expected and corosync_quorate == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Votes are missing, and the next failure would cost {{ $labels.cluster_name }} its quorum."
      - alert: CorosyncNodeMissing
        expr: corosync_node_member == 0 and ignoring (peer, peer_id) corosync_quorate == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is not a member. Run corosyncctl explain --ssh."
      - alert: CorosyncNodeQuarantined
        expr: corosync_quarantine_info == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} is quarantined ({{ $labels.cause }}). Run corosyncctl quarantine."
      - alert: CorosyncNodeUnstable
        expr: corosync_node_recent_faults >= 2 and corosync_node_quarantined == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} has disrupted the ring repeatedly. Repair it or take it out: see corosyncctl status."
      - alert: CorosyncQuorumDeviceNotVoting
        expr: corosync_qdevice_votes == 0 and corosync_qdevice_configured == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The quorum device does not vote on {{ $labels.instance }}. Run corosync-qdevice-tool -s there."
      - alert: CorosyncRingStalled
        expr: corosync_ring_stalled == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Messages are not being delivered on {{ $labels.instance }}. Run corosyncctl explain there."
      - alert: CorosyncMembershipUnstable
        expr: increase(corosync_membership_changes_total[15m]) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The ring keeps re-forming on {{ $labels.instance }}. Run corosyncctl explain --ssh."
      - alert: CorosyncLinkDown
        expr: corosync_link_up == 0 and ignoring (link) corosync_node_member == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} to {{ $labels.peer }} is down. Run corosyncctl explain links."
      - alert: CorosyncLinkFlapping
        # Restarts are left out. This node's resets the counter, and a peer's changes the membership without a token timeout.
        expr: >-
          increase(corosync_link_down_total[15m]) > 3.5
          unless resets(corosync_link_down_total[15m]) > 0
          unless ignoring (peer, peer_id, link)
          (increase(corosync_membership_changes_total[15m]) > 3.5 and increase(corosync_token_losses_total[15m]) < 1.5)
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} to {{ $labels.peer }} keeps going down. Check its cables and switches."
      - alert: CorosyncLinkLossy
        # The first line is the finding packet-loss. Corosync has only counters, which one outage also raises for 5 minutes.
        expr: >-
          corosync_link_loss_ratio >= 0.028
          or (1 - rate(corosync_link_pongs_total[5m]) / rate(corosync_link_pings_total[5m]) > 0.05
          and 1 - rate(corosync_link_pongs_total[5m] offset 10m) / rate(corosync_link_pings_total[5m] offset 10m) > 0.05
          and increase(corosync_link_pings_total[5m]) > 50 and corosync_link_up == 1 unless corosync_link_loss_ratio)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} to {{ $labels.peer }} loses {{ $value | humanizePercentage }} of its heartbeats."
      - alert: CorosyncLinkSlow
        expr: corosync_link_latency_seconds > 0.01
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} to {{ $labels.peer }} has over 10 ms of latency."
      - alert: CorosyncLinkMtuShrank
        expr: corosync_link_mtu_bytes < 0.9 * max_over_time(corosync_link_mtu_bytes[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The path MTU of link {{ $labels.link }} to {{ $labels.peer }} has dropped. Run corosyncctl doctor."
      - alert: CorosyncPaused
        expr: timestamp(corosync_last_long_pause_timestamp_seconds) - corosync_last_long_pause_timestamp_seconds < 900
        labels: {severity: warning}
        annotations:
          summary: "The daemon on {{ $labels.instance }} was not scheduled for most of a token timeout."
      - alert: CorosyncEngineRestarted
        expr: increase(corosync_engine_restarts_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The engine {{ $labels.engine }} died on {{ $labels.instance }}. Run corosyncctl events there."
      - alert: CorosyncEngineDisabled
        expr: corosync_engine_disabled == 1
        labels: {severity: critical}
        annotations:
          summary: "The engine {{ $labels.engine }} is disabled on {{ $labels.instance }}. Restart the daemon."
      - alert: CorosyncConfigNotInForce
        expr: corosync_config_in_force == 0 or corosync_reload_refused == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The file on {{ $labels.instance }} is not in force. Run corosyncctl reload --dry-run there."
      - alert: CorosyncConfigVersionsDiffer
        expr: max by (job, cluster_name) (corosync_config_version) != min by (job, cluster_name) (corosync_config_version)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.cluster_name }} run different configurations. Run corosyncctl status --ssh."
      - alert: CorosyncKeyNotInForce
        expr: corosync_key_in_force == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The key file on {{ $labels.instance }} is not in force: the node could not rejoin after a restart."
