import GrepvineDistCore

/// The clients in broadcasting mode and their prefixes. Adding or removing a client visits no other
/// client's prefixes.
struct BroadcastClients {
    /// The sessions, in ascending order.
    private(set) var sessions: [UInt64] = []
    /// The number of times that the clients name each prefix.
    private var counts: [GrepvineKey: Int] = [:]

    /// The prefixes to request from the owners. The empty one stands for too many.
    var prefixes: [[UInt8]] {
        counts.count > TrackMessage.maxPrefixes ? [[]] : counts.keys.sorted().map(\.bytes)
    }

    /// Replaces the prefixes of a session. One without prefixes is not in broadcasting mode.
    mutating func replace(_ old: [[UInt8]], by new: [[UInt8]], of session: UInt64) {
        for prefix in new { counts[GrepvineKey(prefix), default: 0] += 1 }
        for prefix in old.map({ GrepvineKey($0) }) {
            counts[prefix] = counts[prefix].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
        let index: Int = sessions.indices.partitionPoint { sessions[$0] < session }
        invariant(
            old.isEmpty || sessions[index] == session, "client \(session) is in broadcasting mode")
        sessions.replaceSubrange(
            index..<index + (old.isEmpty ? 0 : 1), with: new.isEmpty ? [] : [session])
    }
}
