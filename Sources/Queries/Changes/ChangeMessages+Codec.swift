import GrepvineDistCore
package import GrepvineReplication
import GrepvineTransport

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
            version: version, kind: Self.kinds[Int(kind)], contentType: ContentType(rawValue: type),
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

extension WallTime {
    /// The time, or nil for the 0 that encodes its absence.
    fileprivate var unlessZero: WallTime? { milliseconds == 0 ? nil : self }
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

    fileprivate mutating func write(time: WallTime?) {
        write(UInt64(bitPattern: time?.milliseconds ?? 0))
    }
}

extension ByteReader {
    fileprivate mutating func readPosition() -> JournalPosition? {
        guard let journal = readUInt64(), let offset = readUInt64() else { return nil }
        return JournalPosition(journal: journal, offset: offset)
    }

    fileprivate mutating func readTime() -> WallTime? {
        readUInt64().map { WallTime(milliseconds: Int64(bitPattern: $0)) }
    }

    mutating func readInstant() -> Instant? {
        readUInt64().map { Instant(nanoseconds: Int64(bitPattern: $0)) }
    }

    fileprivate mutating func readKey() -> Key? {
        readUInt16Prefixed().map(Array.init).flatMap { $0.isEmpty ? nil : Key($0) }
    }
}
