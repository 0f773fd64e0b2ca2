package import GrepvineDistCore
package import GrepvineReplication

/// The versions that recent rewrites have given to unchanged values.
///
/// When a proposer crashes during a Paxos round, the replicas end its promise by rewriting the key
/// under a new version. This affects the documents that a crashed worker was deleting, which
/// would then look newer than the job's cutoff. While a job is unfinished, the nodes
/// therefore share their rewrites. If an entry is missing, the job leaves that document alone.
package struct RewriteTable {
    package struct Rewrite: Equatable, WireStruct {
        package static let layout = WireLayout(Self.init, \.version, \.original)

        /// The ballot of the rewrite, which no other key or value has.
        package var version: GrepvineVersion
        /// The version under which the value was written.
        package var original: GrepvineVersion

        package init(version: GrepvineVersion, original: GrepvineVersion) {
            self.version = version
            self.original = original
        }
    }

    private var originals: [GrepvineVersion: GrepvineVersion] = [:]
    /// The keys of `originals`, oldest first.
    private var order: ArraySlice<GrepvineVersion> = []

    static let capacity = 8192

    var all: [Rewrite] { order.map { Rewrite(version: $0, original: original(of: $0)) } }

    /// Returns the version under which the value that now has `version` was written.
    func original(of version: GrepvineVersion) -> GrepvineVersion { originals[version] ?? version }

    /// Adds a rewrite, and returns it with the first version of a value that was rewritten before.
    @discardableResult
    mutating func insert(_ rewrite: Rewrite) -> Rewrite {
        let first = original(of: rewrite.original)
        if originals.updateValue(first, forKey: rewrite.version) == nil {
            order.append(rewrite.version)
        }
        if order.count > Self.capacity { originals[order.removeFirst()] = nil }
        return Rewrite(version: rewrite.version, original: first)
    }
}

/// Notifies a peer that a job is unfinished, and of rewrites that its workers must know.
package struct JobNotice: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.jobNotice
    package static let layout = WireLayout(Self.init, \.rewrites)

    var rewrites: [RewriteTable.Rewrite]
}
