package import GrepvineDistCore

/// The textual form of a cursor: its body and a tag, in base64url. The tag's key is derived from
/// the cluster ID, so that any member accepts the cursor, and a modified or foreign one is
/// rejected.
package struct CursorSeal {
    package let key: SipHash.Key

    private static let tagSize = 16

    /// - Parameter purpose: The kind of cursor, so that one kind is not taken for another.
    package init(_ purpose: String, cluster: NodeID) {
        key = SipHash.Key(low: cluster.low, high: cluster.high).derived(for: purpose)
    }

    package func text(of body: [UInt8]) -> String { Base64URL.encoded(body + tag(of: body)) }

    /// Returns the body of a cursor; nil unless its tag is valid.
    package func body(of text: String) -> [UInt8]? {
        guard let bytes = Base64URL.decoded(text), bytes.count > Self.tagSize else { return nil }
        let body = Array(bytes.dropLast(Self.tagSize))
        return tag(of: body).elementsEqual(bytes.suffix(Self.tagSize)) ? body : nil
    }

    private func tag(of body: [UInt8]) -> [UInt8] {
        let hash = SipHash.hash(body, key)
        var tag = ByteWriter(capacity: Self.tagSize)
        tag.write(hash.low, hash.high)
        return tag.bytes
    }
}
