package import GrepvineDistCore
package import GrepvineNodeCore

// The messages between the coordinator of a change feed and an owner.
//
// The coordinator sends each with `context.send(message, id, to: member)`, where the member may be
// its own node: the message then travels as a `ComponentEvent`. The request ID names the
// subscription, the inspection or the probe, and the owner's replies echo it. Any message may be
// lost, duplicated or reordered.
//
// An `Instant` is on the owner's monotonic clock, and is compared only with others of the same
// journal.

/// A position in one node's journal.
struct JournalPosition: Hashable, WireStruct {
    static let layout = WireLayout(Self.init, \.journal, \.offset)

    /// The ID of the journal, which is new after each activation and never 0.
    var journal: UInt64
    /// The number of the first entry that has not been read. Entries are numbered from 0.
    var offset: UInt64
}

/// The selection of entries that a subscription returns. Every subscription returns flushes.
struct ChangeFilter: Hashable, WireStruct {
    static let layout = WireLayout(
        Self.init, \.prefix, \.scope, \.includesExpiries, \.grep, \.selectsMoves)

    /// Selects the stored keys that begin with these bytes.
    var prefix: [UInt8] = []
    /// The keys that the user may read; nil for all.
    var scope: KeyScope?
    var includesExpiries = false
    /// The query of a followed grep, without a restriction. The owner applies `scope` to it.
    var grep: GrepQuery?
    /// Whether moves are selected, by their destinations, in place of changes.
    var selectsMoves = false
}

extension ChangeFilter {
    /// Creates the filter of a query. A grep's `filter.newerThan` must have been resolved.
    init(_ query: ChangeQuery) {
        self.init(
            prefix: query.grep?.keyPrefix ?? query.prefix,
            scope: (query.restriction ?? query.grep?.restriction)?.scope,
            includesExpiries: query.includesExpiries && query.grep == nil, grep: query.grep,
            selectsMoves: query.selectsMoves && query.grep == nil)
        grep?.restriction = nil
    }
}

/// Opens a subscription to the receiver's journal, and grants the credit for batch 0.
///
/// The owner activates its journal and those of its peers, and at once sends batch 0, which has no
/// entries. It ignores a duplicate, and replies `closed` until it knows the cluster time. It closes
/// the subscription when the link breaks, or after `NodeTimeouts.idleStream` without credit.
///
/// Nothing is retransmitted. A coordinator that has waited for a batch for several
/// `JournalBatchMessage.progressInterval`s cancels, and subscribes again under a new ID.
package struct JournalSubscribeMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalSubscribe
    package static let layout = WireLayout(
        Self.init, \.filter, \.start, \.maxEntries, \.maxBytes, \.charge)

    enum Start: Hashable, WireValue {
        /// The end of the journal.
        case head
        /// The oldest entry that the journal still has.
        case oldest
        /// A given position. If the journal does not contain it, batch 0 has `followsHole` set.
        case position(JournalPosition)

        func write(to body: inout ByteWriter) {
            switch self {
            case .head: body.write(case: 0)
            case .oldest: body.write(case: 1)
            case .position(let position): body.write(case: 2, position)
            }
        }

        static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
            switch try body.read(UInt8.self) {
            case 0: .head
            case 1: .oldest
            case 2: try .position(body.read())
            default: throw MalformedMessage()
            }
        }
    }

    var filter: ChangeFilter
    var start: Start
    /// The maximum number of entries in a batch. The owner clamps it to 1...10,000.
    var maxEntries = 1000
    /// The size of keys and lines at which a batch ends, at most 1 MiB. One entry can exceed it.
    var maxBytes = 256 << 10
    /// The cost of the filter's grep.
    var charge = QueryCharge()
}

/// Allows the owner to send one batch. It does so as soon as it has entries or a hole to report or
/// has first reached the head, and otherwise after `JournalBatchMessage.progressInterval`.
package struct JournalCreditMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalCredit
    package static let layout = WireLayout(Self.init, \.batch, \.maxBytes)

    /// The number of the last batch received, plus one. The owner ignores any other number.
    var batch: UInt64
    /// The size that the entries must not exceed; nil for any. It is at least the `nextBytes` of
    /// the last batch.
    var maxBytes: Int?
}

/// The state that a journal entry or a replica has for a key.
struct ChangedState: Hashable {
    var version: GrepvineVersion
    /// In an entry, `set` is any write of a value, also one whose `expiry` has passed by now, and
    /// `expire` is the later removal of that value by this owner, under the same version.
    var kind: GrepvineChange.Kind
    /// The type that clients see. It is `bytes` for a delete.
    var contentType = GrepvineContentType.bytes
    var expiry: GrepvineTime?
}

/// The next entries of a subscription, in the order of the journal.
package struct JournalBatchMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.journalBatch

    /// The longest time for which an owner holds credit without sending a batch.
    static let progressInterval = Duration.milliseconds(500)

    enum Status: UInt8, WireValue {
        case open
        /// The owner does not have the subscription. No other field is meaningful.
        case closed
        /// The owner is at its limit of subscriptions. No other field is meaningful.
        case overloaded
        /// The owner cannot compile the followed grep. No other field is meaningful.
        case invalid
    }

    struct Entry: Equatable {
        enum Content: Equatable {
            /// A state of a key that was current on this owner when the entry was read. The owner
            /// may since have evicted the record or given up its partition.
            case change(GrepvineKey, ChangedState)
            /// A version that matches the followed grep, or whose value is unreadable. A followed
            /// grep has no `change` entries.
            case hit(PackedHit)
            /// A version that the followed grep selects but could not search in full here, for
            /// example because its partition has moved away. Another owner may have searched it.
            case unsearched(GrepvineKey, GrepvineVersion)
            /// FLUSHALL removed all versions up to this one. Each owner reports the same version.
            case flush(GrepvineVersion)
            case move(KeyMove)
        }

        /// The offset at which a reader continues after this entry.
        var next: UInt64
        var content: Content
    }

    /// The number of the batch in its subscription, from 0.
    var number: UInt64 = 0
    var status = Status.open
    /// Whether entries before this batch are lost to the reader, because the journal is not the
    /// requested one or was trimmed. The batch then begins at `oldest`.
    var followsHole = false
    var entries: [Entry] = []
    /// The position after this batch, which is at least `next` of the last entry.
    var reached = JournalPosition(journal: 0, offset: 0)
    /// Whether `reached` was the end of the journal at some moment since the subscription began,
    /// and the subscription has not fallen behind since.
    var isAtHead = false
    /// The offset of the oldest entry that the journal has.
    var oldest: UInt64 = 0
    var sentAt = Instant.start
    /// The coverage of the partitions, in batch 0 and within a `progressInterval` of a change.
    var coverage: JournalCoverage?
    /// The size of the next entry, if it is known and the credit had `maxBytes`; otherwise 0.
    var nextBytes = 0
}

/// The period in which a journal has recorded everything that its node stored in each partition.
/// Trimming is not taken into account.
struct JournalCoverage: Equatable {
    struct Interval: Equatable, WireStruct {
        static let layout = WireLayout(Self.init, \.floor, \.takeover, \.end, \.omitsPlaceholders)

        /// The moment at which a move made the node an owner.
        struct Takeover: Equatable, WireStruct {
            static let layout = WireLayout(Self.init, \.epoch, \.intersection)

            var epoch: UInt64
            /// The number of the previous owners that include a member of every quorum.
            var intersection: Int

            var isValid: Bool { intersection <= UInt8.max }
        }

        /// The moment at which the node gave up the partition.
        struct End: Equatable, WireStruct {
            static let layout = WireLayout(Self.init, \.epoch, \.offset)

            /// The last epoch in which the node knew itself to be an owner.
            var epoch: UInt64
            /// The head of the journal.
            var offset: UInt64
        }

        /// The `version` of the first coverage with this interval. A bulk copy begins a new one.
        var floor: Instant
        /// Nil if the interval began after the node had become an owner.
        var takeover: Takeover?
        /// Nil while the node is an owner.
        var end: End?
        /// Whether the journal has left out a placeholder, and with it perhaps a delete (rule F6).
        var omitsPlaceholders = false
    }

    /// The time of the last change. Each change increases it.
    var version = Instant.start
    /// The intervals by partition number. A partition has none while it is being recovered, or if
    /// the node has not owned it since the activation.
    var intervals = [Interval?](repeating: nil, count: Partition.count)

    subscript(partition: Partition) -> Interval? {
        get { intervals[Int(partition.number)] }
        set { intervals[Int(partition.number)] = newValue }
    }
}

/// Asks an owner for its state of some keys, and whether a reader has read their entries. It
/// needs no subscription, and the owner replies at once.
package struct JournalInspectMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalInspect
    package static let layout = WireLayout(
        Self.init, \.position, \.firstOffset, \.priorClock, \.keys)

    static let maxKeys = 10_000

    /// The reader's position in the receiver's journal; nil if it has none.
    var position: JournalPosition?
    /// The offset from which the reader has read without a hole, and an upper bound on the versions
    /// that the receiver had stored before it.
    var firstOffset: UInt64 = 0
    var priorClock = HybridTimestamp(rawValue: 0)
    var keys: [GrepvineKey]

    package var isValid: Bool { keys.count <= Self.maxKeys }
}

/// The reply to a `JournalInspectMessage`.
package struct JournalInspectReply: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalInspectReply
    package static let layout = WireLayout(Self.init, \.items)

    struct Item: Equatable, WireStruct {
        static let layout = WireLayout(
            Self.init, \.state, \.isUnread, \.isExpiryUnread, \.wasJournaled, \.wasExpiryJournaled,
            \.floor, \.stablePoint)

        /// The stored record, with the kind `expire` once an expired value has been removed.
        /// Without a record it is the key's latest entry, unless that was flushed, and else nil.
        var state: ChangedState?
        /// Whether the journal has a write or a delete of the key at or after the position.
        var isUnread = false
        /// Whether the journal has an expiry of the key at or after the position.
        var isExpiryUnread = false
        /// Whether the write or the delete that produced `state` is known to have been journaled at
        /// or after `firstOffset`.
        var wasJournaled = false
        /// Whether the expiry of `state` was journaled too. It may be false if `wasJournaled` is
        /// true.
        var wasExpiryJournaled = false
        /// The partition's floor; see `JournalCoverage`. It is nil if the partition has no interval
        /// or the journal does not contain the position. The reply then does not show that the
        /// reader has any version.
        var floor: Instant?
        /// The partition's stable point. A version up to it of which the owner has no record was
        /// flushed, or deleted and purged (rule T4). It is 0 if the key may have been evicted.
        var stablePoint = HybridTimestamp(rawValue: 0)
    }

    /// One item for each key of the request, in the same order.
    var items: [Item]
}

/// Asks an owner for the end of its journal, and for the evidence that can make it complete for
/// some partitions (rule F4). The owner replies at once, unless its journal is off.
package struct JournalProbeMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalProbe
    package static let layout = WireLayout(Self.init, \.partitions, \.enteredAt)

    var partitions = PartitionSet()
    /// The end of the reader's last hole in the receiver's journal.
    var enteredAt = Instant.start
}

/// The reply to a `JournalProbeMessage`. The evidence for a partition counts from its floor or from
/// `enteredAt`, whichever is later.
package struct JournalProbeReply: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalProbeReply
    package static let layout = WireLayout(
        Self.init, \.head, \.coverageVersion, \.settled, \.matches)

    var head: JournalPosition
    var coverageVersion: Instant
    /// The partitions in which every write that was in flight then has been acknowledged or has
    /// timed out.
    var settled = PartitionSet()
    /// For other owners, the partitions in which anti-entropy has since found equal records.
    var matches: [NodeID: PartitionSet] = [:]
}

/// Keeps the receiver's journal active. An owner with subscriptions sends it to all peers, and any
/// node with an active journal sends it at link-up. The coordinator is not involved.
package struct JournalActivationMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.journalActivation
    package static let layout = WireLayout(Self.init, \.remaining)

    /// The time for which the journal must stay active.
    package var remaining: Duration
}

/// The hits of all entries form one list at the end of the message.
extension JournalBatchMessage: WireValue {
    package var isValid: Bool { nextBytes <= UInt32.max }

    package func write(to body: inout ByteWriter) {
        body.write(
            case: status.rawValue, number, followsHole, reached, isAtHead, oldest, sentAt, coverage,
            nextBytes, entries.count)
        var hits = HitList()
        for entry in entries {
            switch entry.content {
            case .change(let key, let state): body.write(case: 0, key, state)
            case .hit(let hit):
                body.write(case: 1)
                if hits.isEmpty { hits = hit.list } else { hits.append(0, of: hit.list) }
            case .unsearched(let key, let version): body.write(case: 2, key, version)
            case .flush(let version): body.write(case: 3, version)
            case .move(let move): body.write(case: 4, move)
            }
            body.write(entry.next)
        }
        hits.write(to: &body)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let status = try body.read(Status.self)
        var batch = try Self(
            number: body.read(), status: status, followsHole: body.read(), reached: body.read(),
            isAtHead: body.read(), oldest: body.read(), sentAt: body.read(), coverage: body.read(),
            nextBytes: body.read())
        var hitIndexes: [Int] = []
        for index in 0..<(try body.read(Int.self)) {
            let tag = try body.read(UInt8.self)
            if tag == 1 { hitIndexes.append(index) }
            let content: Entry.Content =
                switch tag {
                case 0: try .change(body.read(), body.read())
                // The hit replaces this placeholder below.
                case 1: .flush(.zero)
                case 2: try .unsearched(body.read(), body.read())
                case 3: try .flush(body.read())
                case 4: try .move(body.read())
                default: throw MalformedMessage()
                }
            batch.entries.append(Entry(next: try body.read(), content: content))
        }
        let hits = try body.read(HitList.self) { $0.count == hitIndexes.count ? $0 : nil }
        for (number, index) in hitIndexes.enumerated() {
            batch.entries[index].content = .hit(PackedHit(number, of: hits))
        }
        return batch
    }
}

extension ChangedState: WireValue {
    private static let kinds: [GrepvineChange.Kind] = [.set, .delete, .expire]

    func write(to body: inout ByteWriter) {
        body.write(case: kind == .set ? 0 : kind == .delete ? 1 : 2, version, contentType, expiry)
    }

    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let kind = try body.read(UInt8.self) { $0 < kinds.count ? kinds[Int($0)] : nil }
        return try Self(
            version: body.read(), kind: kind, contentType: body.read(), expiry: body.read())
    }
}

/// The intervals are encoded as runs of partitions that have equal ones.
extension JournalCoverage: WireValue {
    func write(to body: inout ByteWriter) {
        version.write(to: &body)
        var rest = intervals[...]
        while let interval = rest.first {
            let count = rest.prefix { $0 == interval }.count
            body.write(UInt16(count))
            interval.write(to: &body)
            rest = rest.dropFirst(count)
        }
    }

    static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        var coverage = Self(version: try body.read(), intervals: [])
        while case let missing = Partition.count - coverage.intervals.count, missing > 0 {
            let count = Int(try body.read(UInt16.self))
            guard (1...missing).contains(count) else { throw MalformedMessage() }
            coverage.intervals += repeatElement(try body.read(Interval?.self), count: count)
        }
        return coverage
    }
}
