import Foundation
import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServer

@Suite("The node state file")
struct StateFileTests {
    private static let state: PersistedNodeState = {
        let members = (UInt64(1)...3).map { number in
            Member(
                id: NodeID(high: number, low: 0), name: "n\(number)",
                address: GrepvineAddress(host: "10.0.0.\(number)", port: 7946), respPort: 1,
                httpPort: 2,
                bootEpoch: number, zone: "z", host: "h", weight: 100)
        }
        var state = PersistedNodeState(
            id: members[0].id, bootEpoch: 99,
            topology: Topology.initial(
                cluster: "c", clusterID: NodeID(high: 8, low: 9), members: members, replicas: 2))
        state.isTopologyVerified = true
        return state
    }()

    /// The topology of the next epoch, with a plan to raise the replication factor.
    private static func planned() throws -> Topology {
        var draft = TopologyDraft(try #require(state.topology))
        draft.replicas = 3
        draft.replan()
        return draft.build()
    }

    @Test(
        "votes, their loss and an unverified topology survive a restart", arguments: [false, true])
    func votes(isVerified: Bool) throws {
        var promised = RegisterVotes()
        promised.promised = GrepvineVersion(clock: HybridTimestamp(rawValue: 4), origin: 2)
        var accepted = promised
        accepted.accepted = RegisterVotes.Proposal(
            ballot: GrepvineVersion(clock: HybridTimestamp(rawValue: 3), origin: 1),
            topology: TopologyDraft(try Self.planned()).build())
        var state = Self.state
        state.topology = try Self.planned()
        state.isTopologyVerified = isVerified
        for votes in [nil, RegisterVotes(), promised, accepted] {
            state.votes = votes
            let bytes = StateFile.encode(state)
            #expect(StateFile.decode(bytes) == state)
            #expect(StateFile.decode(bytes.dropLast()) == nil)
        }
    }

    @Test("the state round-trips with and without a topology")
    func roundTrip() throws {
        try Self.withDirectory { directory in
            let first = try StateFile(directory: directory)
            #expect(try StateFile.read(in: directory) == nil)
            for state in [
                PersistedNodeState(id: NodeID(high: 1, low: 2), bootEpoch: 3), Self.state,
            ] {
                try first.write(state)
                #expect(try StateFile.read(in: directory) == state)
            }
        }
    }

    @Test(
        "the format of another release is not reported as corruption",
        arguments: [
            ("GRVSTAT4", "GRVSTAT4 of another release"), ("GRVSTAT1", "another release"),
            ("GRVSTAT2", "corrupt"), ("GRVSTAT3", "corrupt"),
            ("GRVSTATx", "corrupt"), ("GRVSTAT", "corrupt"), ("", "corrupt"),
        ])
    func otherFormat(_ content: String, _ reason: String) throws {
        try Self.withDirectory { directory in
            _ = try StateFile(directory: directory)
            try Data(content.utf8).write(to: URL(filePath: directory + "/state"))
            let error = #expect(throws: DataDirectoryError.self) {
                try StateFile.read(in: directory)
            }
            #expect(error?.description.contains(reason) == true)
        }
    }

    @Test("only the owner can read the directory, and the state with its hashes of passwords")
    func permissions() throws {
        try Self.withDirectory { directory in
            try StateFile(directory: directory).write(Self.state)
            let attributes = try FileManager.default.attributesOfItem(atPath: directory + "/state")
            #expect((attributes[.posixPermissions] as? NSNumber)?.intValue == 0o600)
            let folder = try FileManager.default.attributesOfItem(atPath: directory)
            #expect((folder[.posixPermissions] as? NSNumber)?.intValue == 0o700)
        }
    }

    @Test("the data directory is locked by one owner at a time")
    func locked() throws {
        try Self.withDirectory { directory in
            var first: StateFile? = try StateFile(directory: directory)
            try first?.write(Self.state)
            let error = #expect(throws: DataDirectoryError.self) {
                try StateFile(directory: directory)
            }
            #expect(error?.description.contains("in use by another process") == true)
            first = nil
            #expect(
                try StateFile.read(in: StateFile(directory: directory).directory)
                    == Self.state)
        }
    }

    @Test("a partial write left by a crash is ignored")
    func halfWritten() throws {
        try Self.withDirectory { directory in
            let file = try StateFile(directory: directory)
            try file.write(Self.state)
            try Data([1, 2, 3]).write(to: URL(fileURLWithPath: directory + "/state.tmp"))
            #expect(try StateFile.read(in: directory) == Self.state)
        }
    }

    @Test("a corrupt state file is an error and never yields a new identity (V2)")
    func corrupt() throws {
        let small = PersistedNodeState(id: NodeID(high: 1, low: 2), bootEpoch: 3)
        let bytes = StateFile.encode(small)
        for end in bytes.indices { #expect(StateFile.decode(Array(bytes[..<end])) == nil) }
        for index in bytes.indices {
            for bit in 0..<8 {
                var corrupt = bytes
                corrupt[index] ^= 1 << bit
                #expect(StateFile.decode(corrupt) == nil, "byte \(index), bit \(bit)")
            }
        }
        #expect(StateFile.decode(bytes + [0]) == nil)
        try Self.withDirectory { directory in
            _ = try StateFile(directory: directory)
            for content in [[], Array(StateFile.encode(Self.state).dropLast(7))] {
                try Data(content).write(to: URL(fileURLWithPath: directory + "/state"))
                let error = #expect(throws: DataDirectoryError.self) {
                    try StateFile.read(in: directory)
                }
                #expect(error?.description.contains("/state is corrupt; restore it") == true)
            }
        }
    }

    @Test("a derived node ID depends on cluster and name, and a random ID is unique (S1)")
    func ids() {
        let id = NodeID.derived(cluster: "c", name: "n")
        #expect(id == NodeID.derived(cluster: "c", name: "n"))
        #expect(id != NodeID.derived(cluster: "cn", name: ""))
        #expect(id != NodeID.derived(cluster: "c", name: "m"))
        #expect(NodeID.random() != NodeID.random())
    }

    private static func withDirectory(_ body: (String) throws -> Void) throws {
        let directory = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-state-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try body(directory)
    }
}
