import GrepvineDistCore
import GrepvineNodeCore

/// The `join-id` file of a data directory, which holds the `--join-id` under which the node was
/// last a member. It distinguishes a restart by a supervisor from a new start by an operator
/// (docs/design/membership.md).
final class JoinIDFile: @unchecked Sendable {
    // Sendable: after startup only one disk thread uses this object.
    private static let name = "join-id"
    private let directory: String
    private let id: [UInt8]
    private var isRecorded: Bool

    /// Reads the file. Returns nil if the node has no join ID.
    init?(_ configuration: GrepvineServerConfiguration) throws(DataDirectoryError) {
        guard let directory = configuration.dataDirectory, let id = configuration.joinID else {
            return nil
        }
        self.directory = directory
        self.id = Array(id.utf8)
        isRecorded = try DurableFile.read("\(directory)/\(Self.name)", atMost: 4096) == self.id
    }

    /// Whether the node was a member under its current join ID, and no longer is.
    func hasLeft(_ state: PersistedNodeState) -> Bool { isRecorded && !state.isMember }

    /// Records the join ID if the node is a member. `state` must be on disk already, or a crash
    /// would make a node that has never joined look like one that has left.
    func record(_ state: PersistedNodeState, progress: () -> Void = {}) throws(DataDirectoryError) {
        guard !isRecorded, state.isMember else { return }
        _ = try DurableFile.replaceUsingReserve(directory, Self.name, with: id, progress: progress)
        isRecorded = true
    }
}

extension PersistedNodeState {
    fileprivate var isMember: Bool { topology?.member(id) != nil }
}
