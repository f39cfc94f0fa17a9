# Alert rules for the node API's metrics. See docs/monitoring.md.
# The label `instance` must be the node's name, as in prometheus.yaml. Run the remedies on the workstation.
groups:
  - name: kindling
    rules:
      - alert: KindlingNodeApiDown
        expr: up{job=~"kindling.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot scrape the node API of {{ $labels.instance }}.
          remedy: >-
            Run `kindling node status {{ $labels.instance }}`. If it succeeds, check the firewall, and check with
            `kindling operator list` that the credential is not revoked.

      - alert: KindlingAgentFailed
        expr: kindling_agent_state{state="failed"} == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The agent has failed on {{ $labels.instance }}.
          remedy: Run `kindling node status {{ $labels.instance }}` for the failed step and its remedy.

      # An agent that retries alternates between "running" and "failed", so this rule checks "done".
      - alert: KindlingAgentStuck
        expr: |
          max by (job, instance) (kindling_agent_state{state="done"}) == 0
          unless on (job, instance) min_over_time(kindling_agent_state{state="failed"}[10m]) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The agent has not finished on {{ $labels.instance }}.
          remedy: >-
            Run `kindling node status {{ $labels.instance }} --steps` and
            `kindling node logs {{ $labels.instance }} --unit kindling`.

      - alert: KindlingDiskFull
        expr: kindling_fault{kind=~"disk|disk-full"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} is full on {{ $labels.instance }}."
          remedy: Run `kindling node disk {{ $labels.instance }} --usage`, and free space or enlarge the disk.

      - alert: KindlingDiskAlmostFull
        expr: |
          kindling_filesystem_free_bytes < 0.1 * kindling_filesystem_size_bytes and kindling_filesystem_free_bytes < 5 * 2^30
          or kindling_filesystem_free_inodes < 0.05 * kindling_filesystem_inodes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.mount }} is almost full on {{ $labels.instance }}."
          remedy: Run `kindling node disk {{ $labels.instance }} --usage`, and free space or enlarge the disk.

      # A restart loop, a stopped service, a hung runtime, a missing or read-only disk, an etcd alarm or lost quorum.
      - alert: KindlingNodeFault
        expr: kindling_fault{kind!~"disk|disk-full|dns-server|time-server|backup|unknown"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} has the fault {{ $labels.kind }} on {{ $labels.instance }}."
          remedy: Run `kindling node status {{ $labels.instance }}` for the cause and its remedy.

      - alert: KindlingDnsServerDown
        expr: kindling_dns_server_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The DNS server {{ $labels.server }} does not respond to {{ $labels.instance }}.
          remedy: Repair the server, or correct `dns` in the cluster file and run `kindling apply`.

      - alert: KindlingTimeServerDown
        expr: kindling_time_server_up == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The NTP server {{ $labels.server }} does not respond to {{ $labels.instance }}.
          remedy: Repair the server, or correct `ntp` in the cluster file and run `kindling apply`.

      - alert: KindlingEtcdNearQuota
        expr: kindling_etcd_size_bytes > 0.8 * kindling_etcd_quota_bytes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The etcd database of {{ $labels.instance }} is near its quota.
          remedy: Run `kindling etcd defrag`, which frees space, or shows how to raise the quota.

      - alert: KindlingSnapshotFailing
        expr: kindling_fault{kind="backup"} == 1
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: Taking or copying an etcd snapshot keeps failing on {{ $labels.instance }}.
          remedy: Run `kindling node status {{ $labels.instance }}` for the cause and its remedy.

      - alert: KindlingCertificateExpiresSoon
        expr: 7 * 86400 <= (min by (job, instance) (kindling_certificate_expiry_timestamp_seconds) - time()) < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A certificate on {{ $labels.instance }} expires within 30 days.
          remedy: >-
            Run `kindling node certs {{ $labels.instance }}`, then
            `kindling node renew-certs {{ $labels.instance }}`.

      - alert: KindlingCertificateExpiryImminent
        expr: min by (job, instance) (kindling_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: A certificate on {{ $labels.instance }} expires within 7 days, has expired or is unreadable.
          remedy: >-
            Run `kindling node certs {{ $labels.instance }}`, then
            `kindling node renew-certs {{ $labels.instance }}`.

      # The threshold is that of `kindling status`. The delay lets a new node take its first snapshot.
      - alert: KindlingSnapshotOverdue
        expr: time() - kindling_snapshot_timestamp_seconds > 2 * (kindling_snapshot_interval_seconds > 0) + 3600
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: The etcd snapshot of {{ $labels.instance }} is overdue.
          remedy: >-
            Run `kindling node logs {{ $labels.instance }} --unit kindling-snapshot`, then
            `kindling snapshot now --node {{ $labels.instance }}`.

      - alert: KindlingSnapshotNotCopied
        expr: time() - kindling_snapshot_copied_timestamp_seconds > 2 * (kindling_snapshot_interval_seconds > 0) + 3600
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: No recent etcd snapshot of {{ $labels.instance }} has been copied off the node.
          remedy: Run `kindling snapshot now --node {{ $labels.instance }}`, which reports why the copy fails.

      - alert: KindlingVipHasNoOwner
        expr: sum by (job, cluster) (kindling_vip_owner) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No scraped node of cluster {{ $labels.cluster }} owns the VIP.
          remedy: Run `kindling status` and `kindling node logs --unit keepalived`.

      - alert: KindlingVipHasSeveralOwners
        expr: sum by (job, cluster) (kindling_vip_owner) > 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Several nodes of cluster {{ $labels.cluster }} own the VIP.
          remedy: Run `kindling node status` to find the owners, and allow VRRP (IP protocol 112) between them.

      - alert: KindlingSlotFailed
        expr: kindling_slot_info{state="failed"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Image {{ $labels.image }} has no boot attempts left on {{ $labels.instance }}.
          remedy: Run `kindling rollout status` and `kindling node logs {{ $labels.instance }} --unit kindling`.

      - alert: KindlingSlotInTrial
        expr: kindling_slot_info{state="trial"} == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Image {{ $labels.image }} is not marked as good on {{ $labels.instance }}.
          remedy: Run `kindling node status {{ $labels.instance }}` and `kindling node slots {{ $labels.instance }}`.

      - alert: KindlingUpgradeStopped
        expr: max by (job) (kindling_upgrade_phase{phase="stopped"}) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The upgrade has stopped.
          remedy: Run `kindling rollout status`, then `kindling rollout resume` or `kindling upgrade rollback`.

      - alert: KindlingNodeFenced
        expr: kindling_fenced == 1
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: A restore keeps the etcd member of {{ $labels.instance }} stopped.
          remedy: >-
            If the cluster has been restored, run `kindling node rejoin {{ $labels.instance }}`. Otherwise repeat
            `kindling restore`, or cancel it with `kindling node unfence {{ $labels.instance }}`.

      - alert: KindlingCollectorFailing
        expr: kindling_collector_success == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.collector }} metrics of {{ $labels.instance }} cannot be read.
          remedy: >-
            Run `kindling node status {{ $labels.instance }}`, `kindling node slots {{ $labels.instance }}` and
            `kindling snapshot list --node {{ $labels.instance }}` to find the error.
