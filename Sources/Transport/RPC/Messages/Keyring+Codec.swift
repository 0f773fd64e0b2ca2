package import GrepvineDistCore

/// Encodes keyring messages. A request is nil for `list`, or the encrypted envelope for `change`. A
/// keyring is its version number, its primary key ID and its key IDs.
extension MsgpackWriter {
    package mutating func write(_ request: KeyringRequest) {
        switch request {
        case .list: writeNil()
        case .change(let envelope): write(binary: envelope)
        }
    }

    package mutating func write(_ report: KeyringReport) {
        writeArray(count: 2)
        write(report.ring)
        writeArray(count: report.nodes.count)
        for node in report.nodes {
            writeArray(count: 4)
            write(node.id)
            write(node.name)
            write(node.state.rawValue)
            if let ring = node.ring { write(ring) } else { writeNil() }
        }
    }

    private mutating func write(_ ring: KeyringMetadata) {
        writeArray(count: 3)
        write(ring.version.number)
        write(UInt64(ring.primary.rawValue))
        writeArray(count: ring.keys.count)
        for key in ring.keys { write(UInt64(key.rawValue)) }
    }
}

extension MsgpackReader {
    package mutating func readKeyringRequest() throws(MsgpackError) -> KeyringRequest {
        if try readNilIfPresent() { return .list }
        let envelope = try readBytes()
        guard envelope.count <= KeyringEnvelope.maxSize else {
            throw .invalid("a keyring envelope of at most \(KeyringEnvelope.maxSize) bytes")
        }
        return .change(envelope)
    }

    package mutating func readKeyringReport() throws(MsgpackError) -> KeyringReport {
        try enterArray(2)
        return KeyringReport(
            ring: try readKeyring(),
            nodes: try readList { (reader) throws(MsgpackError) in try reader.readKeyringNode() })
    }

    private mutating func readKeyringNode() throws(MsgpackError) -> KeyringReport.NodeStatus {
        try enterArray(4)
        let id = try readNodeID()
        let name = try readString()
        guard let status = KeyringReport.SyncState(rawValue: try readString()) else {
            throw .invalid("a node's keyring status")
        }
        return KeyringReport.NodeStatus(
            id: id, name: name, state: status,
            ring: try readNilIfPresent() ? nil : try readKeyring())
    }

    private mutating func readKeyring() throws(MsgpackError) -> KeyringMetadata {
        try enterArray(3)
        let number = try readUInt()
        let primary = try readKeyID()
        let keys = try readList { (reader) throws(MsgpackError) in try reader.readKeyID() }
        guard let ring = KeyringMetadata(number: number, keys: keys, primary: primary) else {
            throw .invalid("a valid keyring")
        }
        return ring
    }

    private mutating func readKeyID() throws(MsgpackError) -> KeyID {
        guard let number = UInt32(exactly: try readUInt()) else {
            throw .invalid("a 32-bit key ID")
        }
        return KeyID(rawValue: number)
    }
}
