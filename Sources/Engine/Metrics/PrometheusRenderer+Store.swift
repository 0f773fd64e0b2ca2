import GrepvineDistCore
import GrepvineNodeCore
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
            .unstable("process_open_fds"), "File descriptors that the process has open.",
            metrics.process.openDescriptors)
        report.gauge(
            .unstable("process_max_fds"), "Limit on the open file descriptors of the process.",
            metrics.process.maxDescriptors)
        report.add(
            .gauge, "event_loop_longest_turn_seconds",
            "Longest time in the last minute for which the event loop kept all clients waiting.",
            by: [], [([], Double(metrics.process.longestTurn.wholeNanoseconds) / 1e9)])
    }

    static func requests(_ metrics: NodeMetrics, _ report: inout PrometheusWriter) {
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
            .unstable("atomic_commands_total"),
            "Atomic commands (such as INCR, HGET, EVAL) executed by this node, including failed "
                + "ones and those forwarded by other nodes.",
            metrics.atomicCommands)
        report.counter(
            "atomic_commands_late_total",
            "Atomic commands (such as INCR) that this node forwarded again, because the start on "
                + "the executing node came too late.",
            metrics.lateCommands)
        report.counter(
            "one_phase_conflicts_total",
            "Rounds of atomic commands (such as INCR) that failed in one phase, because another "
                + "node had just written the key.",
            metrics.onePhaseConflicts)
        report.counter(
            "write_fences_total",
            "Times a write on this node asked for a rewrite of its key, because atomic commands "
                + "or transactions kept it waiting.",
            metrics.fences)
        report.counter(
            .unstable("transaction_long_runs_total"),
            "Runs of scripts, transactions and multi-key commands on the worker thread.",
            metrics.longTransactionRuns)
        report.counter(
            "versions_reused_total",
            "Records this node rejected because it stores a different value under the same key "
                + "and version (write timestamp). Anything above 0 indicates a bug.",
            metrics.versionsReused)
        report.counter(
            .unstable("read_hedges_total"),
            "Hedged reads: times this node, as coordinator, asked an extra replica because the "
                + "first ones were slow.",
            metrics.readHedges)
        report.counter(
            .unstable("read_hedges_denied_total"),
            "Slow reads that this node did not hedge (send to an extra replica) because its "
                + "hedging budget of 5% of reads was used up.",
            metrics.readHedgesDenied)
        disk(metrics.disk, &report)
        report.counter(
            "disk_value_reads_total",
            "Values this node had to read from disk while a request waited, because they were not "
                + "in memory.",
            metrics.coldReads)
        report.gauge(
            "connections",
            "TCP connections open on this node, with clients and with other nodes.",
            metrics.openConnections)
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

    static func evictions(_ node: Node, _ report: inout PrometheusWriter) {
        let store = node.store.statistics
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
    }
}
