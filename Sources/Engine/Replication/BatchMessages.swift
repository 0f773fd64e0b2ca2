// Messages that carry many operations, each behind its number (docs/decisions/0040).

/// `writes`: records in their stored form.
enum WritesMessage: PeerMessage {
    static let kind = PeerKind.writes

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onWrites(body, from: envelope.sender, &node.context)
    }
}

/// `written`: the writes that the owner has accepted.
enum WrittenMessage: PeerMessage {
    static let kind = PeerKind.written

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.writes.onWritten(body, from: envelope.sender, &node.context, &node.replica)
    }
}

/// `reads`: keys whose versions are wanted, each behind its length.
enum ReadsMessage: PeerMessage {
    static let kind = PeerKind.reads

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onReads(body, from: envelope.sender, &node.context)
    }
}

/// `versions`: the version of each key, 16 bytes.
enum VersionsMessage: PeerMessage {
    static let kind = PeerKind.versions

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.reads.onVersions(body, from: envelope.sender, &node.context, &node.replica)
    }
}

/// `gets`: keys whose values are wanted, each behind its length.
enum GetsMessage: PeerMessage {
    static let kind = PeerKind.gets

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.replica.onReads(body, wantingValues: true, from: envelope.sender, &node.context)
    }
}

/// `values`: the records of the keys that have a value.
enum ValuesMessage: PeerMessage {
    static let kind = PeerKind.values

    static func receive(
        _ body: UnsafeRawBufferPointer, _ envelope: Envelope, at node: inout Node
    ) -> Bool {
        node.reads.onValues(body, from: envelope.sender, &node.context, &node.replica)
    }
}
