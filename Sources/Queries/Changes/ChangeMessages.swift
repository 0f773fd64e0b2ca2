import GrepvineDistCore
package import GrepvineReplication
import GrepvineTransport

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
struct JournalPosition: Hashable {
    /// The ID of the journal, which is new after each activation and never 0.
    var journal: UInt64
    /// The number of the first entry that has not been read. Entries are numbered from 0.
    var offset: UInt64
}

/// The selection of entries that a subscription returns. Every subscription returns flushes.
struct ChangeFilter: Hashable {
    /// Selects the stored keys that begin with these bytes.
    var prefix: [UInt8] = []
    /// The keys that the user may read; nil for all.
    var scope: KeyScope?
    var includesExpiries = false
    /// The query of a followed grep, without a restriction. The owner applies `scope` to it.
    var grep: GrepQuery?
}

extension ChangeFilter {
    /// Creates the filter of a query. A grep's `filter.newerThan` must have been resolved.
    init(_ query: ChangeQuery) {
        self.init(
            prefix: query.grep?.keyPrefix ?? query.prefix,
            scope: (query.restriction ?? query.grep?.restriction)?.scope,
            includesExpiries: query.includesExpiries && query.grep == nil, grep: query.grep)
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
package struct JournalSubscribeMessage: Equatable {
    enum Start: Hashable {
        /// The end of the journal.
        case head
        /// The oldest entry that the journal still has.
        case oldest
        /// A given position. If the journal does not contain it, batch 0 has `followsHole` set.
        case position(JournalPosition)
    }

    var filter: ChangeFilter
    var start: Start
    /// The maximum number of entries in a batch. The owner clamps it to 1...10,000.
    var maxEntries = 1000
    /// The size of keys and lines at which a batch ends, at most 1 MiB. One entry can exceed it.
    var maxBytes = 256 << 10
}

/// Allows the owner to send one batch. It does so as soon as it has entries or a hole to report or
/// has first reached the head, and otherwise after `JournalBatchMessage.progressInterval`.
package struct JournalCreditMessage: Equatable {
    /// The number of the last batch received, plus one. The owner ignores any other number.
    var batch: UInt64
    /// The size that the entries must not exceed; nil for any. It is at least the `nextBytes` of
    /// the last batch.
    var maxBytes: Int?
}

/// Closes a subscription. There is no reply.
package struct JournalCancelMessage: Equatable {
    package init() {}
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
package struct JournalBatchMessage: Equatable {
    /// The longest time for which an owner holds credit without sending a batch.
    static let progressInterval = Duration.milliseconds(500)

    enum Status: UInt8 {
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
    struct Interval: Equatable {
        /// The moment at which a move made the node an owner.
        struct Takeover: Equatable {
            var epoch: UInt64
            /// The number of the previous owners that include a member of every quorum.
            var intersection: Int
        }

        /// The moment at which the node gave up the partition.
        struct End: Equatable {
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
package struct JournalInspectMessage: Equatable {
    static let maxKeys = 10_000

    /// The reader's position in the receiver's journal; nil if it has none.
    var position: JournalPosition?
    /// The offset from which the reader has read without a hole, and an upper bound on the versions
    /// that the receiver had stored before it.
    var firstOffset: UInt64 = 0
    var priorClock = HybridTimestamp(rawValue: 0)
    var keys: [GrepvineKey]
}

/// The reply to a `JournalInspectMessage`.
package struct JournalInspectReply: Equatable {
    struct Item: Equatable {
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

/// Asks an owner for the end of its journal, and for the evidence that can make it a witness of
/// some partitions (rule F4). The owner replies at once, unless its journal is off.
package struct JournalProbeMessage: Equatable {
    var partitions = PartitionSet()
    /// The end of the reader's last hole in the receiver's journal.
    var enteredAt = Instant.start
}

/// The reply to a `JournalProbeMessage`. The evidence for a partition counts from its floor or from
/// `enteredAt`, whichever is later.
package struct JournalProbeReply: Equatable {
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
package struct JournalActivationMessage: Equatable {
    /// The time for which the journal must stay active, in whole milliseconds.
    package var remaining: Duration
}

extension JournalSubscribeMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalSubscribe

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 128)
        body.write(flags: filter.includesExpiries, filter.scope != nil, start == .head)
        if case .position(let position) = start { body.write(position) } else { body.write(0, 0) }
        body.write(UInt32(clamping: maxEntries))
        body.write(UInt32(clamping: maxBytes))
        body.write(UInt32(filter.prefix.count))
        body.write(raw: filter.prefix)
        filter.scope?.write(to: &body)
        if let grep = filter.grep { body.write(raw: Request.grep(grep).encoded()) }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let flags = reader.readUInt8(), flags < 8, let position = reader.readPosition(),
            let maxEntries = reader.readUInt32(), let maxBytes = reader.readUInt32(),
            let length = reader.readUInt32(), let prefix = reader.read(count: Int(length))
        else { return nil }
        var filter = ChangeFilter(prefix: Array(prefix), includesExpiries: flags & 1 != 0)
        if flags & 2 != 0 {
            guard let scope = KeyScope(reading: &reader) else { return nil }
            filter.scope = scope
        }
        if reader.remaining > 0 {
            let rest = UnsafeRawBufferPointer(rebasing: body.suffix(reader.remaining))
            guard case .grep(let query)? = try? Request(decoding: rest) else { return nil }
            filter.grep = query
        }
        let start: Start =
            flags & 4 != 0 ? .head : position.journal == 0 ? .oldest : .position(position)
        self.init(
            filter: filter, start: start, maxEntries: Int(maxEntries), maxBytes: Int(maxBytes))
    }
}

extension JournalCreditMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalCredit

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16)
        body.write(batch)
        if let maxBytes { body.write(UInt64(maxBytes)) }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= 8 else { return nil }
        self.init(batch: body.word(at: 0))
        if body.count >= 16 { maxBytes = Int(clamping: body.word(at: 8)) }
    }
}

extension JournalCancelMessage: EmptyMessage {
    package static let kind = PeerMessageKind.journalCancel
}

extension JournalActivationMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalActivation

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 4)
        body.write(UInt32(clamping: remaining.wholeMilliseconds))
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let milliseconds = reader.readUInt32() else { return nil }
        self.init(remaining: .milliseconds(Int(milliseconds)))
    }
}

extension JournalBatchMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalBatch

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 64 + 96 * entries.count)
        body.write(number)
        body.write(status.rawValue)
        body.write(flags: followsHole, isAtHead, coverage != nil, nextBytes > 0)
        body.write(reached)
        body.write(oldest)
        body.write(instant: sentAt)
        if nextBytes > 0 { body.write(UInt32(clamping: nextBytes)) }
        coverage?.write(to: &body)
        body.write(UInt32(entries.count))
        var hits = HitList()
        for entry in entries {
            body.write(entry.next)
            entry.content.write(to: &body, &hits)
        }
        if !hits.isEmpty { hits.write(to: &body) }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let number = reader.readUInt64(),
            let status = reader.readUInt8().flatMap(Status.init(rawValue:)),
            let flags = reader.readUInt8(), flags < 16, let reached = reader.readPosition(),
            let oldest = reader.readUInt64(),
            let sentAt = reader.readInstant(),
            let nextBytes = flags & 8 == 0 ? UInt32(0) : reader.readUInt32()
        else { return nil }
        let coverage = flags & 4 == 0 ? nil : JournalCoverage(reading: &reader)
        guard flags & 4 == 0 || coverage != nil, let entries = Self.readEntries(&reader, of: body)
        else { return nil }
        self.init(
            number: number, status: status, followsHole: flags & 1 != 0, entries: entries,
            reached: reached, isAtHead: flags & 2 != 0, oldest: oldest,
            sentAt: sentAt, coverage: coverage, nextBytes: Int(nextBytes))
    }

    /// Reads the entries, and the list of their hits that ends the body.
    private static func readEntries(_ reader: inout ByteReader, of body: UnsafeRawBufferPointer)
        -> [Entry]?
    {
        guard let count = reader.readUInt32() else { return nil }
        var (entries, hitIndexes): ([Entry], [Int]) = ([], [])
        for _ in 0..<count {
            guard let next = reader.readUInt64(), let tag = reader.readUInt8()
            else { return nil }
            // A hit replaces its placeholder below.
            if tag == Entry.Content.hitTag { hitIndexes.append(entries.count) }
            guard
                let content = tag == Entry.Content.hitTag
                    ? .flush(.zero) : Entry.Content(tag, reading: &reader)
            else { return nil }
            entries.append(Entry(next: next, content: content))
        }
        guard !hitIndexes.isEmpty else { return reader.remaining == 0 ? entries : nil }
        let rest = UnsafeRawBufferPointer(rebasing: body.suffix(reader.remaining))
        guard let hits = HitList(decoding: rest), hits.count == hitIndexes.count else { return nil }
        for (number, index) in hitIndexes.enumerated() {
            entries[index].content = .hit(PackedHit(number, of: hits))
        }
        return entries
    }
}

extension JournalBatchMessage.Entry.Content {
    fileprivate static let hitTag: UInt8 = 1

    fileprivate func write(to body: inout ByteWriter, _ hits: inout HitList) {
        switch self {
        case .change(let key, let state):
            body.write(UInt8(0))
            body.write(uint16Prefixed: key.bytes)
            state.write(to: &body)
        case .hit(let hit):
            body.write(Self.hitTag)
            if hits.isEmpty { hits = hit.list } else { hits.append(0, of: hit.list) }
        case .unsearched(let key, let version):
            body.write(UInt8(2))
            body.write(uint16Prefixed: key.bytes)
            body.write(version)
        case .flush(let version):
            body.write(UInt8(3))
            body.write(version)
        }
    }

    fileprivate init?(_ tag: UInt8, reading reader: inout ByteReader) {
        if tag == 0, let key = reader.readKey(), let state = ChangedState(reading: &reader) {
            self = .change(key, state)
        } else if tag == 2, let key = reader.readKey(), let version = reader.readVersion() {
            self = .unsearched(key, version)
        } else if tag == 3, let version = reader.readVersion() {
            self = .flush(version)
        } else {
            return nil
        }
    }
}

extension JournalInspectMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalInspect

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16 + 32 * keys.count)
        body.write(position ?? JournalPosition(journal: 0, offset: 0))
        body.write(firstOffset, priorClock.rawValue)
        for key in keys { body.write(uint16Prefixed: key.bytes) }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let position = reader.readPosition(), let first = reader.readUInt64(),
            let clock = reader.readUInt64()
        else { return nil }
        self.init(
            position: position.journal == 0 ? nil : position, firstOffset: first,
            priorClock: HybridTimestamp(rawValue: clock), keys: [])
        while reader.remaining > 0 {
            guard keys.count < Self.maxKeys, let key = reader.readKey() else { return nil }
            keys.append(key)
        }
    }
}

extension JournalInspectReply: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalInspectReply

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 43 * items.count)
        for item in items {
            body.write(
                flags: item.isUnread, item.isExpiryUnread, item.state != nil, item.wasJournaled,
                item.wasExpiryJournaled)
            body.write(instant: item.floor ?? .start)
            body.write(item.stablePoint.rawValue)
            item.state?.write(to: &body)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        self.init(items: [])
        while let flags = reader.readUInt8() {
            guard flags < 32, let floor = reader.readInstant(), let stable = reader.readUInt64()
            else { return nil }
            let state = flags & 4 == 0 ? nil : ChangedState(reading: &reader)
            guard flags & 4 == 0 || state != nil else { return nil }
            items.append(
                Item(
                    state: state, isUnread: flags & 1 != 0, isExpiryUnread: flags & 2 != 0,
                    wasJournaled: flags & 8 != 0, wasExpiryJournaled: flags & 16 != 0,
                    floor: floor == .start ? nil : floor,
                    stablePoint: HybridTimestamp(rawValue: stable)))
        }
    }
}

extension JournalProbeMessage: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalProbe

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 136)
        partitions.write(to: &body)
        body.write(instant: enteredAt)
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let partitions = PartitionSet(reading: &reader), let time = reader.readInstant()
        else { return nil }
        self.init(partitions: partitions, enteredAt: time)
    }
}

extension JournalProbeReply: DecodablePeerMessage {
    package static let kind = PeerMessageKind.journalProbeReply

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 152 + 144 * matches.count)
        body.write(head)
        body.write(instant: coverageVersion)
        settled.write(to: &body)
        for (node, partitions) in matches.sorted(by: { $0.key < $1.key }) {
            body.write(node)
            partitions.write(to: &body)
        }
        return body.bytes
    }

    package init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard let head = reader.readPosition(), let version = reader.readInstant(),
            let settled = PartitionSet(reading: &reader)
        else { return nil }
        self.init(head: head, coverageVersion: version, settled: settled)
        while reader.remaining > 0 {
            guard let node = reader.readNodeID(),
                let partitions = PartitionSet(reading: &reader)
            else { return nil }
            matches[node] = partitions
        }
    }
}

extension ChangedState {
    private static let kinds: [GrepvineChange.Kind] = [.set, .delete, .expire]

    fileprivate func write(to body: inout ByteWriter) {
        body.write(version)
        body.write(UInt8(kind == .set ? 0 : kind == .delete ? 1 : 2))
        body.write(contentType.rawValue)
        body.write(time: expiry)
    }

    fileprivate init?(reading reader: inout ByteReader) {
        guard let version = reader.readVersion(), let kind = reader.readUInt8(),
            kind < Self.kinds.count, let type = reader.readUInt8(), let expiry = reader.readTime()
        else { return nil }
        self.init(
            version: version, kind: Self.kinds[Int(kind)],
            contentType: GrepvineContentType(rawValue: type),
            expiry: expiry.unlessZero)
    }
}

extension JournalCoverage {
    /// Writes runs of partitions that have equal intervals.
    fileprivate func write(to body: inout ByteWriter) {
        body.write(instant: version)
        var rest = intervals[...]
        while let interval = rest.first {
            let count = rest.prefix { $0 == interval }.count
            body.write(UInt16(count))
            body.write(instant: interval?.floor ?? .start)
            body.write(interval?.takeover?.epoch ?? 0)
            body.write(UInt8(clamping: interval?.takeover?.intersection ?? 0))
            body.write(interval?.end?.epoch ?? 0, interval?.end?.offset ?? 0)
            rest = rest.dropFirst(count)
        }
    }

    fileprivate init?(reading reader: inout ByteReader) {
        guard let version = reader.readInstant() else { return nil }
        self.init(version: version, intervals: [])
        while intervals.count < Partition.count {
            guard let count = reader.readUInt16().map(Int.init),
                (1...Partition.count - intervals.count).contains(count),
                let floor = reader.readInstant(), let first = reader.readUInt64(),
                let intersection = reader.readUInt8(), let last = reader.readUInt64(),
                let offset = reader.readUInt64()
            else { return nil }
            let interval = Interval(
                floor: floor,
                takeover: first == 0 ? nil : .init(epoch: first, intersection: Int(intersection)),
                end: last == 0 ? nil : .init(epoch: last, offset: offset))
            intervals += repeatElement(floor == .start ? nil : interval, count: count)
        }
    }
}

extension GrepvineTime {
    /// The time, or nil for the 0 that encodes its absence.
    fileprivate var unlessZero: GrepvineTime? { milliseconds == 0 ? nil : self }
}

extension ByteWriter {
    fileprivate mutating func write(
        flags first: Bool, _ second: Bool, _ third: Bool, _ fourth: Bool = false,
        _ fifth: Bool = false
    ) {
        let low = UInt8(first ? 1 : 0) | UInt8(second ? 2 : 0) | UInt8(third ? 4 : 0)
        write(low | UInt8(fourth ? 8 : 0) | UInt8(fifth ? 16 : 0))
    }

    mutating func write(instant: Instant) { write(UInt64(bitPattern: instant.nanoseconds)) }

    fileprivate mutating func write(_ position: JournalPosition) {
        write(position.journal, position.offset)
    }

    fileprivate mutating func write(time: GrepvineTime?) {
        write(UInt64(bitPattern: time?.milliseconds ?? 0))
    }
}

extension ByteReader {
    fileprivate mutating func readPosition() -> JournalPosition? {
        guard let journal = readUInt64(), let offset = readUInt64() else { return nil }
        return JournalPosition(journal: journal, offset: offset)
    }

    fileprivate mutating func readTime() -> GrepvineTime? {
        readUInt64().map { GrepvineTime(milliseconds: Int64(bitPattern: $0)) }
    }

    mutating func readInstant() -> Instant? {
        readUInt64().map { Instant(nanoseconds: Int64(bitPattern: $0)) }
    }

    fileprivate mutating func readKey() -> GrepvineKey? {
        readUInt16Prefixed().map(Array.init).flatMap { $0.isEmpty ? nil : GrepvineKey($0) }
    }
}
