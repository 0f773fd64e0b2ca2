import Glibc
import GrepvineDistCore
import GrepvineTransport

/// A node's certificates, which are read again when their files change.
struct NodeCertificates: Sendable {
    let mode: NodeTLSMode
    /// The common name of every member's certificate.
    let nodeName: String
    private(set) var context: TLSContext
    /// When the first certificate of the node's chain expires, in seconds since 1970.
    private(set) var expiry: Int64
    /// The host under which other machines reach this node; nil if it advertises loopback.
    private let host: String?
    /// The identity, size and change time of the files when `context` was read.
    private var stamp: [Int]

    init(_ files: GrepvineTLSConfiguration, _ configuration: GrepvineServerConfiguration)
        throws(TLSError)
    {
        mode = configuration.tlsMode ?? .require
        nodeName = configuration.tlsNodeName
        let advertised = configuration.advertisedHost ?? configuration.listenHost
        host = GrepvineAddress(host: advertised, port: 0).isLoopback ? nil : advertised
        stamp = Self.stamp(of: files)
        (context, expiry) = try Self.load(files, nodeName: nodeName, host: host)
    }

    /// Reads the files again if one has changed, and returns whether it did. After an error the old
    /// certificates stay in use, and the next call tries again.
    mutating func reloadIfChanged() throws(TLSError) -> Bool {
        let current = Self.stamp(of: context.configuration)
        guard current != stamp else { return false }
        (context, expiry) = try Self.load(context.configuration, nodeName: nodeName, host: host)
        stamp = current
        return true
    }

    /// Starts TLS on a connection to the node at `host`, unless the mode is `accept`.
    func secure(_ connection: Connection, toNodeAt host: String) {
        if mode != .accept { connection.startTLS(context, host: host, peerName: nodeName) }
    }

    func identity(named name: String?) -> CertificateIdentity? {
        name.map { $0 == nodeName ? .node : .user($0) }
    }

    private static func load(
        _ files: GrepvineTLSConfiguration, nodeName: String, host: String?
    ) throws(TLSError) -> (TLSContext, expiry: Int64) {
        let context = try TLSContext(files)
        let expiry = try context.verifyAsNode(named: nodeName)
        if let host, let file = files.certificateFile, !context.covers(host: host) {
            throw TLSError(
                file: file,
                reason: "not valid for \(host), the address that this node advertises; issue a"
                    + " certificate for that host, or change --advertise")
        }
        return (context, expiry)
    }

    private static func stamp(of files: GrepvineTLSConfiguration) -> [Int] {
        [files.caFile, files.certificateFile, files.keyFile].flatMap { path -> [Int] in
            var status = stat()
            guard let path, stat(path, &status) == 0 else { return [-1] }
            return [
                Int(truncatingIfNeeded: status.st_ino), Int(status.st_size), status.st_ctim.tv_sec,
                status.st_ctim.tv_nsec,
            ]
        }
    }
}
