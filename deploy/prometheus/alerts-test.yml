# Tests for alerts.yml: promtool test rules alerts-test.yml
# Each alert is evaluated shortly before it is due, and when it is. Most tests also have series
# that resemble the fault and must not fire. Samples are one minute apart.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - series: up{cluster="c", instance="a", job="grepvine"}
        values: 1 1 0x10
      - series: up{cluster="c", instance="b", job="grepvine"}
        values: 1 1 1 1 0x10
    alert_rule_test:
      - {alertname: GrepvineClusterDown, eval_time: 4m, exp_alerts: []}
      - alertname: GrepvineClusterDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations:
              summary: Prometheus cannot scrape any node of cluster c.
              runbook_url: docs/operations/troubleshooting.md#grepvineclusterdown

  - interval: 1m
    input_series:
      - series: up{cluster="c", instance="a", job="grepvine"}
        values: 1 1 0x10
      - series: up{cluster="c", instance="b", job="grepvine"}
        values: 1x12
      - series: up{instance="x", job="other"}
        values: 0x12
    alert_rule_test:
      - {alertname: GrepvineNodeDown, eval_time: 2m, exp_alerts: []}
      - alertname: GrepvineNodeDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a, job: grepvine}
            exp_annotations:
              summary: Prometheus cannot scrape a.
              runbook_url: docs/operations/troubleshooting.md#grepvinenodedown

  - interval: 1m
    input_series:
      - series: up{cluster="c", instance="a", job="grepvine"}
        values: 1x10 stale
    alert_rule_test:
      - {alertname: GrepvineTargetsMissing, eval_time: 15m, exp_alerts: []}
      - alertname: GrepvineTargetsMissing
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: grepvine}
            exp_annotations:
              summary: Prometheus has no target in the job grepvine.
              runbook_url: docs/operations/troubleshooting.md#grepvinetargetsmissing

  - interval: 1m
    input_series:
      - series: grepvine_member_reachable{cluster="c", instance="a", member="n3"}
        values: 1 0x10
      - series: grepvine_member_reachable{cluster="c", instance="b", member="n3"}
        values: 1 0x10
      - series: grepvine_member_reachable{cluster="c", instance="a", member="n2"}
        values: 1x11
    alert_rule_test:
      - {alertname: GrepvineMemberUnreachable, eval_time: 2m, exp_alerts: []}
      - alertname: GrepvineMemberUnreachable
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, member: n3}
            exp_annotations:
              summary: Member n3 is unreachable from 2 of the nodes.
              runbook_url: docs/operations/troubleshooting.md#grepvinememberunreachable

  - interval: 1m
    input_series:
      - series: grepvine_unavailable_partitions{cluster="c", instance="a"}
        values: 1024x10
      - series: grepvine_unavailable_partitions{cluster="c", instance="b"}
        values: 0x4 300x5
    alert_rule_test:
      - {alertname: GrepvinePartitionsUnavailable, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvinePartitionsUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations:
              summary: 300 partitions of cluster c have no quorum.
              runbook_url: docs/operations/troubleshooting.md#grepvinepartitionsunavailable

  - interval: 1m
    input_series:
      - series: grepvine_under_replicated_partitions{cluster="c", instance="a"}
        values: 1024x30
      - series: grepvine_under_replicated_partitions{cluster="c", instance="b"}
        values: 0x4 768x25
    alert_rule_test:
      - {alertname: GrepvinePartitionsUnderReplicated, eval_time: 19m, exp_alerts: []}
      - alertname: GrepvinePartitionsUnderReplicated
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: 768 partitions of cluster c lack a replica.
              runbook_url: docs/operations/troubleshooting.md#grepvinepartitionsunderreplicated

  - interval: 1m
    input_series:
      - series: grepvine_ready{cluster="c", instance="a"}
        values: 0x20
      - series: grepvine_ready{cluster="c", instance="b"}
        values: 0x5 1x15
    alert_rule_test:
      - {alertname: GrepvineNodeNotReady, eval_time: 9m, exp_alerts: []}
      - alertname: GrepvineNodeNotReady
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a is running but not ready.
              runbook_url: docs/operations/troubleshooting.md#grepvinenodenotready

  - interval: 1m
    input_series:
      - series: grepvine_healthy{cluster="c", instance="a"}
        values: 0x20
      - series: grepvine_healthy{cluster="c", instance="b"}
        values: 0x20
      - series: grepvine_healthy{cluster="c", instance="d"}
        values: 0x20
      - series: grepvine_ready{cluster="c", instance="a"}
        values: 1x20
      - series: grepvine_ready{cluster="c", instance="b"}
        values: 0x20
      - series: grepvine_ready{cluster="c", instance="d"}
        values: 1x20
      - series: grepvine_memory_full{cluster="c", instance="d"}
        values: 1x20
    alert_rule_test:
      - {alertname: GrepvineNodeUnhealthy, eval_time: 14m, exp_alerts: []}
      - alertname: GrepvineNodeUnhealthy
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a reports a problem; run grepvine status.
              runbook_url: docs/operations/troubleshooting.md#grepvinenodeunhealthy

  - interval: 1m
    input_series:
      - series: process_start_time_seconds{cluster="c", instance="a", job="grepvine"}
        values: 1 1 100 100 200 200 300x5
    alert_rule_test:
      - {alertname: GrepvineNodeRestarting, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvineNodeRestarting
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a, job: grepvine}
            exp_annotations:
              summary: a has restarted 3 times in 30 minutes.
              runbook_url: docs/operations/troubleshooting.md#grepvinenoderestarting

  - interval: 1m
    input_series:
      - series: grepvine_node_info{cluster="c", instance="a", cluster_id="1"}
        values: 1x10
      - series: grepvine_node_info{cluster="c", instance="b", cluster_id="2"}
        values: _x5 1x5
      - series: grepvine_node_info{cluster="c", instance="d"}
        values: 1x10
    alert_rule_test:
      - {alertname: GrepvineSplitCluster, eval_time: 6m, exp_alerts: []}
      - alertname: GrepvineSplitCluster
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations:
              summary: The nodes of cluster c form 2 separate clusters.
              runbook_url: docs/operations/troubleshooting.md#grepvinesplitcluster

  - interval: 1m
    input_series:
      - series: grepvine_council_majority{cluster="c", instance="a"}
        values: 0x15
      - series: grepvine_council_majority{cluster="c", instance="b"}
        values: 1x4 0x10
    alert_rule_test:
      - {alertname: GrepvineCouncilMajorityLost, eval_time: 9m, exp_alerts: []}
      - alertname: GrepvineCouncilMajorityLost
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: The members, settings and users of cluster c cannot change.
              runbook_url: docs/operations/troubleshooting.md#grepvinecouncilmajoritylost

  - interval: 1m
    input_series:
      - series: grepvine_rebalance_remaining_moves{cluster="c", instance="a"}
        values: 700-10x30 400x30
      - series: grepvine_rebalance_remaining_moves{cluster="idle", instance="b"}
        values: 0x61
    alert_rule_test:
      - {alertname: GrepvineRebalanceStalled, eval_time: 45m, exp_alerts: []}
      - alertname: GrepvineRebalanceStalled
        eval_time: 52m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: The rebalance of cluster c has stopped with 400 moves left.
              runbook_url: docs/operations/troubleshooting.md#grepvinerebalancestalled

  - interval: 1m
    input_series:
      - series: grepvine_clock_offset_seconds{cluster="c", instance="a", member="n1"}
        values: -2+0x10
      - series: grepvine_clock_offset_seconds{cluster="c", instance="a", member="n2"}
        values: 0.2x10
    alert_rule_test:
      - {alertname: GrepvineClockSkew, eval_time: 4m, exp_alerts: []}
      - alertname: GrepvineClockSkew
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, member: n1}
            exp_annotations:
              summary: The clock of n1 is off by 2s.
              runbook_url: docs/operations/troubleshooting.md#grepvineclockskew

  - interval: 1m
    input_series:
      - series: grepvine_build_info{cluster="c", instance="a", version="1"}
        values: 1x250
      - series: grepvine_build_info{cluster="c", instance="b", version="2"}
        values: 1x250
      - series: grepvine_build_info{cluster="same", instance="d", version="1"}
        values: 1x250
      - series: grepvine_build_info{cluster="same", instance="e", version="1"}
        values: 1x250
    alert_rule_test:
      - {alertname: GrepvineMixedVersions, eval_time: 239m, exp_alerts: []}
      - alertname: GrepvineMixedVersions
        eval_time: 240m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: The nodes of cluster c run 2 different builds.
              runbook_url: docs/operations/troubleshooting.md#grepvinemixedversions

  - interval: 1m
    input_series:
      - series: grepvine_operations_total{cluster="c", instance="a"}
        values: 0+1000x30
      - series: grepvine_request_errors_total{cluster="c", instance="a", code="wrong-type"}
        values: 0+500x30
      - series: grepvine_request_errors_total{cluster="c", instance="a", code="unavailable"}
        values: 0+5x10 100+50x19
    alert_rule_test:
      - {alertname: GrepvineRequestErrors, eval_time: 15m, exp_alerts: []}
      - alertname: GrepvineRequestErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations:
              summary: 5% of the requests to cluster c fail.
              runbook_url: docs/operations/troubleshooting.md#grepvinerequesterrors

  - interval: 1m
    input_series:
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="a", operation="get", le="0.131072"}
        values: 0+50x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="a", operation="get", le="1.048576"}
        values: 0+100x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="a", operation="get", le="+Inf"}
        values: 0+100x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="b", operation="keys", le="0.131072"}
        values: 0+50x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="b", operation="keys", le="1.048576"}
        values: 0+100x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="b", operation="keys", le="+Inf"}
        values: 0+100x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="b", operation="get", le="0.131072"}
        values: 0+100x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="b", operation="get", le="1.048576"}
        values: 0+100x60
      - series: grepvine_request_duration_seconds_bucket{cluster="c", instance="b", operation="get", le="+Inf"}
        values: 0+100x60
    alert_rule_test:
      - {alertname: GrepvineSlowRequests, eval_time: 10m, exp_alerts: []}
      - alertname: GrepvineSlowRequests
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: 1 % of the reads and writes on a take more than 250 ms.
              runbook_url: docs/operations/troubleshooting.md#grepvineslowrequests

  - interval: 1m
    input_series:
      - series: grepvine_connections_rejected_total{cluster="c", instance="a"}
        values: 0+3x15
      - series: grepvine_connections_rejected_total{cluster="c", instance="b"}
        values: 0 0 0 9x12
    alert_rule_test:
      - {alertname: GrepvineConnectionsRejected, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvineConnectionsRejected
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a rejects connections.
              runbook_url: docs/operations/troubleshooting.md#grepvineconnectionsrejected

  - interval: 1m
    input_series:
      - series: grepvine_greps_total{cluster="c", instance="a"}
        values: 0+100x40
      - series: grepvine_grep_incomplete_total{cluster="c", instance="a", reason="bytes"}
        values: 0+50x40
      - series: grepvine_grep_incomplete_total{cluster="c", instance="a", reason="overloaded"}
        values: 0x15 20+20x24
    alert_rule_test:
      - {alertname: GrepvineGrepsIncomplete, eval_time: 25m, exp_alerts: []}
      - alertname: GrepvineGrepsIncomplete
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: More than 5 % of the greps in cluster c have incomplete results.
              runbook_url: docs/operations/troubleshooting.md#grepvinegrepsincomplete

  - interval: 1m
    input_series:
      - series: grepvine_ingest_documents_total{cluster="c", instance="a", outcome="stored"}
        values: 0+100x10
      - series: grepvine_ingest_documents_total{cluster="c", instance="a", outcome="rejected"}
        values: 0x5 1x4
    alert_rule_test:
      - {alertname: GrepvineIngestRejections, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvineIngestRejections
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: Cluster c has rejected ingested documents.
              runbook_url: docs/operations/troubleshooting.md#grepvineingestrejections

  - interval: 1m
    input_series:
      - series: grepvine_ingest_refused_requests_total{cluster="c", instance="a"}
        values: 0x5 1x4
    alert_rule_test:
      - {alertname: GrepvineIngestRefused, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvineIngestRefused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: Cluster c has refused ingest requests.
              runbook_url: docs/operations/troubleshooting.md#grepvineingestrefused

  - interval: 1m
    input_series:
      - series: grepvine_replica_lag_seconds{cluster="c", instance="a", peer="n3"}
        values: 0+60x20
      - series: grepvine_replica_lag_seconds{cluster="c", instance="a", peer="n2"}
        values: 5x20
    alert_rule_test:
      - {alertname: GrepvineReplicaLag, eval_time: 15m, exp_alerts: []}
      - alertname: GrepvineReplicaLag
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, peer: n3}
            exp_annotations:
              summary: n3 lacks writes that are 16m 0s old.
              runbook_url: docs/operations/troubleshooting.md#grepvinereplicalag

  - interval: 1m
    input_series:
      - series: grepvine_repair_differing_partitions{cluster="c", instance="a"}
        values: 7x70
      - series: grepvine_repair_differing_partitions{cluster="c", instance="b"}
        values: 7x30 0 7x38
    alert_rule_test:
      - {alertname: GrepvineRepairStalled, eval_time: 59m, exp_alerts: []}
      - alertname: GrepvineRepairStalled
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: 7 partitions on a differ from other replicas.
              runbook_url: docs/operations/troubleshooting.md#grepvinerepairstalled

  - interval: 1m
    input_series:
      - series: grepvine_tombstone_gc_lag_seconds{cluster="c", instance="a"}
        values: 3500+60x20
      - series: grepvine_tombstone_gc_lag_seconds{cluster="c", instance="b"}
        values: 400x20
    alert_rule_test:
      - {alertname: GrepvineTombstonesNotPurged, eval_time: 16m, exp_alerts: []}
      - alertname: GrepvineTombstonesNotPurged
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a has tombstones that are more than an hour old.
              runbook_url: docs/operations/troubleshooting.md#grepvinetombstonesnotpurged

  - interval: 1m
    input_series:
      - series: grepvine_scrub_corrupt_records_total{cluster="c", instance="a"}
        values: 0x5 1x4
      - series: grepvine_scrub_corrupt_records_total{cluster="c", instance="b"}
        values: 3x10
    alert_rule_test:
      - {alertname: GrepvineCorruptRecords, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvineCorruptRecords
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a has found corrupt records.
              runbook_url: docs/operations/troubleshooting.md#grepvinecorruptrecords

  - interval: 1m
    input_series:
      - series: grepvine_versions_reused_total{cluster="c", instance="a"}
        values: 0x5 1x4
    alert_rule_test:
      - {alertname: GrepvineVersionReused, eval_time: 5m, exp_alerts: []}
      - alertname: GrepvineVersionReused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a has seen two values with the same version.
              runbook_url: docs/operations/troubleshooting.md#grepvineversionreused

  - interval: 1m
    input_series:
      - series: grepvine_memory_full{cluster="c", instance="a"}
        values: 0 1x5
      - series: grepvine_memory_full{cluster="c", instance="b"}
        values: 0 1 0x4
    alert_rule_test:
      - {alertname: GrepvineMemoryFull, eval_time: 1m, exp_alerts: []}
      - alertname: GrepvineMemoryFull
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c, instance: a}
            exp_annotations:
              summary: a rejects writes because its memory is full.
              runbook_url: docs/operations/troubleshooting.md#grepvinememoryfull

  - interval: 1m
    input_series:
      - series: grepvine_memory_used_bytes{cluster="c", instance="a"}
        values: 80x4 90x15
      - series: grepvine_memory_used_bytes{cluster="c", instance="b"}
        values: 95x20
      - series: grepvine_memory_used_bytes{cluster="c", instance="d"}
        values: 95x20
      - series: grepvine_memory_capacity_bytes{cluster="c", instance="a"}
        values: 100x20
      - series: grepvine_memory_capacity_bytes{cluster="c", instance="b"}
        values: 100x20
      - series: grepvine_memory_capacity_bytes{cluster="c", instance="d"}
        values: 100x20
      - series: grepvine_eviction_enabled{cluster="c", instance="a"}
        values: 0x20
      - series: grepvine_eviction_enabled{cluster="c", instance="b"}
        values: 1x20
      - series: grepvine_eviction_enabled{cluster="c", instance="d"}
        values: 0x20
      - series: grepvine_disk_bytes{cluster="c", instance="d"}
        values: 500x20
    alert_rule_test:
      - {alertname: GrepvineMemoryNearlyFull, eval_time: 14m, exp_alerts: []}
      - alertname: GrepvineMemoryNearlyFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a has used 90% of its memory.
              runbook_url: docs/operations/troubleshooting.md#grepvinememorynearlyfull

  - interval: 1m
    input_series:
      - series: grepvine_evicted_clients_total{cluster="c", instance="a"}
        values: 0 0 3x5
      - series: grepvine_evicted_clients_total{cluster="c", instance="b"}
        values: 3x7
    alert_rule_test:
      - {alertname: GrepvineClientsEvicted, eval_time: 1m, exp_alerts: []}
      - alertname: GrepvineClientsEvicted
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a closes connections because client memory is short.
              runbook_url: docs/operations/troubleshooting.md#grepvineclientsevicted

  - interval: 1m
    input_series:
      - series: grepvine_disk_full{cluster="c", instance="a"}
        values: 0 1x5
      - series: grepvine_disk_full{cluster="c", instance="b"}
        values: 0x6
    alert_rule_test:
      - {alertname: GrepvineDiskFull, eval_time: 1m, exp_alerts: []}
      - alertname: GrepvineDiskFull
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c, instance: a}
            exp_annotations:
              summary: a rejects writes because its disk is full.
              runbook_url: docs/operations/troubleshooting.md#grepvinediskfull

  - interval: 1m
    input_series:
      - series: grepvine_disk_bytes{cluster="c", instance="a"}
        values: 8589934592x20
      - series: grepvine_disk_free_bytes{cluster="c", instance="a"}
        values: 3221225472x4 1073741824x15
      - series: grepvine_disk_bytes{cluster="c", instance="b"}
        values: 1000000x20
      - series: grepvine_disk_free_bytes{cluster="c", instance="b"}
        values: 1073741824x20
    alert_rule_test:
      - {alertname: GrepvineDiskSpaceLow, eval_time: 14m, exp_alerts: []}
      - alertname: GrepvineDiskSpaceLow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a has 1GiB of disk space left.
              runbook_url: docs/operations/troubleshooting.md#grepvinediskspacelow

  - interval: 1m
    input_series:
      - series: grepvine_disk_sync_duration_seconds_bucket{cluster="c", instance="a", le="0.131072"}
        values: 0+50x60
      - series: grepvine_disk_sync_duration_seconds_bucket{cluster="c", instance="a", le="1.048576"}
        values: 0+100x60
      - series: grepvine_disk_sync_duration_seconds_bucket{cluster="c", instance="a", le="+Inf"}
        values: 0+100x60
      - series: grepvine_disk_sync_duration_seconds_bucket{cluster="c", instance="b", le="0.131072"}
        values: 0+100x60
      - series: grepvine_disk_sync_duration_seconds_bucket{cluster="c", instance="b", le="1.048576"}
        values: 0+100x60
      - series: grepvine_disk_sync_duration_seconds_bucket{cluster="c", instance="b", le="+Inf"}
        values: 0+100x60
    alert_rule_test:
      - {alertname: GrepvineSlowDisk, eval_time: 10m, exp_alerts: []}
      - alertname: GrepvineSlowDisk
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: 1 % of the disk syncs on a take more than 500 ms.
              runbook_url: docs/operations/troubleshooting.md#grepvineslowdisk

  - interval: 1m
    input_series:
      - series: grepvine_disk_sync_age_seconds{cluster="c", instance="a"}
        values: 0 0 20 stale
      - series: grepvine_disk_sync_age_seconds{cluster="c", instance="b"}
        values: 1x10
    alert_rule_test:
      - {alertname: GrepvineDiskStalled, eval_time: 1m, exp_alerts: []}
      - alertname: GrepvineDiskStalled
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: A disk sync on a had not ended after 20 s.
              runbook_url: docs/operations/troubleshooting.md#grepvinediskstalled

  - interval: 1m
    input_series:
      - series: grepvine_tls_certificate_expiry_time_seconds{cluster="c", instance="a"}
        values: 1814670x20
      - series: grepvine_tls_certificate_expiry_time_seconds{cluster="c", instance="b"}
        values: 25920000x20
    alert_rule_test:
      - {alertname: GrepvineCertificateExpiring, eval_time: 14m, exp_alerts: []}
      - alertname: GrepvineCertificateExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: The certificate of a expires in less than 21 days.
              runbook_url: docs/operations/troubleshooting.md#grepvinecertificateexpiring

  - interval: 1m
    input_series:
      - series: grepvine_tls_certificate_expiry_time_seconds{cluster="c", instance="a"}
        values: 259470x20
      - series: grepvine_tls_certificate_expiry_time_seconds{cluster="c", instance="b"}
        values: 864000x20
    alert_rule_test:
      - {alertname: GrepvineCertificateExpiryImminent, eval_time: 14m, exp_alerts: []}
      - alertname: GrepvineCertificateExpiryImminent
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c, instance: a}
            exp_annotations:
              summary: The certificate of a expires in less than 3 days.
              runbook_url: docs/operations/troubleshooting.md#grepvinecertificateexpiryimminent

  - interval: 1m
    input_series:
      - series: grepvine_tls_files_usable{cluster="c", instance="a"}
        values: 0x15
      - series: grepvine_tls_files_usable{cluster="c", instance="b"}
        values: 0 0 1x13
    alert_rule_test:
      - {alertname: GrepvineCertificateUnusable, eval_time: 9m, exp_alerts: []}
      - alertname: GrepvineCertificateUnusable
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, instance: a}
            exp_annotations:
              summary: a cannot load its changed certificate files.
              runbook_url: docs/operations/troubleshooting.md#grepvinecertificateunusable
