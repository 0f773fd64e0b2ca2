package import GrepvineDistCore

/// What has become of keys lately, for clients that want to hear of it.
package struct KeyEvents {
    package enum Kind: Sendable {
        case deleted, expired
        /// With a value of this type.
        case written(ContentType)
    }

    package struct Event {
        package let key: Key
        package let partition: Partition
        package let kind: Kind
    }

    /// Ascending.
    package enum Wanted: Int, Comparable, Sendable {
        case none, gone, all

        package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    }

    /// What nobody wants to hear of is not noted.
    package var wanted = Wanted.none {
        didSet { if wanted == .none { events = [] } }
    }

    private var events: [Event] = []
    /// Whoever looks too rarely is not told of more.
    private static let most = 10_000

    mutating func note(_ record: RecordView, _ kind: Kind) {
        note(record.key, record.partition, record.contentType, kind)
    }

    mutating func note(
        _ key: UnsafeRawBufferPointer, _ partition: Partition, _ type: ContentType, _ kind: Kind
    ) {
        guard wanted > .none, events.count < Self.most, !type.isHidden else { return }
        events.append(Event(key: Key(Array(key)), partition: partition, kind: kind))
    }

    /// Takes the events recorded since the last call.
    package mutating func take() -> [Event] {
        defer { events = [] }
        return events
    }
}
