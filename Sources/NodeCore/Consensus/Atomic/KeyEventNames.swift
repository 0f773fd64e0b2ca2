import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineStorage

/// The keyspace events of the rounds and transactions that are about to write
/// (docs/design/front-ends.md).
///
/// A record does not show which commands have produced it. While any node has a subscriber, a
/// proposer therefore sends the names of the events to the key's owners ahead of the record.
package final class KeyEventNames {
    /// The events that this node announces for its own writes.
    package var wanted = KeyChangeBuffer.Filter.none
    /// The events by the ballot of their record, in two generations. The record of a lost attempt
    /// never arrives.
    private var recent: [GrepvineVersion: [String]] = [:]
    private var earlier: [GrepvineVersion: [String]] = [:]
    private var recentCount = 0
    private var nextRotation = Instant.start

    /// The number of records and events at which a generation ends early.
    private static let maxCount = 100_000

    package func add(_ message: KeyEventsMessage) {
        for write in message.writes {
            recent[write.version] = write.names
            recentCount += 1 + write.names.count
        }
        if recentCount >= Self.maxCount { rotate() }
    }

    /// Removes and returns the events of a record; nil if they were not announced.
    package func take(_ version: GrepvineVersion) -> [String]? {
        recent.removeValue(forKey: version) ?? earlier.removeValue(forKey: version)
    }

    /// Forgets the events of records that can no longer arrive in time.
    package func tick(_ context: NodeContext) {
        guard nextRotation <= context.now.instant else { return }
        nextRotation = context.now.instant + context.timeouts.operation * 2
        rotate()
    }

    private func rotate() {
        earlier = exchange(&recent, with: [:])
        recentCount = 0
    }
}

extension KeyChangeBuffer.Filter {
    /// Returns a log for one evaluation; nil if no events are wanted.
    func makeLog() -> KeyEventLog? {
        self > .none ? KeyEventLog(onlyRemovals: self < .writes) : nil
    }
}

extension NodeContext {
    /// Tells the owners of the records their events. The caller writes the records afterwards.
    func announce(_ log: KeyEventLog, of records: [Record]) {
        // The owners treat records without names as lost events.
        guard records.count <= KeyEventLog.maxCount, let names = log.names else { return }
        var messages: [NodeID: KeyEventsMessage] = [:]
        for record in records
        where !InternalKey.contains(record.key.bytes) && !TagKey.contains(record.key.bytes)
            && (record.kind != .value || !log.onlyRemovals)
        {
            let write = KeyEventsMessage.Write(
                version: record.version, names: names[record.key] ?? [])
            for owner in topology?.owners(of: Partition(of: record.key)) ?? [] {
                messages[owner, default: KeyEventsMessage(writes: [])].writes.append(write)
            }
        }
        for (owner, message) in messages.sorted(by: { $0.key < $1.key }) {
            if owner == id { keyEventNames.add(message) } else { _ = send(message, 0, to: owner) }
        }
    }
}

/// The names of the keyspace events of records that the sender is about to write.
package struct KeyEventsMessage: DecodablePeerMessage, WireStruct, Equatable {
    struct Write: WireStruct, Equatable {
        static let layout = WireLayout(Self.init, \.version, \.names)

        var version: GrepvineVersion
        var names: [String]
    }

    package static let kind = PeerMessageKind.keyEvents
    package static let layout = WireLayout(Self.init, \.writes)

    var writes: [Write]

    /// The limit on the length of a name, which becomes part of a channel's.
    private static let maxNameLength = 64

    package var isValid: Bool {
        writes.allSatisfy { $0.names.allSatisfy { $0.utf8.count <= Self.maxNameLength } }
    }
}
