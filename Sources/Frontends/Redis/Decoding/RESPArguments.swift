/// The location of one argument: its byte offset from the start of the command, and its length.
package struct RESPArgumentRange: Sendable {
    let offset: UInt32
    let count: UInt32
}

/// The arguments of one RESP command, starting with the command name. They point into the input
/// buffer and are valid until the buffer or the decoder changes.
package struct RESPArguments: RandomAccessCollection {
    private let start: UnsafeRawPointer
    private let ranges: UnsafeBufferPointer<RESPArgumentRange>

    /// Creates a view of the command whose bytes begin at `start`.
    package init(of start: UnsafeRawPointer, _ ranges: UnsafeBufferPointer<RESPArgumentRange>) {
        self.start = start
        self.ranges = ranges
    }

    package var startIndex: Int { 0 }

    package var endIndex: Int { ranges.count }

    package subscript(index: Int) -> UnsafeRawBufferPointer {
        precondition(
            index >= 0 && index < ranges.count,
            "argument index \(index) is out of range, the count is \(ranges.count)")
        let range = ranges[index]
        return UnsafeRawBufferPointer(start: start + Int(range.offset), count: Int(range.count))
    }
}
