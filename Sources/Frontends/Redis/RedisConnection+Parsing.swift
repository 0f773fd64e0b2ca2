import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineEngine
package import GrepvineStorage
package import GrepvineTransport

/// Parsing a batch of commands, and fetching the memory that it will need.
extension RedisConnection {
    /// More input than this is a pipeline, or a large value.
    private static let shortInput = 512

    /// Parses a short input and says which keys it will touch, so that their memory can be fetched
    /// together with that of other connections. `receive` must follow before anything else
    /// happens to the input. False for longer input: a pipeline is a batch of its own, and what is
    /// fetched for many of them would be gone from the caches again.
    package func prepare(
        _ input: borrowing IOBuffer, node: borrowing Node, output: borrowing IOBuffer,
        into prefetches: inout [RecordStore.Prefetch]
    ) -> Bool {
        guard input.count <= Self.shortInput, wantsInput, output.count < Self.pauseOutput,
            asking == nil, !decoder.isPassing
        else { return false }
        prepared = gather(input.readable, node)
        // Of a longer batch `gather` has begun to fetch everything by itself.
        if batch.count == 1, node.usesStoreAtOnce(readingAt: state.readLevel),
            let hash = hashes.first
        {
            prefetches.append(hash)
        }
        return true
    }

    /// What `prepare` made, unless it must be parsed again because nothing may be done now.
    func takePrepared(_ output: borrowing IOBuffer) -> Gathered? {
        guard let ahead = prepared else { return nil }
        prepared = nil
        if wantsInput, output.count < Self.pauseOutput { return ahead }
        batch.removeAll(keepingCapacity: true)
        decoder.restart()
        return nil
    }

    struct Gathered {
        var length = 0
        /// Behind them somebody speaks HTTP.
        var isHTTP = false
        /// Why the command after the batch was refused.
        var refusal: RESPRefusal?
        var error: RESPProtocolError?
        /// There is no further whole command.
        var isAll = false
    }

    /// Parses up to a batch of commands and starts to fetch what they will touch. An inline
    /// command makes a batch of its own, because parsing it changes its bytes for good.
    func gather(
        _ bytes: UnsafeMutableRawBufferPointer, _ node: borrowing Node
    ) -> Gathered {
        hashes.removeAll(keepingCapacity: true)
        var gathered = Gathered()
        gathering: while batch.count < Self.batchSize {
            let rest = UnsafeMutableRawBufferPointer(rebasing: bytes[gathered.length...])
            let isInline = rest.first.map { $0 != UInt8(ascii: "*") } ?? false
            if isInline, !batch.isEmpty { break gathering }
            switch decoder.next(rest, keepingEarlier: !batch.isEmpty) {
            case .needMore:
                gathered.isAll = true
                break gathering
            case .refused(let reason):
                gathered.refusal = reason
                break gathering
            case .invalid(let reason):
                gathered.error = reason
                gathered.isAll = true
                break gathering
            case .command(let command):
                gathered.length += command.length
                if isInline, isHTTP(command) {
                    gathered.isHTTP = true
                    break gathering
                }
                if command.count > 0 { batch.append(parse(command, gathered.length, node)) }
                if isInline, !batch.isEmpty { break gathering }
            }
        }
        if batch.count > 1, node.usesStoreAtOnce(readingAt: state.readLevel) {
            hashes.withUnsafeBufferPointer { node.replica.store.prefetch($0) }
        }
        return gathered
    }

    /// Hashes of the keys after the first in each command of the batch.
    func furtherHashes(_ node: borrowing Node) -> [RecordStore.Prefetch] {
        var hashes: [RecordStore.Prefetch] = []
        for parsed in batch where parsed.command.count > 2 && parsed.name != Self.set {
            guard let keys = RESPCommandSpec.named(decoder[parsed.command, 0])?.keys, keys.step > 0
            else { continue }
            let last = keys.last < 0 ? parsed.command.count + keys.last : keys.last
            for number in stride(from: keys.first, through: last, by: keys.step) where number > 1 {
                let key = decoder[parsed.command, number]
                let hash = node.replica.store.hash(
                    of: key, partition: Slot(of: key.bytes).partition)
                hashes.append(RecordStore.Prefetch(hash, for: .value))
            }
        }
        return hashes
    }

    /// A line of an HTTP request. Browsers send them wherever a web page tells them to, with
    /// whatever the page likes behind them, so nothing more of such a client is looked at.
    private func isHTTP(_ command: RESPCommand) -> Bool {
        let arguments = decoder.arguments(of: command)
        guard let name = arguments.first, let last = arguments.last else { return false }
        return name.contains(UInt8(ascii: ":")) || last.starts(with: "HTTP/".utf8)
            || name.elementsEqual("POST".utf8)
    }

    @inline(__always)
    private func parse(_ command: RESPCommand, _ end: Int, _ node: borrowing Node) -> Parsed {
        let name = Self.packed(decoder[command, 0])
        guard command.count > 1 else {
            return Parsed(
                command: command, end: end, name: name, partition: Partition(number: 0),
                hash: KeyHash(bits: 0))
        }
        let key = decoder[command, 1]
        let partition = Slot(of: key.bytes).partition
        let hash = node.replica.store.hash(of: key, partition: partition)
        let replaces = name == Self.set || name == Self.setex
        hashes.append(RecordStore.Prefetch(hash, for: replaces ? .write : .value))
        return Parsed(command: command, end: end, name: name, partition: partition, hash: hash)
    }

    /// A name of up to eight letters as one word, in lower case; 0 for others.
    @inline(__always)
    static func packed(_ name: UnsafeRawBufferPointer) -> UInt64 {
        guard name.count <= 8 else { return 0 }
        var word: UInt64 = 0
        for byte in name { word = word << 8 | UInt64(byte | 0x20) }
        return word
    }
}
