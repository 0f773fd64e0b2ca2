/// A buffer into which commands are encoded one after another, as `ArgumentVector` describes. Each
/// `begin` must be followed by as many appends as it announces.
package struct CommandBuffer: Sendable {
    private var bytes: [UInt8] = []
    /// The positions of the command that is being written, and of its next offset.
    private var start = 0
    private var nextOffset = 0
    package private(set) var count = 0

    package init(capacity: Int) { bytes.reserveCapacity(capacity) }

    /// Creates a buffer and begins a command of `count` arguments, with about `size` bytes in all.
    package init(count: Int, size: Int) {
        self.init(capacity: 4 * (count + 1) + size)
        begin(count: count)
    }

    /// Begins a command with `count` arguments, including its name.
    package mutating func begin(count: Int) {
        self.count += 1
        start = bytes.count
        nextOffset = bytes.count
        bytes.append(contentsOf: repeatElement(0, count: 4 * (count + 1)))
        writeOffset()
    }

    package mutating func append(_ argument: UnsafeRawBufferPointer) {
        unsafe bytes.append(contentsOf: argument)
        writeOffset()
    }

    package mutating func append(_ argument: ArraySlice<UInt8>) {
        bytes.append(contentsOf: argument)
        writeOffset()
    }

    mutating func append(nesting command: ArgumentVector) {
        let outer = (start, nextOffset, count)
        begin(count: command.count)
        for argument in command { append(argument) }
        (start, nextOffset, count) = outer
        writeOffset()
    }

    /// The most recent command. An append copies the buffer while such a view exists.
    package var last: ArgumentVector { ArgumentVector(bytes, at: start) }

    /// Returns views of all commands.
    package func commands() -> [ArgumentVector] {
        var position = 0
        return (0..<count).map { _ in
            let command = ArgumentVector(bytes, at: position)
            position = command.offset(command.count)
            return command
        }
    }

    private mutating func writeOffset() {
        let offset = UInt32(bytes.count - start).littleEndian
        let position = nextOffset
        // `begin` has made room for the offset.
        unsafe bytes.withUnsafeMutableBytes {
            unsafe $0.storeBytes(of: offset, toByteOffset: position, as: UInt32.self)
        }
        nextOffset += 4
    }
}
