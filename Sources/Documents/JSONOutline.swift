/// The sizes of the large containers that have been read in some JSON texts. With them, a path
/// reads a text once, however deep it descends. The texts must outlive the outline.
package struct JSONOutline {
    /// The size of each container by its address.
    private var sizes: [Int: Int] = [:]

    /// A container below this size in bytes is read again about as quickly as it is looked up.
    private static let minSize: Int = 512
    /// Bounds the memory for a text that consists of little but brackets.
    private static let maxCount: Int = 1 << 18

    package init() {}

    /// Does what `JSONNode.init` does, and notes the sizes of the text's containers in that pass.
    package mutating func root(of text: UnsafeRawBufferPointer, allowsNonFinite: Bool) -> JSONNode?
    {
        var cursor = unsafe JSONCursor(text, allowsNonFinite: allowsNonFinite)
        guard text.count > Self.minSize, cursor.peek() != 0, cursor.isAtContainer else {
            return unsafe JSONNode(text, allowsNonFinite: allowsNonFinite)
        }
        let start: Int = cursor.index
        guard measure(&cursor, maxDepth: JSONNode.maxDepth) else { return nil }
        let root: JSONNode = cursor.node(from: start)
        return cursor.finish() ? root : nil
    }

    /// Does what `JSONNode.forEachChild` does, and returns the number of bytes that it has read.
    package mutating func forEachChild(
        of node: JSONNode, _ body: (_ name: JSONNode?, _ value: JSONNode) -> Void
    ) -> Int {
        var bytesRead: Int = node.size
        node.forEachChild(body) { cursor in
            guard node.size > Self.minSize, cursor.isAtContainer else {
                return cursor.skipValue(maxDepth: JSONNode.maxDepth)
            }
            guard let size = sizes[cursor.address] else {
                return measure(&cursor, maxDepth: JSONNode.maxDepth)
            }
            cursor.advance(by: size)
            bytesRead -= size
            return true
        }
        return bytesRead
    }

    /// Moves past a container, and notes its size and those of the containers in it.
    private mutating func measure(_ cursor: inout JSONCursor, maxDepth: Int) -> Bool {
        let address: Int = cursor.address
        let isObject: Bool = cursor.skip("{")
        let close: Unicode.Scalar = isObject ? "}" : "]"
        guard maxDepth > 0, isObject || cursor.skip("[") else { return false }
        if cursor.skip(close) { return true }
        repeat {
            guard !isObject || cursor.readName() != nil else { return false }
            _ = cursor.peek()
            guard
                cursor.isAtContainer
                    ? measure(&cursor, maxDepth: maxDepth - 1) : cursor.skipValue(maxDepth: 0)
            else {
                return false
            }
        } while cursor.skip(",")
        guard cursor.skip(close) else { return false }
        let size: Int = cursor.address - address
        if size >= Self.minSize, sizes.count < Self.maxCount { sizes[address] = size }
        return true
    }
}
