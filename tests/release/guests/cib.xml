<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="watchdog" name="stonith-watchdog-timeout" value="{stonith_watchdog_timeout}"/>
        <nvpair id="fencing" name="stonith-timeout" value="{stonith_timeout}"/>
        <!-- This reboots the kernel that Pacemaker runs on, so it must stay out of containers and namespaces. -->
        <nvpair id="reaction" name="fence-reaction" value="panic"/>
        <!-- GFS2 cannot be unmounted without quorum. -->
        <nvpair id="freeze" name="no-quorum-policy" value="freeze"/>
        <!-- The load average of a guest says nothing about its capacity. -->
        <nvpair id="load" name="load-threshold" value="5000%"/>
      </cluster_property_set>
    </crm_config>
    <nodes/>
    <resources>
      {fence_device}
      <primitive id="service" class="ocf" provider="lab" type="Service">
        <operations><op id="service-monitor" name="monitor" interval="30"/></operations>
      </primitive>
      <clone id="storage">
        <meta_attributes id="storage-meta"><nvpair id="interleave" name="interleave" value="true"/></meta_attributes>
        <group id="stack">
          <primitive id="dlm" class="ocf" provider="pacemaker" type="controld">
            <operations><op id="dlm-monitor" name="monitor" interval="60" on-fail="fence"/></operations>
          </primitive>
          <primitive id="gfs2" class="ocf" provider="heartbeat" type="Filesystem">
            <instance_attributes id="gfs2-parameters">
              <nvpair id="gfs2-device" name="device" value="/dev/ubdb"/>
              <nvpair id="gfs2-directory" name="directory" value="/mnt"/>
              <nvpair id="gfs2-fstype" name="fstype" value="gfs2"/>
            </instance_attributes>
          </primitive>
          <primitive id="writer" class="ocf" provider="lab" type="Writer"/>
        </group>
      </clone>
    </resources>
    <constraints/>
    <rsc_defaults>
      <meta_attributes id="resource-defaults"><nvpair id="stay" name="resource-stickiness" value="100"/></meta_attributes>
    </rsc_defaults>
    <op_defaults>
      <meta_attributes id="operation-defaults"><nvpair id="patience" name="timeout" value="120"/></meta_attributes>
    </op_defaults>
  </configuration>
  <status/>
</cib>
