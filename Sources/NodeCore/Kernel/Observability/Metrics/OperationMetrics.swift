package import GrepvineDistCore

/// Counts, latencies and errors of the requests that a node has answered, by front end and
/// operation (docs/design/node.md).
package struct OperationMetrics: Sendable {
    package enum Frontend: Int, CaseIterable, Sendable {
        case redis, http, rpc, inProcess

        package var label: String { self == .inProcess ? "in-process" : "\(self)" }
    }

    /// The requests of one operation on one front end.
    package struct Series: Sendable {
        package let frontend: Frontend
        package let operation: String
        package fileprivate(set) var latency = LatencyHistogram()
        /// The number of requests that were not timed, because they are meant to wait.
        fileprivate var untimed: UInt64 = 0

        package var count: UInt64 { latency.count + untimed }
    }

    /// The operations that have been used, in the order of their first requests.
    package private(set) var series: [Series] = []
    /// The index in `series` for each operation number and front end; negative if there is none.
    private var positions: [Int32] = []
    /// The number of error replies by code, for each front end. The codes that indicate a fault of
    /// the cluster start at 0, so that a rate also shows the first such error.
    private var errors = Frontend.allCases.map { _ in
        Dictionary(
            uniqueKeysWithValues: [
                GrepvineError.Code.unavailable, .timedOut, .overloaded, .notReady, .clockSkew,
            ]
            .map { ($0.rawValue, UInt64(0)) })
    }

    /// The limit on a front end's distinct error codes, some of which come from peers.
    private static let maxCodes = 64

    /// Records requests that have the same latency.
    ///
    /// - Parameters:
    ///   - number: The operation's index in the table of its front end.
    ///   - name: The operation's label, which is evaluated only for its first request.
    ///   - nanoseconds: The latency; nil for requests that are not timed.
    @inline(__always)
    package mutating func record(
        _ frontend: Frontend, _ number: Int, named name: @autoclosure () -> String,
        nanoseconds: Int64?, count: Int
    ) {
        let slot = Self.slot(frontend, number)
        if slot >= positions.count || positions[slot] < 0 { add(frontend, name(), at: slot) }
        let index = Int(positions[slot])
        if let nanoseconds {
            series[index].latency.record(nanoseconds, times: count)
        } else {
            series[index].untimed += UInt64(count)
        }
    }

    @inline(never)
    private mutating func add(_ frontend: Frontend, _ name: String, at slot: Int) {
        positions += repeatElement(-1, count: max(0, slot + 1 - positions.count))
        positions[slot] = Int32(series.count)
        series.append(Series(frontend: frontend, operation: name))
    }

    /// Returns the latencies of the operation with an index in the table of its front end.
    package func latency(_ frontend: Frontend, _ number: Int) -> LatencyHistogram {
        let slot = Self.slot(frontend, number)
        guard slot < positions.count, positions[slot] >= 0 else { return LatencyHistogram() }
        return series[Int(positions[slot])].latency
    }

    @inline(__always)
    private static func slot(_ frontend: Frontend, _ number: Int) -> Int {
        number &* (Frontend.inProcess.rawValue + 1) &+ frontend.rawValue
    }

    package mutating func recordErrors(_ frontend: Frontend, code: String, count: Int) {
        let index = frontend.rawValue
        let hasRoom = errors[index][code] != nil || errors[index].count < Self.maxCodes
        errors[index][hasRoom ? code : "other", default: 0] += UInt64(count)
    }

    /// The number of error replies, sorted by front end and code.
    package var errorCounts: [(frontend: Frontend, code: String, count: UInt64)] {
        Frontend.allCases.flatMap { frontend in
            errors[frontend.rawValue].sorted { $0.key < $1.key }.map { (frontend, $0, $1) }
        }
    }
}
