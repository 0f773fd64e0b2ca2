package import GrepvineDistCore
import GrepvineSearch

/// Schedules a node's searches round-robin and lets identical searches share one scan (rule G3).
///
/// Identical searches share a scan until it produces its first hits, which go to all of them. Each
/// search then continues at its own rate with a copy of the scan's state, so a slow reader delays
/// no other search and only its position has to be stored. A search whose snapshot is newer than
/// that of a running identical scan does not join it, but waits until that scan has its first hits.
package struct SearchScheduler {
    /// A submitted search and the scan that it subscribes to.
    private struct Subscriber {
        var task: SearchTask
        let deadline: Instant
        var scan: UInt64
        /// Whether the search has received the first hits of its scan, and continues on its own.
        var isForked = false
        /// Flow control credit: the number of batches that may be produced before more are
        /// requested.
        var credit = SearchScheduler.prefetchBatches + 1
        /// Whether this search joined a scan that an identical search started.
        var isShared: Bool
        /// The time spent working on this search, excluding time spent waiting.
        var workTime = Duration.zero
        var lastReportTime: Instant
        var batchLimit: BatchLimit

        /// Whether a batch may be produced. A large one must have been requested.
        var hasCredit: Bool {
            let isLarge = (task.allowance ?? 0) > SearchTask.maxPrefetchBytes
            return credit > (isLarge ? SearchScheduler.prefetchBatches : 0)
        }
    }

    /// One scan whose first batch is delivered to several identical searches.
    private struct SharedScan {
        var task: SearchTask
        var subscribers: [UInt64]
        /// The first batch, which every subscriber receives. Nil until it is ready.
        var firstReport: SearchResultBatch?
        var workTime = Duration.zero
        /// The ID of an identical scan of an older snapshot. This one starts only when that has
        /// produced its first hits or has ended.
        let predecessor: UInt64?
    }

    /// The fields that must be equal for two searches to share a scan.
    private struct SharingKey: Hashable {
        let query: GrepQuery
        let partitions: PartitionSet
        let after: GrepPosition?
        let position: GrepPosition?
        /// The ID of a slice, which has its own documents and shares nothing.
        let exclusiveID: UInt64?

        init(_ task: SearchTask) {
            query = task.query
            partitions = task.partitions
            after = task.after
            position = task.position
            exclusiveID = task.isSlice ? task.id : nil
        }
    }

    private let workers: (any SearchWorkers)?
    private var subscribers: [UInt64: Subscriber] = [:]
    private var scans: [UInt64: SharedScan] = [:]
    /// The states of the scans that have started, and of the forked searches. They are stored apart
    /// because a second reference to a running search would make it copy its buffers.
    private var scanStates: [UInt64: SnapshotSearch] = [:]
    private var forkedStates: [UInt64: SnapshotSearch] = [:]
    /// The ID of the most recent scan for each group of identical searches, which a new search may
    /// be able to join.
    private var latestScans: [SharingKey: UInt64] = [:]
    private var lastScanID: UInt64 = 0
    /// The IDs of all searches in round-robin order, the most recently served last.
    private var order: [UInt64] = []

    /// The number of batches produced ahead of demand, so that the search keeps running while the
    /// previous batch is in flight.
    private static let prefetchBatches = 1
    /// The length of one search's turn, and the interval between heartbeats to waiting searches.
    private static let timeSlice = Duration.milliseconds(500)

    package init(workers: (any SearchWorkers)? = nil) { self.workers = workers }

    /// Whether any search has credit for another batch.
    package var hasWork: Bool { subscribers.values.contains { $0.hasCredit } }

    package mutating func submit(_ task: SearchTask, now: Instant) {
        let key = SharingKey(task)
        var subscriber = Subscriber(
            task: task, deadline: now + task.timeout, scan: latestScans[key] ?? 0, isShared: true,
            lastReportTime: now, batchLimit: BatchLimit(maximum: task.maxBatchDocuments))
        if !join(subscriber.scan, task) {
            lastScanID += 1
            scans[lastScanID] = SharedScan(
                task: task, subscribers: [task.id], predecessor: latestScans[key])
            latestScans[key] = lastScanID
            subscriber.scan = lastScanID
            subscriber.isShared = false
        }
        subscribers[task.id] = subscriber
        order.append(task.id)
    }

    /// Lets a search task share an existing scan if that scan has not started or reads the same
    /// snapshot; returns false otherwise. A scan that has not started adopts the snapshot of the
    /// task that joined last.
    private mutating func join(_ scanID: UInt64, _ task: SearchTask) -> Bool {
        guard let scan = scans[scanID] else { return false }
        let hasStarted = scanStates[scanID] != nil
        guard !hasStarted || task.mayJoin(scan.task) else { return false }
        if !hasStarted { scans[scanID]?.task = task }
        scans[scanID]?.subscribers.append(task.id)
        return true
    }

    package mutating func requestBatch(_ id: UInt64, allowance: Int? = nil) {
        subscribers[id]?.task.allowance = allowance
        guard let credit = subscribers[id]?.credit, credit <= Self.prefetchBatches else { return }
        subscribers[id]?.credit = credit + 1
    }

    private mutating func spendCredit(_ id: UInt64) {
        guard let credit = subscribers[id]?.credit, credit > 0 else { return }
        subscribers[id]?.credit = credit - 1
    }

    /// Cancels a search. The report accounts for the wasted work, unless other searches still share
    /// the scan.
    package mutating func cancel(_ id: UInt64) -> SearchResultBatch? {
        guard let subscriber = subscribers[id] else { return nil }
        var report = SearchResultBatch(
            id: id, state: .complete, isShared: subscriber.isShared, isCancelled: true)
        let isScanNeeded = scans[subscriber.scan]?.subscribers.count != 1
        if subscriber.isForked || !isScanNeeded { report.work = work(of: id) }
        remove(id)
        return report
    }

    /// The work that a search or its scan has done so far.
    private func work(of id: UInt64) -> SearchStats {
        forkedStates[id]?.work ?? subscribers[id].flatMap { scanStates[$0.scan]?.work }
            ?? SearchStats()
    }

    /// Removes a search. Its scan is removed too, unless other searches share it; the scan's work
    /// is then attributed to one of them.
    private mutating func remove(_ id: UInt64) {
        guard let subscriber = subscribers.removeValue(forKey: id) else { return }
        order.removeAll { $0 == id }
        forkedStates[id] = nil
        scans[subscriber.scan]?.subscribers.removeAll { $0 == id }
        if let successor = scans[subscriber.scan]?.subscribers.first {
            if !subscriber.isShared, !subscriber.isForked {
                subscribers[successor]?.isShared = false
            }
            return
        }
        let scan = scans.removeValue(forKey: subscriber.scan)
        scanStates[subscriber.scan] = nil
        costlyInvariant(
            !subscribers.isEmpty || scans.isEmpty && scanStates.isEmpty && forkedStates.isEmpty,
            rule: "G3", "work remains after the last search has ended")
        if let scan, latestScans[SharingKey(scan.task)] == subscriber.scan {
            latestScans[SharingKey(scan.task)] = nil
        }
    }

    /// Runs one time slice for the next search that has credit, and for all searches that share its
    /// scan. Returns the reports to send.
    package mutating func advance(
        clock: () -> Instant, isCancelled: (UInt64) -> Bool = { _ in false }
    ) -> [SearchResultBatch] {
        guard
            let index = order.firstIndex(where: { subscribers[$0]?.hasCredit == true }),
            let subscriber = subscribers[order[index]]
        else { return [] }
        let id = order.remove(at: index)
        order.append(id)
        let reports = serve(id, subscriber, clock, isCancelled).map { report in
            isCancelled(report.id) ? cancelledReport(report) : report
        }
        let now = clock()
        for report in reports { subscribers[report.id]?.lastReportTime = now }
        return reports + heartbeats(now: now)
    }

    /// Returns empty progress reports for searches that have waited a time slice for their turn,
    /// because the coordinator treats silence as a failure.
    private mutating func heartbeats(now: Instant) -> [SearchResultBatch] {
        let overdue = order.filter { id in
            subscribers[id].map { $0.hasCredit && $0.lastReportTime + Self.timeSlice <= now }
                ?? false
        }
        for id in overdue { subscribers[id]?.lastReportTime = now }
        return overdue.map { progressReport(for: $0) }
    }
}

extension SearchScheduler {
    private mutating func serve(
        _ id: UInt64, _ subscriber: Subscriber, _ clock: () -> Instant,
        _ isCancelled: (UInt64) -> Bool
    ) -> [SearchResultBatch] {
        if subscriber.deadline <= clock() { return [finish(id, .timedOut)] }
        if subscriber.isForked { return [resume(id, clock, isCancelled)] }
        if let front = scans[subscriber.scan]?.predecessor, let scan = scans[front],
            scan.firstReport == nil
        {
            let reports = runSlice(on: front, clock, isCancelled)
            return reports + waiting(for: subscriber.scan).map { progressReport(for: $0) }
        }
        if scans[subscriber.scan]?.firstReport != nil { return [fork(id)] }
        return runSlice(on: subscriber.scan, clock, isCancelled)
    }

    /// Returns the report for a search that was cancelled while it was running.
    private mutating func cancelledReport(_ report: SearchResultBatch) -> SearchResultBatch {
        if let report = cancel(report.id) { return report }
        var report = report
        report.hits = []
        report.isCancelled = true
        return report
    }

    /// Runs a shared scan for one time slice.
    private mutating func runSlice(
        on scanID: UInt64, _ clock: () -> Instant, _ isCancelled: (UInt64) -> Bool
    ) -> [SearchResultBatch] {
        guard let scan = scans[scanID], scan.firstReport == nil else {
            invariantFailure(rule: "G3", "scan \(scanID) runs without a search that waits for it")
        }
        var search: SnapshotSearch
        do throws(PatternError) {
            // Move the search out of the dictionary to avoid a copy-on-write.
            if let started = scanStates.removeValue(forKey: scanID) {
                search = started
            } else {
                search = try SnapshotSearch(scan.task, workers: workers)
                search.limitBatches(
                    to: BatchLimit(maximum: scan.task.maxBatchDocuments).documents,
                    allowance: scan.task.allowance)
            }
        } catch {
            // The pattern does not compile here although it did on the coordinator, so the two
            // nodes must be running different software versions.
            return scan.subscribers.map { finish($0, .unavailable) }
        }
        let start = clock()
        let deadlines = scan.subscribers.map { ($0, subscribers[$0]!.deadline) }
        let sliceEnd = deadlines.map { $0.1 }.filter { $0 > start }.reduce(
            start + Self.timeSlice, min)
        let report = search.report(
            shouldStop: {
                let now = clock()
                return deadlines.allSatisfy { $0.1 <= now || isCancelled($0.0) }
            },
            shouldYield: { clock() >= sliceEnd })
        scans[scanID]?.workTime += clock() - start
        scanStates[scanID] = search
        guard !report.hits.isEmpty || report.state.isFinal || report.neededBytes > 0 else {
            return waiting(for: scanID).map { progressReport(for: $0) }
        }
        scans[scanID]?.firstReport = report
        return waiting(for: scanID).map { fork($0) }
    }

    /// Returns an empty report, which spends one credit.
    private mutating func progressReport(for id: UInt64) -> SearchResultBatch {
        spendCredit(id)
        return SearchResultBatch(id: id, state: .inProgress)
    }

    /// The searches that share a scan and have credit for another batch.
    private func waiting(for scanID: UInt64) -> [UInt64] {
        scans[scanID]?.subscribers.filter { subscribers[$0]?.hasCredit == true } ?? []
    }

    /// Gives a search its own copy of the scan that it shared with identical searches, and delivers
    /// the first batch of hits.
    private mutating func fork(_ id: UInt64) -> SearchResultBatch {
        guard let subscriber = subscribers[id], let scan = scans[subscriber.scan],
            let firstReport = scan.firstReport
        else { invariantFailure(rule: "G3", "search \(id) leaves its scan before the first hits") }
        if !firstReport.state.isFinal {
            forkedStates[id] = scanStates[subscriber.scan]?.forked(for: subscriber.task)
        }
        subscribers[id]?.isForked = true
        subscribers[id]?.workTime = scan.workTime
        return deliver(firstReport, to: id)
    }

    private mutating func resume(
        _ id: UInt64, _ clock: () -> Instant, _ isCancelled: (UInt64) -> Bool
    ) -> SearchResultBatch {
        var search = forkedStates.removeValue(forKey: id)!
        let deadline = subscribers[id]!.deadline
        let start = clock()
        let delay = start - subscribers[id]!.lastReportTime
        subscribers[id]!.batchLimit.record(delay: delay)
        search.limitBatches(
            to: subscribers[id]!.batchLimit.documents, allowance: subscribers[id]!.task.allowance)
        let report = search.report(
            shouldStop: { clock() >= deadline || isCancelled(id) },
            shouldYield: { clock() >= start + Self.timeSlice })
        subscribers[id]?.workTime += clock() - start
        forkedStates[id] = search
        return deliver(report, to: id)
    }

    private mutating func deliver(_ report: SearchResultBatch, to id: UInt64) -> SearchResultBatch {
        guard let subscriber = subscribers[id] else {
            invariantFailure(rule: "G3", "search \(id) reports after its end")
        }
        var report = report
        report.id = id
        report.isShared = subscriber.isShared
        spendCredit(id)
        guard report.state.isFinal else { return report }
        report.work.nanoseconds = UInt64(subscriber.workTime / .nanoseconds(1))
        remove(id)
        return report
    }

    /// Ends a search that may still share a scan, and returns its final report.
    private mutating func finish(_ id: UInt64, _ state: SearchState) -> SearchResultBatch {
        deliver(SearchResultBatch(id: id, state: state, work: work(of: id)), to: id)
    }
}
