package import GrepvineDistCore
package import GrepvineNodeCore

/// The requests of one connection whose replies are in its output buffer, and are not yet in the
/// node's `OperationMetrics` (docs/design/node.md).
///
/// A front end has no clock, so it notes only when each request was read. The runtime supplies the
/// end time when it writes the buffer. Requests of one operation that were read together share an
/// entry, so a request in a pipeline costs one increment.
package struct AnsweredRequests {
    /// Requests of one operation that were read at the same time.
    private struct Group {
        /// The index in the front end's table of operations; negative for an unused entry.
        var operation = -1
        /// The time of the read, or `untimed`.
        var startedAt = Instant.start
        var count = 0
    }

    /// The start time of requests that are meant to wait, and are only counted.
    package static var untimed: Instant { Instant(nanoseconds: .max) }

    package var frontend: OperationMetrics.Frontend
    package private(set) var isEmpty = true
    /// The two newest groups, which suffice for a pipeline that mixes GET and SET.
    private var latest = Group()
    private var previous = Group()
    /// Whether `earlier`, `withheld` or `errors` has an element.
    private var hasOverflow = false
    private var earlier: [Group] = []
    /// The groups whose replies wait for an fsync, each with the output offset at which they end.
    private var withheld: [(end: UInt64, group: Group)] = []
    private var errors: [(code: String, count: Int)] = []
    private let name: (Int) -> String

    /// - Parameter name: Looks up an operation in the front end's table.
    package init(_ frontend: OperationMetrics.Frontend, name: @escaping (Int) -> String) {
        self.frontend = frontend
        self.name = name
    }

    @inline(__always)
    package mutating func add(_ operation: Int, startedAt: Instant, count: Int = 1) {
        if latest.operation == operation, latest.startedAt == startedAt {
            latest.count &+= count
        } else {
            addGroup(Group(operation: operation, startedAt: startedAt, count: count))
        }
    }

    @inline(never)
    private mutating func addGroup(_ group: Group) {
        isEmpty = false
        if previous.operation == group.operation, previous.startedAt == group.startedAt {
            previous.count &+= group.count
            return
        }
        if previous.operation >= 0 { moveToEarlier(previous) }
        previous = latest
        latest = group
    }

    /// Keeps one entry for each operation of a read, however long the pipeline is.
    @inline(never)
    private mutating func moveToEarlier(_ group: Group) {
        hasOverflow = true
        var index = earlier.count - 1
        while index >= 0, earlier[index].startedAt == group.startedAt {
            guard earlier[index].operation != group.operation else {
                earlier[index].count += group.count
                return
            }
            index -= 1
        }
        earlier.append(group)
    }

    /// Counts an error reply. The code must not be text that a client controls.
    package mutating func addError(_ code: String) {
        isEmpty = false
        hasOverflow = true
        if let index = errors.firstIndex(where: { $0.code == code }) {
            errors[index].count += 1
        } else {
            errors.append((code, 1))
        }
    }

    /// Moves the requests whose replies have been written to the node's metrics.
    ///
    /// - Parameters:
    ///   - now: The time of the write.
    ///   - outputEnd: The offset at which the connection's output ends.
    ///   - durableEnd: The offset after which the output waits for an fsync.
    package mutating func record(
        in metrics: inout OperationMetrics, at now: Instant, outputEnd: UInt64 = 0,
        durableEnd: UInt64 = .max
    ) {
        if durableEnd < outputEnd { withhold(until: outputEnd) }
        if hasOverflow { recordOverflow(in: &metrics, at: now, durableEnd: durableEnd) }
        if previous.operation >= 0 { record(previous, in: &metrics, at: now) }
        if latest.operation >= 0 { record(latest, in: &metrics, at: now) }
        latest.operation = -1
        previous.operation = -1
        isEmpty = !hasOverflow
    }

    @inline(never)
    private mutating func withhold(until end: UInt64) {
        for group in earlier { withheld.append((end, group)) }
        if previous.operation >= 0 { withheld.append((end, previous)) }
        if latest.operation >= 0 { withheld.append((end, latest)) }
        earlier.removeAll(keepingCapacity: true)
        latest.operation = -1
        previous.operation = -1
        hasOverflow = true
    }

    @inline(never)
    private mutating func recordOverflow(
        in metrics: inout OperationMetrics, at now: Instant, durableEnd: UInt64
    ) {
        let released = withheld.firstIndex { $0.end > durableEnd } ?? withheld.count
        for index in 0..<released { record(withheld[index].group, in: &metrics, at: now) }
        for group in earlier { record(group, in: &metrics, at: now) }
        for (code, count) in errors { metrics.recordErrors(frontend, code: code, count: count) }
        withheld.removeFirst(released)
        earlier.removeAll(keepingCapacity: true)
        errors.removeAll(keepingCapacity: true)
        hasOverflow = !withheld.isEmpty
    }

    private func record(_ group: Group, in metrics: inout OperationMetrics, at now: Instant) {
        let elapsed = now.nanoseconds &- group.startedAt.nanoseconds
        metrics.record(
            frontend, group.operation, named: name(group.operation),
            nanoseconds: group.startedAt == Self.untimed ? nil : elapsed, count: group.count)
    }
}
