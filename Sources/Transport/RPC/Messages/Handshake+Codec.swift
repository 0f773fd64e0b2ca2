import GrepvineDistCore

extension HandshakeHello: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: address != nil ? 10 : credentials != nil ? 9 : 8)
        writer.write(UInt64(protocols.lowerBound))
        writer.write(UInt64(protocols.upperBound))
        writer.write(UInt64(role.rawValue))
        writer.write(cluster)
        writer.write(clusterID)
        writer.write(node)
        writer.write(bootEpoch)
        writer.write(name)
        if let credentials {
            writer.writeArray(count: 2)
            if let user = credentials.user { writer.write(user) } else { writer.writeNil() }
            writer.write(binary: credentials.secret)
        } else if address != nil {
            writer.writeNil()
        }
        if let address { writer.write(address) }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let count = try reader.readArrayCount(upTo: 10)
        guard count >= 8 else { throw .invalid("a hello with at least 8 fields") }
        let lowest = try reader.readUInt16()
        let highest = try reader.readUInt16()
        guard lowest <= highest else { throw .invalid("a range of protocol versions") }
        guard let role = Role(rawValue: try reader.readUInt8()) else {
            throw .invalid("a client or node role")
        }
        var hello = HandshakeHello(
            protocols: lowest...highest, role: role, cluster: try reader.readString(),
            clusterID: try reader.readOptionalNodeID(),
            node: try reader.readOptionalNodeID(), bootEpoch: try reader.readUInt(),
            name: try reader.readString())
        if count > 8, try !reader.readNilIfPresent() {
            try reader.enterArray(2)
            let user = try reader.readNilIfPresent() ? nil : try reader.readString()
            hello.credentials = Credentials(user: user, secret: try reader.readBytes())
        }
        if count > 9, try !reader.readNilIfPresent() {
            hello.address = try reader.readAddress()
        }
        return hello
    }
}

extension HandshakeWelcome: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: 7)
        writer.write(UInt64(protocolVersion))
        writer.write(cluster)
        writer.write(clusterID)
        writer.write(node)
        writer.write(name)
        writer.write(epoch)
        writer.write(keepsAllInMemory)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.enterArray(7)
        var welcome = HandshakeWelcome(
            protocolVersion: try reader.readUInt16(), cluster: try reader.readString(),
            clusterID: try reader.readOptionalNodeID(), node: try reader.readNodeID(),
            name: try reader.readString(), epoch: try reader.readUInt())
        welcome.keepsAllInMemory = try reader.readBool()
        return welcome
    }
}

extension HandshakeRejection: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        writer.write(failure)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        HandshakeRejection(try reader.readFailure())
    }
}
