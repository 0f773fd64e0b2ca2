package import GrepvineDistCore

/// A node's reply to a client's ping.
package struct PongMessage: Hashable, Sendable {
    /// The members that the node's failure detector suspects or has declared dead.
    package var suspects: [NodeID]

    package init(suspects: [NodeID]) { self.suspects = suspects }

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 16 * suspects.count)
        for member in suspects {
            body.write(member)
        }
        return body.bytes
    }

    package init?(decoding body: RawSpan) {
        guard body.byteCount.isMultiple(of: 16) else { return nil }
        suspects = stride(from: 0, to: body.byteCount, by: 16).map {
            NodeID(high: body.word(at: $0), low: body.word(at: $0 + 8))
        }
    }
}
