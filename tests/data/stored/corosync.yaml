totem:
  version: 2
  cluster_name: example
  transport: udpu
  config_version: 0
  token: 3000
  token_coefficient: 650
  fast_failover: yes
  block_unlisted_ips: yes
nodelist:
  node:
    - name: node1
      nodeid: 1
      ring0_addr: 192.0.2.11
    - name: node2
      nodeid: 2
      ring0_addr: 192.0.2.12
    - name: node3
      nodeid: 3
      ring0_addr: 192.0.2.13
quorum:
  provider: corosync_votequorum
  wait_for_all: 0
  two_node: 0
logging:
  to_syslog: yes
  to_stderr: no
  to_logfile: no
  logfile: /var/log/corosync/corosync.log
  timestamp: hires
  debug: off
  format: stock
