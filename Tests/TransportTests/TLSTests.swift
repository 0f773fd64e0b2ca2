import Glibc
import GrepvineDistCore
import GrepvineServer
import Testing

@testable import GrepvineTransport

@Suite("TLS connections")
final class TLSTests {
    private let directory = CertificateDirectory(
        "/tmp/grepvine-tls-\(UInt64.random(in: 0...(.max)))")

    init() throws { try directory.create(hosts: ["db.example"]) }

    deinit { directory.remove() }

    private func files(_ stem: String?) -> GrepvineTLSConfiguration {
        GrepvineTLSConfiguration(
            caFile: directory.path + "/ca.pem",
            certificateFile: stem.map { "\(directory.path)/\($0).pem" },
            keyFile: stem.map { "\(directory.path)/\($0)-key.pem" })
    }

    /// Runs a handshake until both ends have completed it or one has failed.
    private func connect(
        client: String? = "admin", server: String = "node", host: String = "127.0.0.1",
        peerName: String? = nil
    ) throws -> Loopback {
        let pair = try Loopback()
        pair.client.startTLS(try TLSContext(files(client)), host: host, peerName: peerName)
        pair.server.offerTLS(try TLSContext(files(server)))
        _ = pair.client.flush()
        while pair.client.isNegotiating || pair.server.isNegotiating {
            try #require(try pair.poller.wait(timeout: .seconds(120)) > 0, "the handshake stalled")
            for end in [pair.server, pair.client] {
                if case .failed = end.fill() { return pair }
            }
        }
        return pair
    }

    @Test("each end learns the other's common name, and a client needs no certificate")
    func names() throws {
        let pair = try connect(host: "db.example", peerName: "node")
        #expect(pair.server.peerName == "admin" && pair.client.peerName == "node")
        let anonymous = try connect(client: nil)
        #expect(anonymous.server.isEncrypted && anonymous.server.peerName == nil)
    }

    @Test("a client refuses another host's certificate", arguments: ["other", "node", "10.0.0.1"])
    func wrongHost(_ host: String) throws {
        #expect(try connect(host: host).client.tlsFailure?.contains("mismatch") == true)
    }

    @Test("an empty host name fails instead of turning the check off")
    func emptyHost() throws {
        let pair = try Loopback()
        pair.client.startTLS(try TLSContext(files(nil)), host: "")
        #expect(pair.client.flush() == .failed(EPROTO))
    }

    @Test("a user's certificate does not pass for a node's, even if it is valid for the host")
    func wrongName() throws {
        try directory.write(directory.authority().issue("eve", hosts: ["127.0.0.1"]), as: "eve")
        let pair = try connect(server: "eve", peerName: "node")
        pair.client.output.append("secret")
        #expect(pair.client.flush() == .failed(EPROTO) && pair.client.bytesSent == 0)
    }

    @Test("expired certificates and those of another authority are refused by both ends")
    func untrusted() throws {
        let hosts = ["127.0.0.1"]
        try directory.write(CertificateAuthority().issue("node", hosts: hosts), as: "foreign")
        try directory.write(
            directory.authority().issue("node", hosts: hosts, lifetime: .seconds(-60)), as: "old")
        for stem in ["foreign", "old"] {
            let server = try connect(client: stem).server
            #expect(server.tlsFailure != nil && server.peerName == nil)
            #expect(try connect(server: stem).client.tlsFailure != nil)
            #expect(throws: TLSError.self) {
                try TLSContext(files(stem)).verifyAsNode(named: "node")
            }
        }
    }

    @Test("megabytes pass through a full socket intact, and none stay hidden from the poller")
    func largeTransfer() throws {
        let pair = try connect()
        let chunk = (0..<65_521).map { UInt8(truncatingIfNeeded: $0 % 251) }
        for _ in 0..<200 { pair.client.output.append(chunk) }
        #expect(pair.client.flush() == .wouldBlock)
        var chunks = 0
        while chunks < 200 {
            _ = pair.client.flush()
            try #require(try pair.poller.wait(timeout: .seconds(120)) > 0, "stalled at \(chunks)")
            _ = pair.server.fill()
            while pair.server.input.count >= chunk.count {
                let isIntact =
                    memcmp(pair.server.input.readable.baseAddress!, chunk, chunk.count) == 0
                try #require(isIntact)
                pair.server.input.consume(chunk.count)
                chunks += 1
            }
        }
        #expect(pair.client.flush() == .done && pair.client.bytesSent == pair.server.bytesReceived)
    }

    @Test("offsets count plaintext, and bytes beyond the offset of a flush are withheld")
    func withheld() throws {
        let pair = try connect()
        pair.server.output.append("durable,pending")
        #expect(pair.server.flush(upTo: 8) == .withheld)
        #expect(pair.server.bytesSent == 8 && pair.server.outputEnd == 15)
        #expect(try pair.fill(pair.client) == .read(8))
        #expect(pair.server.flush() == .done)
        #expect(try pair.fill(pair.client) == .read(7))
    }

    @Test("a client that has finished sending still gets its reply", arguments: [true, false])
    func halfClose(sendsAlert: Bool) throws {
        let pair = try connect()
        pair.client.output.append("ping")
        _ = pair.client.flush()
        if sendsAlert {
            pair.client.finishSending()
        } else {
            shutdown(pair.client.descriptor, Int32(SHUT_WR))
        }
        #expect(try pair.fill(pair.server) == .read(4))
        #expect(try pair.fill(pair.server) == .closed)
        pair.server.output.append("pong")
        #expect(pair.server.flush() == .done)
        #expect(try pair.fill(pair.client) == .read(4))
    }

    @Test("an offer of TLS leaves plaintext alone, even a frame whose length begins with 22")
    func plaintext() throws {
        let pair = try Loopback()
        pair.server.offerTLS(try TLSContext(files("node")))
        pair.client.output.append([22, 3, 0, 0])
        _ = pair.client.flush()
        #expect(try pair.fill(pair.server) == .read(4))
        #expect(!pair.server.isNegotiating && !pair.server.isEncrypted)
    }

    @Test("an error names the file that is missing or wrong")
    func badFiles() throws {
        for name in ["missing.pem", "gossip.key", "admin-key.pem"] {
            let path = "\(directory.path)/\(name)"
            var badKey = files("node")
            var badCA = files("node")
            badKey.keyFile = path
            badCA.caFile = path
            for files in [badKey, badCA] {
                let error = #expect(throws: TLSError.self) { try TLSContext(files) }
                #expect(error?.file == path)
            }
        }
        #expect(throws: TLSError.self) {
            try TLSContext(files("node")).verifyAsNode(named: "other")
        }
    }
}
