/// A trie that finds the readers whose prefixes match a key, in time independent of the other
/// prefixes. An *owner* here is the reader that has registered a prefix, not a node.
struct PrefixTrie {
    private struct Vertex {
        /// The first child and the next sibling; 0, the root, stands for none.
        var child = 0
        var sibling = 0
        var byte: UInt8 = 0
        /// The first of the vertex's items; -1 for none.
        var item = -1
    }

    /// Longer prefixes are cut to this length, so a caller must compare the rest itself.
    static let maxLength = 64

    private var vertices = [Vertex()]
    private var items: [(owner: Int, next: Int)] = []

    /// - Parameter prefixes: The prefixes of each owner. An owner is an index into this array.
    init(_ prefixes: [[[UInt8]]]) {
        for (owner, own) in prefixes.enumerated() {
            for prefix in own { insert(prefix.prefix(Self.maxLength), of: owner) }
        }
    }

    private mutating func insert(_ prefix: ArraySlice<UInt8>, of owner: Int) {
        var vertex = 0
        for byte in prefix {
            if child(byte, of: vertex) == 0 {
                vertices.append(Vertex(sibling: vertices[vertex].child, byte: byte))
                vertices[vertex].child = vertices.count - 1
            }
            vertex = child(byte, of: vertex)
        }
        items.append((owner, vertices[vertex].item))
        vertices[vertex].item = items.count - 1
    }

    private func child(_ byte: UInt8, of vertex: Int) -> Int {
        var child = vertices[vertex].child
        while child != 0, vertices[child].byte != byte { child = vertices[child].sibling }
        return child
    }

    /// Calls `body` with the owner of each prefix of the key, until it returns true. Returns
    /// whether it did.
    @discardableResult
    func containsOwner(ofPrefixOf key: UnsafeRawBufferPointer, where body: (Int) -> Bool) -> Bool {
        var vertex = 0
        var depth = 0
        repeat {
            var item = vertices[vertex].item
            while item >= 0 {
                if body(items[item].owner) { return true }
                item = items[item].next
            }
            vertex = depth < key.count ? child(key[depth], of: vertex) : 0
            depth += 1
        } while vertex != 0
        return false
    }
}
