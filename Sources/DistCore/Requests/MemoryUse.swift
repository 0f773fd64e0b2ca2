/// One line of a node's report on what holds its memory.
package struct MemoryUse: Hashable, Sendable, Codable {
    /// A name such as `clients`, or `clients.replies` for a part of that.
    package let name: String
    package let bytes: Int

    package init(_ name: String, _ bytes: Int) {
        self.name = name
        self.bytes = bytes
    }
}
