package import GrepvineDistCore

/// A key and one of its versions, in the messages of a `ReadBarrier`.
struct BarrierEntry: Equatable, WireStruct {
    static let layout = WireLayout(Self.init, \.key, \.version)

    var key: GrepvineKey
    var version: GrepvineVersion
}

/// A question of a `ReadBarrier` to another owner, which keeps no state for it. It may be repeated.
package struct BarrierMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.barrier
    package static let layout = WireLayout(Self.init, \.partitions, \.step)

    enum Step: Equatable, WireValue {
        /// Requests the digests without the writes above `cut`, unless they add up to `sum`. The
        /// first request has no cut, and the receiver chooses one above all its writes.
        case compare(sum: UInt64, cut: HybridTimestamp?)
        /// Requests a page of keys and versions, from a hash in the receiver's order or from 0.
        case list(cursor: UInt64)
        /// Requests the state of keys, and the records that are newer than these versions.
        case fetch([BarrierEntry])

        func write(to body: inout ByteWriter) {
            switch self {
            case .compare(let sum, let cut): body.write(case: 0, sum, cut)
            case .list(let cursor): body.write(case: 1, cursor)
            case .fetch(let entries): body.write(case: 2, entries)
            }
        }

        static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
            switch try body.read(UInt8.self) {
            case 0: try .compare(sum: body.read(), cut: body.read())
            case 1: try .list(cursor: body.read())
            case 2: try .fetch(body.read())
            default: throw MalformedMessage()
            }
        }
    }

    var partitions: PartitionSet
    var step: Step
}

/// The answer to a `BarrierMessage`.
package struct BarrierReplyMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.barrierReply
    package static let layout = WireLayout(Self.init, \.horizons, \.answer)

    /// The keys and versions of some partitions.
    struct Page: Equatable, WireStruct {
        static let layout = WireLayout(Self.init, \.entries, \.finished, \.cursor, \.hasEvicted)

        var entries: [BarrierEntry] = []
        /// The partitions that end in this page.
        var finished = PartitionSet()
        /// Where a partition continues that has begun and not ended; 0 if there is none.
        var cursor: UInt64 = 0
        /// Whether a key that the owner does not list may have been evicted.
        var hasEvicted = false
    }

    /// An owner's state of one key.
    struct State: Equatable, WireStruct {
        static let layout = WireLayout(Self.init, \.version, \.isEvicted)

        /// The stored version, or the highest that may have been evicted; zero for neither.
        var version: GrepvineVersion
        var isEvicted = false
    }

    enum Answer: Equatable, WireValue {
        /// The owner counts towards no quorum of these partitions, and has not looked at the others.
        case declined(PartitionSet)
        /// One digest for each partition; none if they have the expected sum.
        case digests([UInt64], cut: HybridTimestamp)
        case page(Page)
        /// The states of the first keys of a request, and the records in their storage encoding.
        case records([State], [UInt8])

        func write(to body: inout ByteWriter) {
            switch self {
            case .declined(let partitions): body.write(case: 0, partitions)
            case .digests(let digests, let cut): body.write(case: 1, digests, cut)
            case .page(let page): body.write(case: 2, page)
            case .records(let states, let records): body.write(case: 3, states, records)
            }
        }

        static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
            switch try body.read(UInt8.self) {
            case 0: try .declined(body.read())
            case 1: try .digests(body.read(), cut: body.read())
            case 2: try .page(body.read())
            case 3: try .records(body.read(), body.read())
            default: throw MalformedMessage()
            }
        }
    }

    /// The purge horizons of the partitions whose keys or records the answer has.
    var horizons = HorizonList(entries: [])
    var answer: Answer
}
