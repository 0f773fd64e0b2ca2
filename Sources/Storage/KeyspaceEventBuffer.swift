package import GrepvineDistCore

/// Buffers recent key writes, deletions and expirations for keyspace notifications.
package struct KeyspaceEventBuffer {
    /// The type of change to a key.
    package enum Kind: Sendable {
        case deleted, expired
        /// The key was written with a value of this type.
        case written(ContentType)
    }

    /// One change to one key.
    package struct Event {
        package let key: Key
        package let partition: Partition
        package let kind: Kind
    }

    /// Selects which events are recorded. Each level includes the previous one.
    package enum Filter: Int, Comparable, Sendable {
        case none, removals, all

        package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    }

    /// The events that subscribers need; other events are not recorded.
    package var filter = Filter.none {
        didSet { if filter == .none { events = [] } }
    }

    private var events: [Event] = []
    /// The buffer limit. Further events are dropped until `take` is called.
    private static let maxEvents = 10_000

    mutating func append(_ record: RecordView, _ kind: Kind) {
        append(record.key, record.partition, record.contentType, kind)
    }

    mutating func append(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ type: ContentType, _ kind: Kind
    ) {
        guard filter > .none, events.count < Self.maxEvents, !type.isHidden else { return }
        events.append(Event(key: Key(Array(key)), partition: partition, kind: kind))
    }

    /// Takes the events recorded since the last call.
    package mutating func take() -> [Event] {
        defer { events = [] }
        return events
    }
}
