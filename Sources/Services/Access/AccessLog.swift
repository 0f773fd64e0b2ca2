package import GrepvineDistCore

/// The recent refusals on this node, for ACL LOG. Repeated refusals share an entry.
package struct AccessLog {
    package struct Entry: Hashable, Sendable {
        package let id: UInt64
        /// `auth`, `command`, `key`, `channel` or `database`.
        package let reason: String
        /// `toplevel`, `multi` or `lua`.
        package let context: String
        /// The command, key or channel, cut to 256 bytes.
        package let object: [UInt8]
        package let user: String
        package var address: String
        package var count = 1
        package let created: GrepvineTime
        package var updated: GrepvineTime
    }

    /// The entries, newest first.
    package private(set) var entries: [Entry] = []
    private var nextID: UInt64 = 0

    private static let capacity = 128

    package mutating func reset() { entries = [] }

    mutating func record(
        _ reason: String, _ object: [UInt8], context: String, user: String, address: String,
        at time: GrepvineTime
    ) {
        let object = Array(object.prefix(256))
        let index = entries.prefix(10).firstIndex {
            ($0.reason, $0.context, $0.user) == (reason, context, user) && $0.object == object
                && time - $0.updated < .seconds(60)
        }
        if let index {
            var entry = entries.remove(at: index)
            entry.count += 1
            entry.updated = time
            entry.address = address
            return entries.insert(entry, at: 0)
        }
        let entry = Entry(
            id: nextID, reason: reason, context: context, object: object, user: user,
            address: address, created: time, updated: time)
        nextID += 1
        entries = [entry] + entries.prefix(Self.capacity - 1)
    }
}
