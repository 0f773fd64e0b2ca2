import Foundation
import Glibc
import GrepvineTransport
import TestSupport
import Testing

/// The notification socket of a service manager.
private final class ManagerSocket {
    private let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)

    init(_ name: String) throws {
        let path = name.hasPrefix("@") ? [0] + name.utf8.dropFirst() : Array(name.utf8)
        let address = withUnsafeBytes(of: sa_family_t(AF_UNIX), Array.init) + path
        let result = address.withUnsafeBytes {
            bind(
                descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), UInt32($0.count)
            )
        }
        guard result == 0 else { throw HarnessError("cannot bind \(name)") }
    }

    deinit { close(descriptor) }

    /// Skips datagrams until one contains `text`, and returns it.
    @discardableResult
    func next(containing text: String) async throws -> String {
        try await eventually("the node sends \(text)") { () -> String? in
            var bytes = [UInt8](repeating: 0, count: 4096)
            while case let count = recv(descriptor, &bytes, 4096, Int32(MSG_DONTWAIT)), count > 0 {
                let message = String(decoding: bytes[..<count], as: UTF8.self)
                if message.contains(text) { return message }
            }
            return nil
        }
    }
}

extension ClusterTests {
    @Suite("A node under a service manager", .long)
    struct ServiceManager {
        @Test(
            "a node reports its start, its event loops, a reload and its stop",
            arguments: [false, true])
        func lifetime(isAbstractAndWaiting: Bool) async throws {
            let directory = try TemporaryDirectory()
            let name = (isAbstractAndWaiting ? "@" : "") + directory.path + "/notify"
            let manager = try ManagerSocket(name)
            let ports = try LoopbackPort.consecutive(of: 6)
            let waiting = ["--cores", "2", "--seeds", "127.0.0.1:\(ports[2])", "--expect", "3"]
            let flags =
                ["--port", "\(ports[0])", "--resp-port", "0", "--http-port", "\(ports[4])"]
                + (isAbstractAndWaiting ? waiting : [])
            let process = try ServerProcess(
                ["serve"] + flags, environment: ["NOTIFY_SOCKET": name, "WATCHDOG_USEC": "200000"],
                log: directory.path + "/log")
            try process.watch(as: "the node")
            let started = try await manager.next(containing: "READY=1")
            #expect(started.contains("STATUS=not ready: ") == isAbstractAndWaiting)
            try await manager.next(containing: "WATCHDOG=1")

            let ready = try await ServerProcess.run(ServerProcess.binary, ["ready"] + flags)
            #expect(ready.code == (isAbstractAndWaiting ? 1 : 0), "\(ready.output)")
            #expect(!ready.output.contains("unexpected"))
            let second = try await ServerProcess.run(ServerProcess.binary, ["serve"] + flags)
            #expect(second.code == 5, "\(second.output)")

            process.signal(SIGHUP)
            try await manager.next(containing: "RELOADING=1\nMONOTONIC_USEC=")
            try await manager.next(containing: "READY=1")
            #expect(process.logText.contains("\"reloading\""))
            process.signal(SIGTERM)
            try await manager.next(containing: "STOPPING=1")
            #expect(try await eventually("the node exits") { process.exitCode } == 0)
            #expect(try await ServerProcess.run(ServerProcess.binary, ["ready"] + flags).code == 4)
        }
    }
}
