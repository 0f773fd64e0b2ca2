import GrepvineDistCore
import GrepvineStorage

/// Counters of the journal and of the subscriptions to it.
package struct JournalMetrics: Hashable, Sendable {
    /// The entries that were appended in activations that have ended.
    var earlierEntries: UInt64 = 0
    package var sentEntries: UInt64 = 0
    package var matchedDocuments: UInt64 = 0
    package var inspectedKeys: UInt64 = 0
    package var holes: UInt64 = 0
    package var rejectedSubscriptions: UInt64 = 0
}

extension PrometheusRenderer {
    static func journal(_ node: borrowing Node, _ report: inout PrometheusWriter) {
        let metrics = node.context.metrics.journal
        let journal = node.journalService.journal?.entries
        let age = journal.map { max(0, ($0.now - $0.oldestTime).wholeMilliseconds) }
        report.gauge(
            "journal_bytes", "Memory of this node's journal of changed keys, in bytes.",
            journal?.bytes ?? 0)
        report.gauge(
            "journal_history_seconds",
            "Time that this node's journal of changed keys reaches back; 0 while it is off.",
            Int(age ?? 0) / 1000)
        report.gauge(
            "journal_subscriptions",
            "Change feeds and followed greps that read this node's journal.",
            node.journalService.subscriptions.count)
        report.counter(
            "journal_entries_total", "Changes that this node has appended to its journal.",
            metrics.earlierEntries + (journal?.head ?? 0))
        report.counter(
            "journal_sent_entries_total",
            "Changes and hits that this node has sent to the coordinators of change feeds.",
            metrics.sentEntries)
        report.counter(
            "journal_matched_documents_total",
            "Changed documents that this node has passed to the matcher of followed greps.",
            metrics.matchedDocuments)
        report.counter(
            "journal_inspected_keys_total",
            "Keys about which the coordinator of a change feed asked this node, to detect repeats.",
            metrics.inspectedKeys)
        report.counter(
            "journal_holes_total",
            "Times that a change feed needed entries that this node's journal no longer had.",
            metrics.holes)
        report.counter(
            "journal_rejected_subscriptions_total",
            "Subscriptions to this node's journal that were rejected because it had too many.",
            metrics.rejectedSubscriptions)
    }
}
