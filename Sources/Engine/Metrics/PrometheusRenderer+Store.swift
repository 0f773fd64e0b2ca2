import GrepvineDistCore
import GrepvineReplication
import GrepvineStorage

extension PrometheusRenderer {
    /// Writes the build version and the standard Prometheus process metrics.
    static func process(_ metrics: NodeMetrics, commit: String, _ report: inout PrometheusWriter) {
        report.add(
            .gauge, "build_info",
            "Version and commit of this node as labels; the value is always 1.",
            by: ["version", "commit"], [([ServerVersion.version, commit], 1)])
        report.gauge(
            "process_start_time_seconds", "Start time of this node, in Unix epoch seconds.",
            Int(metrics.started.milliseconds / 1000))
        report.gauge(
            "process_resident_memory_bytes", "Resident memory (RSS) of the process, in bytes.",
            metrics.residentBytes)
        report.add(
            .counter, "process_cpu_seconds_total",
            "User and system CPU time of the process, in seconds.",
            by: [], [([], metrics.process.userSeconds + metrics.process.systemSeconds)])
        report.gauge(
            "process_open_fds", "File descriptors that the process has open.",
            metrics.process.openDescriptors)
        report.gauge(
            "process_max_fds", "Limit on the open file descriptors of the process.",
            metrics.process.maxDescriptors)
    }

    static func requests(_ metrics: NodeMetrics, _ report: inout PrometheusWriter) {
        report.counter(
            "requests_total",
            "Client requests received by this node: key commands, scripts, greps and admin calls. "
                + "MGET counts once per key; PING is not counted.",
            metrics.requests)
        report.counter(
            "http_requests_total",
            "HTTP requests received by this node, including health checks, scrapes and malformed "
                + "requests.",
            metrics.http.requests)
        report.counter(
            "keyspace_hits_total",
            "Key reads (such as GET) through this node that found a value. Reads inside scripts, "
                + "transactions and atomic commands are not counted.",
            metrics.reads.hits)
        report.counter(
            "keyspace_misses_total",
            "Key reads (such as GET) through this node that found no value. Reads inside scripts, "
                + "transactions and atomic commands are not counted.",
            metrics.reads.misses)
        report.counter(
            "keyspace_sampled_misses_total",
            "Misses through this node on keys that it owns. Only these are checked for eviction.",
            metrics.reads.sampledMisses)
        report.counter(
            "keyspace_evicted_misses_total",
            "Sampled misses on recently evicted keys, which more memory would mostly avoid.",
            metrics.reads.evictedMisses)
        report.counter(
            "listing_records_total",
            "Stored records whose keys this node read for KEYS, SCAN and similar commands, "
                + "including those that did not match.",
            metrics.listedRecords)
        report.counter(
            "writes_total",
            "Successful plain writes (SET, DEL) coordinated by this node. A write that the Swift "
                + "client sends directly to replicas counts once on each replica.",
            metrics.writes)
        report.counter(
            "write_failures_total",
            "Plain writes (SET, DEL) coordinated by this node that returned an error. Some may "
                + "still have taken effect.",
            metrics.writeFailures)
        report.counter(
            "read_failures_total",
            "Reads coordinated by this node that failed to reach their consistency level. Reads "
                + "inside atomic commands (such as INCR) and scripts are not counted.",
            metrics.readFailures)
        report.counter(
            "write_timestamp_retries_total",
            "Times this node, as coordinator, had to retry a write with a newer timestamp because "
                + "a replica rejected it as too old.",
            metrics.timestampRetries)
        report.counter(
            "atomic_commands_total",
            "Atomic commands (such as INCR, HGET, EVAL) executed by this node, including failed "
                + "ones and those forwarded by other nodes.",
            metrics.atomicCommands)
        report.counter(
            "atomic_command_retries_total",
            "Times an atomic command (such as INCR) or script on this node had to start over "
                + "because of contention on a key.",
            metrics.atomicCommandRetries)
        report.counter(
            "atomic_commands_recovered_total",
            "Atomic commands (such as INCR) whose result this node recovered, or that it safely "
                + "ran again, after losing the node it had forwarded the command to.",
            metrics.outcomesRecovered)
        report.counter(
            "atomic_commands_late_total",
            "Atomic commands (such as INCR) that this node forwarded again, because the start on "
                + "the executing node came too late.",
            metrics.lateCommands)
        report.counter(
            "write_fences_total",
            "Times a write on this node asked for a rewrite of its key, because atomic commands "
                + "or transactions kept it waiting.",
            metrics.fences)
        report.counter(
            "atomic_commands_abandoned_total",
            "Attempts by this node to release a key still reserved for an atomic command (such as "
                + "INCR) whose coordinator is dead or slow.",
            metrics.abandonedPromises)
        report.counter(
            "transactions_recovered_total",
            "Scripts, transactions and multi-key commands whose writes this node completed "
                + "because their coordinator was dead or slow.",
            metrics.transactionsRecovered)
        report.counter(
            "transactions_grouped_total",
            "Scripts, transactions and multi-key commands that shared the commit of an earlier "
                + "one on the same key or connection.",
            metrics.transactionsGrouped)
        report.counter(
            "blocked_client_wakeups_total",
            "Times that a blocked client has looked for data again because a key had changed.",
            metrics.blockedClientWakeUps)
        report.counter(
            "transaction_long_runs_total",
            "Runs of scripts, transactions and multi-key commands on the worker thread.",
            metrics.longTransactionRuns)
        report.counter(
            "versions_reused_total",
            "Records this node rejected because it stores a different value under the same key "
                + "and version (write timestamp). Anything above 0 indicates a bug.",
            metrics.versionsReused)
        report.counter(
            "read_repairs_total",
            "Read repairs: stale copies of a key, on any replica, updated by reads that this node "
                + "coordinated.",
            metrics.readRepairs)
        report.counter(
            "read_hedges_total",
            "Hedged reads: times this node, as coordinator, asked an extra replica because the "
                + "first ones were slow.",
            metrics.readHedges)
        report.counter(
            "read_hedges_denied_total",
            "Slow reads that this node did not hedge (send to an extra replica) because its "
                + "hedging budget of 5% of reads was used up.",
            metrics.readHedgesDenied)
        report.counter(
            "overloaded_total",
            "Requests from clients or other nodes that this node rejected because memory or disk "
                + "was full or too many requests were in flight.",
            metrics.overloaded)
        report.counter(
            "state_writes_total",
            "Times this node wrote its state file (node id and cluster topology), at startup and "
                + "after changes.",
            metrics.stateWrites)
        report.counter(
            "state_syncs_total",
            "Calls to fsync for this node's state file (node id and cluster topology) and its "
                + "directory.",
            metrics.stateSyncs)
        disk(metrics.disk, &report)
        report.counter(
            "disk_value_reads_total",
            "Values this node had to read from disk while a request waited, because they were not "
                + "in memory.",
            metrics.coldReads)
        report.counter(
            "slow_peers_total",
            "Times this node marked another node as slow after three or more unanswered requests "
                + "in a row. A slow node is temporarily the last replica to be asked.",
            metrics.slowPeers)
        report.gauge(
            "connections",
            "TCP connections open on this node, with clients and with other nodes.",
            metrics.openConnections)
        report.counter(
            "connections_total",
            "TCP connections accepted or initiated by this node, with clients and other nodes, "
                + "including failed attempts.",
            metrics.connections)
        report.counter(
            "connections_rejected_total",
            "Connections this node rejected, or closed to admit newer ones, because it reached "
                + "--max-connections or the file descriptor limit.",
            metrics.connectionsRejected)
        report.counter(
            "connections_disconnected_total",
            "Connections this node closed because the other end stalled for"
                + " --client-timeout or let unread replies exceed the output buffer limit.",
            metrics.connectionsDisconnected)
        tls(metrics.tls, &report)
        spanExport(metrics.spanExport, &report)
    }

    private static func disk(_ disk: DiskMetrics?, _ report: inout PrometheusWriter) {
        report.gauge(
            "disk_files",
            "Data files (holding keys and values) in this node's --data directory.", disk?.files)
        report.gauge(
            "disk_bytes",
            "Total size of the data files in this node's --data directory, in bytes.", disk?.bytes)
        report.gauge(
            "disk_free_bytes",
            "Free space on the file system of this node's --data directory, in bytes.",
            disk?.free)
        report.counter(
            "disk_written_bytes_total",
            "Bytes written to the data files in this node's --data directory.",
            disk?.written)
        report.counter(
            "disk_syncs_total",
            "Times this node flushed its data files to disk (see --fsync).", disk?.syncs.count)
        report.histogram(
            "disk_sync_duration_seconds",
            "Time that each flush of this node's data files to disk took (see --fsync).",
            disk?.syncs)
        report.gauge(
            "disk_sync_age_seconds",
            "Time that this node's running flush to disk has taken so far.",
            disk.map { Int($0.syncAge.components.seconds) })
        report.gauge(
            "disk_full",
            "1 if this node cannot create a data file (usually a full disk), which makes writes "
                + "fail, or could not in the last 10 seconds; otherwise 0.",
            disk.map { $0.fullReason == nil ? 0 : 1 })
    }
}

/// Metrics for the memory limit, memory per key and eviction.
extension PrometheusRenderer {
    static func evictions(_ node: Node, _ report: inout PrometheusWriter) {
        let store = node.store.statistics
        report.gauge(
            "memory_limit_bytes",
            "Memory limit for data and indexes on this node (--max-memory), in bytes; 0 means no "
                + "limit.",
            node.configuration.limits.maxMemory ?? 0)
        report.gauge(
            "memory_bytes_per_key",
            "Average memory per live key on this node, in bytes: key, value and share of the key "
                + "index, without tombstones and grep indexes. "
                + "Each stored chunk of a large collection counts as a key.",
            store.bytesPerKey)
        report.counter(
            "evictions_total",
            "Keys evicted from this node to free memory, by reason: limit (not read"
                + " recently), expired (TTL had run out), peer (another replica evicted the"
                + " key).",
            by: "reason",
            [
                ("limit", store.evictions.unread), ("expired", store.evictions.expired),
                ("peer", store.evictions.byPeer),
            ])
        report.counter(
            "evicted_copies_total",
            "Records received through repair or recovery that this node discarded because it "
                + "treats the value as already evicted.",
            node.metrics.evictedCopies)
        report.gauge(
            "eviction_history_entries",
            "Evicted keys that this node still tracks, so that repair does not copy their values "
                + "back from other replicas.",
            store.evictionHistoryCount)
        report.gauge(
            "eviction_history_bytes",
            "Memory this node uses to track evicted keys so that repair does not restore their "
                + "values, in bytes.",
            store.evictionHistoryBytes)
    }
}
