import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineEngine
package import GrepvineStorage
package import GrepvineTransport

/// Parses commands in batches and prefetches the memory that they will access.
extension RedisConnection {
    /// Input longer than this many bytes is a pipeline or a large value, and `prepare` skips it.
    private static let shortInput = 512

    /// Parses a short input ahead of time and adds its key to `prefetches`, so that the caller can
    /// prefetch for many connections at once. `receive` must be called before the input changes.
    ///
    /// Returns false if nothing was parsed, as for a long input. A pipeline is prefetched as its
    /// own batch, because prefetching for many pipelines would overflow the CPU caches.
    package func prepare(
        _ input: borrowing IOBuffer, node: borrowing Node, output: borrowing IOBuffer,
        into prefetches: inout [RecordStore.Prefetch]
    ) -> Bool {
        guard input.count <= Self.shortInput, wantsInput, output.count < Self.pauseOutput,
            asking == nil, !decoder.isPassing
        else { return false }
        prepared = gather(input.readable, node)
        // For a batch of several commands, `parseBatch` has already issued the prefetches.
        if batch.count == 1, node.usesStoreAtOnce(readingAt: state.readLevel),
            let hash = hashes.first
        {
            prefetches.append(hash)
        }
        return true
    }

    /// Returns the batch parsed by `prepare`. If back-pressure now applies, discards it so that it
    /// is parsed again later.
    func takePrepared(_ output: borrowing IOBuffer) -> Gathered? {
        guard let ahead = prepared else { return nil }
        prepared = nil
        if wantsInput, output.count < Self.pauseOutput { return ahead }
        batch.removeAll(keepingCapacity: true)
        decoder.restart()
        return nil
    }

    /// The result of `parseBatch`: the number of bytes parsed and the reason for stopping.
    struct Gathered {
        var length = 0
        /// True if the batch is followed by a line of an HTTP request.
        var isHTTP = false
        /// The size limit that the command after the batch exceeded, if any.
        var refusal: RESPRefusal?
        var error: RESPProtocolError?
        /// True if the input holds no further complete command.
        var isAll = false
    }

    /// Parses up to `batchSize` commands and prefetches their keys. An inline command forms its own
    /// batch, because parsing modifies its bytes and cannot be repeated.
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

    /// Returns true if an inline command looks like a line of an HTTP request. A web page can make
    /// a browser send arbitrary data to this port (cross-protocol scripting), so such a connection
    /// is closed.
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

    /// Packs a name of up to eight letters, in lower case, into one integer. Returns 0 for longer
    /// names.
    @inline(__always)
    static func packed(_ name: UnsafeRawBufferPointer) -> UInt64 {
        guard name.count <= 8 else { return 0 }
        var word: UInt64 = 0
        for byte in name { word = word << 8 | UInt64(byte | 0x20) }
        return word
    }
}
