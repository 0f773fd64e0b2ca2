import GrepvineDistCore

extension HandshakeHello {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.writeArray(count: 8)
        writer.write(UInt64(protocols.lowerBound))
        writer.write(UInt64(protocols.upperBound))
        writer.write(UInt64(role.rawValue))
        writer.write(cluster)
        writer.write(clusterID)
        writer.write(node)
        writer.write(bootEpoch)
        writer.write(name)
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            try reader.enterArray(8)
            let lowest = try reader.readUInt16()
            let highest = try reader.readUInt16()
            guard lowest <= highest else { throw .invalid("a range of protocol versions") }
            guard let role = Role(rawValue: try reader.readUInt8()) else {
                throw .invalid("a client or node role")
            }
            return HandshakeHello(
                protocols: lowest...highest, role: role, cluster: try reader.readString(),
                clusterID: try reader.readOptionalNodeID(),
                node: try reader.readOptionalNodeID(), bootEpoch: try reader.readUInt(),
                name: try reader.readString())
        }
    }
}

extension HandshakeWelcome {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.writeArray(count: 7)
        writer.write(UInt64(protocolVersion))
        writer.write(cluster)
        writer.write(clusterID)
        writer.write(node)
        writer.write(name)
        writer.write(epoch)
        writer.write(keepsAllInMemory)
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            guard try reader.readArrayCount() == 7 else {
                throw .invalid("a handshake reply with 7 fields")
            }
            var welcome = HandshakeWelcome(
                protocolVersion: try reader.readUInt16(), cluster: try reader.readString(),
                clusterID: try reader.readOptionalNodeID(), node: try reader.readNodeID(),
                name: try reader.readString(), epoch: try reader.readUInt())
            welcome.keepsAllInMemory = try reader.readBool()
            return welcome
        }
    }
}

extension HandshakeRejection {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.write(failure)
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            HandshakeRejection(try reader.readFailure())
        }
    }
}
