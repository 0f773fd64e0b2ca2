import GrepvineDistCore
import GrepvineScan
import GrepvineStorage
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

/// Reads the journal of the first node of a cluster, in place of a coordinator on the third.
final class JournalReader {
    let cluster: ThreeNodeCluster
    var owner: TestNode { cluster.nodes[0] }
    /// The batches that have arrived, by subscription.
    private(set) var batches: [UInt64: [JournalBatchMessage]] = [:]
    /// The number of tasks that were passed to the matcher.
    private(set) var tasks = 0
    private var inspected: JournalInspectReply?
    private var writes: UInt64 = 0
    private var peer: NodeID { cluster.nodes[2].node.id }

    init(_ configure: (inout NodeConfiguration) -> Void = { _ in }) {
        cluster = ThreeNodeCluster(configure)
        cluster.delayed = (0, 2)
    }

    func send<Message: DecodablePeerMessage>(_ message: Message, as id: UInt64 = 1) {
        send(Message.kind, message.encoded(), as: id)
    }

    func send(_ kind: PeerMessageKind, _ body: [UInt8] = [], as id: UInt64 = 1) {
        let header = FrameHeader(kind: kind.rawValue, requestID: id)
        body.withUnsafeBytes {
            owner.node.handle(.frame(header, body: $0, from: peer), at: owner.now)
        }
        collect()
    }

    /// Opens a subscription and returns its first batch.
    @discardableResult
    func subscribe(
        _ filter: ChangeFilter = ChangeFilter(), from start: JournalSubscribeMessage.Start = .head,
        maxEntries: Int = 1000, as id: UInt64 = 1
    ) -> JournalBatchMessage? {
        send(JournalSubscribeMessage(filter: filter, start: start, maxEntries: maxEntries), as: id)
        return batches[id]?.last
    }

    func grant(_ id: UInt64 = 1) {
        send(JournalCreditMessage(batch: UInt64(batches[id]?.count ?? 0)), as: id)
    }

    /// Gives credit, and returns the entries that arrive until the owner has no more to send.
    func read(_ id: UInt64 = 1) -> [JournalBatchMessage.Entry.Content] {
        let first = batches[id]?.count ?? 0
        var idleSteps = 0
        while idleSteps < 3 {
            let count = batches[id]?.count
            grant(id)
            advance(PassPacing.minInterval)
            idleSteps = batches[id]?.count == count ? idleSteps + 1 : 0
        }
        return (batches[id] ?? []).dropFirst(first).flatMap(\.entries).map(\.content)
    }

    /// - Parameter enteredAt: The reader's first offset, if it began after all writes.
    func inspect(_ keys: [GrepvineKey], from position: JournalPosition?, enteredAt: UInt64? = nil)
        -> [JournalInspectReply.Item]
    {
        var message = JournalInspectMessage(position: position, keys: keys)
        if let enteredAt {
            message.firstOffset = enteredAt
            message.priorClock = owner.node.context.clock.latest
        }
        send(message)
        return inspected.take()?.items ?? []
    }

    /// Stores a value, or a tombstone for nil, on the first node only.
    @discardableResult
    func write(_ key: GrepvineKey, _ value: String? = "v", expiry: GrepvineTime? = nil)
        -> GrepvineVersion
    {
        writes += 1
        let clock = HybridTimestamp(rawValue: HybridTimestamp(owner.now.wall).rawValue + writes)
        let record = Record(
            key: key, version: GrepvineVersion(clock: clock, origin: 8),
            kind: value == nil ? .tombstone : .value, expiry: expiry,
            value: Array((value ?? "").utf8))
        _ = owner.node.withReplica { $0.mergeEncoded(record.encoded(), expected: nil, $1) }
        return record.version
    }

    /// Appends entries that no record backs, which is faster than writing.
    func append(_ count: Int) {
        let journal = owner.node.journalService.journal?.entries
        [UInt8(ascii: "x")].withUnsafeBytes { key in
            for _ in 0..<count { journal?.append(.delete, key, KeyHash(bits: 1), .zero) }
        }
    }

    func advance(_ time: Duration) {
        owner.advance(time)
        collect()
    }

    /// Runs the matcher, and takes the frames that the owner has sent.
    private func collect() {
        while !owner.node.effects.isEmpty {
            for effect in exchange(&owner.node.effects, with: []) {
                if case .match(.match) = effect { tasks += 1 }
                _ = owner.search(effect)
            }
        }
        owner.node.peers[peer]?.outbox.drain { bytes in
            var rest = bytes
            while case .frame(let header, let body, let length) = FrameDecoder().decode(rest) {
                if header.kind == JournalBatchMessage.kind.rawValue,
                    let batch = JournalBatchMessage(decoding: body.bytes)
                {
                    batches[header.requestID, default: []].append(batch)
                } else if header.kind == JournalInspectReply.kind.rawValue {
                    inspected = JournalInspectReply(decoding: body.bytes)
                }
                rest = UnsafeRawBufferPointer(rebasing: rest[length...])
            }
        }
    }
}

extension JournalBatchMessage.Entry.Content {
    /// The kind and the key, such as `set a`.
    var summary: String {
        func text(_ key: GrepvineKey) -> String { String(decoding: key.bytes, as: UTF8.self) }
        return switch self {
        case .change(let key, let state): "\(state.kind) \(text(key))"
        case .hit(let hit): "hit \(text(hit.key))"
        case .unsearched(let key, _): "unsearched \(text(key))"
        case .flush: "flush"
        case .move(let move): "move \(text(move.destination))"
        }
    }
}
