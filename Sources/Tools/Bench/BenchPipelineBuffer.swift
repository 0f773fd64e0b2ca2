/// The command that a benchmark sends.
enum BenchOperation: String, Sendable {
    case get
    case set
    /// Increments a counter. Only the cluster benchmark sends it.
    case incr
    /// Sent only to delete the keys after a benchmark.
    case del
}

/// A buffer of pre-encoded RESP commands for one pipeline; only the keys are overwritten between
/// batches. Each value begins with its key, so that replies can be verified.
final class BenchPipelineBuffer {
    let capacity: Int
    private let size: Int
    private let keyOffset: Int
    private let valueOffset: Int?
    private let bytes: UnsafeMutableRawBufferPointer

    init(_ operation: BenchOperation, capacity: Int, valueSize: Int, prefix: String = "") {
        self.capacity = capacity
        let key = "$\(prefix.utf8.count + BenchKey.length)\r\n\(prefix)"
        let header =
            "*\(operation == .set ? 3 : 2)\r\n$3\r\n\(operation.rawValue.uppercased())\r\n\(key)"
        var command = Array(header.utf8)
        keyOffset = command.count
        command += Array(repeating: UInt8(ascii: "0"), count: BenchKey.length) + Array("\r\n".utf8)
        if operation == .set {
            command += Array("$\(valueSize)\r\n".utf8)
            valueOffset = valueSize >= BenchKey.length ? command.count : nil
            command += Array(repeating: UInt8(ascii: "v"), count: valueSize) + Array("\r\n".utf8)
        } else {
            valueOffset = nil
        }
        size = command.count
        bytes = .allocate(byteCount: command.count * capacity, alignment: 16)
        for slot in 0..<capacity {
            bytes[slot * size..<(slot + 1) * size].copyBytes(from: command)
        }
    }

    deinit { bytes.deallocate() }

    /// Writes the next `count` keys into the buffer and returns those commands. The bytes belong to
    /// the batch and are valid until the next fill.
    func fill(_ count: Int, from keys: inout KeySequence) -> UnsafeRawBufferPointer {
        precondition(
            count <= capacity, "\(count) commands exceed the batch capacity of \(capacity)")
        for slot in 0..<count {
            let commandStart = bytes.baseAddress! + slot * size
            BenchKey.write(keys.next(), to: commandStart + keyOffset)
            if let valueOffset {
                (commandStart + valueOffset).copyMemory(
                    from: commandStart + keyOffset, byteCount: BenchKey.length)
            }
        }
        return UnsafeRawBufferPointer(rebasing: bytes[..<(count * size)])
    }

    /// Returns the key of the command in `slot`, without its prefix, valid until the next fill.
    func key(of slot: Int) -> UnsafeRawBufferPointer {
        let start = slot * size + keyOffset
        return UnsafeRawBufferPointer(rebasing: bytes[start..<start + BenchKey.length])
    }
}
