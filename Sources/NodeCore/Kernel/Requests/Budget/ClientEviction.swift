package import GrepvineDistCore

/// Chooses the connections that are closed when the `MemoryBudget` is short: first those that hold
/// most and transfer least (docs/design/node.md).
///
/// A connection is stalled if it transfers less than a thirtieth of its memory in a second.
package struct ClientEviction {
    /// A connection that holds memory, as the runtime sees it.
    package struct Client {
        package let session: UInt64
        /// The memory that the connection holds, including its shared payloads.
        package let bytes: Int
        /// The bytes that the client has transferred so far.
        let progress: UInt64
        /// Whether the node waits for the client to read a reply or to complete a request.
        let isBlocking: Bool

        package init(session: UInt64, bytes: Int, progress: UInt64, isBlocking: Bool) {
            self.session = session
            self.bytes = bytes
            self.progress = progress
            self.isBlocking = isBlocking
        }
    }

    /// The time for which a stalled client or stream may keep others waiting.
    package static let stallTimeout = Duration.seconds(1)
    /// The time for which any client may keep others waiting.
    package static let starvationTimeout = Duration.seconds(30)

    /// The shortest value of `timeout`.
    private static let minTimeout = Duration.milliseconds(250)

    /// The stall timeout in effect. Consecutive evictions halve it, so that a queue of
    /// stalled clients does not take a second for each.
    private var timeout = stallTimeout
    private var lastEviction = Instant.start
    /// When each client had last made progress, and the bytes that it had transferred then.
    private var marks: [UInt64: (time: Instant, progress: UInt64)] = [:]

    package init() {}

    /// Records the progress of the clients, and evicts clients if the budget requires it.
    ///
    /// - Parameter close: Closes a connection, and returns the bytes that the budget then holds.
    /// - Returns: Whether any connection was closed.
    package mutating func evict(
        among clients: [Client], _ budget: MemoryBudget, at now: Instant, close: (Client) -> Int
    ) -> Bool {
        var remaining = Dictionary(uniqueKeysWithValues: clients.map { ($0.session, $0) })
        var bytes = budget.bytes
        var limit = budget.limit
        let sizes = clients.map { (bytes: budget.bytes(ofSession: $0.session), id: $0.session) }
        if now - lastEviction > Self.stallTimeout * 2 { timeout = Self.stallTimeout }
        for client in stalled(among: clients, budget, at: now) where bytes > limit / 4 {
            bytes = close(client)
            remaining[client.session] = nil
        }
        if remaining.count < clients.count {
            timeout = max(timeout / 2, Self.minTimeout)
            lastEviction = now
        }
        // One request or reply may exceed the budget.
        let largest = sizes.filter { remaining[$0.id] != nil }.max(by: <)
        limit += largest?.bytes ?? 0
        if bytes > limit {
            for client in ranked(remaining.values.filter(\.isBlocking), at: now) {
                bytes = close(client)
                remaining[client.session] = nil
                if let largest, client.session == largest.id { limit -= largest.bytes }
                if bytes <= limit { break }
            }
        }
        return remaining.count < clients.count
    }

    /// Returns the clients that are stalled while others wait.
    private mutating func stalled(
        among clients: [Client], _ budget: MemoryBudget, at now: Instant
    ) -> [Client] {
        let previous = marks
        // Progress is a rate that would free the memory within the starvation timeout.
        let steps = Int(Self.starvationTimeout / timeout)
        marks = [:]
        for client in clients where client.isBlocking {
            let mark = previous[client.session].flatMap {
                client.progress &- $0.progress < max(1, client.bytes / steps) ? $0 : nil
            }
            marks[client.session] = mark ?? (now, client.progress)
        }
        guard budget.hasWaiters else { return [] }
        func starving(for time: Duration) -> [Client] {
            clients.filter {
                $0.bytes > 0 && budget.starvation(causedBy: $0.session, at: now) >= time
            }
        }
        // A client that cannot send the rest of its pipeline does not read either. It does not
        // count as stalled while another large client can still release memory.
        func cannotSend(_ client: Client) -> Bool {
            budget.isWaiting(MemoryHolder(.requests, session: client.session))
        }
        if clients.contains(where: { $0.bytes >= budget.limit / 16 && !cannotSend($0) }) {
            for client in clients where cannotSend(client) { marks[client.session] = nil }
        }
        let stalled = starving(for: timeout).filter { stallTime(of: $0, at: now) >= timeout }
        guard stalled.isEmpty else { return ranked(stalled, at: now) }
        return Array(ranked(starving(for: Self.starvationTimeout), at: now).prefix(1))
    }

    /// Returns the clients in the order in which they are closed.
    private func ranked(_ clients: [Client], at now: Instant) -> [Client] {
        func weight(_ client: Client) -> Int {
            client.bytes * (1 + Int(stallTime(of: client, at: now).wholeMilliseconds))
        }
        return clients.map { ($0, weight($0)) }
            .sorted { ($0.1, $0.0.session) > ($1.1, $1.0.session) }.map(\.0)
    }

    private func stallTime(of client: Client, at now: Instant) -> Duration {
        marks[client.session].map { now - $0.time } ?? .zero
    }
}
