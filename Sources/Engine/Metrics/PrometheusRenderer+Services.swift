import GrepvineDistCore
import GrepvineReplication
import GrepvineServices

extension PrometheusRenderer {
    static func access(_ node: Node, _ report: inout PrometheusWriter) {
        let counters = node.metrics.access
        report.counter(
            "logins_total", "Logins with a password or a token, by result.", by: "result",
            [("accepted", counters.logins), ("refused", counters.failedLogins)])
        report.counter(
            "refused_requests_total",
            "Requests refused because the user lacks a permission or has reached a limit.",
            by: "reason",
            [("permission", counters.deniedRequests), ("limit", counters.limitedRequests)])
        report.counter(
            "unauthenticated_disconnects_total",
            "Connections closed because their credentials were revoked or expired, or because they"
                + " did not log in in time.", by: "reason",
            [("revoked", counters.revokedConnections), ("timeout", counters.loginTimeouts)])
    }

    static func ingest(_ node: Node, _ report: inout PrometheusWriter) {
        let metrics = node.metrics.ingest
        report.counter(
            "ingest_documents_total",
            "Documents that this node received through ingest or import, by outcome: stored or"
                + " rejected (invalid, too large or not permitted).",
            by: "outcome",
            [("stored", metrics.storedDocuments), ("rejected", metrics.rejectedDocuments)])
        report.counter(
            "ingest_bytes_total", "Bytes in the batches of documents that this node completed.",
            metrics.bytes)
        report.histogram(
            "ingest_duration_seconds",
            "Time from accepting a batch of documents until all of its writes were answered.",
            metrics.durations)
        report.counter(
            "ingest_failed_batches_total",
            "Batches of documents that failed and that the sender has to repeat.",
            metrics.failedBatches)
        report.counter(
            "ingest_repeated_requests_total",
            "Ingest requests that were answered from the record of their Idempotency-Key.",
            metrics.repeatedRequests)
        report.counter(
            "ingest_limited_requests_total",
            "Ingest requests that were refused because of --ingest-rate.", metrics.limitedRequests)
        report.counter(
            "ingest_refused_requests_total",
            "Ingest requests that got an error, and POST or PUT requests that matched no route.",
            metrics.refusedRequests)
        report.gauge(
            "ingest_pending_bytes", "Bytes of documents that wait for their writes to complete.",
            node.ingest.bytes)
    }

    static func tracking(_ node: Node, _ report: inout PrometheusWriter) {
        let metrics = node.context.metrics.tracking
        report.gauge(
            "tracking_clients", "Connections to this node that use client-side caching.",
            node.trackingClientCount)
        report.gauge(
            "tracking_keys", "Keys that the clients of this node hold in their caches.",
            node.trackedKeyCount)
        report.gauge(
            "tracking_registered_keys", "Keys of this node that any node has registered as cached.",
            node.holders.count)
        report.gauge(
            "tracking_bytes", "Estimated memory of both tables of tracked keys, in bytes.",
            node.tracker.bytes + node.holders.bytes)
        report.counter(
            "tracking_invalidations_total", "Invalidations sent to the clients of this node.",
            metrics.invalidations)
        report.counter(
            "tracking_evictions_total", "Keys invalidated because a table of this node was full.",
            metrics.evictions)
        report.counter(
            "tracking_unconfirmed_total",
            "Keys invalidated because no quorum of owners answered this node in time.",
            metrics.unconfirmedKeys)
        report.counter(
            "tracking_broken_streams_total",
            "Times that this node lost a message from or to an owner, and registered its keys"
                + " again.",
            metrics.brokenStreams)
        report.counter(
            "key_changes_dropped_total",
            "Changes of keys that came too fast for keyspace notifications or broadcasts.",
            metrics.droppedChanges)
    }

    static func rebalancing(_ node: Node, _ report: inout PrometheusWriter) {
        let counters = node.metrics.rebalance
        report.gauge(
            "rebalance_remaining_moves",
            "Moves of partition replicas that the cluster's current rebalance has yet to finish.",
            node.topology?.remainingMoves ?? 0)
        report.gauge(
            "rebalance_joint_partitions",
            "Partitions whose requests need a quorum of both their old and their new owners.",
            node.topology?.rebalance.moves.count ?? 0)
        report.counter(
            "rebalance_received_partitions_total",
            "Moves for which this node has caught up with the partition's old owners.",
            counters.receivedPartitions)
        report.counter(
            "rebalance_bytes_total",
            "Bytes that this node transferred for moves, by kind: records sent, records received,"
                + " and fingerprints sent to find the records that it lacks.",
            by: "kind",
            [
                ("sent", counters.sentBytes), ("received", counters.receivedBytes),
                ("fingerprints", counters.fingerprintBytes),
            ])
        report.counter(
            "rebalance_retries_total",
            "Transfers of a partition to this node that were incomplete and are tried again.",
            counters.retriedTransfers)
        report.counter(
            "rebalance_throttled_total",
            "Times that a transfer to this node had to wait for the rate limit.",
            counters.throttledRequests)
        report.counter(
            "rebalance_cancelled_moves_total",
            "Moves that this node proposed to take back, because a node was down or too slow.",
            counters.cancelledMoves)
        report.counter(
            "rebalance_reset_partitions_total",
            "Partitions that the cache emptied because too many of their owners were lost.",
            counters.resetPartitions)
        report.counter(
            "rebalance_dropped_records_total",
            "Records that this node dropped after their partition had moved away.",
            counters.droppedRecords)
        report.counter(
            "rebalance_rerouted_requests_total",
            "Reads and writes that this node sent again because their owners had changed.",
            counters.reroutedRequests)
        report.counter(
            "topology_preempted_proposals_total",
            "Topologies that this node proposed while another node was proposing one.",
            counters.preemptedProposals)
    }

    static func jobs(_ jobs: JobCoordinator, _ report: inout PrometheusWriter) {
        report.gauge(
            "jobs_unfinished", "Unfinished jobs in the cluster, at the last poll by this node.",
            jobs.unfinished.count)
        report.gauge(
            "job_parts_waiting",
            "Parts of the cluster's jobs that need a worker, at the last poll by this node.",
            jobs.waitingParts)
        report.counter(
            "job_documents_total", "Documents that this node has deleted or expired for jobs.",
            jobs.changedDocuments)
        report.gauge(
            "job_compaction_pending_bytes",
            "Bytes that this node has yet to rewrite for a compaction job.",
            jobs.bytesToCompact)
    }
}
