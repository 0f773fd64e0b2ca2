import GrepvineReplication

/// Metrics for the memory of large replies.
extension PrometheusRenderer {
    static func replyBudget(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let budget = node.context.replies.budget
        report.gauge(
            "reply_bytes",
            "Memory for large replies that this node is computing or that clients have not read"
                + " yet, in bytes.",
            budget.reservedBytes + budget.unsentBytes)
        report.gauge(
            "reply_limit_bytes",
            "Memory for large replies at which further large reads on this node wait, in bytes.",
            node.context.limits.maxReplyBytes)
        report.gauge(
            "waiting_reads", "Reads on this node that are waiting for memory for a large reply.",
            budget.waiting.count)
        report.counter(
            "delayed_reads_total",
            "Reads on this node that have had to wait for memory for a large reply.",
            budget.delayedReads)
    }
}
