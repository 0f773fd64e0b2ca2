import GrepvineDistCore

/// The location of one argument: the byte offsets of its ends from the start of the command.
package struct RESPArgumentRange: Sendable {
    let offset: UInt32
    private let end: UInt32

    init(offset: UInt32, count: UInt32) {
        self.offset = offset
        end = offset &+ count
    }

    var count: UInt32 { end &- offset }
}

/// The arguments of one RESP command, starting with the command name. They point into the input
/// buffer and are valid until the buffer or the decoder changes.
package struct RESPArguments: RandomAccessCollection {
    private let start: UnsafeRawPointer
    /// The first `RESPArgumentRange`, and the distance between two of them in bytes.
    private let (ranges, stride): (UnsafeRawPointer, Int)
    package let endIndex: Int

    /// Creates a view of the command whose bytes begin at `start`.
    package init(of start: UnsafeRawPointer, _ ranges: UnsafeBufferPointer<RESPArgumentRange>) {
        self.start = start
        self.ranges = UnsafeRawPointer(ranges.baseAddress) ?? start
        stride = MemoryLayout<RESPArgumentRange>.stride
        endIndex = ranges.count
    }

    /// Creates a view of the encoding of an `ArgumentVector`. Any two adjacent offsets in it form a
    /// range, because all supported processors are little-endian.
    fileprivate init(encoding: UnsafeRawPointer, count: Int) {
        start = encoding
        ranges = encoding
        stride = MemoryLayout<UInt32>.size
        endIndex = count
    }

    package var startIndex: Int { 0 }

    package subscript(index: Int) -> UnsafeRawBufferPointer {
        precondition(
            index >= 0 && index < endIndex,
            "argument index \(index) is out of range, the count is \(endIndex)")
        let range = ranges.loadUnaligned(
            fromByteOffset: index &* stride, as: RESPArgumentRange.self)
        return UnsafeRawBufferPointer(start: start + Int(range.offset), count: Int(range.count))
    }

    /// The total size of the name and arguments in bytes.
    var size: Int { reduce(0) { $0 + $1.count } }
}

extension ArgumentVector {
    init(_ arguments: RESPArguments) {
        var buffer = CommandBuffer(count: arguments.count, size: arguments.size)
        for argument in arguments { buffer.append(argument) }
        self = buffer.last
    }

    /// Calls `body` with a view of the command for a handler.
    func withView(_ body: (RESPArguments) -> Void) {
        // An encoding is never empty.
        encoding.withUnsafeBytes { body(RESPArguments(encoding: $0.baseAddress!, count: count)) }
    }
}

extension AtomicCommand {
    /// Copies the name of a command and the arguments that follow its key.
    init(droppingKeyOf arguments: RESPArguments) {
        let size = arguments.size - arguments[1].count
        var buffer = CommandBuffer(count: arguments.count - 1, size: size)
        for index in arguments.indices where index != 1 { buffer.append(arguments[index]) }
        self.init(buffer.last)
    }
}
