# Alert rules for Grepvine. They expect the job name grepvine and a target label cluster, as in
# prometheus.yml. A critical alert means that requests fail or soon will; a warning can wait for
# working hours. `promtool test rules alerts-test.yml` tests the rules.
groups:
  - name: grepvine-availability
    rules:
      - alert: GrepvineClusterDown
        expr: max by (cluster) (up{job="grepvine"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape any node of cluster {{ $labels.cluster }}."
          runbook_url: docs/operations/troubleshooting.md#grepvineclusterdown

      - alert: GrepvineNodeDown
        expr: up{job="grepvine"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/operations/troubleshooting.md#grepvinenodedown

      - alert: GrepvineTargetsMissing
        expr: absent(up{job="grepvine"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus has no target in the job grepvine."
          runbook_url: docs/operations/troubleshooting.md#grepvinetargetsmissing

      - alert: GrepvineMemberUnreachable
        expr: count by (cluster, member) (grepvine_member_reachable == 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} is unreachable from {{ $value }} of the nodes."
          runbook_url: docs/operations/troubleshooting.md#grepvinememberunreachable

      # The minimum is the view of the best connected node, so one isolated node does not count.
      - alert: GrepvinePartitionsUnavailable
        expr: min by (cluster) (grepvine_unavailable_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.cluster }} have no quorum."
          runbook_url: docs/operations/troubleshooting.md#grepvinepartitionsunavailable

      - alert: GrepvinePartitionsUnderReplicated
        expr: min by (cluster) (grepvine_under_replicated_partitions) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.cluster }} lack a replica."
          runbook_url: docs/operations/troubleshooting.md#grepvinepartitionsunderreplicated

      - alert: GrepvineNodeNotReady
        expr: grepvine_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running but not ready."
          runbook_url: docs/operations/troubleshooting.md#grepvinenodenotready

      # The problems that have no alert of their own.
      - alert: GrepvineNodeUnhealthy
        expr: |
          grepvine_healthy == 0 and grepvine_ready == 1
          unless (grepvine_memory_full == 1 or grepvine_disk_full == 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports a problem; run grepvine status."
          runbook_url: docs/operations/troubleshooting.md#grepvinenodeunhealthy

      - alert: GrepvineNodeRestarting
        expr: changes(process_start_time_seconds{job="grepvine"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
          runbook_url: docs/operations/troubleshooting.md#grepvinenoderestarting

  - name: grepvine-membership
    rules:
      - alert: GrepvineSplitCluster
        expr: |
          count by (cluster) (count by (cluster, cluster_id) (grepvine_node_info{cluster_id!=""})) > 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The nodes of cluster {{ $labels.cluster }} form {{ $value }} separate clusters."
          runbook_url: docs/operations/troubleshooting.md#grepvinesplitcluster

      - alert: GrepvineCouncilMajorityLost
        expr: max by (cluster) (grepvine_council_majority) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The members, settings and users of cluster {{ $labels.cluster }} cannot change."
          runbook_url: docs/operations/troubleshooting.md#grepvinecouncilmajoritylost

      - alert: GrepvineRebalanceStalled
        expr: |
          max by (cluster) (
            grepvine_rebalance_remaining_moves > 0
            and changes(grepvine_rebalance_remaining_moves[15m]) == 0
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The rebalance of cluster {{ $labels.cluster }} has stopped with {{ $value }} moves left."
          runbook_url: docs/operations/troubleshooting.md#grepvinerebalancestalled

      # At 500 ms, the member rejects writes.
      - alert: GrepvineClockSkew
        expr: min by (cluster, member) (abs(grepvine_clock_offset_seconds)) > 0.3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.member }} is off by {{ $value | humanizeDuration }}."
          runbook_url: docs/operations/troubleshooting.md#grepvineclockskew

      - alert: GrepvineMixedVersions
        expr: count by (cluster) (count by (cluster, version, commit) (grepvine_build_info)) > 1
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: "The nodes of cluster {{ $labels.cluster }} run {{ $value }} different builds."
          runbook_url: docs/operations/troubleshooting.md#grepvinemixedversions

  - name: grepvine-requests
    rules:
      # Errors that are a client's fault do not count.
      - alert: GrepvineRequestErrors
        expr: |
          sum by (cluster) (rate(grepvine_request_errors_total{
            code=~"unavailable|timed-out|overloaded|not-ready|clock-skew"}[2m]))
          / sum by (cluster) (rate(grepvine_operations_total[2m])) > 0.01
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to cluster {{ $labels.cluster }} fail."
          runbook_url: docs/operations/troubleshooting.md#grepvinerequesterrors

      # Plain reads and writes only, because the cost of other commands depends on their arguments.
      - alert: GrepvineSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (cluster, instance, le) (
            rate(grepvine_request_duration_seconds_bucket{
              operation=~"get|set|getKey|putKey|directGet|directSet"}[5m])
          )) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "1 % of the reads and writes on {{ $labels.instance }} take more than 250 ms."
          runbook_url: docs/operations/troubleshooting.md#grepvineslowrequests

      - alert: GrepvineConnectionsRejected
        expr: rate(grepvine_connections_rejected_total[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects connections."
          runbook_url: docs/operations/troubleshooting.md#grepvineconnectionsrejected

      # The reasons deadline and bytes are left out, because a client can choose those limits.
      - alert: GrepvineGrepsIncomplete
        expr: |
          sum by (cluster) (
            rate(grepvine_grep_incomplete_total{reason=~"unreachable|overloaded|stale"}[5m]))
          / sum by (cluster) (rate(grepvine_greps_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the greps in cluster {{ $labels.cluster }} have incomplete results."
          runbook_url: docs/operations/troubleshooting.md#grepvinegrepsincomplete

      - alert: GrepvineIngestRejections
        expr: sum by (cluster) (rate(grepvine_ingest_documents_total{outcome="rejected"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.cluster }} has rejected ingested documents."
          runbook_url: docs/operations/troubleshooting.md#grepvineingestrejections

      - alert: GrepvineIngestRefused
        expr: sum by (cluster) (rate(grepvine_ingest_refused_requests_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.cluster }} has refused ingest requests."
          runbook_url: docs/operations/troubleshooting.md#grepvineingestrefused

  - name: grepvine-replication
    rules:
      - alert: GrepvineReplicaLag
        expr: max by (cluster, peer) (grepvine_replica_lag_seconds) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} lacks writes that are {{ $value | humanizeDuration }} old."
          runbook_url: docs/operations/troubleshooting.md#grepvinereplicalag

      - alert: GrepvineRepairStalled
        expr: grepvine_repair_differing_partitions > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} differ from other replicas."
          runbook_url: docs/operations/troubleshooting.md#grepvinerepairstalled

      # Raise the limit if --repair-purge is above 30m.
      - alert: GrepvineTombstonesNotPurged
        expr: grepvine_tombstone_gc_lag_seconds > 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has tombstones that are more than an hour old."
          runbook_url: docs/operations/troubleshooting.md#grepvinetombstonesnotpurged

      - alert: GrepvineCorruptRecords
        expr: increase(grepvine_scrub_corrupt_records_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found corrupt records."
          runbook_url: docs/operations/troubleshooting.md#grepvinecorruptrecords

      - alert: GrepvineVersionReused
        expr: increase(grepvine_versions_reused_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen two values with the same version."
          runbook_url: docs/operations/troubleshooting.md#grepvineversionreused

  - name: grepvine-storage
    rules:
      - alert: GrepvineMemoryFull
        expr: grepvine_memory_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its memory is full."
          runbook_url: docs/operations/troubleshooting.md#grepvinememoryfull

      # A node that evicts keys or spills values to disk is meant to be nearly full.
      - alert: GrepvineMemoryNearlyFull
        expr: |
          grepvine_memory_used_bytes / grepvine_memory_capacity_bytes > 0.85
          and grepvine_eviction_enabled == 0 unless grepvine_disk_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its memory."
          runbook_url: docs/operations/troubleshooting.md#grepvinememorynearlyfull

      - alert: GrepvineClientsEvicted
        expr: increase(grepvine_evicted_clients_total[10m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} closes connections because client memory is short."
          runbook_url: docs/operations/troubleshooting.md#grepvineclientsevicted

      - alert: GrepvineDiskFull
        expr: grepvine_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its disk is full."
          runbook_url: docs/operations/troubleshooting.md#grepvinediskfull

      # Compaction needs a quarter of the size of the data.
      - alert: GrepvineDiskSpaceLow
        expr: grepvine_disk_free_bytes < clamp_min(grepvine_disk_bytes / 4, 256 * 1024 * 1024)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left."
          runbook_url: docs/operations/troubleshooting.md#grepvinediskspacelow

      # A node exits when a sync has taken 30 seconds, so one sample must be enough.
      - alert: GrepvineDiskStalled
        expr: max_over_time(grepvine_disk_sync_age_seconds[5m]) >= 5
        labels:
          severity: warning
        annotations:
          summary: "A disk sync on {{ $labels.instance }} had not ended after {{ $value }} s."
          runbook_url: docs/operations/troubleshooting.md#grepvinediskstalled

      - alert: GrepvineSlowDisk
        expr: histogram_quantile(0.99, rate(grepvine_disk_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "1 % of the disk syncs on {{ $labels.instance }} take more than 500 ms."
          runbook_url: docs/operations/troubleshooting.md#grepvineslowdisk

  - name: grepvine-certificates
    rules:
      - alert: GrepvineCertificateExpiring
        expr: grepvine_tls_certificate_expiry_time_seconds - time() < 21 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 21 days."
          runbook_url: docs/operations/troubleshooting.md#grepvinecertificateexpiring

      - alert: GrepvineCertificateExpiryImminent
        expr: grepvine_tls_certificate_expiry_time_seconds - time() < 3 * 86400
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 3 days."
          runbook_url: docs/operations/troubleshooting.md#grepvinecertificateexpiryimminent

      - alert: GrepvineCertificateUnusable
        expr: grepvine_tls_files_usable == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot load its changed certificate files."
          runbook_url: docs/operations/troubleshooting.md#grepvinecertificateunusable
