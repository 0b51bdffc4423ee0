- name: Run Pacemaker on corosyncd
  hosts: cluster
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    cluster_name: web
    corosyncd_packages: [corosyncd, corosyncd-compiled]
  tasks:
    - name: Look for corosync.yaml
      ansible.builtin.stat: {path: /etc/corosync/corosync.yaml}
      register: yaml_file
    - name: Refuse a cluster that has one, since a node does not start with two files that differ
      ansible.builtin.fail:
        msg: >-
          This node has /etc/corosync/corosync.yaml. Put the settings that `corosyncctl config convert /etc/corosync/corosync.yaml`
          prints into this playbook, and replace that file with the converted corosync.conf on every node.
      when: yaml_file.stat.exists
    - name: Copy the output of make deb
      ansible.builtin.copy: {src: dist/, dest: /srv/corosyncd/, mode: "0644", directory_mode: "0755"}
    - name: Make it an apt source
      ansible.builtin.copy:
        content: "deb [trusted=yes] file:/srv/corosyncd ./\n"
        dest: /etc/apt/sources.list.d/corosyncd.list
        mode: "0644"
    - name: Install or upgrade corosyncd, which restarts nothing
      ansible.builtin.apt: {name: "{{ corosyncd_packages }}", state: latest, update_cache: true, fail_on_autoremove: true}
    - name: Install Pacemaker, without starting it
      ansible.builtin.apt: {name: [corosync, pacemaker, pacemaker-cli-utils], policy_rc_d: 101}
    - name: Look for the one-node example cluster that Debian's corosync starts
      ansible.builtin.command: /usr/sbin/corosync-cmapctl -g totem.cluster_name nodelist.node.0.ring0_addr
      register: running
      changed_when: false
      failed_when: false
    - name: Stop the example cluster
      ansible.builtin.service: {name: corosync, state: stopped}
      when: running.stdout | regex_findall('= (.*)') == ['debian', '127.0.0.1']
    - name: Copy the key, unless the node has one
      ansible.builtin.copy: {src: authkey, dest: /etc/corosync/authkey, mode: "0400", force: false}
      diff: false
    - name: Write the configuration
      ansible.builtin.copy:
        dest: /etc/corosync/corosync.conf
        mode: "0644"
        validate: /usr/sbin/corosync -t -c %s
        content: |
          totem {
              version: 2
              cluster_name: {{ cluster_name }}
              transport: knet
              crypto_cipher: aes256
              crypto_hash: sha256
          }
          nodelist {
          {% for host in groups.cluster %}
              node {
                  name: {{ host }}
                  nodeid: {{ hostvars[host].nodeid }}
                  ring0_addr: {{ hostvars[host].ring0_addr }}
              }
          {% endfor %}
          }
          quorum {
              provider: corosync_votequorum
          }
          logging {
              to_syslog: yes
          }
      notify: Reload
    - name: Start the daemon
      ansible.builtin.service: {name: corosync, state: started, enabled: true}
    - name: Wait for all nodes, since Pacemaker fences those that it has not seen
      ansible.builtin.command: /usr/sbin/corosyncctl wait --quorate --members all --timeout 120
      changed_when: false
    - name: Start Pacemaker
      ansible.builtin.service: {name: pacemaker, state: started, enabled: true}
  handlers:
    - name: Reload
      ansible.builtin.command: /usr/sbin/corosyncctl reload
      run_once: true
