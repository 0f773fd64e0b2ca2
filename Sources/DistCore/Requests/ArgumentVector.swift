/// The name and arguments of a command in one buffer (docs/design/data-types.md#commands). The
/// elements are views of that buffer, which the commands of a block or a batch share.
///
/// The encoding of n arguments is n + 1 offsets, and then their bytes. Each offset takes 4 bytes,
/// little-endian, and counts from the start of the encoding. Argument i lies between the offsets
/// i and i + 1, so the first offset gives n, and the last one the size.
///
/// Handlers copy the keys, values and elements that they keep, because a view would keep the whole
/// block in memory.
package struct ArgumentVector: RandomAccessCollection, Sendable {
    let storage: [UInt8]
    package private(set) var id = CommandID()
    /// The position of the encoding in `storage`.
    let start: UInt32
    /// The number of arguments that the view shows.
    private(set) var shownCount: UInt32 = 0
    /// The number of arguments after the name that the view leaves out.
    private(set) var skippedCount: UInt8 = 0

    /// Creates a view of an encoding that is known to be valid.
    init(_ storage: [UInt8], at start: Int) {
        self.storage = storage
        self.start = UInt32(start)
        shownCount = UInt32((offset(0) - start) / 4 - 1)
        guard shownCount > 0 else { return }
        let name = offset(0)..<offset(1)
        id = storage.withRawSpan { CommandID($0.extracting(name)) }
    }

    package init(_ arguments: [[UInt8]]) {
        var buffer = CommandBuffer(
            count: arguments.count, size: arguments.reduce(0) { $0 + $1.count })
        for argument in arguments { buffer.append(argument[...]) }
        self = buffer.last
    }

    /// Creates a command whose last arguments are copied from another one.
    package init(_ head: [[UInt8]], followedBy tail: Slice<ArgumentVector>) {
        let size = head.reduce(0) { $0 + $1.count } + tail.reduce(0) { $0 + $1.count }
        var buffer = CommandBuffer(count: head.count + tail.count, size: size)
        for argument in head { buffer.append(argument[...]) }
        for argument in tail { buffer.append(argument) }
        self = buffer.last
    }

    package var startIndex: Int { 0 }

    package var endIndex: Int { Int(shownCount) }

    package subscript(index: Int) -> ArraySlice<UInt8> { storage[range(of: index)] }

    /// The total size of the name and arguments in bytes.
    package var size: Int {
        let skipped = Int(skippedCount)
        let total = offset(count + skipped) - offset(0)
        return skipped == 0 ? total : total - (offset(1 + skipped) - offset(1))
    }

    /// The name in lower case, for messages. Comparisons use `id`.
    package var name: String { String(decoding: first ?? [], as: UTF8.self).lowercasedKeyword }

    /// The first byte of the name.
    var firstByte: UInt8? { id == CommandID() ? nil : storage[offset(0)] }

    /// Returns a view without the first argument after the name, which is usually the key.
    package func droppingKey() -> ArgumentVector {
        guard shownCount > 1 else { return self }
        var view = self
        view.shownCount -= 1
        view.skippedCount += 1
        return view
    }

    /// The encoding. It is copied only for a view that leaves out an argument.
    package var encoding: ArraySlice<UInt8> {
        guard skippedCount == 0 else { return Self([], followedBy: self[...]).encoding }
        return storage[Int(start)..<offset(count)]
    }

    /// Returns whether an argument is itself the encoding of a command.
    func holdsCommand(at index: Int) -> Bool {
        let range = range(of: index)
        return storage.withRawSpan { Self.isEncoding($0.extracting(range)) }
    }

    /// Returns a view of the command in an argument for which `holdsCommand` is true.
    func command(at index: Int) -> ArgumentVector { Self(storage, at: range(of: index).lowerBound) }

    /// The position in `storage` that one of the encoding's offsets names.
    func offset(_ number: Int) -> Int {
        Int(start) + storage.withRawSpan { Self.offset(at: Int(start) + 4 * number, in: $0) }
    }

    func range(of index: Int) -> Range<Int> {
        precondition(index >= 0 && index < endIndex, "argument \(index) of \(endIndex) is missing")
        let number = index == 0 ? 0 : index + Int(skippedCount)
        return offset(number)..<offset(number + 1)
    }

    static func offset(at position: Int, in bytes: RawSpan) -> Int {
        Int(UInt32(littleEndian: bytes.loadUInt32(position)))
    }

    private static func isEncoding(_ bytes: RawSpan) -> Bool {
        guard bytes.byteCount >= 4 else { return false }
        let tableSize = offset(at: 0, in: bytes)
        guard (4...bytes.byteCount).contains(tableSize), tableSize % 4 == 0 else { return false }
        var end = tableSize
        for position in stride(from: 4, to: tableSize, by: 4) {
            let next = offset(at: position, in: bytes)
            guard next >= end else { return false }
            end = next
        }
        return end == bytes.byteCount
    }
}

extension ArgumentVector: Hashable, ExpressibleByArrayLiteral {
    package init(arrayLiteral arguments: [UInt8]...) { self.init(arguments) }

    package static func == (left: Self, right: Self) -> Bool { left.elementsEqual(right) }

    package func hash(into hasher: inout Hasher) {
        for argument in self { hasher.combine(argument) }
    }
}

/// Between nodes, a command is the size of its encoding (4 bytes) and the encoding.
extension ArgumentVector: WireValue {
    package func write(to body: inout ByteWriter) {
        let bytes = encoding
        body.write(UInt32(bytes.count))
        body.write(raw: bytes)
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        let size = Int(try body.read(UInt32.self))
        return try body.read(count: size) {
            isEncoding($0) ? Self([UInt8](copying: $0), at: 0) : nil
        }
    }
}
