import Grepvine
import GrepvineDistCore

/// Polls the cluster for topology reports. It stays with one node, and turns to the other members
/// when that one fails or leaves.
struct TopologyWatcher {
    private let client: GrepvineClient
    private let invocation: Invocation
    /// The limit for all waiting together; nil for none.
    private let timeout: Duration?
    private let startedAt = ContinuousClock.now
    /// The nodes to ask, beginning with the one that replied last.
    private var addresses: [GrepvineAddress]
    /// The newest topology seen. A node that reports an older one is passed over.
    private var newest: Topology?
    /// Whether the cluster has accepted a change, which a later failure does not undo.
    private var hasSubmitted = false

    private static let pollInterval = Duration.milliseconds(200)
    /// How long a wait continues while no node replies.
    private static let maxSilence = Duration.seconds(30)
    /// How long a wait continues if no node has accepted a connection yet.
    private static let startupTime = Duration.seconds(5)
    private static let maxExitTime = Duration.seconds(60)

    init(_ client: GrepvineClient, _ invocation: Invocation) {
        self.client = client
        self.invocation = invocation
        timeout = invocation.values[.waitLimit]
        addresses = client.configuration.seeds
    }

    private var elapsed: Duration { startedAt.duration(to: .now) }

    private var isExpired: Bool { timeout.map { elapsed >= $0 } ?? false }

    private var requestTimeout: Duration? {
        timeout.map { min(client.configuration.timeout, max(.seconds(1), $0 - elapsed)) }
    }

    /// Returns the report of the first node that has a current one.
    mutating func fetch() async throws(GrepvineError) -> TopologyReport {
        var failure = GrepvineError.notApplied(.unreachable, "no node has replied")
        for address in addresses {
            do {
                let report = try await client.topologyReport(of: address, timeout: requestTimeout)
                let topology = report.topology
                if let newest,
                    topology.clusterID != newest.clusterID || topology.epoch < newest.epoch
                {
                    failure = GrepvineError.notApplied(
                        .stale, "\(address) does not have the current topology")
                    continue
                }
                newest = topology
                let others = topology.members.map(\.address) + client.configuration.seeds
                var seen: Set<GrepvineAddress> = []
                addresses = ([address] + others).filter { seen.insert($0).inserted }
                return report
            } catch {
                if failure.code == .unreachable { failure = error }
                if isExpired { break }
            }
        }
        throw failure
    }

    /// Sends a change to the node that replied last, whose view the caller has seen.
    mutating func submit(_ change: TopologyChange) async throws(GrepvineError) -> Topology {
        // The node gives up first, and says whether the change may still take effect.
        let topology = try await client.change(
            topology: change, at: addresses.first, timeout: Self.maxSilence)
        newest = topology
        hasSubmitted = true
        return topology
    }

    /// Polls until `isDone` returns true or the timeout expires, and returns the last report.
    ///
    /// - Parameter isDone: Receives each report with the time since the command began.
    mutating func wait(
        showsProgress: Bool = true, until isDone: (TopologyReport, Duration) throws -> Bool
    ) async throws -> (report: TopologyReport, isDone: Bool) {
        var progress = RebalanceProgress()
        var throttle = ProgressThrottle()
        var last: (report: TopologyReport?, at: Duration) = (nil, elapsed)
        while true {
            let askedAt = elapsed
            if let report = try await fetchIfAvailable(
                silentSince: last.at, hasReport: last.report != nil)
            {
                last = (report, elapsed)
                if try isDone(report, elapsed) { return (report, true) }
                if showsProgress, let line = progress.line(for: report, at: elapsed),
                    let text = throttle.textIfDue(line, at: elapsed)
                {
                    invocation.console.printMessage(text)
                }
            }
            if isExpired, let report = last.report { return (report, false) }
            // A report can plan an entire join, so constant polls would keep a slow node from it.
            let pause = min((elapsed - askedAt) * 2, requestTimeout ?? client.configuration.timeout)
            try await Task.sleep(for: max(Self.pollInterval, pause))
        }
    }

    /// Waits until `isDone` or the timeout, and prints the last report.
    mutating func finish(until isDone: (TopologyReport, Duration) throws -> Bool) async throws {
        let (report, isFinished) = try await wait(until: isDone)
        invocation.print(report)
        try require(isFinished, "--timeout expired; the cluster continues by itself", .negative)
    }

    /// Like `fetch`, but returns nil after a failure that may pass.
    private mutating func fetchIfAvailable(silentSince: Duration, hasReport: Bool)
        async throws(GrepvineError) -> TopologyReport?
    {
        do {
            return try await fetch()
        } catch {
            let isFirstContact = newest == nil && error.code != .notReady
            let limit = isFirstContact ? Self.startupTime : Self.maxSilence
            guard elapsed - silentSince < limit, hasReport || !isExpired else {
                throw hasSubmitted ? error.indefinite : error
            }
            return nil
        }
    }

    /// Waits until a member that has left no longer accepts connections, or was restarted.
    func awaitExit(of member: Member) async throws {
        let end = elapsed + Self.maxExitTime
        repeat {
            do {
                _ = try await client.topology(of: member.address, timeout: requestTimeout)
            } catch {
                if error.code == .unreachable || error.code == .notReady { return }
            }
            try await Task.sleep(for: Self.pollInterval)
        } while elapsed < end && !isExpired
        throw CommandError("\(member.name) has left the cluster, but is still running", .negative)
    }
}
