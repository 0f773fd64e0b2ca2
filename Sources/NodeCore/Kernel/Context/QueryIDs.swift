/// Identifies a grep on its coordinator.
package struct GrepStreamID: Hashable {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies one owner's part of a grep on the coordinator. It is the request ID of its frames.
package struct SearchID: Hashable {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies a search on the node whose data it reads.
package struct LocalSearchID: Hashable {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies one request to an owner for a count, a page of keys or statistics.
package struct KeyspaceStepID: Hashable {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}
