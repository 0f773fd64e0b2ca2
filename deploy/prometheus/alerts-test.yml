# Tests for alerts.yml: promtool test rules alerts-test.yml
# Each alert is evaluated shortly before it is due, and when it is. Most tests also have series
# that resemble the fault and must not fire. Samples are one minute apart.
# Tests/ReferenceTests copies the descriptions from alerts.yml.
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
              runbook_url: docs/reference/alerts.md#grepvineclusterdown
              description: "Prometheus has not been able to scrape any node of the cluster for a minute.\n\nRun `grepvine status`. If it exits with code 4, no node is reachable: start all nodes,\nin any order, with their data directories. If the cluster is healthy, only the scrapes\nfail, and Prometheus's page of targets shows why. Status 401 means a wrong password, or\na cluster without data directories that lost its users when all nodes restarted. Create\nthe user again, as in docs/operations/monitoring.md."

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
              runbook_url: docs/reference/alerts.md#grepvinenodedown
              description: "Prometheus has not been able to scrape a node for a minute. With three replicas,\nrequests at QUORUM continue, but the cluster may not survive another failure.\n\nIf `grepvine status` lists the node as alive, only the scrape fails. Otherwise:\n\n- Start the node again with the same name and data directory. It fetches the writes that\n  it missed.\n- If it exits, look up its last line in docs/operations/troubleshooting.md.\n- If its machine is lost, replace or remove the member, as in\n  docs/operations/scaling.md.\n- If it has left the cluster on purpose, remove its target from Prometheus."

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
              runbook_url: docs/reference/alerts.md#grepvinetargetsmissing
              description: "Prometheus has no target in the job `grepvine`, so it cannot notice that a node is down.\n\nLook at Prometheus's page of targets. Correct the service discovery or the name of the\njob."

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
              runbook_url: docs/reference/alerts.md#grepvinememberunreachable
              description: "One or more nodes have had no working connection to a member for two minutes.\n`grepvine_member_reachable` shows which.\n\nIf the member is not running, see GrepvineNodeDown. If it is, the fault lies between the\nnodes. An isolated node reports all others, so suspect the member that most nodes name.\nCheck that its `--port` is open for both TCP and UDP at its `--advertise` address.\nSearch the logs for `tls-to-peer-failed` and `gossip-rejected-by-peer`."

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
              runbook_url: docs/reference/alerts.md#grepvinepartitionsunavailable
              description: "Even the best connected node reaches too few replicas of some partitions. Requests at\nQUORUM for their keys fail, and the error names the missing members.\n\nStart those members with their data directories, or repair the network. Meanwhile,\nclients that accept stale values can read at consistency level ONE. If the members are\npermanently lost, remove them with one command, as in docs/operations/scaling.md. Writes\nthat only they had are then lost."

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
              runbook_url: docs/reference/alerts.md#grepvinepartitionsunderreplicated
              description: "Some partitions have lacked a replica for 15 minutes.\n\nRun `grepvine topology`. If a member's condition is `dead` or `unreachable`, see\nGrepvineNodeDown: the cluster does not restore a dead member's replicas elsewhere until\nyou remove it, or `auto-remove-after` does. If partitions are moving, the replicas are\nbeing restored, and `grepvine topology --wait` shows the time left."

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
              runbook_url: docs/reference/alerts.md#grepvinenodenotready
              description: "A node has been running for ten minutes without being ready. `grepvine status --server`\nwith its address gives the reason:\n\n- It has not joined a cluster yet. See docs/operations/troubleshooting.md.\n- It is recovering partitions. Wait while their number falls. If it does not, start the\n  other members, which recovery needs.\n- It is recovering, but out of memory or disk space. Delete keys, free disk space, or\n  restart the node with a larger `--max-memory`. Recovery then continues by itself.\n- It is synchronising its clock, because it has not reached any member since it started.\n  Start them, or check the network.\n- It reaches too few owners, or cannot read partitions. See GrepvineMemberUnreachable\n  for the members that it names."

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
              runbook_url: docs/reference/alerts.md#grepvinenodeunhealthy
              description: "A ready node has reported a problem for 15 minutes. `grepvine status` prints it:\n\n- It does not reach a member, although other members do. Check the network between the\n  two nodes, in both directions.\n- Gossip (UDP) gets through, but no TCP connection does. Open the member's `--port` for\n  TCP, and check its DNS records and its certificate.\n- A second cluster runs on some nodes. Correct the seed that the message names, and give\n  each deployment its own `--cluster`.\n- It is catching up. See GrepvineReplicaLag.\n- Too many files are open, so it cannot create a log file. Raise `ulimit -n`, or\n  `LimitNOFILE` under systemd.\n- The disk does not respond. See GrepvineDiskStalled.\n- The disk is nearly full. See GrepvineDiskSpaceLow.\n- Its memory limit is lower than that of the others. Give all nodes the same limit.\n- Its zone or host label has changed. Restore the value, or let the node leave and join\n  again."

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
              runbook_url: docs/reference/alerts.md#grepvinenoderestarting
              description: "A node has restarted at least three times in 30 minutes.\n\nRead the end of the log of the previous run. `disk-failed` means that a write or a sync\nfailed; see docs/operations/persistence.md. If the log ends without a message, the\nprocess was killed: look for the kernel's out-of-memory killer in `journalctl -k`, and\nfor a failed liveness probe or watchdog. A process needs more memory than\n`--max-memory`, as docs/operations/sizing.md explains, so lower that flag or raise the\ncontainer's limit."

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
              runbook_url: docs/reference/alerts.md#grepvinesplitcluster
              description: "Nodes with the same label `cluster` belong to different clusters, and clients see\ndifferent data depending on their node. The usual cause is a node that was started\nwithout `--seeds` and without its data. Only the halves of one cache resolve this by\nthemselves.\n\nThe query `grepvine_node_info` shows which nodes share a `cluster_id`. If you need keys\nof the unwanted cluster, save them with `grepvine export`. Then restart its nodes with\n`--seeds`, without `--expect` and with an empty data directory. If the clusters are\nmeant to be separate, give their targets different labels."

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
              runbook_url: docs/reference/alerts.md#grepvinecouncilmajoritylost
              description: "No node reaches a majority of the voters (the council), which decide on changes.\nPartitions that have a quorum keep serving, but members, settings and users cannot\nchange.\n\nStart the members that `grepvine status` names. If they are lost, recover without them,\nas in docs/operations/scaling.md."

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
              runbook_url: docs/reference/alerts.md#grepvinerebalancestalled
              description: "A rebalance has not finished a move for 20 minutes. Requests continue, but other changes\nmay be refused.\n\n`grepvine topology` names the member that holds up the moves. Start it, give it more\nspace, or remove it. The moves then continue by themselves. If nothing is held up, check\n`rebalance-bandwidth` in `grepvine config list`. `grepvine topology abort` moves the\npartitions back."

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
              runbook_url: docs/reference/alerts.md#grepvineclockskew
              description: "A member's system clock has differed from the cluster time by more than 300 ms for five\nminutes. Beyond 500 ms, the member rejects the writes of its clients. No data is lost.\n\nRepair the time synchronisation of that machine, for example with\n`timedatectl set-ntp true`. The node returns to normal without a restart."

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
              runbook_url: docs/reference/alerts.md#grepvinemixedversions
              description: "The nodes have run different builds for four hours, so an upgrade was probably not\ncompleted.\n\nThe query `grepvine_build_info` shows the version and commit of each node. Complete the\nupgrade, as in docs/operations/upgrades.md."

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
              runbook_url: docs/reference/alerts.md#grepvinerequesterrors
              description: "More than 1 % of the requests have failed for five minutes, because of a fault in the\ncluster. The dashboard's panel Errors shows the code:\n\n- `unavailable`: too few replicas are reachable, or they are recovering. See\n  GrepvinePartitionsUnavailable. Requests at ALL fail while any replica is down.\n- `timed-out`: replicas answer too late. See GrepvineSlowRequests.\n- `overloaded`: see GrepvineMemoryFull and GrepvineDiskFull. If neither applies, clients\n  send more than the node can handle. Reduce their concurrency or add nodes.\n- `not-ready`: see GrepvineNodeNotReady, and let the load balancer check `/readyz`.\n- `clock-skew`: see GrepvineClockSkew."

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
              runbook_url: docs/reference/alerts.md#grepvineslowrequests
              description: "For ten minutes, more than 1 % of the plain reads and writes on a node have taken longer\nthan 250 ms.\n\nLook up the causes of slow requests in docs/operations/troubleshooting.md. If such\nlatency is expected, as between distant sites, raise the threshold."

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
              runbook_url: docs/reference/alerts.md#grepvineconnectionsrejected
              description: "A node has been at its connection limit for five minutes. The log event\n`clients-at-limit` has the limit and the address of a rejected client.\n\nLook for an application that leaks connections, with `ss -tn` on the node. Otherwise\nraise `--max-connections`. If the node logged `fd-limit-low` at startup, raise its limit\non open files."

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
              runbook_url: docs/reference/alerts.md#grepvinegrepsincomplete
              description: "For ten minutes, more than 5 % of the greps have skipped partitions because replicas\nwere unreachable, overloaded or behind.\n\nThe dashboard's panel Greps shows the reason, and docs/operations/troubleshooting.md has\nthe remedy for each."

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
              runbook_url: docs/reference/alerts.md#grepvineingestrejections
              description: "Ingest or import has rejected documents in the last 15 minutes. The other documents of\nthose requests were stored, so a log shipper does not report the loss.\n\nSend a sample of the input to `/v1/ingest` with `curl`. The reply names the line and the\nreason. Correct the sender or the schema of the prefix, and send the documents again."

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
              runbook_url: docs/reference/alerts.md#grepvineingestrefused
              description: "In the last 15 minutes, an ingest request got an error, or a `POST` or `PUT` matched no\nroute. Some log shippers drop such a batch without a message.\n\n`grepvine_http_responses_total` has the statuses under the routes `ingest` and `none`,\nand the log event `http-request` has the sender's address. After 404 or 405, correct the\nsender's URL or method. After 415, make it use gzip or no compression."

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
              runbook_url: docs/reference/alerts.md#grepvinereplicalag
              description: "A replica lacks writes that are more than 15 minutes old. Reads at QUORUM are correct,\nbut reads at ONE can be stale. `grepvine await-sync --timeout 2s` shows what is missing.\n\nIf the replica is down, see GrepvineNodeDown. If it is up, `grepvine status` shows\nwhether it rejects writes for lack of memory or disk space. Otherwise it is catching up.\n`grepvine repair --watch` shows the progress, and `--repair-bandwidth` limits the rate."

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
              runbook_url: docs/reference/alerts.md#grepvinerepairstalled
              description: "For an hour, anti-entropy has found partitions on a node that differ from another\nreplica.\n\nRun `grepvine repair --watch`, which compares the replicas at once and waits until the\ncolumn `differ` is 0. If it stays above 0, a node cannot store what it fetches. Check\n`grepvine status` for full memory, a full disk and clock skew."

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
              runbook_url: docs/reference/alerts.md#grepvinetombstonesnotpurged
              description: "A node has tombstones that have waited for more than an hour to be purged. They take\nmemory, but do no other harm.\n\nPurging waits until all replicas of a partition are up and equal. Run\n`grepvine await-sync` to see which are not, and start or remove a dead member. If you\nhave set `--repair-purge` above 30m, raise the threshold of the alert."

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
              runbook_url: docs/reference/alerts.md#grepvinecorruptrecords
              description: "A node has found records with a wrong checksum in the last hour. It discards them, and\nthe other replicas restore them. A node that is their only owner exits with code 2.\n\nThe log event `records-corrupt` names the file. Verify the data directory with\n`grepvine inspect`, look for disk and memory errors in `journalctl -k`, and run\n`grepvine await-sync`. If corruption recurs, replace the member with other hardware, as\nin docs/operations/scaling.md."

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
              runbook_url: docs/reference/alerts.md#grepvineversionreused
              description: "A node has received a value with the same key and version as a different value that it\nstores. That indicates a bug in Grepvine, and the replicas may disagree about the key.\n\nKeep the logs of all nodes, and report the fault. Writing or deleting the key gives it a\nnew version on all replicas."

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
              runbook_url: docs/reference/alerts.md#grepvinememoryfull
              description: "A node has rejected writes for a minute because its memory is full. Reads and deletes\ncontinue.\n\nIf the cluster may lose keys, run `grepvine config set eviction s3fifo`. The command\nasks first, because a full node deletes keys immediately. Writes then resume. Otherwise\ndelete keys, raise `--max-memory` on all nodes, or add nodes. Added nodes help once\nthere are more members than replicas."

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
              runbook_url: docs/reference/alerts.md#grepvinememorynearlyfull
              description: "A node that neither evicts keys nor has a data directory has used more than 85 % of its\ncapacity. At 100 % it rejects writes.\n\n`grepvine status` shows the memory and the limit of each node. The remedies are those of\nGrepvineMemoryFull."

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
              runbook_url: docs/reference/alerts.md#grepvineclientsevicted
              description: "A node has closed connections because its memory for clients was short.\n\nThe log event `client-evicted` names the address and the user of each, and\n`grepvine status` shows what holds the memory. Look for a subscriber or a reader that\nhas stopped reading. If the clients are only slow, raise `--client-memory`."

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
              runbook_url: docs/reference/alerts.md#grepvinediskfull
              description: "A node cannot create data files, and rejects writes. Reads and deletes continue.\n\nEnlarge the file system, remove other files from it, or delete keys. Writes resume\nwithout a restart. Never delete files inside the data directory to free space."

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
              runbook_url: docs/reference/alerts.md#grepvinediskspacelow
              description: "The free space for a node's data directory is less than a quarter of its data, or less\nthan 256 MiB.\n\nCompare the dashboard's panels Data files and Free disk space to see whether the node or\nsomething else is filling the disk. The remedies are those of GrepvineDiskFull."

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
              runbook_url: docs/reference/alerts.md#grepvineslowdisk
              description: "For ten minutes, more than 1 % of a node's disk syncs have taken longer than 500 ms.\nWith `--fsync always`, writes wait that long. With `batch`, a power failure of all nodes\ncan lose more than the usual 10 ms of writes.\n\nRun `iostat -x 1` on the machine. Look for other users of the disk, and for a volume\nthat has reached its limit of operations per second. Recovery and rebalancing also write\nheavily; lower `rebalance-bandwidth` if that is the cause."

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
              runbook_url: docs/reference/alerts.md#grepvinediskstalled
              description: "In the last five minutes, a disk sync has been running for 5 seconds or more. At 30\nseconds the node logs `disk-failed` and exits with code 5. With `--fsync always`, or\nduring a change of topology, the replies to `status` and `/metrics` wait for that sync,\nso the node appears not to respond instead.\n\nLook for I/O errors in `journalctl -k`, and check the connection of a network volume. If\nthe kernel does not interrupt the operation, the process remains in state `D` and keeps\nits data directory locked."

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
              runbook_url: docs/reference/alerts.md#grepvinecertificateexpiring
              description: "A node's certificate, or one of its issuers, expires in less than 21 days.\n\nRun `grepvine certs renew` on the directory of the certificates, and copy the new files\nto the nodes, which load them within seconds. If the warning stays, the certificate\nauthority is expiring and must be replaced."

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
              runbook_url: docs/reference/alerts.md#grepvinecertificateexpiryimminent
              description: "A node's certificate expires in less than three days. Afterwards, clients, other nodes\nand Prometheus cannot open new connections to the node, and it does not start again.\n\nRenew it as for GrepvineCertificateExpiring."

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
              runbook_url: docs/reference/alerts.md#grepvinecertificateunusable
              description: "A node's certificate files have changed and cannot be loaded. It still uses the previous\nones, but would not start again.\n\nThe log event `certificates-not-reloaded` names the file and the reason. Correct the\nfile, and check that the node's user can read it. The node then logs\n`certificates-reloaded`."
