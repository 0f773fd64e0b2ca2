import Foundation
import Glibc
import TestSupport

/// A bridge that connects nodes in separate network namespaces, so that packets can be dropped in
/// one direction. Requires root and iproute2. The namespaces are deleted on deinit.
final class NamespaceNetwork {
    private static let tool = ServerProcess.find("ip") ?? "/usr/sbin/ip"
    private let prefix = "gvt\(getpid())-\(UInt32.random(in: 0..<10_000))"
    private var namespaces: [String] = []

    /// Returns whether this process can create network namespaces.
    static func isPossible() -> Bool {
        guard geteuid() == 0, ServerProcess.find("ip") != nil else { return false }
        return (try? NamespaceNetwork(1)) != nil
    }

    init(_ count: Int) throws {
        try add("\(prefix)-hub")
        try hub("link", "add", "br0", "type", "bridge", "forward_delay", "0")
        try hub("link", "set", "br0", "up")
        for index in 0..<count { try plug(index) }
    }

    deinit { for name in namespaces { _ = try? Self.call(["netns", "del", name]) } }

    static func host(_ index: Int) -> String { "10.214.0.\(index + 1)" }

    /// Returns the executable and leading arguments that run a command in a node's namespace.
    func entry(_ index: Int) -> (executable: String, arguments: [String]) {
        (Self.tool, ["netns", "exec", name(index)])
    }

    /// Silently drops all packets from `source` to `target` by sending them to an unused MAC
    /// address. The reverse direction is unaffected.
    func dropPackets(from source: Int, to target: Int) throws {
        try run(
            "-n", name(source), "neigh", "replace", Self.host(target), "lladdr",
            "02:00:00:00:00:01", "dev", "eth0", "nud", "permanent")
    }

    private func name(_ index: Int) -> String { "\(prefix)-\(index)" }

    private func plug(_ index: Int) throws {
        let node = name(index)
        try add(node)
        try hub("link", "add", "p\(index)", "type", "veth", "peer", "name", "q\(index)")
        try hub("link", "set", "p\(index)", "master", "br0")
        try hub("link", "set", "p\(index)", "up")
        try hub("link", "set", "q\(index)", "netns", node)
        try run("-n", node, "link", "set", "q\(index)", "name", "eth0")
        try run("-n", node, "addr", "add", "\(Self.host(index))/24", "dev", "eth0")
        try run("-n", node, "link", "set", "eth0", "up")
        try run("-n", node, "link", "set", "lo", "up")
    }

    private func add(_ name: String) throws {
        try run("netns", "add", name)
        namespaces.append(name)
    }

    private func hub(_ arguments: String...) throws {
        try run(["-n", "\(prefix)-hub"] + arguments)
    }

    private func run(_ arguments: String...) throws { try run(arguments) }

    private func run(_ arguments: [String]) throws {
        let (code, output) = try Self.call(arguments)
        guard code == 0 else {
            throw HarnessError("ip \(arguments.joined(separator: " ")): \(output)")
        }
    }

    private static func call(_ arguments: [String]) throws -> (code: Int32, output: String) {
        let (code, output) = try ChildProcessStream(tool, arguments, includesErrors: true).finish()
        return (code, String(decoding: output, as: UTF8.self))
    }
}
