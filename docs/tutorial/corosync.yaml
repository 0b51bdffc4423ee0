# One node on this machine, for docs/start/tutorial.md. The directory must exist.
totem: {version: 2, cluster_name: tutorial, transport: udpu}
nodelist:
  node:
    - {name: laptop, nodeid: 1, ring0_addr: 127.0.0.1}
logging: {to_stderr: yes, to_syslog: no}
system:
  instance: tutorial
  run_dir: /tmp/corosync-tutorial
  state_dir: /tmp/corosync-tutorial
  log_dir: /tmp/corosync-tutorial

