import GrepvineDistCore

/// A count-prefixed list of encoded items that must fit into the remaining space of a datagram.
struct PacketSection {
    private(set) var bytes: [UInt8] = []
    private var count: UInt8 = 0
    let capacity: Int

    init(capacity: Int) { self.capacity = capacity }

    var isEmpty: Bool { count == 0 }

    /// Whether even the smallest possible item would no longer fit.
    var isFull: Bool { capacity - bytes.count < 36 || count == .max }

    /// Appends an item. Returns false, and appends nothing, if the item does not fit.
    @discardableResult
    mutating func add(_ value: some WireValue) -> Bool {
        guard count < .max, bytes.count < capacity else { return false }
        var item = ByteWriter(capacity: 128)
        value.write(to: &item)
        guard bytes.count + item.bytes.count <= capacity else { return false }
        bytes.append(contentsOf: item.bytes)
        count += 1
        return true
    }

    func write(into writer: inout ByteWriter) {
        writer.write(count)
        writer.write(raw: bytes)
    }
}
