import GrepvineDistCore
import GrepvineNodeCore
import GrepvineQueries
import GrepvineStorage

extension PrometheusRenderer {
    static func greps(_ node: Node, _ report: inout PrometheusWriter) {
        let metrics = node.metrics.grep
        report.counter(
            "greps_total",
            "Grep queries (cluster-wide searches of stored values) that this node coordinated for "
                + "clients.",
            metrics.greps)
        report.histogram(
            "grep_duration_seconds",
            "Time from the start of a grep query that this node coordinated to its last batch of "
                + "hits, including the time that the client took to read earlier batches.",
            metrics.durations)
        report.gauge(
            .unstable("grep_streams"),
            "Grep queries coordinated by this node that are still running or returning results; "
                + "limited by --grep-max-concurrent.",
            node.greps.clientStreamCount
        )
        report.counter(
            "grep_incomplete_total",
            "Grep queries coordinated by this node that gave partial results, by each reason that "
                + "applied: unreachable (no replica), deadline (timeout), bytes (size limit), "
                + "overloaded (replicas busy), stale (replicas lack writes), "
                + "unreadable (values that cannot be decoded), groups (too many to count).",
            by: "reason",
            GrepSummary.IncompleteReason.allCases.map {
                ($0.name, metrics.incomplete[Int($0.rawValue)])
            })
        report.counter(
            "grep_disputed_hits_total",
            "Keys that this node asked another owner for before a grep or listing, because that "
                + "owner might have a newer version.",
            metrics.disputedKeys)
        report.counter(
            .unstable("grep_replans_total"),
            "Times this node, as coordinator, had to reassign part of a grep query because a "
                + "replica did not finish it.",
            metrics.replans)
        report.counter(
            .unstable("grep_hedges_total"),
            "Hedged grep requests: times this node, as coordinator, also sent a slow replica's "
                + "part of a query to other replicas.",
            metrics.hedges)
        report.gauge(
            .unstable("searches"),
            "Local searches (this node's part of a grep query) running or queued; limited by "
                + "--grep-max-concurrent.",
            node.searches.count)
        report.counter(
            .unstable("searches_shared_total"),
            "Local searches (this node's part of a grep query) that reused the scan of an "
                + "identical concurrent search.",
            metrics.searchesShared)
        report.counter(
            .unstable("searches_cancelled_total"),
            "Local searches (this node's part of a grep query) cancelled, as when the result "
                + "limit was reached, another replica was faster or the client left.",
            metrics.searchesCancelled)
        report.counter(
            "searched_bytes_total",
            "Bytes of stored data that grep queries scanned on this node.",
            metrics.searchedBytes)
        report.counter(
            "search_skipped_bytes_total",
            "Bytes of stored data that grep queries did not have to search on this node.",
            metrics.skippedBytes)
        report.counter(
            .unstable("indexed_bytes_total"),
            "Bytes of stored data that this node read to build grep indexes, including indexes it "
                + "then discarded.",
            metrics.indexedBytes)
        report.gauge(
            .unstable("indexing"),
            "1 while this node is building a grep index, otherwise 0.",
            node.indexer.isBuilding ? 1 : 0)
    }

    static func feed(_ node: Node, _ report: inout PrometheusWriter) {
        let journal = node.journalService.journal?.entries
        let age = journal.map { max(0, ($0.now - $0.oldestTime).wholeMilliseconds) }
        report.gauge(
            "journal_history_seconds",
            "Time that this node's journal of changed keys reaches back; 0 while it is off.",
            Int(age ?? 0) / 1000)
        report.counter(
            .unstable("journal_matched_documents_total"),
            "Changed documents that this node has passed to the matcher of followed greps.",
            node.metrics.journal.matchedDocuments)
        let metrics = node.metrics.feed
        report.gauge(
            .unstable("feed_streams"),
            "Change feeds and followed greps that clients read from this node.",
            node.feeds.count)
        report.counter(
            "feed_gaps_total", "Gaps that this node has reported in change feeds, by reason.",
            by: "reason", FeedGap.Reason.allCases.map { ($0.rawValue, metrics.gaps[$0] ?? 0) })
    }
}
