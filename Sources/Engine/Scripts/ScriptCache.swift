import GrepvineTransport

/// This node's cache of script sources by SHA-1 digest, for EVALSHA. A node knows only the scripts
/// that were sent to it. For any other digest it replies NOSCRIPT, and the client then sends the
/// source.
package struct ScriptCache {
    /// Maximum total size of the scripts, in bytes. The cache is cleared when a new script would
    /// exceed it.
    private static let most = 16 << 20

    private var texts: [String: [UInt8]] = [:]
    private var bytes = 0

    @discardableResult
    package mutating func add(_ text: [UInt8]) -> String {
        let name = SHA1.digits(of: text)
        guard texts[name] == nil else { return name }
        if bytes + text.count > Self.most { removeAll() }
        texts[name] = text
        bytes += text.count
        return name
    }

    package subscript(name: String) -> [UInt8]? { texts[name.lowercased()] }

    package mutating func removeAll() { (texts, bytes) = ([:], 0) }
}
