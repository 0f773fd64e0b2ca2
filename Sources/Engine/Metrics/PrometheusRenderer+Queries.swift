import GrepvineDistCore
import GrepvineQueries
import GrepvineReplication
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
            "grep_streams",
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
            "grep_quorum_total",
            "Grep queries at consistency level QUORUM that this node coordinated for clients.",
            metrics.quorumGreps)
        report.counter(
            "grep_confirmations_total",
            "Round trips in which this node, as coordinator of a QUORUM grep, asked replicas for "
                + "newer versions of a batch of hits.",
            metrics.confirmations)
        report.counter(
            "grep_disputed_hits_total",
            "Hits of QUORUM greps that needed a confirmation, because the replicas searched did "
                + "not all report the same version.",
            metrics.unconfirmedHits)
        report.counter(
            "grep_superseded_hits_total",
            "Hits of QUORUM greps that were replaced or withdrawn, because the confirmation found "
                + "a newer version or a deletion.",
            metrics.supersededHits)
        report.counter(
            "grep_replans_total",
            "Times this node, as coordinator, had to reassign part of a grep query because a "
                + "replica did not finish it.",
            metrics.replans)
        report.counter(
            "grep_hedges_total",
            "Hedged grep requests: times this node, as coordinator, also sent a slow replica's "
                + "part of a query to other replicas.",
            metrics.hedges)
        report.counter(
            "grep_hedges_won_total",
            "Hedged grep requests by this node in which the extra replicas were faster than the "
                + "slow original one.",
            metrics.hedgesWon)
        report.counter(
            "grep_hedges_denied_total",
            "Times this node did not hedge a slow part of a grep query (send it to an extra "
                + "replica) because its 5% hedging budget was used up.",
            metrics.hedgesDenied)
        report.counter(
            "grep_replies_truncated_total",
            "Grep replies to Redis clients that this node truncated at the reply size limit. The "
                + "client gets a cursor for the rest.",
            metrics.repliesTruncated)
    }

    static func search(_ node: Node, _ report: inout PrometheusWriter) {
        let metrics = node.metrics.grep
        report.counter(
            "searches_total",
            "Local searches started on this node. A local search is one node's part of a "
                + "cluster-wide grep query.",
            metrics.searches)
        report.gauge(
            "searches",
            "Local searches (this node's part of a grep query) running or queued; limited by "
                + "--grep-max-concurrent.",
            node.greps.localSearches.count)
        report.counter(
            "searches_shared_total",
            "Local searches (this node's part of a grep query) that reused the scan of an "
                + "identical concurrent search.",
            metrics.searchesShared)
        report.counter(
            "searches_rejected_total",
            "Local searches (this node's part of a grep query) rejected because "
                + "--grep-max-concurrent was reached.",
            metrics.searchesRejected)
        report.counter(
            "searches_cancelled_total",
            "Local searches (this node's part of a grep query) cancelled, as when the result "
                + "limit was reached, another replica was faster or the client left.",
            metrics.searchesCancelled)
        report.counter(
            "searches_out_of_bytes_total",
            "Local searches (this node's part of a grep query) stopped by a byte limit, such as "
                + "--grep-max-bytes or the query's --max-bytes.",
            metrics.searchesOutOfBytes)
        report.counter(
            "searched_documents_total",
            "Stored values that grep queries examined individually on this node. Values ruled out "
                + "by an index or a fast prefilter are not counted.",
            metrics.searchedDocuments)
        report.counter(
            "searched_bytes_total",
            "Bytes of stored data that grep queries scanned on this node.",
            metrics.searchedBytes)
        report.counter(
            "search_skipped_bytes_total",
            "Bytes of stored data that grep queries did not have to search on this node.",
            metrics.skippedBytes)
        report.counter(
            "indexes_built_total",
            "Grep indexes built and put to use on this node; each covers one segment (block of "
                + "stored data).",
            metrics.indexesBuilt
        )
        report.counter(
            "indexed_bytes_total",
            "Bytes of stored data that this node read to build grep indexes, including indexes it "
                + "then discarded.",
            metrics.indexedBytes)
        report.counter(
            "indexes_discarded_total",
            "Grep indexes that this node built but never used, because memory was short or the "
                + "indexed data block had been freed.",
            metrics.indexesDiscarded)
        report.gauge(
            "indexing",
            "1 while this node is building a grep index, otherwise 0.",
            node.indexer.isBuilding ? 1 : 0)
    }

    static func feed(_ node: Node, _ report: inout PrometheusWriter) {
        let metrics = node.context.metrics.feed
        report.gauge(
            "feed_streams", "Change feeds and followed greps that clients read from this node.",
            node.feeds.count)
        report.counter(
            "feed_events_total", "Changes and hits that this node has delivered to change feeds.",
            metrics.events)
        report.counter(
            "feed_duplicates_total",
            "Journal entries that this node has left out of change feeds, because the reader had"
                + " the version or a later one.",
            metrics.duplicates)
        report.counter(
            "feed_inspections_total",
            "Journal entries that this node has checked with other owners, to avoid repeating a"
                + " version in a change feed.",
            metrics.inspections)
        report.counter(
            "feed_failed_subscriptions_total",
            "Subscriptions of this node to a member's journal of changes that timed out or were"
                + " refused.",
            metrics.failedSubscriptions)
        report.counter(
            "feed_gaps_total", "Gaps that this node has reported in change feeds, by reason.",
            by: "reason", GrepvineGap.Reason.allCases.map { ($0.rawValue, metrics.gaps[$0] ?? 0) })
    }

    static func journal(_ node: Node, _ report: inout PrometheusWriter) {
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
