# Alert rules for Grepvine. They expect the job name grepvine and a target label cluster, as in
# prometheus.yml. A critical alert means that requests fail or soon will; a warning can wait for
# working hours. `promtool test rules alerts-test.yml` tests the rules. After changing a description,
# run `UPDATE_REFERENCE=1 make test ONLY=ReferenceTests`, which copies it to the tests and the manual.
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
          runbook_url: docs/reference/alerts.md#grepvineclusterdown
          description: |-
            Prometheus has not been able to scrape any node of the cluster for a minute.

            Run `grepvine status`. If it exits with code 4, no node is reachable: start all nodes,
            in any order, with their data directories. If the cluster is healthy, only the scrapes
            fail, and Prometheus's page of targets shows why. Status 401 means a wrong password, or
            a cluster without data directories that lost its users when all nodes restarted. Create
            the user again, as in docs/operations/monitoring.md.

      - alert: GrepvineNodeDown
        expr: up{job="grepvine"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/reference/alerts.md#grepvinenodedown
          description: |-
            Prometheus has not been able to scrape a node for a minute. With three replicas,
            requests at QUORUM continue, but the cluster may not survive another failure.

            If `grepvine status` lists the node as alive, only the scrape fails. Otherwise:

            - Start the node again with the same name and data directory. It fetches the writes that
              it missed.
            - If it exits, look up its last line in docs/operations/troubleshooting.md.
            - If its machine is lost, replace or remove the member, as in
              docs/operations/scaling.md.
            - If it has left the cluster on purpose, remove its target from Prometheus.

      - alert: GrepvineTargetsMissing
        expr: absent(up{job="grepvine"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus has no target in the job grepvine."
          runbook_url: docs/reference/alerts.md#grepvinetargetsmissing
          description: |-
            Prometheus has no target in the job `grepvine`, so it cannot notice that a node is down.

            Look at Prometheus's page of targets. Correct the service discovery or the name of the
            job.

      - alert: GrepvineMemberUnreachable
        expr: count by (cluster, member) (grepvine_member_reachable == 0)
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} is unreachable from {{ $value }} of the nodes."
          runbook_url: docs/reference/alerts.md#grepvinememberunreachable
          description: |-
            One or more nodes have had no working connection to a member for two minutes.
            `grepvine_member_reachable` shows which.

            If the member is not running, see GrepvineNodeDown. If it is, the fault lies between the
            nodes. An isolated node reports all others, so suspect the member that most nodes name.
            Check that its `--port` is open for both TCP and UDP at its `--advertise` address.
            Search the logs for `tls-to-peer-failed` and `gossip-rejected-by-peer`.

      # The minimum is the view of the best connected node, so one isolated node does not count.
      - alert: GrepvinePartitionsUnavailable
        expr: min by (cluster) (grepvine_unavailable_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.cluster }} have no quorum."
          runbook_url: docs/reference/alerts.md#grepvinepartitionsunavailable
          description: |-
            Even the best connected node reaches too few replicas of some partitions. Requests at
            QUORUM for their keys fail, and the error names the missing members.

            Start those members with their data directories, or repair the network. Meanwhile,
            clients that accept stale values can read at consistency level ONE. If the members are
            permanently lost, remove them with one command, as in docs/operations/scaling.md. Writes
            that only they had are then lost.

      - alert: GrepvinePartitionsUnderReplicated
        expr: min by (cluster) (grepvine_under_replicated_partitions) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of cluster {{ $labels.cluster }} lack a replica."
          runbook_url: docs/reference/alerts.md#grepvinepartitionsunderreplicated
          description: |-
            Some partitions have lacked a replica for 15 minutes.

            Run `grepvine topology`. If a member's condition is `dead` or `unreachable`, see
            GrepvineNodeDown: the cluster does not restore a dead member's replicas elsewhere until
            you remove it, or `auto-remove-after` does. If partitions are moving, the replicas are
            being restored, and `grepvine topology --wait` shows the time left.

      - alert: GrepvineNodeNotReady
        expr: grepvine_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running but not ready."
          runbook_url: docs/reference/alerts.md#grepvinenodenotready
          description: |-
            A node has been running for ten minutes without being ready. `grepvine status --server`
            with its address gives the reason:

            - It has not joined a cluster yet. See docs/operations/troubleshooting.md.
            - It is recovering partitions. Wait while their number falls. If it does not, start the
              other members, which recovery needs.
            - It is recovering, but out of memory or disk space. Delete keys, free disk space, or
              restart the node with a larger `--max-memory`. Recovery then continues by itself.
            - It is synchronising its clock, because it has not reached any member since it started.
              Start them, or check the network.
            - It reaches too few owners, or cannot read partitions. See GrepvineMemberUnreachable
              for the members that it names.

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
          runbook_url: docs/reference/alerts.md#grepvinenodeunhealthy
          description: |-
            A ready node has reported a problem for 15 minutes. `grepvine status` prints it:

            - It does not reach a member, although other members do. Check the network between the
              two nodes, in both directions.
            - Gossip (UDP) gets through, but no TCP connection does. Open the member's `--port` for
              TCP, and check its DNS records and its certificate.
            - A second cluster runs on some nodes. Correct the seed that the message names, and give
              each deployment its own `--cluster`.
            - It is catching up. See GrepvineReplicaLag.
            - Too many files are open, so it cannot create a log file. Raise `ulimit -n`, or
              `LimitNOFILE` under systemd.
            - The disk does not respond. See GrepvineDiskStalled.
            - The disk is nearly full. See GrepvineDiskSpaceLow.
            - Its memory limit is lower than that of the others. Give all nodes the same limit.
            - Its zone or host label has changed. Restore the value, or let the node leave and join
              again.

      - alert: GrepvineNodeRestarting
        expr: changes(process_start_time_seconds{job="grepvine"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes."
          runbook_url: docs/reference/alerts.md#grepvinenoderestarting
          description: |-
            A node has restarted at least three times in 30 minutes.

            Read the end of the log of the previous run. `disk-failed` means that a write or a sync
            failed; see docs/operations/persistence.md. If the log ends without a message, the
            process was killed: look for the kernel's out-of-memory killer in `journalctl -k`, and
            for a failed liveness probe or watchdog. A process needs more memory than
            `--max-memory`, as docs/operations/sizing.md explains, so lower that flag or raise the
            container's limit.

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
          runbook_url: docs/reference/alerts.md#grepvinesplitcluster
          description: |-
            Nodes with the same label `cluster` belong to different clusters, and clients see
            different data depending on their node. The usual cause is a node that was started
            without `--seeds` and without its data. Only the halves of one cache resolve this by
            themselves.

            The query `grepvine_node_info` shows which nodes share a `cluster_id`. If you need keys
            of the unwanted cluster, save them with `grepvine export`. Then restart its nodes with
            `--seeds`, without `--expect` and with an empty data directory. If the clusters are
            meant to be separate, give their targets different labels.

      - alert: GrepvineCouncilMajorityLost
        expr: max by (cluster) (grepvine_council_majority) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The members, settings and users of cluster {{ $labels.cluster }} cannot change."
          runbook_url: docs/reference/alerts.md#grepvinecouncilmajoritylost
          description: |-
            No node reaches a majority of the voters (the council), which decide on changes.
            Partitions that have a quorum keep serving, but members, settings and users cannot
            change.

            Start the members that `grepvine status` names. If they are lost, recover without them,
            as in docs/operations/scaling.md.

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
          runbook_url: docs/reference/alerts.md#grepvinerebalancestalled
          description: |-
            A rebalance has not finished a move for 20 minutes. Requests continue, but other changes
            may be refused.

            `grepvine topology` names the member that holds up the moves. Start it, give it more
            space, or remove it. The moves then continue by themselves. If nothing is held up, check
            `rebalance-bandwidth` in `grepvine config list`. `grepvine topology abort` moves the
            partitions back.

      # At 500 ms, the member rejects writes.
      - alert: GrepvineClockSkew
        expr: min by (cluster, member) (abs(grepvine_clock_offset_seconds)) > 0.3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.member }} is off by {{ $value | humanizeDuration }}."
          runbook_url: docs/reference/alerts.md#grepvineclockskew
          description: |-
            A member's system clock has differed from the cluster time by more than 300 ms for five
            minutes. Beyond 500 ms, the member rejects the writes of its clients. No data is lost.

            Repair the time synchronisation of that machine, for example with
            `timedatectl set-ntp true`. The node returns to normal without a restart.

      - alert: GrepvineMixedVersions
        expr: count by (cluster) (count by (cluster, version, commit) (grepvine_build_info)) > 1
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: "The nodes of cluster {{ $labels.cluster }} run {{ $value }} different builds."
          runbook_url: docs/reference/alerts.md#grepvinemixedversions
          description: |-
            The nodes have run different builds for four hours, so an upgrade was probably not
            completed.

            The query `grepvine_build_info` shows the version and commit of each node. Complete the
            upgrade, as in docs/operations/upgrades.md.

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
          runbook_url: docs/reference/alerts.md#grepvinerequesterrors
          description: |-
            More than 1 % of the requests have failed for five minutes, because of a fault in the
            cluster. The dashboard's panel Errors shows the code:

            - `unavailable`: too few replicas are reachable, or they are recovering. See
              GrepvinePartitionsUnavailable. Requests at ALL fail while any replica is down.
            - `timed-out`: replicas answer too late. See GrepvineSlowRequests.
            - `overloaded`: see GrepvineMemoryFull and GrepvineDiskFull. If neither applies, clients
              send more than the node can handle. Reduce their concurrency or add nodes.
            - `not-ready`: see GrepvineNodeNotReady, and let the load balancer check `/readyz`.
            - `clock-skew`: see GrepvineClockSkew.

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
          runbook_url: docs/reference/alerts.md#grepvineslowrequests
          description: |-
            For ten minutes, more than 1 % of the plain reads and writes on a node have taken longer
            than 250 ms.

            Look up the causes of slow requests in docs/operations/troubleshooting.md. If such
            latency is expected, as between distant sites, raise the threshold.

      - alert: GrepvineConnectionsRejected
        expr: rate(grepvine_connections_rejected_total[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects connections."
          runbook_url: docs/reference/alerts.md#grepvineconnectionsrejected
          description: |-
            A node has been at its connection limit for five minutes. The log event
            `clients-at-limit` has the limit and the address of a rejected client.

            Look for an application that leaks connections, with `ss -tn` on the node. Otherwise
            raise `--max-connections`. If the node logged `fd-limit-low` at startup, raise its limit
            on open files.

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
          runbook_url: docs/reference/alerts.md#grepvinegrepsincomplete
          description: |-
            For ten minutes, more than 5 % of the greps have skipped partitions because replicas
            were unreachable, overloaded or behind.

            The dashboard's panel Greps shows the reason, and docs/operations/troubleshooting.md has
            the remedy for each.

      - alert: GrepvineIngestRejections
        expr: sum by (cluster) (rate(grepvine_ingest_documents_total{outcome="rejected"}[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.cluster }} has rejected ingested documents."
          runbook_url: docs/reference/alerts.md#grepvineingestrejections
          description: |-
            Ingest or import has rejected documents in the last 15 minutes. The other documents of
            those requests were stored, so a log shipper does not report the loss.

            Send a sample of the input to `/v1/ingest` with `curl`. The reply names the line and the
            reason. Correct the sender or the schema of the prefix, and send the documents again.

      - alert: GrepvineIngestRefused
        expr: sum by (cluster) (rate(grepvine_ingest_refused_requests_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Cluster {{ $labels.cluster }} has refused ingest requests."
          runbook_url: docs/reference/alerts.md#grepvineingestrefused
          description: |-
            In the last 15 minutes, an ingest request got an error, or a `POST` or `PUT` matched no
            route. Some log shippers drop such a batch without a message.

            `grepvine_http_responses_total` has the statuses under the routes `ingest` and `none`,
            and the log event `http-request` has the sender's address. After 404 or 405, correct the
            sender's URL or method. After 415, make it use gzip or no compression.

  - name: grepvine-replication
    rules:
      - alert: GrepvineReplicaLag
        expr: max by (cluster, peer) (grepvine_replica_lag_seconds) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} lacks writes that are {{ $value | humanizeDuration }} old."
          runbook_url: docs/reference/alerts.md#grepvinereplicalag
          description: |-
            A replica lacks writes that are more than 15 minutes old. Reads at QUORUM are correct,
            but reads at ONE can be stale. `grepvine await-sync --timeout 2s` shows what is missing.

            If the replica is down, see GrepvineNodeDown. If it is up, `grepvine status` shows
            whether it rejects writes for lack of memory or disk space. Otherwise it is catching up.
            `grepvine repair --watch` shows the progress, and `--repair-bandwidth` limits the rate.

      - alert: GrepvineRepairStalled
        expr: grepvine_repair_differing_partitions > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} differ from other replicas."
          runbook_url: docs/reference/alerts.md#grepvinerepairstalled
          description: |-
            For an hour, anti-entropy has found partitions on a node that differ from another
            replica.

            Run `grepvine repair --watch`, which compares the replicas at once and waits until the
            column `differ` is 0. If it stays above 0, a node cannot store what it fetches. Check
            `grepvine status` for full memory, a full disk and clock skew.

      # Raise the limit if --repair-purge is above 30m.
      - alert: GrepvineTombstonesNotPurged
        expr: grepvine_tombstone_gc_lag_seconds > 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has tombstones that are more than an hour old."
          runbook_url: docs/reference/alerts.md#grepvinetombstonesnotpurged
          description: |-
            A node has tombstones that have waited for more than an hour to be purged. They take
            memory, but do no other harm.

            Purging waits until all replicas of a partition are up and equal. Run
            `grepvine await-sync` to see which are not, and start or remove a dead member. If you
            have set `--repair-purge` above 30m, raise the threshold of the alert.

      - alert: GrepvineCorruptRecords
        expr: increase(grepvine_scrub_corrupt_records_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found corrupt records."
          runbook_url: docs/reference/alerts.md#grepvinecorruptrecords
          description: |-
            A node has found records with a wrong checksum in the last hour. It discards them, and
            the other replicas restore them. A node that is their only owner exits with code 2.

            The log event `records-corrupt` names the file. Verify the data directory with
            `grepvine inspect`, look for disk and memory errors in `journalctl -k`, and run
            `grepvine await-sync`. If corruption recurs, replace the member with other hardware, as
            in docs/operations/scaling.md.

      - alert: GrepvineVersionReused
        expr: increase(grepvine_versions_reused_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen two values with the same version."
          runbook_url: docs/reference/alerts.md#grepvineversionreused
          description: |-
            A node has received a value with the same key and version as a different value that it
            stores. That indicates a bug in Grepvine, and the replicas may disagree about the key.

            Keep the logs of all nodes, and report the fault. Writing or deleting the key gives it a
            new version on all replicas.

  - name: grepvine-storage
    rules:
      - alert: GrepvineMemoryFull
        expr: grepvine_memory_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its memory is full."
          runbook_url: docs/reference/alerts.md#grepvinememoryfull
          description: |-
            A node has rejected writes for a minute because its memory is full. Reads and deletes
            continue.

            If the cluster may lose keys, run `grepvine config set eviction s3fifo`. The command
            asks first, because a full node deletes keys immediately. Writes then resume. Otherwise
            delete keys, raise `--max-memory` on all nodes, or add nodes. Added nodes help once
            there are more members than replicas.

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
          runbook_url: docs/reference/alerts.md#grepvinememorynearlyfull
          description: |-
            A node that neither evicts keys nor has a data directory has used more than 85 % of its
            capacity. At 100 % it rejects writes.

            `grepvine status` shows the memory and the limit of each node. The remedies are those of
            GrepvineMemoryFull.

      - alert: GrepvineClientsEvicted
        expr: increase(grepvine_evicted_clients_total[10m]) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} closes connections because client memory is short."
          runbook_url: docs/reference/alerts.md#grepvineclientsevicted
          description: |-
            A node has closed connections because its memory for clients was short.

            The log event `client-evicted` names the address and the user of each, and
            `grepvine status` shows what holds the memory. Look for a subscriber or a reader that
            has stopped reading. If the clients are only slow, raise `--client-memory`.

      - alert: GrepvineDiskFull
        expr: grepvine_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its disk is full."
          runbook_url: docs/reference/alerts.md#grepvinediskfull
          description: |-
            A node cannot create data files, and rejects writes. Reads and deletes continue.

            Enlarge the file system, remove other files from it, or delete keys. Writes resume
            without a restart. Never delete files inside the data directory to free space.

      # Compaction needs a quarter of the size of the data.
      - alert: GrepvineDiskSpaceLow
        expr: grepvine_disk_free_bytes < clamp_min(grepvine_disk_bytes / 4, 256 * 1024 * 1024)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left."
          runbook_url: docs/reference/alerts.md#grepvinediskspacelow
          description: |-
            The free space for a node's data directory is less than a quarter of its data, or less
            than 256 MiB.

            Compare the dashboard's panels Data files and Free disk space to see whether the node or
            something else is filling the disk. The remedies are those of GrepvineDiskFull.

      # A node exits when a sync has taken 30 seconds, so one sample must be enough.
      - alert: GrepvineDiskStalled
        expr: max_over_time(grepvine_disk_sync_age_seconds[5m]) >= 5
        labels:
          severity: warning
        annotations:
          summary: "A disk sync on {{ $labels.instance }} had not ended after {{ $value }} s."
          runbook_url: docs/reference/alerts.md#grepvinediskstalled
          description: |-
            In the last five minutes, a disk sync has been running for 5 seconds or more. At 30
            seconds the node logs `disk-failed` and exits with code 5. With `--fsync always`, or
            during a change of topology, the replies to `status` and `/metrics` wait for that sync,
            so the node appears not to respond instead.

            Look for I/O errors in `journalctl -k`, and check the connection of a network volume. If
            the kernel does not interrupt the operation, the process remains in state `D` and keeps
            its data directory locked.

      - alert: GrepvineSlowDisk
        expr: histogram_quantile(0.99, rate(grepvine_disk_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "1 % of the disk syncs on {{ $labels.instance }} take more than 500 ms."
          runbook_url: docs/reference/alerts.md#grepvineslowdisk
          description: |-
            For ten minutes, more than 1 % of a node's disk syncs have taken longer than 500 ms.
            With `--fsync always`, writes wait that long. With `batch`, a power failure of all nodes
            can lose more than the usual 10 ms of writes.

            Run `iostat -x 1` on the machine. Look for other users of the disk, and for a volume
            that has reached its limit of operations per second. Recovery and rebalancing also write
            heavily; lower `rebalance-bandwidth` if that is the cause.

  - name: grepvine-certificates
    rules:
      - alert: GrepvineCertificateExpiring
        expr: grepvine_tls_certificate_expiry_time_seconds - time() < 21 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 21 days."
          runbook_url: docs/reference/alerts.md#grepvinecertificateexpiring
          description: |-
            A node's certificate, or one of its issuers, expires in less than 21 days.

            Run `grepvine certs renew` on the directory of the certificates, and copy the new files
            to the nodes, which load them within seconds. If the warning stays, the certificate
            authority is expiring and must be replaced.

      - alert: GrepvineCertificateExpiryImminent
        expr: grepvine_tls_certificate_expiry_time_seconds - time() < 3 * 86400
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in less than 3 days."
          runbook_url: docs/reference/alerts.md#grepvinecertificateexpiryimminent
          description: |-
            A node's certificate expires in less than three days. Afterwards, clients, other nodes
            and Prometheus cannot open new connections to the node, and it does not start again.

            Renew it as for GrepvineCertificateExpiring.

      - alert: GrepvineCertificateUnusable
        expr: grepvine_tls_files_usable == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot load its changed certificate files."
          runbook_url: docs/reference/alerts.md#grepvinecertificateunusable
          description: |-
            A node's certificate files have changed and cannot be loaded. It still uses the previous
            ones, but would not start again.

            The log event `certificates-not-reloaded` names the file and the reason. Correct the
            file, and check that the node's user can read it. The node then logs
            `certificates-reloaded`.
