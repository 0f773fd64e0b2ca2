/// Identifies a write in flight.
package struct WriteID {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies a read in flight.
package struct ReadID {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies a FLUSHALL.
package struct FlushID {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies a publication or a poll of subscribers.
package struct PubSubRequestID {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies a query for a member's status.
package struct StatusQueryID {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// Identifies a request about the gossip keys.
package struct KeyringRequestID {
    package let number: UInt64
    package init(_ number: UInt64) { self.number = number }
}
