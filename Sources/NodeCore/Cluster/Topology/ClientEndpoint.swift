package import GrepvineDistCore
import GrepvineGossip

/// The host and ports that a node advertises to clients, where they differ from those that its
/// peers use.
///
/// It is gossiped in `MemberMetadata.extra`, after the process name, and is not part of the
/// topology.
struct ClientEndpoint: Hashable, Sendable {
    /// Ends the process name. This byte never occurs in UTF-8.
    private static let separator: UInt8 = 0xff

    var host: String?
    var port: UInt16?
    var respPort: UInt16?

    init(_ configuration: NodeConfiguration) {
        host = configuration.clientHost
        port = configuration.clientPort
        respPort = configuration.clientRESPPort
    }

    init(_ metadata: MemberMetadata) {
        var reader = ByteReader(metadata.extra.drop { $0 != Self.separator }.dropFirst())
        guard let port = reader.readUInt16(), let respPort = reader.readUInt16(),
            let host = reader.readUInt8Prefixed()
        else { return }
        self.host = host.isEmpty ? nil : String(decoding: host, as: UTF8.self)
        self.port = port == 0 ? nil : port
        self.respPort = respPort == 0 ? nil : respPort
    }

    /// Returns the `extra` metadata of a node with this endpoint.
    func extra(process: String) -> [UInt8] {
        guard host != nil || port != nil || respPort != nil else { return Array(process.utf8) }
        var writer = ByteWriter()
        writer.write(port ?? 0)
        writer.write(respPort ?? 0)
        writer.write(uint8Prefixed: Array((host ?? "").utf8))
        return Array(process.utf8) + [Self.separator] + writer.bytes
    }

    static func process(in metadata: MemberMetadata) -> String {
        String(decoding: metadata.extra.prefix { $0 != separator }, as: UTF8.self)
    }

    /// Returns the address for clients of a node that its peers reach at `address`.
    func replacing(_ address: GrepvineAddress) -> GrepvineAddress {
        GrepvineAddress(host: host ?? address.host, port: port ?? address.port)
    }
}

extension NodeContext {
    func clientEndpoint(of member: NodeID) -> ClientEndpoint? {
        member == id
            ? ClientEndpoint(configuration)
            : gossip.member(member).map { ClientEndpoint($0.metadata) }
    }

    /// The address and Redis port at which clients reach this node.
    package var ownEndpoint: (address: GrepvineAddress, respPort: UInt16) {
        let own = ClientEndpoint(configuration)
        return (own.replacing(configuration.address), own.respPort ?? configuration.respPort)
    }

    /// Replaces the members' addresses in a response by those at which clients reach them now.
    package func useClientAddresses(in response: inout Response) {
        switch response {
        case .topology(let topology):
            response = .topology(topology.withAddresses { endpoint(of: $0).address })
        case .topologyReport(var report):
            report.topology = report.topology.withAddresses { endpoint(of: $0).address }
            response = .topologyReport(report)
        case .members(var members):
            for (index, member) in members.enumerated() {
                guard let endpoint = clientEndpoint(of: member.id) else { continue }
                members[index].address = endpoint.replacing(member.address)
                members[index].respPort = endpoint.respPort ?? member.respPort
            }
            response = .members(members)
        default: break
        }
    }
}

extension NodeConfiguration {
    /// Throws if `clientHost` is too long to be gossiped beside the process name.
    package func validateClientHost() throws(GrepvineError) {
        guard let length = clientHost?.utf8.count, length > 180 else { return }
        throw GrepvineError.notApplied(
            .badRequest, "the client host is \(length) bytes, the limit is 180")
    }
}
