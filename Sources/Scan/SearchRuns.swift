package import GrepvineDistCore
import GrepvineSearch

/// Schedules a node's searches round-robin and lets identical searches share one scan (G3).
///
/// Identical searches share a scan until it produces its first hits, which go to all of them. Each
/// search then continues at its own rate with a copy of the scan's state, so a slow reader delays
/// no other search and only its position has to be stored. A search whose snapshot is newer than
/// that of a running identical scan does not join it, but waits until that scan has its first hits.
package struct SearchRuns {
    /// A submitted search and the scan that it subscribes to.
    private struct Member {
        var task: SearchTask
        let end: Instant
        var run: UInt64
        /// The subscriber's own copy of the search, once the shared scan has produced its first
        /// hits.
        var search: Search?
        /// Flow control credit: the number of batches that may be produced before more are
        /// requested.
        var credit = SearchRuns.ahead + 1
        /// Whether another search started the scan.
        var isShared: Bool
        /// The time spent working on this search, excluding time spent waiting.
        var time = Duration.zero
        /// The time of the last report sent for this search.
        var told: Instant
    }

    /// One scan whose first batch is delivered to several identical searches.
    private struct Run {
        var task: SearchTask
        var members: [UInt64]
        /// Nil until the scan starts.
        var search: Search?
        /// The first batch, which every subscriber receives. Nil until it is ready.
        var first: SearchReport?
        var time = Duration.zero
        /// The ID of an identical scan of an older snapshot that must produce its first hits before
        /// this one starts.
        let isBehind: UInt64?
    }

    /// The fields that must be equal for two searches to share a scan.
    private struct Question: Hashable {
        let query: GrepQuery
        let partitions: PartitionSet
        let after: Key?
        let position: GrepPosition?

        init(_ task: SearchTask) {
            (query, partitions) = (task.query, task.partitions)
            (after, position) = (task.after, task.position)
        }
    }

    private var members: [UInt64: Member] = [:]
    private var runs: [UInt64: Run] = [:]
    /// The ID of the most recent scan for each sharing key.
    private var latest: [Question: UInt64] = [:]
    private var lastRun: UInt64 = 0
    /// The IDs of all searches in round-robin order, the most recently served last.
    private var order: [UInt64] = []

    /// The number of batches produced ahead of demand, so that the search keeps running while the
    /// previous batch is in flight.
    private static let ahead = 1
    /// The length of one search's turn, and the interval between heartbeats to waiting searches.
    private static let slice = Duration.milliseconds(500)

    package init() {}

    /// Whether any search has credit for another batch.
    package var hasWork: Bool { members.values.contains { $0.credit > 0 } }

    package mutating func open(_ task: SearchTask, now: Instant) {
        let question = Question(task)
        var member = Member(
            task: task, end: now + task.budget, run: latest[question] ?? 0, isShared: true,
            told: now)
        if !join(member.run, task) {
            lastRun += 1
            let isBehind = runs[member.run].flatMap { $0.first == nil ? member.run : nil }
            runs[lastRun] = Run(task: task, members: [task.id], isBehind: isBehind)
            latest[question] = lastRun
            (member.run, member.isShared) = (lastRun, false)
        }
        members[task.id] = member
        order.append(task.id)
    }

    /// Adds a task to a scan that has not started or that reads the same snapshot; returns false
    /// otherwise. A scan that has not started adopts the snapshot of its newest subscriber.
    private mutating func join(_ number: UInt64, _ task: SearchTask) -> Bool {
        guard let run = runs[number], run.search == nil || task.seesTheSame(as: run.task) else {
            return false
        }
        if run.search == nil { runs[number]?.task = task }
        runs[number]?.members.append(task.id)
        return true
    }

    /// Grants a search credit for one more batch.
    package mutating func next(_ id: UInt64) {
        guard let credit = members[id]?.credit, credit <= Self.ahead else { return }
        members[id]?.credit = credit + 1
    }

    /// Consumes one credit for a report sent to a search.
    private mutating func spend(_ id: UInt64) {
        guard let credit = members[id]?.credit, credit > 0 else { return }
        members[id]?.credit = credit - 1
    }

    /// Cancels a search. The report accounts for the wasted work, unless other searches still share
    /// the scan.
    package mutating func cancel(_ id: UInt64) -> SearchReport? {
        guard let member = remove(id) else { return nil }
        var report = SearchReport(id: id, state: .whole)
        report.isCancelled = true
        report.isShared = member.member.isShared
        report.work = (member.member.search ?? member.run?.search)?.work ?? SearchWork()
        return report
    }

    /// Removes a search, and its scan if no subscriber remains. Otherwise the scan's work is
    /// attributed to a remaining subscriber.
    private mutating func remove(_ id: UInt64) -> (member: Member, run: Run?)? {
        guard let member = members.removeValue(forKey: id) else { return nil }
        order.removeAll { $0 == id }
        let run = runs[member.run]
        runs[member.run]?.members.removeAll { $0 == id }
        if let heir = runs[member.run]?.members.first {
            if !member.isShared, member.search == nil { members[heir]?.isShared = false }
            return (member, nil)
        }
        runs[member.run] = nil
        if let run, latest[Question(run.task)] == member.run { latest[Question(run.task)] = nil }
        return (member, run)
    }

    /// Runs one time slice for the next search that has credit, and for all searches that share its
    /// scan. Returns the reports to send.
    package mutating func advance(
        clock: () -> Instant, isCancelled: (UInt64) -> Bool = { _ in false }
    ) -> [SearchReport] {
        guard let place = order.firstIndex(where: { members[$0].map { $0.credit > 0 } ?? false }),
            let member = members[order[place]]
        else { return [] }
        let id = order.remove(at: place)
        order.append(id)
        let reports = serve(id, member, clock, isCancelled).map { report in
            isCancelled(report.id) ? withdrawn(report) : report
        }
        let now = clock()
        for report in reports { members[report.id]?.told = now }
        return reports + signsOfLife(now: now)
    }

    /// Returns empty progress reports for searches that have waited a time slice for their turn,
    /// because the coordinator treats silence as a failure.
    private mutating func signsOfLife(now: Instant) -> [SearchReport] {
        order.filter { id in
            members[id].map { $0.credit > 0 && $0.told + Self.slice <= now } ?? false
        }.map { id in
            spend(id)
            members[id]?.told = now
            return SearchReport(id: id, state: .goesOn)
        }
    }
}

extension SearchRuns {
    private mutating func serve(
        _ id: UInt64, _ member: Member, _ clock: () -> Instant, _ isCancelled: (UInt64) -> Bool
    ) -> [SearchReport] {
        if member.end <= clock() { return [finish(id, .deadline)] }
        if member.search != nil { return [goOn(id, clock, isCancelled)] }
        if let front = runs[member.run]?.isBehind, let run = runs[front], run.first == nil {
            return work(on: front, clock, isCancelled) + goesOn(member.run)
        }
        if runs[member.run]?.first != nil { return begin(id) }
        return work(on: member.run, clock, isCancelled)
    }

    /// Returns the report for a search that was cancelled while it was running.
    private mutating func withdrawn(_ report: SearchReport) -> SearchReport {
        if let report = cancel(report.id) { return report }
        var report = report
        (report.hits, report.isCancelled) = ([], true)
        return report
    }

    /// Runs a shared scan for one time slice.
    private mutating func work(
        on number: UInt64, _ clock: () -> Instant, _ isCancelled: (UInt64) -> Bool
    ) -> [SearchReport] {
        guard let run = runs[number] else { return [] }
        var search: Search
        do throws(PatternError) {
            // Move the search out of the dictionary to avoid a copy-on-write.
            if let begun = runs[number]?.search.take() {
                search = begun
            } else {
                search = try Search(run.task)
            }
        } catch {
            // The coordinator compiled this pattern successfully, so it must be running a different
            // version.
            return run.members.map { finish($0, .unknown) }
        }
        let start = clock()
        let ends = run.members.map { ($0, members[$0]!.end) }
        let sliceEnd = ends.map(\.1).filter { $0 > start }.reduce(start + Self.slice, min)
        var report = search.report(
            isOver: {
                let now = clock()
                return ends.allSatisfy { $0.1 <= now || isCancelled($0.0) }
            },
            isSliceOver: { clock() >= sliceEnd })
        runs[number]?.time += clock() - start
        runs[number]?.search = search
        guard !report.hits.isEmpty || report.state.isLast else { return goesOn(number) }
        report.work.nanoseconds = 0
        runs[number]?.first = report
        return waiting(run).flatMap { begin($0) }
    }

    /// Returns an empty progress report for each subscriber of the scan that has credit.
    private mutating func goesOn(_ number: UInt64) -> [SearchReport] {
        (runs[number].map(waiting) ?? []).map {
            spend($0)
            return SearchReport(id: $0, state: .goesOn)
        }
    }

    private func waiting(_ run: Run) -> [UInt64] {
        run.members.filter { members[$0].map { $0.credit > 0 } ?? false }
    }

    /// Gives a subscriber its own copy of the shared search and delivers the first batch.
    private mutating func begin(_ id: UInt64) -> [SearchReport] {
        guard let member = members[id], let run = runs[member.run], let first = run.first,
            let search = run.search
        else { return [] }
        members[id]?.search = search.forked(for: member.task)
        members[id]?.time = run.time
        return [deliver(first, to: id)]
    }

    private mutating func goOn(
        _ id: UInt64, _ clock: () -> Instant, _ isCancelled: (UInt64) -> Bool
    ) -> SearchReport {
        var search = members[id]!.search.take()!
        let end = members[id]!.end
        let start = clock()
        let report = search.report(
            isOver: { clock() >= end || isCancelled(id) },
            isSliceOver: { clock() >= start + Self.slice })
        members[id]?.time += clock() - start
        members[id]?.search = search
        return deliver(report, to: id)
    }

    private mutating func deliver(_ report: SearchReport, to id: UInt64) -> SearchReport {
        guard let member = members[id] else { return report }
        var report = report
        report.id = id
        report.isShared = member.isShared
        spend(id)
        guard report.state.isLast else { return report }
        report.work.nanoseconds = UInt64(member.time / .nanoseconds(1))
        _ = remove(id)
        return report
    }

    /// Ends a search that may still share a scan, and returns its final report.
    private mutating func finish(_ id: UInt64, _ state: SearchState) -> SearchReport {
        var report = SearchReport(id: id, state: state)
        if let member = members[id] {
            report.work = (member.search ?? runs[member.run]?.search)?.work ?? SearchWork()
        }
        return deliver(report, to: id)
    }
}
