import GrepvineDataTypes
import GrepvineDistCore
package import GrepvineEngine
import GrepvineReplication
import GrepvineServices
package import GrepvineStorage
package import GrepvineTransport

/// Parses commands in batches and prefetches the memory that they will access.
extension RedisConnection {
    /// Maximum input size in bytes that `prepare` parses ahead of time. Longer input is a pipeline
    /// or a large value.
    private static let maxPreparedInput = 512

    /// Parses a short input ahead of time and adds its key to `prefetches`, so that the caller can
    /// prefetch for many connections at once. `receive` must be called before the input changes.
    ///
    /// Returns false if nothing was parsed, as for a long input. A pipeline is prefetched as its
    /// own batch, because prefetching for many pipelines would overflow the CPU caches.
    package func prepare(
        _ input: borrowing IOBuffer, node: borrowing Node, output: borrowing IOBuffer,
        into prefetches: inout [RecordStore.Prefetch]
    ) -> Bool {
        guard input.count <= Self.maxPreparedInput, wantsInput, caller.isAuthenticated,
            !output.isBacklogged,
            pendingCommand == nil, !decoder.isSkipping
        else { return false }
        prepared = parseBatch(input.readable, node)
        // For a batch of several commands, `parseBatch` has already issued the prefetches.
        if batch.count == 1, accessesStoreImmediately(node), let hash = hashes.first {
            prefetches.append(hash)
        }
        return true
    }

    /// Returns the batch parsed by `prepare`. If back-pressure now applies, discards it so that it
    /// is parsed again later.
    func takePrepared(_ output: borrowing IOBuffer) -> ParsedBatch? {
        guard let ahead = prepared else { return nil }
        prepared = nil
        if wantsInput, !output.isBacklogged { return ahead }
        batch.removeAll(keepingCapacity: true)
        decoder.reset()
        return nil
    }

    /// The result of `parseBatch`: the number of bytes parsed and the reason for stopping.
    struct ParsedBatch {
        var length = 0
        /// True if the batch is followed by a line of an HTTP request.
        var isHTTP = false
        /// The size limit that the command after the batch exceeded, if any.
        var limitViolation: RESPLimitViolation?
        var error: RESPProtocolError?
        /// True if the input holds no further complete command.
        var isExhausted = false
    }

    /// Parses up to `batchSize` commands and prefetches their keys. An inline command forms its own
    /// batch, because parsing modifies its bytes and cannot be repeated.
    func parseBatch(
        _ bytes: UnsafeMutableRawBufferPointer, _ node: borrowing Node
    ) -> ParsedBatch {
        // The limit on values is a cluster setting, and can change. The decoder lets oversized keys
        // through, because the node rejects them with a more specific error.
        let maxBulkLength = max(node.context.limits.maxValueSize, Key.maxLength + 1)
        // A login lifts the limits for the next command, so that is not parsed ahead.
        let isAuthenticated = caller.isAuthenticated
        decoder.limits =
            isAuthenticated
            ? RESPLimits(
                maxBulkLength: maxBulkLength, maxCommandLength: node.context.limits.maxCommandSize)
            : Self.limitsBeforeLogin
        hashes.removeAll(keepingCapacity: true)
        var parsedBatch = ParsedBatch()
        parsing: while batch.count < (isAuthenticated ? Self.batchSize : 1) {
            let rest = UnsafeMutableRawBufferPointer(rebasing: bytes[parsedBatch.length...])
            let isInline = rest.first.map { $0 != UInt8(ascii: "*") } ?? false
            if isInline, !batch.isEmpty { break parsing }
            switch decoder.next(rest, keepingEarlier: !batch.isEmpty) {
            case .needMore:
                parsedBatch.isExhausted = true
                break parsing
            case .tooLarge(let reason):
                parsedBatch.limitViolation = reason
                break parsing
            case .invalid(let reason):
                parsedBatch.error = reason
                parsedBatch.isExhausted = true
                break parsing
            case .command(let command):
                parsedBatch.length += command.length
                if isInline, isHTTP(command) {
                    parsedBatch.isHTTP = true
                    break parsing
                }
                if command.count > 0 { batch.append(parse(command, parsedBatch.length, node)) }
                if isInline, !batch.isEmpty { break parsing }
                // The commands after a script wait for its reply, and would be parsed again then.
                if let name = batch.last?.name, Self.isScript(name),
                    parsedBatch.length < bytes.count
                {
                    break parsing
                }
            }
        }
        if batch.count > 1, accessesStoreImmediately(node) {
            hashes.withUnsafeBufferPointer { node.replica.store.prefetch($0) }
        }
        return parsedBatch
    }

    /// Whether prefetching pays off for the parsed commands. Unlike GET and SET, most commands look
    /// at the local record before they ask other replicas.
    private func accessesStoreImmediately(_ node: borrowing Node) -> Bool {
        node.accessesStoreImmediately(readingAt: state.readLevel)
            || batch.contains {
                $0.name != Self.get && $0.name != Self.set && $0.name != Self.setex
            }
    }

    /// Hashes of the keys of the parsed multi-key commands, except each command's first key, which
    /// `hashes` already holds.
    func additionalKeyHashes(_ node: borrowing Node) -> [RecordStore.Prefetch] {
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
    private func parse(_ command: RESPCommand, _ end: Int, _ node: borrowing Node) -> ParsedCommand
    {
        let name = Self.packed(decoder[command, 0])
        guard command.count > 1, !Self.isScript(name) else {
            return ParsedCommand(
                command: command, end: end, name: name, partition: Partition(number: 0),
                hash: KeyHash(bits: 0))
        }
        let key = decoder[command, 1]
        let partition = Slot(of: key.bytes).partition
        let hash = node.replica.store.hash(of: key, partition: partition)
        let replaces = name == Self.set || name == Self.setex
        hashes.append(RecordStore.Prefetch(hash, for: replaces ? .write : .value))
        return ParsedCommand(
            command: command, end: end, name: name, partition: partition, hash: hash)
    }

    /// Whether a packed name is EVAL or EVALSHA, whose first argument is not a key.
    private static func isScript(_ name: UInt64) -> Bool {
        name == 0x65_76_61_6c || name == 0x65_76_61_6c_73_68_61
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
