package import GrepvineDistCore
import GrepvineSearch

/// The searches of one node, and which of them share a run (G3).
///
/// Equal searches are one run until its first hits. Those go to everybody who asked, and from then
/// on each goes on by itself with a copy of what was found, at its own pace: so nobody waits for a
/// slow reader, and nothing is held for one but its place. A search that sees newer records than
/// the run of its equals does not join it, it waits until that run has its first hits.
package struct SearchRuns {
    private struct Member {
        var task: SearchTask
        let end: Instant
        var run: UInt64
        /// The member's own search, once the run has its first hits.
        var search: Search?
        /// Batches that may be made before more are asked for.
        var credit = SearchRuns.ahead + 1
        /// Another one began the run.
        var isShared: Bool
        /// How long it was worked on, waiting left out.
        var time = Duration.zero
        /// When it was last told something.
        var told: Instant
    }

    private struct Run {
        var task: SearchTask
        var members: [UInt64]
        /// Nil until it begins.
        var search: Search?
        /// What everybody begins with, once it is there.
        var first: SearchReport?
        var time = Duration.zero
        /// An equal one that began on older records and comes first.
        let isBehind: UInt64?
    }

    /// What makes two searches equal.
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
    /// The latest run of each question.
    private var latest: [Question: UInt64] = [:]
    private var lastRun: UInt64 = 0
    /// Every member, the one that was served last at the end.
    private var order: [UInt64] = []

    /// Batches made before they are asked for, so that the work does not rest while the last one is
    /// on its way.
    private static let ahead = 1
    /// How long one is worked on before the next one's turn, and how long nobody hears anything.
    private static let slice = Duration.milliseconds(500)

    package init() {}

    /// Somebody waits for something.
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

    /// A run that has not begun begins with what its latest member sees.
    private mutating func join(_ number: UInt64, _ task: SearchTask) -> Bool {
        guard let run = runs[number], run.search == nil || task.seesTheSame(as: run.task) else {
            return false
        }
        if run.search == nil { runs[number]?.task = task }
        runs[number]?.members.append(task.id)
        return true
    }

    /// One more batch is wanted.
    package mutating func next(_ id: UInt64) {
        guard let credit = members[id]?.credit, credit <= Self.ahead else { return }
        members[id]?.credit = credit + 1
    }

    /// Uses up one of a member's credits for a report sent to it.
    private mutating func spend(_ id: UInt64) {
        guard let credit = members[id]?.credit, credit > 0 else { return }
        members[id]?.credit = credit - 1
    }

    /// Nothing more is wanted. Tells what was done for nobody, unless others go on with it.
    package mutating func cancel(_ id: UInt64) -> SearchReport? {
        guard let member = remove(id) else { return nil }
        var report = SearchReport(id: id, state: .whole)
        report.isCancelled = true
        report.isShared = member.member.isShared
        report.work = (member.member.search ?? member.run?.search)?.work ?? SearchWork()
        return report
    }

    /// A run goes with its last member; while there are others, what it does is theirs.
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

    /// Works for one that waits, and for all that share its run. Gives what can be sent then.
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

    /// Whoever waits for its turn hears in time that it will come: silence is taken for failure.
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

    /// The report for a search that was cancelled while it was running.
    private mutating func withdrawn(_ report: SearchReport) -> SearchReport {
        if let report = cancel(report.id) { return report }
        var report = report
        (report.hits, report.isCancelled) = ([], true)
        return report
    }

    /// One slice of what members share.
    private mutating func work(
        on number: UInt64, _ clock: () -> Instant, _ isCancelled: (UInt64) -> Bool
    ) -> [SearchReport] {
        guard let run = runs[number] else { return [] }
        var search: Search
        do throws(PatternError) {
            // Taken out, so that it is not copied.
            if let begun = runs[number]?.search.take() {
                search = begun
            } else {
                search = try Search(run.task)
            }
        } catch {
            // The coordinator compiled the same pattern, so it is of another version.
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

    /// Whoever waits hears that the search goes on.
    private mutating func goesOn(_ number: UInt64) -> [SearchReport] {
        (runs[number].map(waiting) ?? []).map {
            spend($0)
            return SearchReport(id: $0, state: .goesOn)
        }
    }

    private func waiting(_ run: Run) -> [UInt64] {
        run.members.filter { members[$0].map { $0.credit > 0 } ?? false }
    }

    /// From the first hits on a member is by itself.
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

    /// Ends one that may still share a run.
    private mutating func finish(_ id: UInt64, _ state: SearchState) -> SearchReport {
        var report = SearchReport(id: id, state: state)
        if let member = members[id] {
            report.work = (member.search ?? runs[member.run]?.search)?.work ?? SearchWork()
        }
        return deliver(report, to: id)
    }
}
