import GrepvineDistCore
import GrepvineNodeCore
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
            "ingest_refused_requests_total",
            "Ingest requests that got an error, and POST or PUT requests that matched no route.",
            metrics.refusedRequests)
    }

    static func tracking(_ node: Node, _ report: inout PrometheusWriter) {
        report.counter(
            "tracking_evictions_total", "Keys invalidated because a table of this node was full.",
            node.metrics.tracking.evictions)
    }

    static func rebalancing(_ node: Node, _ report: inout PrometheusWriter) {
        let counters = node.metrics.rebalance
        report.gauge(
            "rebalance_remaining_moves",
            "Moves of partition replicas that the cluster's current rebalance has yet to finish.",
            node.topology?.remainingMoves ?? 0)
        report.gauge(
            .unstable("rebalance_joint_partitions"),
            "Partitions whose requests need a quorum of both their old and their new owners.",
            node.topology?.rebalance.moves.count ?? 0)
        report.counter(
            .unstable("rebalance_bytes_total"),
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
            .unstable("rebalance_dropped_records_total"),
            "Records that this node dropped after their partition had moved away.",
            counters.droppedRecords)
    }

    static func jobs(_ jobs: JobCoordinator, _ report: inout PrometheusWriter) {
        report.gauge(
            .unstable("jobs_unfinished"),
            "Unfinished jobs in the cluster, at the last poll by this node.",
            jobs.unfinished.count)
        report.gauge(
            "job_parts_waiting",
            "Parts of the cluster's jobs that need a worker, at the last poll by this node.",
            jobs.waitingParts)
    }
}
