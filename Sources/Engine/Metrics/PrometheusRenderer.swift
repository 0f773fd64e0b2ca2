import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServices
import GrepvineStorage

/// The declarations of a node's metrics, each with its name, help, labels and value. No declaration
/// is conditional: a metric that a node lacks has the value nil.
package enum PrometheusRenderer {
    package static func text(_ node: Node) -> String { report(node).text }

    static func report(_ node: Node) -> PrometheusWriter {
        var report = PrometheusWriter()
        process(node.metrics, commit: node.configuration.commit, &report)
        requests(node.metrics, &report)
        operations(node.metrics.operations, &report)
        store(node.store.statistics, ownedKeys: node.replica.ownedKeys(node.context), &report)
        evictions(node, &report)
        ingest(node, &report)
        clientMemory(node, &report)
        tracking(node, &report)
        feed(node, &report)
        cluster(node, &report)
        health(node, &report)
        replicas(node, &report)
        hints(node, &report)
        antiEntropy(node, &report)
        tombstoneGC(node, &report)
        rebalancing(node, &report)
        access(node, &report)
        http(node.metrics, &report)
        gossip(node, &report)
        gossipEncryption(node, &report)
        greps(node, &report)
        jobs(node.jobs, &report)
        tracing(node.context, &report)
        return report
    }

    private static func store(
        _ store: StoreStatistics, ownedKeys: Int, _ report: inout PrometheusWriter
    ) {
        report.gauge(
            .unstable("disk_value_bytes"),
            "Bytes of live data that this node keeps only on disk to save memory; the keys stay "
                + "in memory.",
            store.coldBytes)
        report.gauge(
            "keys",
            "Keys stored on this node, excluding tombstones. A sum over all nodes counts each key "
                + "once per replica.",
            ownedKeys)
        report.gauge(
            .unstable("tombstones"),
            "Tombstones on this node: markers of deleted or expired keys that stop stale replicas "
                + "from restoring the value.",
            store.tombstones)
        report.gauge(
            "tombstone_bytes",
            "Memory used by tombstones (markers of deleted or expired keys) on this node, in "
                + "bytes.",
            store.tombstoneBytes)
        report.counter(
            "expired_keys_total",
            "Keys on this node that were replaced by a tombstone because their TTL ran out.",
            store.expiredKeys)
        report.gauge(
            .unstable("memory_allocated_bytes"),
            "Memory allocated by this node's storage engine for data, indexes and eviction "
                + "history, including unused space, in bytes.",
            store.allocatedBytes)
        report.gauge(
            .unstable("memory_live_bytes"),
            "Memory used by current keys, values and tombstones on this node, excluding indexes, "
                + "in bytes.",
            store.liveBytes)
        report.gauge(
            .unstable("grep_index_bytes"),
            "Memory used by the indexes that speed up grep queries on this node, in bytes.",
            store.searchIndexBytes)
        report.gauge(
            .unstable("grep_indexed_bytes"),
            "Bytes of stored data on this node that are currently covered by a grep index.",
            store.searchIndexedBytes)
        report.counter(
            .unstable("compaction_copied_bytes_total"),
            "Bytes of live data that compaction on this node copied in order to free old storage "
                + "blocks.",
            store.copiedBytes)
        report.gauge(
            "data_stored_bytes",
            "Size of this node's current records, in memory or spilled to disk, in bytes.",
            store.storedBytes)
        report.gauge(
            "data_original_bytes",
            "Size that this node's current records would have without compression, in bytes.",
            store.originalBytes)
        report.gauge(
            .unstable("compressed_values"),
            "Values and chunks that this node stores in compressed form.",
            store.compression.values)
        report.counter(
            "compression_inline_bytes_total",
            "Bytes that this node compressed while a write waited for memory.",
            store.compression.inlineBytes)
    }

    private static func cluster(_ node: Node, _ report: inout PrometheusWriter) {
        let metrics = node.metrics
        report.gauge(
            .unstable("topology_epoch"),
            "Version of the cluster topology (members and replica placement) that this node uses. "
                + "Rises with each change; 0 until the node has a topology.",
            Int(clamping: node.topology?.epoch ?? 0))
        let members = node.members()
        report.gauge(
            "members",
            "Cluster nodes as seen by this node, by state: alive, suspect (failed a probe), dead "
                + "(declared failed), left (shut down cleanly).",
            by: "state",
            ["alive", "suspect", "dead", "left"].map { liveness in
                (liveness, members.count { $0.liveness.rawValue == liveness })
            })
        report.gauge(
            "recovering_partitions",
            "Partitions (key shards) that this node is still restoring from other replicas, as "
                + "after a restart. Its copies of these do not count toward read quorums.",
            node.replica.recoveringCount)
        report.gauge(
            "behind_partitions",
            "Partitions (key shards) for which this node may be missing writes that other "
                + "replicas have acknowledged.",
            node.replica.partitions.behindCount)
        report.gauge(
            "pending_writes",
            "Writes coordinated by this node that still await a replica's acknowledgement, even "
                + "if the client already has its reply.",
            node.writes.count)
        report.gauge(
            .unstable("pending_reads"),
            "Reads coordinated by this node that are waiting for replies from replicas.",
            node.reads.count)
        report.counter(
            "outbox_dropped_total",
            "Internode messages this node dropped because the send queue was full, by destination "
                + "node (peer).",
            by: "peer",
            node.peers.all.map { ($0.name, UInt64($0.outbox.dropped)) })
        report.add(
            .counter, .unstable("compressed_bytes_total"),
            "Payload bytes of internode messages that this node compressed, by destination node "
                + "(peer) and stage (before or after compression).",
            by: ["peer", "stage"],
            node.peers.all.flatMap { peer in
                let bytes = peer.outbox.compressed
                return [
                    ([peer.name, "before"], bytes.before), ([peer.name, "after"], bytes.after),
                ]
            })
        report.counter(
            .unstable("frames_total"),
            "Internode TCP messages (frames) received by this node.", metrics.frames)
        report.counter(
            .unstable("invalid_frames_total"),
            "Malformed or unknown messages (frames) that this node received over the binary RPC "
                + "protocol.",
            metrics.invalidFrames)
    }

    private static func gossipEncryption(_ node: Node, _ report: inout PrometheusWriter) {
        let filter = node.gossipFilter
        report.counter(
            "gossip_rejected_total",
            "Gossip packets rejected by this node's encryption and replay checks, by"
                + " reason, such as unencrypted, no-keys (this node has no key), forged (failed"
                + " authentication), previous-boot (predates the sender's restart).",
            by: "reason", DatagramRejection.allCases.map { ($0.rawValue, filter.count(of: $0)) })
        report.gauge(
            .unstable("gossip_keys"),
            "Gossip encryption keys in this node's keyring; 0 if none is configured.",
            node.keyring.ring?.keys.count ?? 0)
    }
}
