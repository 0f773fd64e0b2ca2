import CPOSIX
import GrepvineCompression

/// A dictionary for compressed values. It holds fragments of any user's values, and never leaves
/// its node.
package struct ValueDictionary: Sendable {
    /// A checksum of the content in 24 bits, so that an id means the same in every boot.
    let id: UInt32
    let content: BlockDictionary

    /// The dictionary of values that need none. It is not stored.
    static let empty = ValueDictionary(BlockDictionary(.init(start: nil, count: 0)))

    init(_ content: BlockDictionary) {
        self.content = content
        id = grepvine_crc32c(0, content.bytes.baseAddress, content.bytes.count) & 0xff_ffff
    }

    package init(copying other: ValueDictionary) {
        id = other.id
        content = BlockDictionary(other.content.bytes)
    }

    /// The memory in a `DictionaryTable`, which keeps a spare copy.
    var footprint: Int { content.footprint + content.bytes.count }

    var isIntact: Bool { ValueDictionary(content).id == id }
}

extension [ValueDictionary] {
    @inline(__always)
    subscript(id id: UInt32) -> ValueDictionary? {
        for index in indices where self[index].id == id { return self[index] }
        return id == ValueDictionary.empty.id ? .empty : nil
    }
}
