# Each test checks the minute before an alert fires, and the minute in which it fires. time() starts at 0.
rule_files:
  - ../../examples/prometheus/alerts.yaml
evaluation_interval: 1m

tests:
  - name: "KindlingNodeApiDown: a reboot and other jobs are ignored"
    interval: 1m
    input_series:
      - series: up{job="kindling", instance="cp1"}
        values: 0+0x9
      - series: up{job="kindling", instance="cp2"}
        values: 0 0 1+0x7
      - series: up{job="other", instance="x"}
        values: 0+0x9
    alert_rule_test:
      - { alertname: KindlingNodeApiDown, eval_time: 4m, exp_alerts: [] }
      - alertname: KindlingNodeApiDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1 }
            exp_annotations:
              summary: Prometheus cannot scrape the node API of cp1.
              remedy: >-
                Run `kindling node status cp1`. If it succeeds, check the firewall, and check with
                `kindling operator list` that the credential is not revoked.

  - name: "KindlingAgentFailed: a successful retry is ignored"
    interval: 1m
    input_series:
      - series: kindling_agent_state{job="kindling", instance="cp1", state="failed"}
        values: 1+0x15
      - series: kindling_agent_state{job="kindling", instance="cp2", state="failed"}
        values: 1 1 0+0x13
      - series: kindling_agent_state{job="kindling", instance="cp2", state="done"}
        values: 0 0 1+0x13
    alert_rule_test:
      - { alertname: KindlingAgentFailed, eval_time: 9m, exp_alerts: [] }
      - alertname: KindlingAgentFailed
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, instance: cp1, state: failed }
            exp_annotations:
              summary: The agent has failed on cp1.
              remedy: Run `kindling node status cp1` for the failed step and its remedy.

  - name: "KindlingAgentStuck: retries count, but a permanent failure has its own alert"
    interval: 1m
    input_series:
      - series: kindling_agent_state{job="kindling", instance="cp1", state="done"}
        values: 0+0x35
      - series: kindling_agent_state{job="kindling", instance="cp1", state="failed"}
        values: 0 1+0x5 0 1+0x5 0 1+0x5 0 1+0x5 0 1+0x5
      - series: kindling_agent_state{job="kindling", instance="cp2", state="done"}
        values: 0+0x35
      - series: kindling_agent_state{job="kindling", instance="cp2", state="failed"}
        values: 1+0x35
      - series: kindling_agent_state{job="kindling", instance="cp3", state="done"}
        values: 0 0 1+0x33
    alert_rule_test:
      - { alertname: KindlingAgentStuck, eval_time: 29m, exp_alerts: [] }
      - alertname: KindlingAgentStuck
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1 }
            exp_annotations:
              summary: The agent has not finished on cp1.
              remedy: Run `kindling node status cp1 --steps` and `kindling node logs cp1 --unit kindling`.

  - name: "KindlingCertificateExpiresSoon: 29 days count, but 31 and 6 do not"
    interval: 1m
    input_series:
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp1", path="a"}
        values: 2505600+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp1", path="b"}
        values: 25920000+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp2", path="a"}
        values: 2678400+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp3", path="a"}
        values: 518400+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="w1", path="a"}
        values: 0+0x70
    alert_rule_test:
      - { alertname: KindlingCertificateExpiresSoon, eval_time: 59m, exp_alerts: [] }
      - alertname: KindlingCertificateExpiresSoon
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1 }
            exp_annotations:
              summary: A certificate on cp1 expires within 30 days.
              remedy: Run `kindling node certs cp1`, then `kindling node renew-certs cp1`.

  - name: "KindlingCertificateExpiryImminent: 6 days and an unreadable file count"
    interval: 1m
    input_series:
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp1", path="a"}
        values: 2505600+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp1", path="b"}
        values: 25920000+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp2", path="a"}
        values: 2678400+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="cp3", path="a"}
        values: 518400+0x70
      - series: kindling_certificate_expiry_timestamp_seconds{job="kindling", instance="w1", path="a"}
        values: 0+0x70
    alert_rule_test:
      - { alertname: KindlingCertificateExpiryImminent, eval_time: 9m, exp_alerts: [] }
      - alertname: KindlingCertificateExpiryImminent
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, instance: cp3 }
            exp_annotations:
              summary: A certificate on cp3 expires within 7 days, has expired or is unreadable.
              remedy: Run `kindling node certs cp3`, then `kindling node renew-certs cp3`.
          - exp_labels: { severity: critical, job: kindling, instance: w1 }
            exp_annotations:
              summary: A certificate on w1 expires within 7 days, has expired or is unreadable.
              remedy: Run `kindling node certs w1`, then `kindling node renew-certs w1`.

  - name: "KindlingSnapshotOverdue: recent and disabled snapshots are ignored"
    interval: 1m
    input_series:
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp1"}
        values: 3600+0x300
      - series: kindling_snapshot_timestamp_seconds{job="kindling", instance="cp1"}
        values: 60+0x300
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp2"}
        values: 3600+0x300
      - series: kindling_snapshot_timestamp_seconds{job="kindling", instance="cp2"}
        values: 0+60x300
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp3"}
        values: 0+0x300
      - series: kindling_snapshot_timestamp_seconds{job="kindling", instance="cp3"}
        values: 0+0x300
    alert_rule_test:
      - { alertname: KindlingSnapshotOverdue, eval_time: 271m, exp_alerts: [] }
      - alertname: KindlingSnapshotOverdue
        eval_time: 272m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1 }
            exp_annotations:
              summary: The etcd snapshot of cp1 is overdue.
              remedy: Run `kindling node logs cp1 --unit kindling-snapshot`, then `kindling snapshot now --node cp1`.

  - name: "KindlingSnapshotNotCopied: recent copies, disabled snapshots and nodes without a destination are ignored"
    interval: 1m
    input_series:
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp1"}
        values: 3600+0x300
      - series: kindling_snapshot_copied_timestamp_seconds{job="kindling", instance="cp1"}
        values: 60+0x300
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp2"}
        values: 3600+0x300
      - series: kindling_snapshot_copied_timestamp_seconds{job="kindling", instance="cp2"}
        values: 0+60x300
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp3"}
        values: 0+0x300
      - series: kindling_snapshot_copied_timestamp_seconds{job="kindling", instance="cp3"}
        values: 0+0x300
      - series: kindling_snapshot_interval_seconds{job="kindling", instance="cp4"}
        values: 3600+0x300
    alert_rule_test:
      - { alertname: KindlingSnapshotNotCopied, eval_time: 271m, exp_alerts: [] }
      - alertname: KindlingSnapshotNotCopied
        eval_time: 272m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1 }
            exp_annotations:
              summary: No recent etcd snapshot of cp1 has been copied off the node.
              remedy: Run `kindling snapshot now --node cp1`, which reports why the copy fails.

  - name: "KindlingVipHasNoOwner: a failover is ignored"
    interval: 1m
    input_series:
      - series: kindling_vip_owner{job="kindling", instance="a1", cluster="none"}
        values: 0+0x9
      - series: kindling_vip_owner{job="kindling", instance="a2", cluster="none"}
        values: 0+0x9
      - series: kindling_vip_owner{job="kindling", instance="b1", cluster="both"}
        values: 1+0x9
      - series: kindling_vip_owner{job="kindling", instance="b2", cluster="both"}
        values: 1+0x9
      - series: kindling_vip_owner{job="kindling", instance="c1", cluster="failover"}
        values: 1 0+0x8
      - series: kindling_vip_owner{job="kindling", instance="c2", cluster="failover"}
        values: 0 0 1+0x7
    alert_rule_test:
      - { alertname: KindlingVipHasNoOwner, eval_time: 1m, exp_alerts: [] }
      - alertname: KindlingVipHasNoOwner
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, cluster: none }
            exp_annotations:
              summary: No scraped node of cluster none owns the VIP.
              remedy: Run `kindling status` and `kindling node logs --unit keepalived`.

  - name: "KindlingVipHasSeveralOwners: each cluster is counted separately"
    interval: 1m
    input_series:
      - series: kindling_vip_owner{job="kindling", instance="a1", cluster="none"}
        values: 0+0x9
      - series: kindling_vip_owner{job="kindling", instance="a2", cluster="none"}
        values: 0+0x9
      - series: kindling_vip_owner{job="kindling", instance="b1", cluster="both"}
        values: 1+0x9
      - series: kindling_vip_owner{job="kindling", instance="b2", cluster="both"}
        values: 1+0x9
      - series: kindling_vip_owner{job="kindling", instance="c1", cluster="failover"}
        values: 1 0+0x8
      - series: kindling_vip_owner{job="kindling", instance="c2", cluster="failover"}
        values: 0 0 1+0x7
    alert_rule_test:
      - { alertname: KindlingVipHasSeveralOwners, eval_time: 1m, exp_alerts: [] }
      - alertname: KindlingVipHasSeveralOwners
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, cluster: both }
            exp_annotations:
              summary: Several nodes of cluster both own the VIP.
              remedy: Run `kindling node status` to find the owners, and allow VRRP (IP protocol 112) between them.

  - name: "KindlingSlotFailed: the running slot is ignored"
    interval: 1m
    input_series:
      - series: kindling_slot_info{job="kindling", instance="cp1", image="new", state="failed"}
        values: 1+0x9
      - series: kindling_slot_info{job="kindling", instance="cp1", image="old", state="running"}
        values: 1+0x9
    alert_rule_test:
      - { alertname: KindlingSlotFailed, eval_time: 4m, exp_alerts: [] }
      - alertname: KindlingSlotFailed
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, image: new, state: failed }
            exp_annotations:
              summary: Image new has no boot attempts left on cp1.
              remedy: Run `kindling rollout status` and `kindling node logs cp1 --unit kindling`.

  - name: "KindlingSlotInTrial: a normal upgrade is ignored"
    interval: 1m
    input_series:
      - series: kindling_slot_info{job="kindling", instance="cp1", image="new", state="trial"}
        values: 1+0x35
      - series: kindling_slot_info{job="kindling", instance="cp2", image="new", state="trial"}
        values: 1 1 stale
    alert_rule_test:
      - { alertname: KindlingSlotInTrial, eval_time: 29m, exp_alerts: [] }
      - alertname: KindlingSlotInTrial
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, image: new, state: trial }
            exp_annotations:
              summary: Image new is not marked as good on cp1.
              remedy: Run `kindling node status cp1` and `kindling node slots cp1`.

  - name: "KindlingUpgradeStopped: each cluster has one alert"
    interval: 1m
    input_series:
      - series: kindling_upgrade_phase{job="kindling", instance="cp1", phase="stopped"}
        values: 1+0x20
      - series: kindling_upgrade_phase{job="kindling", instance="cp2", phase="stopped"}
        values: 1+0x20
      - series: kindling_upgrade_phase{job="kindling-b", instance="cp1", phase="stopped"}
        values: 0+0x20
      - series: kindling_upgrade_phase{job="kindling-b", instance="cp1", phase="running"}
        values: 1+0x20
    alert_rule_test:
      - { alertname: KindlingUpgradeStopped, eval_time: 14m, exp_alerts: [] }
      - alertname: KindlingUpgradeStopped
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling }
            exp_annotations:
              summary: The upgrade has stopped.
              remedy: Run `kindling rollout status`, then `kindling rollout resume` or `kindling upgrade rollback`.

  - name: "KindlingNodeFenced: a normal restore is ignored"
    interval: 1m
    input_series:
      - series: kindling_fenced{job="kindling", instance="cp1"}
        values: 1+0x20
      - series: kindling_fenced{job="kindling", instance="cp2"}
        values: 1 1 1 0+0x17
    alert_rule_test:
      - { alertname: KindlingNodeFenced, eval_time: 14m, exp_alerts: [] }
      - alertname: KindlingNodeFenced
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, instance: cp1 }
            exp_annotations:
              summary: A restore keeps the etcd member of cp1 stopped.
              remedy: >-
                If the cluster has been restored, run `kindling node rejoin cp1`. Otherwise repeat
                `kindling restore`, or cancel it with `kindling node unfence cp1`.

  - name: "KindlingCollectorFailing: only the failing collector is reported"
    interval: 1m
    input_series:
      - series: kindling_collector_success{job="kindling", instance="cp1", collector="slots"}
        values: 0+0x20
      - series: kindling_collector_success{job="kindling", instance="cp1", collector="agent"}
        values: 1+0x20
    alert_rule_test:
      - { alertname: KindlingCollectorFailing, eval_time: 14m, exp_alerts: [] }
      - alertname: KindlingCollectorFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, collector: slots }
            exp_annotations:
              summary: The slots metrics of cp1 cannot be read.
              remedy: >-
                Run `kindling node status cp1`, `kindling node slots cp1` and `kindling snapshot list --node cp1` to find
                the error.

  - name: "KindlingDiskFull: a short peak is ignored"
    interval: 1m
    input_series:
      - series: kindling_fault{job="kindling", instance="cp1", kind="disk-full", name="/var/mnt/data"}
        values: 1+0x20
      - series: kindling_fault{job="kindling", instance="cp2", kind="disk", name="/var"}
        values: 1 1 stale
    alert_rule_test:
      - { alertname: KindlingDiskFull, eval_time: 4m, exp_alerts: [] }
      - alertname: KindlingDiskFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, instance: cp1, kind: disk-full, name: /var/mnt/data }
            exp_annotations:
              summary: /var/mnt/data is full on cp1.
              remedy: Run `kindling node disk cp1 --usage`, and free space or enlarge the disk.

  - name: "KindlingDiskAlmostFull: a large disk with space, an empty small one and one without an inode limit are ignored"
    interval: 1m
    input_series:
      - series: kindling_filesystem_free_bytes{job="kindling", instance="cp1", mount="/var"}
        values: 1e9+0x20
      - series: kindling_filesystem_size_bytes{job="kindling", instance="cp1", mount="/var"}
        values: 2e10+0x20
      - series: kindling_filesystem_free_bytes{job="kindling", instance="cp2", mount="/var"}
        values: 2e10+0x20
      - series: kindling_filesystem_size_bytes{job="kindling", instance="cp2", mount="/var"}
        values: 1e12+0x20
      - series: kindling_filesystem_free_bytes{job="kindling", instance="cp2", mount="/var/mnt/data"}
        values: 1e7+0x20
      - series: kindling_filesystem_size_bytes{job="kindling", instance="cp2", mount="/var/mnt/data"}
        values: 1e7+0x20
      - series: kindling_filesystem_free_inodes{job="kindling", instance="cp2", mount="/var"}
        values: 0+0x20
      - series: kindling_filesystem_inodes{job="kindling", instance="cp2", mount="/var"}
        values: 0+0x20
    alert_rule_test:
      - { alertname: KindlingDiskAlmostFull, eval_time: 14m, exp_alerts: [] }
      - alertname: KindlingDiskAlmostFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, mount: /var }
            exp_annotations:
              summary: /var is almost full on cp1.
              remedy: Run `kindling node disk cp1 --usage`, and free space or enlarge the disk.

  - name: "KindlingNodeFault: a restart, and a fault with its own alert, are ignored"
    interval: 1m
    input_series:
      - series: kindling_fault{job="kindling", instance="cp1", kind="restart-loop", name="kubelet.service"}
        values: 1+0x20
      - series: kindling_fault{job="kindling", instance="cp2", kind="container", name="etcd"}
        values: 1 1 stale
      - series: kindling_fault{job="kindling", instance="cp2", kind="backup", name="snapshot"}
        values: 1+0x20
    alert_rule_test:
      - { alertname: KindlingNodeFault, eval_time: 4m, exp_alerts: [] }
      - alertname: KindlingNodeFault
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, job: kindling, instance: cp1, kind: restart-loop, name: kubelet.service }
            exp_annotations:
              summary: kubelet.service has the fault restart-loop on cp1.
              remedy: Run `kindling node status cp1` for the cause and its remedy.

  - name: "KindlingDnsServerDown: a short outage is ignored"
    interval: 1m
    input_series:
      - series: kindling_dns_server_up{job="kindling", instance="cp1", server="192.0.2.53"}
        values: 0+0x20
      - series: kindling_dns_server_up{job="kindling", instance="cp2", server="192.0.2.53"}
        values: 0 0 1+0x18
    alert_rule_test:
      - { alertname: KindlingDnsServerDown, eval_time: 4m, exp_alerts: [] }
      - alertname: KindlingDnsServerDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, server: 192.0.2.53 }
            exp_annotations:
              summary: The DNS server 192.0.2.53 does not respond to cp1.
              remedy: Repair the server, or correct `dns` in the cluster file and run `kindling apply`.

  - name: "KindlingTimeServerDown: a short outage is ignored"
    interval: 1m
    input_series:
      - series: kindling_time_server_up{job="kindling", instance="cp1", server="ntp.test"}
        values: 0+0x20
      - series: kindling_time_server_up{job="kindling", instance="cp2", server="ntp.test"}
        values: 0 0 1+0x18
    alert_rule_test:
      - { alertname: KindlingTimeServerDown, eval_time: 14m, exp_alerts: [] }
      - alertname: KindlingTimeServerDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, server: ntp.test }
            exp_annotations:
              summary: The NTP server ntp.test does not respond to cp1.
              remedy: Repair the server, or correct `ntp` in the cluster file and run `kindling apply`.

  - name: "KindlingEtcdNearQuota: the member's own quota counts"
    interval: 1m
    input_series:
      - series: kindling_etcd_size_bytes{job="kindling", instance="cp1"}
        values: 1.9e9+0x20
      - series: kindling_etcd_quota_bytes{job="kindling", instance="cp1"}
        values: 2e9+0x20
      - series: kindling_etcd_size_bytes{job="kindling", instance="cp2"}
        values: 1.9e9+0x20
      - series: kindling_etcd_quota_bytes{job="kindling", instance="cp2"}
        values: 8e9+0x20
    alert_rule_test:
      - { alertname: KindlingEtcdNearQuota, eval_time: 14m, exp_alerts: [] }
      - alertname: KindlingEtcdNearQuota
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1 }
            exp_annotations:
              summary: The etcd database of cp1 is near its quota.
              remedy: Run `kindling etcd defrag`, which frees space, or shows how to raise the quota.

  - name: "KindlingSnapshotFailing: a successful retry is ignored"
    interval: 1m
    input_series:
      - series: kindling_fault{job="kindling", instance="cp1", kind="backup", name="snapshot"}
        values: 1+0x95
      - series: kindling_fault{job="kindling", instance="cp2", kind="backup", name="snapshot"}
        values: 1+0x60 stale
    alert_rule_test:
      - { alertname: KindlingSnapshotFailing, eval_time: 89m, exp_alerts: [] }
      - alertname: KindlingSnapshotFailing
        eval_time: 90m
        exp_alerts:
          - exp_labels: { severity: warning, job: kindling, instance: cp1, kind: backup, name: snapshot }
            exp_annotations:
              summary: Taking or copying an etcd snapshot keeps failing on cp1.
              remedy: Run `kindling node status cp1` for the cause and its remedy.
