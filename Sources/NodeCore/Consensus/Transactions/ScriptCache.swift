import GrepvineDistCore
import GrepvineTransport

/// This node's cache of script sources by SHA-1 digest, for EVALSHA. A node knows only the scripts
/// that were sent to it. For any other digest it replies NOSCRIPT, and the client then sends the
/// source.
package struct ScriptCache {
    /// Maximum total size of the scripts, in bytes. The cache is cleared when a new script would
    /// exceed it.
    private static let maxBytes = 16 << 20

    private var scripts: [String: [UInt8]] = [:]
    /// The cached scripts by a hash that is much cheaper than SHA-1. Of two scripts with equal
    /// hashes, the one that was sent last is kept.
    private var byHash: [UInt64: [UInt8]] = [:]
    private var bytes = 0

    package init() {}

    /// Returns the cached copy of a script that a client has sent, after adding it if it is new.
    package mutating func source(_ text: UnsafeRawBufferPointer) -> [UInt8] {
        // A collision only displaces an entry.
        let hash = FastHash.hash(text.bytes, secret: 0)
        let script = Array(text)
        if let known = byHash[hash], known == script { return known }
        let digest = add(script)
        byHash[hash] = scripts[digest]
        return script
    }

    @discardableResult
    package mutating func add(_ script: [UInt8]) -> String {
        let digest = SHA1.hexDigest(of: script)
        guard scripts[digest] == nil else { return digest }
        if bytes + script.count > Self.maxBytes { removeAll() }
        scripts[digest] = script
        // The digest and the two entries take more memory than a short script.
        bytes += script.count + 256
        return digest
    }

    package subscript(digest: String) -> [UInt8]? {
        scripts[digest] ?? scripts[digest.lowercasedKeyword]
    }

    package mutating func removeAll() { self = ScriptCache() }
}
