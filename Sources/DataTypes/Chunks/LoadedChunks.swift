package import GrepvineDistCore

/// A reader of the chunks in the proposer's own store. A command that finds its chunks there runs
/// once, instead of being run again after each load (docs/design/data-types.md).
///
/// `@unchecked Sendable`: a reader belongs to one Paxos round, which runs on the node's thread.
package final class LocalChunkReader: @unchecked Sendable {
    /// The total size of the chunks read so far, in bytes.
    package private(set) var bytesRead = 0
    private var read: (([UInt8]) -> [UInt8]?)?
    private var texts: [[UInt8]: [UInt8]] = [:]

    package init() {}

    /// Runs a command that gets chunks by name from `read`. Afterwards the reader finds only the
    /// chunks that it has read.
    package func reading(
        _ read: ([UInt8]) -> [UInt8]?, during command: () -> CommandReply
    ) -> CommandReply {
        withoutActuallyEscaping(read) { read in
            self.read = read
            defer { self.read = nil }
            return command()
        }
    }

    /// Returns nil once the load limit is reached, so that commands check their own limits before
    /// they request more.
    fileprivate func text(of name: [UInt8]) -> [UInt8]? {
        if let text = texts[name] { return text }
        guard bytesRead < ChunkedList.maxLoadSize, let text = read?(name) else { return nil }
        bytesRead += text.count
        texts[name] = text
        return text
    }
}

/// The chunks that a command can read without being run again, by name.
struct AvailableChunks: Sendable {
    var loaded: [[UInt8]: [UInt8]] = [:]
    var local: LocalChunkReader?

    subscript(name: [UInt8]) -> [UInt8]? { loaded[name] ?? local?.text(of: name) }
}

/// The chunks available to a command, and the names of those that it requested but that are not
/// loaded. If any chunk is missing, the command's result is discarded and the command is retried
/// after loading them.
struct LoadedChunks {
    private let texts: AvailableChunks
    private(set) var missing: [[UInt8]] = []
    private var requested: Set<[UInt8]> = []

    init(_ texts: AvailableChunks = AvailableChunks()) { self.texts = texts }

    mutating func text(of name: [UInt8]) -> [UInt8] {
        if let text = texts[name] { return text }
        if requested.insert(name).inserted { missing.append(name) }
        return []
    }
}
