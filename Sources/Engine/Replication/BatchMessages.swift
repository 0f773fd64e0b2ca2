// The batch messages of the fast path (decision 0040). Each item in a batch starts with its 8-byte
// request ID.

/// `writeBatch`: records for a replica to store, in their storage encoding.
enum WritesMessage: PeerMessage {
    static let kind = PeerKind.writes

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onWrites(body, from: envelope.sender, &node.context)
    }
}

/// `writeBatchReply`: the IDs of the writes that the replica accepted.
enum WrittenMessage: PeerMessage {
    static let kind = PeerKind.written

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.writes.onWritten(body, from: envelope.sender, &node.context, &node.replica)
    }
}

/// `versionBatch`: requests the versions of a list of length-prefixed keys.
enum ReadsMessage: PeerMessage {
    static let kind = PeerKind.reads

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onReads(body, from: envelope.sender, &node.context)
    }
}

/// `versionBatchReply`: the 16-byte version of each requested key.
enum VersionsMessage: PeerMessage {
    static let kind = PeerKind.versions

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.reads.onVersions(body, from: envelope.sender, &node.context, &node.replica)
    }
}

/// `readBatch`: requests the values of a list of length-prefixed keys.
enum GetsMessage: PeerMessage {
    static let kind = PeerKind.gets

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onReads(body, wantingValues: true, from: envelope.sender, &node.context)
    }
}

/// `readBatchReply`: the records of the requested keys that have a value.
enum ValuesMessage: PeerMessage {
    static let kind = PeerKind.values

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.reads.onValues(body, from: envelope.sender, &node.context, &node.replica)
    }
}
