import GrepvineReports

/// Size limits for a RESP command. Declared lengths are checked before the data is buffered.
package struct RESPLimits: Hashable, Sendable {
    package var maxArguments: Int
    /// The maximum size of one argument, in bytes. The payload of RESTORE is exempt.
    package var maxBulkLength: Int
    /// The maximum size of an entire command, in bytes.
    package var maxCommandLength: Int
    /// The maximum size of an inline command (a plain text line without length prefixes), in bytes.
    package var maxInlineLength: Int

    /// Redis's default limit on a bulk string (512 MiB). A larger declared length is a protocol
    /// error rather than an oversized command.
    static let protocolMaxBulkLength = 512 << 20

    package init(
        maxArguments: Int = 1 << 22, maxBulkLength: Int = 64 << 20,
        maxCommandLength: Int = 128 << 20,
        maxInlineLength: Int = 64 << 10
    ) {
        precondition(
            maxCommandLength <= Int(UInt32.max),
            "command limit of \(maxCommandLength) bytes does not fit in 32 bits")
        self.maxArguments = maxArguments
        self.maxBulkLength = maxBulkLength
        self.maxCommandLength = maxCommandLength
        self.maxInlineLength = maxInlineLength
    }
}

/// A handle to a fully parsed command. Get its arguments from `RESPCommandDecoder.arguments(of:)`.
package struct RESPCommand {
    var base: UnsafeMutablePointer<UInt8>
    let first: Int
    /// The number of arguments, including the command name. Zero means an empty line or empty
    /// array, which the caller consumes without replying.
    package let count: Int
    /// The encoded size of the command, in bytes. The caller consumes this many.
    package internal(set) var length: Int
    /// Whether the arguments have been moved out of the input.
    var isCopy = false
}

/// The result of trying to decode one RESP command.
package enum RESPCommandDecodeResult {
    case command(RESPCommand)
    /// The command is incomplete; retry when at least this many of its bytes are available.
    case needMore(Int)
    /// The command's declared lengths exceed a limit. The caller replies with an error and discards
    /// the command with `skip(over:)` before decoding the next one.
    case tooLarge(RESPLimitViolation)
    case invalid(RESPProtocolError)
}

/// The size limit that a RESP command exceeded.
package enum RESPLimitViolation: Hashable, Sendable {
    /// One argument is too large; the payload is its declared size in bytes.
    case argument(Int)
    /// The command in total is larger than `limit` bytes.
    case command(limit: Int)
}

/// An incremental, zero-copy parser for RESP commands: arrays of bulk strings, and inline commands.
/// The decoder remembers its progress in an incomplete command, so call it again with the same
/// bytes plus the new input. The bytes may move in memory between calls.
package struct RESPCommandDecoder: ~Copyable, @unchecked Sendable {
    // Sendable: the argument table is reachable only through this noncopyable value.

    private static let initialCapacity = 64

    package var limits: RESPLimits
    private var table: UnsafeMutablePointer<RESPArgumentRange>
    /// The number of entries allocated for the argument table.
    package private(set) var tableCapacity = initialCapacity
    /// `first` is the index of the current command's first argument in the table of parsed argument
    /// ranges; `used` is the next free index.
    private var first = 0
    private var used = 0
    /// The number of arguments of the current command still to be parsed; -1 until its array header
    /// is read.
    private var remainingArguments = -1
    /// The offset of the first unparsed byte within the current command.
    private var position = 0
    /// Whether an oversized command is still being discarded. While true, `position` is the number
    /// of bytes to skip before that command's next argument.
    package private(set) var isSkipping = false

    package init(limits: RESPLimits = RESPLimits()) {
        self.limits = limits
        table = .allocate(capacity: Self.initialCapacity)
    }

    deinit { table.deallocate() }

    /// Decodes the command at the start of `bytes`. Inline commands are unquoted in place.
    ///
    /// The arguments are valid until the bytes change or `next` is called without `keepingEarlier`.
    /// With `keepingEarlier`, previously decoded commands stay valid, so the caller can parse a
    /// batch ahead of executing it.
    package mutating func next(
        _ bytes: UnsafeMutableRawBufferPointer, keepingEarlier: Bool = false
    ) -> RESPCommandDecodeResult {
        if !keepingEarlier, first > 0 { dropFinishedCommands() }
        guard bytes.count > position, let start = bytes.baseAddress else {
            return .needMore(position + 1)
        }
        let base = start.assumingMemoryBound(to: UInt8.self)
        if remainingArguments < 0 {
            guard base[0] == UInt8(ascii: "*") else { return inlineCommand(base, bytes.count) }
            switch RESPLengthParseResult.parse(base, from: 1, to: bytes.count) {
            case .incomplete: return .needMore(bytes.count + 1)
            case .length(let count, let next) where count <= limits.maxArguments:
                remainingArguments = max(count, 0)
                position = next
            default: return .invalid(.invalidMultibulkLength)
            }
        }
        return arguments(base, bytes.count)
    }

    /// Returns the argument at `index`. The command must still be valid; see `next`.
    package subscript(_ command: RESPCommand, _ index: Int) -> UnsafeRawBufferPointer {
        arguments(of: command)[index]
    }

    /// Returns all arguments of `command`, which must still be valid; see `next`.
    @inline(__always)
    package func arguments(of command: RESPCommand) -> RESPArguments {
        RESPArguments(
            of: UnsafeRawPointer(command.base),
            UnsafeBufferPointer(start: table + command.first, count: command.count))
    }

    /// Copies the arguments of a command, and inserts a prefix before some of them.
    ///
    /// - Parameters:
    ///   - copy: Space for the command's length and the prefixes.
    ///   - positions: Distinct and in ascending order.
    mutating func move(
        _ command: inout RESPCommand, to copy: UnsafeMutablePointer<UInt8>,
        prefixing positions: [Int],
        with prefix: [UInt8]
    ) {
        var end = 0
        var remaining = positions[...]
        for index in 0..<command.count {
            let range = table[command.first + index]
            let start = end
            if remaining.first == index {
                remaining.removeFirst()
                (copy + end).update(from: prefix, count: prefix.count)
                end += prefix.count
            }
            (copy + end).update(from: command.base + Int(range.offset), count: Int(range.count))
            end += Int(range.count)
            table[command.first + index] = RESPArgumentRange(
                offset: UInt32(start), count: UInt32(end - start))
        }
        command.base = copy
        command.isCopy = true
    }

    /// Discards all parser state, including a partially parsed or partially skipped command. The
    /// caller must supply that command's bytes again.
    package mutating func reset() {
        first = 0
        used = 0
        remainingArguments = -1
        position = 0
        isSkipping = false
    }

    /// Frees an argument table that has grown for a command with many arguments. Call when the
    /// connection is idle.
    package mutating func shrink() {
        guard remainingArguments < 0, tableCapacity > Self.initialCapacity else { return }
        first = 0
        used = 0
        tableCapacity = Self.initialCapacity
        table.deallocate()
        table = .allocate(capacity: tableCapacity)
    }
}

extension RESPCommandDecoder {
    private mutating func arguments(
        _ base: UnsafeMutablePointer<UInt8>, _ end: Int
    ) -> RESPCommandDecodeResult {
        var offset = position
        while remainingArguments > 0 {
            guard offset < end else { return wait(at: offset, for: offset + 1) }
            guard base[offset] == UInt8(ascii: "$") else {
                return .invalid(.expectedBulk(got: base[offset]))
            }
            guard
                case .length(let count, let start) = RESPLengthParseResult.parse(
                    base, from: offset &+ 1, to: end)
            else { return handleUnparsedLength(base, offset, end) }
            let next = start &+ count &+ 2
            let fits = count <= limits.maxBulkLength || isAtRestorePayload(base)
            guard count >= 0, fits, next <= limits.maxCommandLength else {
                return reject(argument: count, end: next, fits: fits)
            }
            guard next <= end else { return wait(at: offset, for: next) }
            guard base[next &- 2] == UInt8(ascii: "\r"), base[next &- 1] == UInt8(ascii: "\n")
            else { return .invalid(.missingTerminator) }
            append(offset: start, count: count)
            remainingArguments &-= 1
            offset = next
        }
        return .command(finish(base, length: offset))
    }

    private mutating func handleUnparsedLength(
        _ base: UnsafeMutablePointer<UInt8>, _ offset: Int, _ end: Int
    ) -> RESPCommandDecodeResult {
        if case .incomplete = RESPLengthParseResult.parse(base, from: offset + 1, to: end) {
            return wait(at: offset, for: end + 1)
        }
        return .invalid(.invalidBulkLength)
    }

    /// Whether the next argument is the payload of RESTORE or RESTORE-ASKING.
    @inline(never)
    private func isAtRestorePayload(_ base: UnsafeMutablePointer<UInt8>) -> Bool {
        guard used - first == 3, table[first].count >= 7 else { return false }
        let name = UnsafeBufferPointer(start: base + Int(table[first].offset), count: 7)
        return name.elementsEqual("restore".utf8) { $0 | 0x20 == $1 }
    }

    private mutating func reject(argument count: Int, end: Int, fits: Bool)
        -> RESPCommandDecodeResult
    {
        guard count >= 0, count <= RESPLimits.protocolMaxBulkLength else {
            return .invalid(.invalidBulkLength)
        }
        used = first
        remainingArguments -= 1
        position = end
        isSkipping = true
        return .tooLarge(fits ? .command(limit: limits.maxCommandLength) : .argument(count))
    }

    /// Returns how many leading bytes belong to the oversized command; the caller consumes them.
    /// The command has been fully skipped once `isSkipping` is false; until then, call again with
    /// more input.
    package mutating func skip(
        over bytes: UnsafeMutableRawBufferPointer
    ) throws(RESPProtocolError) -> Int {
        var skipped = 0
        while isSkipping {
            let step = min(position, bytes.count - skipped)
            skipped += step
            position -= step
            guard position == 0 else { break }
            guard remainingArguments > 0 else {
                remainingArguments = -1
                isSkipping = false
                break
            }
            guard skipped < bytes.count, let start = bytes.baseAddress else { break }
            guard bytes[skipped] == UInt8(ascii: "$") else {
                throw .expectedBulk(got: bytes[skipped])
            }
            let base = start.assumingMemoryBound(to: UInt8.self)
            switch RESPLengthParseResult.parse(base, from: skipped + 1, to: bytes.count) {
            case .incomplete: return skipped
            case .length(let count, let next) where 0...RESPLimits.protocolMaxBulkLength ~= count:
                position = next - skipped + count + 2
                remainingArguments -= 1
            default: throw .invalidBulkLength
            }
        }
        return skipped
    }

    private mutating func wait(at offset: Int, for total: Int) -> RESPCommandDecodeResult {
        position = offset
        return .needMore(total)
    }

    private mutating func finish(_ base: UnsafeMutablePointer<UInt8>, length: Int) -> RESPCommand {
        let command = RESPCommand(base: base, first: first, count: used - first, length: length)
        first = used
        remainingArguments = -1
        position = 0
        return command
    }

    private mutating func inlineCommand(
        _ base: UnsafeMutablePointer<UInt8>, _ end: Int
    ) -> RESPCommandDecodeResult {
        let bound = min(end, limits.maxInlineLength)
        while position < bound, base[position] != UInt8(ascii: "\n") { position += 1 }
        guard position < bound else {
            return end >= limits.maxInlineLength ? .invalid(.inlineTooLong) : .needMore(end + 1)
        }
        let length = position + 1
        let line =
            position > 0 && base[position - 1] == UInt8(ascii: "\r") ? position - 1 : position
        var tokenizer = RESPInlineTokenizer(bytes: base, end: line)
        while true {
            switch tokenizer.next() {
            case .argument(let offset, let count): append(offset: offset, count: count)
            case .end: return .command(finish(base, length: length))
            case .unbalanced: return .invalid(.unbalancedQuotes)
            }
        }
    }

    private mutating func append(offset: Int, count: Int) {
        if used == tableCapacity { grow() }
        table[used] = RESPArgumentRange(
            offset: UInt32(truncatingIfNeeded: offset), count: UInt32(truncatingIfNeeded: count))
        used &+= 1
    }

    @inline(never)
    private mutating func grow() {
        let larger = UnsafeMutablePointer<RESPArgumentRange>.allocate(capacity: tableCapacity * 2)
        larger.update(from: table, count: used)
        table.deallocate()
        table = larger
        tableCapacity *= 2
    }

    /// Removes the arguments of finished commands from the table, keeping those of a partially
    /// parsed command.
    private mutating func dropFinishedCommands() {
        if used > first { table.update(from: table + first, count: used - first) }
        used -= first
        first = 0
    }
}
